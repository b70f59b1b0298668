"""What more nodes, a failover and more cores cost.

All are variants of the reference cluster, whose servers share one core. A partner is a node with which another shares a
shard. While a host dies and returns, the cluster takes 500 Sets a second, and etcd's transactions include the trial
write with which each node checks it every 3 s. A large host has four cores, and runs one node with `--threads 4`, or
four nodes. Each of the twelve loops gets two callers with 64 Sets of 200 B in flight. However many cores a cluster has,
it is no faster than its busiest thread.
"""

from __future__ import annotations

import re
import time
from argparse import Namespace
from pathlib import Path
from statistics import mean, median

from cluster import ReferenceCluster
from harness import eventually, fetch
from report import Report

from .slow_disk import is_settled

OPTIONS = {"rounds": (int, 5, 1, "runs of each"), "seconds": (float, 2.0, 0.5, "of a run")}
SETS = {"keys": 50_000, "value_bytes": 200, "ttl_ms": 1_800_000}


def idle(report: Report, options: Namespace) -> None:
    for nodes in (3, 9):
        with ReferenceCluster(nodes) as cluster:
            shares = []
            for _ in range(options.rounds):
                before, began = sum(process.cpu_seconds for process in cluster.processes), time.monotonic()
                time.sleep(options.seconds)
                used = sum(process.cpu_seconds for process in cluster.processes) - before
                shares.append(100 * used / (time.monotonic() - began) / nodes)
            lists = [shard["wanted"] for shard in cluster.status()["shards"]]
            partners = [
                len({other for names in lists if name in names for other in names}) - 1 for name in cluster.nodes
            ]
        report.row(
            {"nodes": nodes, "most partners": max(partners), "an idle node, % of a core": f"{median(shares):.2f}"}
        )


def transactions(cluster: ReferenceCluster) -> int:
    """All that the members of etcd have answered, including those that wrote nothing."""
    text = "".join(fetch(f"http://{address}/metrics").decode() for address in cluster.etcd.addresses.values())
    return sum(map(int, re.findall(r'(?m)^grpc_server_handled_total{.*grpc_method="Txn".*} (\d+)', text)))


def death(report: Report, _: Namespace) -> None:
    with ReferenceCluster() as cluster:
        cluster.routed.fill(connections=4, depth=16, **SETS)
        with cluster.launch("stress", "--get-qps", 0, "--set-qps", 500, "--duration", "5m"):
            before = transactions(cluster), cluster.etcd.revision()
            cluster.kill("n3")
            time.sleep(3)
            cluster.start("n3")
            cluster.wait_ready()
            eventually("the planned primaries lead their shards", lambda: is_settled(cluster), pause=0.5)
            counts = transactions(cluster) - before[0], cluster.etcd.revision() - before[1]
    report.row({"256 shards": "a host dies and returns", "transactions at etcd": counts[0], "that wrote": counts[1]})


def thread_nanoseconds(cluster: ReferenceCluster) -> list[dict[Path, int]]:
    """The CPU time of each node's threads."""
    files = [Path(f"/proc/{process.id}/task").glob("*/schedstat") for process in cluster.processes]
    return [{file: int(file.read_text().split()[0]) for file in threads} for threads in files]


def large_host(report: Report, options: Namespace) -> None:
    for nodes, threads in ((3, 1), (3, 4), (12, 1)):
        zones = {f"n{number + 1}": f"host{number % 3}" for number in range(nodes)}
        with ReferenceCluster(nodes, options={"threads": threads, "max_wait": "5s"}, zones=zones) as cluster:
            load = {**SETS, "get_percent": 0, "connections": 2 * nodes * threads, "depth": 64}
            totals, busiest = [], []
            with cluster.routed.connected(seconds=options.seconds, warmup=0, **load) as run:
                for _ in range(options.rounds):
                    before = thread_nanoseconds(cluster)
                    sets = run()["ops"]
                    used = [
                        [(spent - earlier.get(thread, 0)) / 1000 / sets for thread, spent in now.items()]
                        for earlier, now in zip(before, thread_nanoseconds(cluster))
                    ]
                    totals.append(sum(map(sum, used)))
                    busiest.append(mean(map(max, used)))
        report.row(
            {
                "on each of three hosts": f"{nodes // 3} × --threads {threads}",
                "CPU of a Set, µs": f"{median(totals):.1f}",
                "of it, a node's busiest thread": f"{median(busiest):.2f}",
            }
        )


PARTS = {"idle nodes": idle, "a host dies and returns": death, "a large host": large_host}
