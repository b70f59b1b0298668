"""Repair of a wiped node under overload.

A node restarts with an empty data directory, and copies all shards: on an idle cluster, and while callers offer 1.5
times the capacity. [Several event loops](../concepts/sizing.md#cpu) accept more writes, whose request IDs the repair
must also copy.

Details:

The node is killed, and restarts 3 s later. The repair lasts from that start until the node is an in-sync replica of all
shards. The native callers have the calls and retries of `measure overload`. The capacity is the throughput of 3,000
callers that each wait for their response, in the healthy cluster.

The callers have their own token. If they shared the operator's token, the status requests that detect the end of the
repair would wait behind their calls, and could time out.

Each thread gets a share of a core, so that a small machine can emulate large hosts. Each node has two timer threads per
event loop, as on a host with the recommended two cores per loop. With fewer, retries of forwarded writes can keep those
threads so busy that the shard stays without a second in-sync replica.

A few large shards are the harder case, because the pages of one shard are copied one after another. With four loops, a
single shard collects hundreds of thousands of request ids. Each replica removes old ids in one step, which takes up to
0.3 seconds of CPU time. A slowed node then stalls for seconds, and can be dropped and have to copy the ids again.
"""

from __future__ import annotations

import math
import shutil
import time
from argparse import Namespace
from functools import partial

from cluster import SlowCluster
from harness.overload import OpenLoad, mean
from processes import prefer
from report import Report

OPTIONS = {
    "keys": (int, 260_000, 10_000, "of 16 B, with values of 32 B"),
    "percent": (int, 7, 10, "of a core for each thread"),
}
DOWN_SECONDS = 3


class LargeHostCluster(SlowCluster):
    """A node starts one timer thread per core, and the sizing guide recommends two cores per event loop."""

    def prepare(self) -> None:
        super().prepare()
        for node in self.nodes.values():
            node.environment["NIO_SINGLETON_GROUP_LOOP_COUNT"] = str(2 * int(str(node.options["threads"])))


def repair_seconds(cluster: SlowCluster) -> float:
    cluster.kill("n3")
    shutil.rmtree(cluster.nodes["n3"].data)
    time.sleep(DOWN_SECONDS)
    began = time.monotonic()
    cluster.start("n3")
    cluster.wait_ready()
    return time.monotonic() - began


def compare(loops: int, shards: int, report: Report, options: Namespace) -> None:
    with LargeHostCluster(shards, loops) as cluster:
        assert cluster.credentials
        application = {"SHARDKV_TOKEN": cluster.credentials.add_token("application", "read,write")}
        cluster.routed().fill(keys=options.keys, connections=4, depth=32)
        cluster.cores.hold_to(options.percent / 100)
        idle = repair_seconds(cluster)
        cluster.cores.hold_to(1)
        cluster.settle()
        with OpenLoad(cluster, "native", connections=36, environment=application) as load:
            prefer(load.id)
            load.offer(50, 2)
            cluster.cores.hold_to(options.percent / 100)
            capacity = load.capacity(callers=3000, seconds=3)
            load.offer(1.5 * capacity, 2)
            overloaded = repair_seconds(cluster)
            # The load has kept running, so these are its reports from the time of the repair.
            during = load.offer(1.5 * capacity, DOWN_SECONDS + math.ceil(overloaded))[DOWN_SECONDS:]
    report.row(
        {
            "loops": "1 (default)" if loops == 1 else loops,
            "shards": shards,
            "keys": f"{options.keys:,}",
            "% of a core": options.percent,
            "capacity": f"{capacity:,.0f}",
            "goodput, %": f"{100 * mean(during, 'good') / capacity:.0f}",
            "idle, s": f"{idle:.1f}",
            "overloaded, s": f"{overloaded:.1f}",
            "overloaded / idle": f"{overloaded / idle:.1f}",
        }
    )


PARTS = {
    f"{loops} loops, {shards} shards": partial(compare, loops, shards) for loops in (1, 4) for shards in (256, 8, 1)
}
