"""Writes while one disk of three is slow.

The reference cluster takes 500 Sets of 200 B a second from `shardkv stress`. A preloaded library simulates the
flushes, which take 1 ms on a healthy disk. Each run with a slow disk follows a healthy one, and begins at the moment at
which the disk slows down.
A node counts as dropped if the metrics show a shard without one of its replicas.
"""

from __future__ import annotations

import json
import time
from argparse import Namespace
from typing import Any

from harness import Cluster, SimulatedDisk, eventually
from processes import cores_for
from programs import shardkv
from report import Report

OPTIONS = {"seconds": (int, 25, 5, "of a run")}
PARTS = {"50 ms": 0.05, "1 s": 1, "10 s": 10}


def is_settled(cluster: Cluster) -> bool:
    return all(shard["members"][:1] == shard["wanted"][:1] for shard in cluster.status()["shards"])


def write(cluster: Cluster, seconds: int) -> dict[str, Any]:
    summary, lacking = cluster.folder / "summary.json", 0.0
    load = ["--get-qps", 0, "--set-qps", 500, "--value-bytes", 200, "--ttl", "30m", "--max-pending", 1000]
    with cluster.launch("stress", *load, "--duration", f"{seconds}s", "--json", summary) as stress:
        while stress.is_running:
            lacking = max(lacking, cluster.nodes["n1"].metric("under_replicated_shards"))
            time.sleep(1)
    sets = json.loads(summary.read_text())["set"]
    return {"failed": sets["failed"], "lacking": int(lacking), **sets["latency_microseconds"]}


def measure(report: Report, options: Namespace, parts: dict[str, float]) -> None:
    with Cluster(program=shardkv(), cores=cores_for(1)[0], start=False) as cluster:
        disks = [SimulatedDisk(node) for node in cluster.nodes.values()]
        for disk in disks:
            disk.set_flush_delay(0.001)
        cluster.start()
        for (name, pause), disk in zip(parts.items(), disks):
            cluster.wait_ready()
            eventually("the planned primaries lead their shards", lambda: is_settled(cluster), 120, pause=1)
            healthy = write(cluster, options.seconds)
            disk.set_flush_delay(pause)
            slow = write(cluster, options.seconds)
            disk.set_flush_delay(0.001)
            report.row(
                {
                    "a flush takes": name,
                    "failed writes": slow["failed"],
                    "shards that dropped a node": slow["lacking"],
                    "p50, µs (healthy)": f"{slow['p50']:,} ({healthy['p50']:,})",
                    "p99, µs (healthy)": f"{slow['p99']:,} ({healthy['p99']:,})",
                    "p99 / healthy": f"{slow['p99'] / healthy['p99']:.2f}",
                }
            )
