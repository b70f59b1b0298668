"""Ten million keys: memory, restart, catch-up and copy.

Each node holds all keys, which have 16 bytes and values of 32 bytes. ShardKV also stores a version and an expiry time,
which Valkey does not do here. A *pause* suspends one node for 2 seconds under 1,000 Sets per second. For the *copy*, a
fourth node joins under 1,000 Gets and 500 Sets per second.

Details:

The servers, etcd and the load generator share the machine's cores.

- *Memory* is the resident memory of the largest node 15 seconds after the last write, minus that of the empty node.
  Valkey has no replica and no log.
- A *restart* stops a node with SIGTERM. Time and CPU are measured from the next start until `shardkv status` reports
  `ready`.
- After a pause, time is measured until the node is an in-sync replica of all shards again. Copied bytes count keys,
  values and request IDs.
"""

from __future__ import annotations

import signal
import time
from argparse import Namespace
from collections.abc import Callable
from functools import partial

from cluster import SHARDS, ReferenceCluster
from harness import eventually
from processes import lifetime_cpu_seconds
from programs import MeasureError, note
from report import Report
from stress import Stress
from valkeys import single_valkey

OPTIONS = {
    "keys": (int, 10_000_000, 20_000, "in all"),
    "nodes": (int, 3, 1, "of the three, that restart and pause"),
    "seconds": (int, 15, 1, "of the wait for memory to be freed, and of the load before the copy"),
    "pause": (int, 2, 2, "the seconds for which a node is stopped"),
    "shards": SHARDS,
}
RECORD_BYTES, BATCH_KEYS = 16 + 32, 500_000


def fill(cluster: ReferenceCluster, first: int, end: int) -> None:
    """The generator retries nothing, so a batch in which a Set was refused is written again."""
    for start in range(first, end, BATCH_KEYS):
        for attempts_left in (2, 1, 0):
            try:
                cluster.routed().fill(first=start, keys=min(BATCH_KEYS, end - start), connections=4, depth=256)
                break
            except MeasureError as error:
                if not attempts_left:
                    raise
                note(f"once more: {error}")
                cluster.settle()


def memory(report: Report, cluster: ReferenceCluster, options: Namespace) -> None:
    """It fills the cluster, and measures with a tenth of the keys and with all."""
    with single_valkey() as valkey:
        empty = {process: process.resident_bytes for process in [*cluster.processes, valkey.process]}
        for first, keys in ((0, options.keys // 10), (options.keys // 10, options.keys)):
            fill(cluster, first, keys)
            valkey.fill(first=first, keys=keys - first, depth=64)
            time.sleep(options.seconds)
            *ours, theirs = ((process.resident_bytes - before) / keys for process, before in empty.items())
            sizes = {"ShardKV, bytes for a key": f"{max(ours):,.0f}", "Valkey, bytes for a key": f"{theirs:,.0f}"}
            report.row({"memory": f"{keys:,} keys", **sizes})


def restart(report: Report, cluster: ReferenceCluster, options: Namespace) -> None:
    for node in list(cluster.nodes.values())[: options.nodes]:
        cluster.settle()
        cluster.stop(node.name)
        began = time.monotonic()
        cluster.start(node.name)
        cluster.wait_ready()
        seconds, cpu = time.monotonic() - began, lifetime_cpu_seconds(node.process.id)
        gigabytes = node.process.resident_bytes / 1e9
        cells = {"ready after, s": f"{seconds:.1f}", "CPU, s": f"{cpu:.1f}", "memory, GB": f"{gigabytes:.2f}"}
        report.row({"restart": node.name, **cells, "CPU, s per GB": f"{cpu / gigabytes:.1f}"})


def pause(report: Report, cluster: ReferenceCluster, options: Namespace) -> None:
    for node in list(cluster.nodes.values())[: options.nodes]:
        cluster.settle()
        received = partial(node.metric, "copy_received_bytes_total")
        with Stress(cluster, get_qps=0, set_qps=1000, num_keys=100_000, ttl="none", duration="900s") as stress:
            time.sleep(2)
            before = received()
            cluster.send(signal.SIGSTOP, node.name)
            time.sleep(options.pause)
            cluster.send(signal.SIGCONT, node.name)
            resumed = time.monotonic()
            # At first the node itself still believes that it is a member.
            eventually(f"{node.name} catches up", lambda now=received, before=before: now() > before)
            cluster.wait_ready()
            seconds, copied = time.monotonic() - resumed, (received() - before) / (options.keys * RECORD_BYTES)
            stress.end()
        cells = {"a member again after, s": f"{seconds:.1f}", "copied, %": f"{100 * copied:.3f}"}
        report.row({"pause": node.name, **cells, "failed": stress.row()["failed"]})


def copy(report: Report, cluster: ReferenceCluster, options: Namespace) -> None:
    load = {"get_qps": 1000, "set_qps": 500, "num_keys": 2000, "ttl": "none"}
    cluster.settle()
    with Stress(cluster, **load, duration=f"{options.seconds}s") as before:
        pass
    with Stress(cluster, **load, duration="900s") as during:
        cluster.join("n4")
        seconds = time.time() - during.began
        during.end()
    ratio = during.latency("get", "p99") / before.latency("get", "p99")
    column = "p99 of Gets, during / before"
    report.row({"copy": "before", "seconds": options.seconds, **before.row(), column: ""})
    report.row({"copy": "during", "seconds": f"{seconds:.0f}", **during.row(), column: f"{ratio:.2f}"})


PARTS = {"memory": memory, "restart": restart, "pause": pause, "copy": copy}


def measure(report: Report, options: Namespace, parts: dict[str, Callable[..., None]]) -> None:
    with ReferenceCluster(options.shards) as cluster:
        if "memory" not in parts:
            fill(cluster, 0, options.keys)
        for name, part in parts.items():
            note(name)
            part(report, cluster, options)
