"""Cost of additional nodes and of a failover.

Two nodes are *partners* if they share a shard. The CPU of a Set is summed over all nodes, with 64 callers.

Details:

The servers share one core, and the load generator uses another. The callers write 200-byte sessions.

While a host fails and returns, the cluster receives 500 Sets per second. The count of etcd transactions includes the
health check that each node writes every 3 seconds.
"""

from __future__ import annotations

import re
import time
from argparse import Namespace
from functools import partial
from statistics import median

from cluster import SHARDS, ReferenceCluster
from harness import fetch
from report import Report
from servers import listed
from stress import Stress

OPTIONS = {"rounds": (int, 5, 1, "runs of each"), "seconds": (float, 2.0, 0.3, "of a run"), "shards": SHARDS}
SETS = {"keys": 50_000, "value_bytes": 200, "ttl_ms": 1_800_000, "get_percent": 0}


def idle_percent(cluster: ReferenceCluster, seconds: float) -> float:
    """The mean share of a core that a node takes."""
    before, began = sum(process.cpu_seconds for process in cluster.processes), time.monotonic()
    time.sleep(seconds)
    used = sum(process.cpu_seconds for process in cluster.processes) - before
    return 100 * used / (time.monotonic() - began) / len(cluster.nodes)


def size(nodes: int, report: Report, options: Namespace) -> None:
    with ReferenceCluster(options.shards, nodes, is_pinned=True) as cluster:
        idle = median(idle_percent(cluster, options.seconds) for _ in range(options.rounds))
        lists = [shard["wanted"] for shard in cluster.status()["shards"]]
        partners = [len({other for names in lists if name in names for other in names}) - 1 for name in cluster.nodes]
        load = {**SETS, "connections": 64, "seconds": options.seconds / 2, "view": 0}
        with cluster.routed().connected(pid=listed(process.id for process in cluster.processes), **load) as run:
            cpu = median(run()["server_cpu_us"] for _ in range(options.rounds))
    cells = {"an idle node, % of a core": f"{idle:.2f}", "CPU of a Set, µs": f"{cpu:,.0f}"}
    report.row({"nodes": nodes, "most partners": max(partners), **cells})


def transactions(cluster: ReferenceCluster) -> int:
    """All that the members of etcd have answered, including those that wrote nothing."""
    text = "".join(fetch(f"http://{address}/metrics").decode() for address in cluster.etcd.addresses.values())
    return sum(map(int, re.findall(r'(?m)^grpc_server_handled_total{.*grpc_method="Txn".*} (\d+)', text)))


def death(report: Report, options: Namespace) -> None:
    with ReferenceCluster(options.shards, is_pinned=True) as cluster:
        cluster.routed().fill(connections=4, depth=16, **SETS | ({"keys": 1000} if options.quick else {}))
        with Stress(cluster, get_qps=0, set_qps=500, duration="900s") as stress:
            before = transactions(cluster), cluster.etcd.revision()
            cluster.kill("n3")
            time.sleep(3)
            cluster.start("n3")
            cluster.settle()
            counts = transactions(cluster) - before[0], cluster.etcd.revision() - before[1]
            stress.end()
    cells = {"transactions at etcd": counts[0], "that wrote": counts[1]}
    report.row({f"{options.shards} shards": "a host dies and returns", **cells})


PARTS = {"three nodes": partial(size, 3), "nine nodes": partial(size, 9), "a host dies and returns": death}
