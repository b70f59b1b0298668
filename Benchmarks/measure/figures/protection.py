"""Load balancing and overload protection, with three replicas that are slow, paused or overloaded.

Reads only, 2,000 a second where nothing else is said. Latencies are ms: p50, p99, longest. Least cost is the default;
beside it stand round robin, and clients and servers without any protection.
"""

from __future__ import annotations

import os
import signal
import time
from argparse import Namespace
from contextlib import ExitStack
from functools import partial
from statistics import median

from cluster import Cluster, all_on
from harness import free_port
from obstacles import beside, proxy, throttle
from programs import shardkv
from report import Report
from servers import Server
from stress import Stress

OPTIONS = {"seconds": (int, 4, 2, "of a run")}
NODES = ["n1", "n2", "n3"]
READS = {"get_qps": 2000, "set_qps": 0, "max_pending": 30_000, "no_check": True}
CLIENTS = {
    "least cost": {"balancing": "least-cost"},
    "least cost, hedged": {"balancing": "least-cost", "hedge": True},
    "round robin": {"balancing": "round-robin"},
    "no protection": {"balancing": "round-robin", "unlimited_retries": True},
}


def write(report: Report, trouble: str, client: str, stress: Stress) -> None:
    row, shares = stress.row(), ", ".join(f"{share:.1f}" for share in stress.shares.values())
    speed = f"{stress.summary['get']['succeeded'] / stress.summary['elapsed_seconds']:,.0f}"
    attempts = f"{stress.attempts / stress.summary['total_requests']:.2f}"
    cells = {"failed": row["failed"], "answers a second": speed, "Get": row["Get"], "attempts a call": attempts}
    report.row({"": trouble, "client": client, **cells, "reads by node, %": shares})


def slow(capacity: int, report: Report, options: Namespace) -> None:
    """Reads in a closed loop, and in an open loop below the nodes' capacity."""
    loads = {f"{callers} callers": {"get_qps": 200_000, "max_pending": callers} for callers in (32, 64, 256)}
    loads[f"{0.6 * (4000 + capacity):,.0f} a second"] = {"get_qps": 0.6 * (4000 + capacity)}
    parts = ", ".join(f"{100 * each / (4000 + capacity):.1f}" for each in (2000, 2000, capacity))
    report.text(f"Two nodes can answer 2,000 reads a second, n3 can answer {capacity:,}. Their shares, in %: {parts}.")
    with Cluster(3, all_on(*NODES)) as cluster:
        for load, rate in loads.items():
            for client in ("least cost", "round robin"):
                with ExitStack() as stack:
                    # New proxies, in which nothing waits from an earlier run.
                    ports = {node: free_port() for node in NODES}
                    for node, per_second in zip(NODES, (2000, 2000, capacity)):
                        stack.enter_context(beside(proxy, ports[node], cluster.ports[node], per_second))
                        Server(cluster.nodes[node].process, "kv", ports[node]).wait()
                    choice = {**READS, **CLIENTS[client], **rate, "shardmap": cluster.write_map("clients", ports)}
                    with Stress(cluster, **choice, timeout="10s", duration=f"{options.seconds}s") as stress:
                        pass
                write(report, load, client, stress)


def stopped(nodes: list[str], report: Report, options: Namespace) -> None:
    with Cluster(3, all_on(*NODES)) as cluster:
        for client, choice in CLIENTS.items():
            with Stress(cluster, **READS, **choice, duration=f"{options.seconds}s") as stress:
                time.sleep(1)
                for node in nodes:
                    cluster.nodes[node].process.send(signal.SIGSTOP)
            for node in nodes:
                cluster.nodes[node].process.send(signal.SIGCONT)
            cluster.wait_ready()
            write(report, f"{len(nodes)} of 3 stop after 1 s", client, stress)


def overload(report: Report, options: Namespace) -> None:
    """Half the capacity all the time, and three times the capacity for some seconds. An answer costs something."""
    long, capacity = (2 if options.quick else 5), 0.0
    reads = {**READS, "seed": 7, "num_keys": 200}
    # Before all others where that is permitted: what servers can do then depends little on how busy the clients are.
    program = [*(["chrt", "-f", "1"] if os.geteuid() == 0 else []), shardkv()]
    for client, server in (("least cost", {}), ("no protection", {"max_wait": "0s"})):
        with Cluster(3, all_on(*NODES), program=program, **server) as cluster:
            with Stress(cluster, **{**reads, "set_qps": 2000, "get_qps": 0}, value_bytes="16KiB", ttl=0, duration="1s"):
                pass
            with beside(throttle, [node.process.id for node in cluster.nodes.values()], 0.0003, 0.01):
                if capacity == 0:
                    with Stress(cluster, **{**reads, "get_qps": 200_000, "max_pending": 512}, duration="3s") as closed:
                        pass
                    capacity = closed.summary["get"]["succeeded"] / closed.summary["elapsed_seconds"]
                load = {**reads, **CLIENTS[client], "timeout": "200ms"}
                with Stress(cluster, **{**load, "get_qps": capacity / 2}, duration=f"{long + 8}s") as base:
                    time.sleep(3)
                    with Stress(cluster, **{**load, "get_qps": capacity * 5 / 2}, duration=f"{long}s") as more:
                        pass
        moments = range(int(1000 * (more.began + 1)), int(1000 * (more.began + long)))
        rows = [row for stress in (base, more) for row in stress.latencies if int(row["unix_ms"]) in moments]
        goodput = sum(int(row["succeeded"]) for row in rows) / len(moments) * 1000 / capacity
        cells = {"answers, of the capacity": f"{100 * goodput:.0f} %"}
        for when, begin in (("p99 before", 1), ("p99 from 2 s after the end on", long + 5)):
            latencies = [latency for _, latency in base.points("get", "p99_us", begin, begin + 2)]
            cells[when] = f"{median(latencies):.1f}" if latencies else "no answer"
        report.row({f"{3 * capacity:,.0f} reads a second for {long} s": client, **cells})


PARTS = {
    **{f"slow-{capacity}": partial(slow, capacity) for capacity in (500, 200, 20)},
    "one-stops": partial(stopped, NODES[2:]),
    "all-stop": partial(stopped, NODES),
    "overload": overload,
}
