"""Incremental catch-up after a pause.

Three nodes have all of six shards. One of them is paused for 2 s under 1,000 Sets a second. The time counts from
the end of the pause until `shardkv status` finds it a member of all shards again. The copied bytes are keys and values.
Servers and load share this machine's cores.
"""

from __future__ import annotations

import signal
import tempfile
import time
from argparse import Namespace
from functools import partial

from cluster import Cluster, in_a_ring, metric
from harness import free_port
from programs import MeasureError
from report import Report
from stress import Stress

OPTIONS = {
    "mebibytes": (int, 1024, 4, "of keys and values on each node"),
    "rounds": (int, 3, 1, "pauses, of one node after the other"),
}
NODES = ("n1", "n2", "n3")
KEY_BYTES = 16
LOAD = {"get_qps": 0, "set_qps": 1000, "num_keys": 100_000, "ttl": "none", "duration": "900s"}


def pause(value_bytes: int, has_disks: bool, report: Report, options: Namespace) -> None:
    admin = {node: f"127.0.0.1:{free_port()}" for node in NODES}
    stored, seconds, copied = options.mebibytes << 20, [], []
    with tempfile.TemporaryDirectory(prefix="shardkv-measure.") as folder:
        disks = {"data_dir": {node: f"{folder}/{node}" for node in NODES}, "durability": "logged"} if has_disks else {}
        with Cluster(3, in_a_ring(3, shards=6, replicas=3), admin_listen=admin, **disks) as cluster:
            keys = stored // (KEY_BYTES + value_bytes)
            cluster.routed().fill(keys=keys, value_bytes=value_bytes, depth=16)
            with Stress(cluster, **LOAD) as stress:
                for number in range(options.rounds):
                    cluster.wait_settled()
                    time.sleep(1)
                    node = NODES[number % 3]
                    before = metric(admin[node], "copy_received_bytes_total")
                    cluster.nodes[node].process.send(signal.SIGSTOP)
                    time.sleep(2)
                    cluster.nodes[node].process.send(signal.SIGCONT)
                    resumed = time.monotonic()
                    # At first the node itself still believes that it is a member.
                    while metric(admin[node], "copy_received_bytes_total") == before:
                        if time.monotonic() > resumed + 60:
                            raise MeasureError(f"{node} copies nothing after its pause")
                        time.sleep(0.05)
                    cluster.wait_ready()
                    seconds.append(time.monotonic() - resumed)
                    copied.append(metric(admin[node], "copy_received_bytes_total") - before)
                stress.end()
    report.row(
        {
            "": f"{options.mebibytes:,} MiB, values of {value_bytes} bytes, {'with' if has_disks else 'without'} disks",
            "a member again after, s; target 3": ", ".join(f"{each:.1f}" for each in seconds),
            "copied, %; target 1": ", ".join(f"{100 * each / stored:.3f}" for each in copied),
            "failed calls": stress.row()["failed"],
        }
    )


PARTS = {
    "large values": partial(pause, 1024, False),
    "small values": partial(pause, 128, False),
    "with disks": partial(pause, 1024, True),
}
