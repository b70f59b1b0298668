"""Faults under load: each of five machines in turn is killed, hangs, is cut off from the network, or restarts.

1,000 Gets and 1,000 Sets a second on 1,000 keys; each shard has three replicas, and all options of servers and clients
are as they are by default. `shardkv stress` checks every answer. A Set in doubt may have happened: its caller is told
so. Latencies are ms: p50, p99, longest; the longest Set bounds the time in which a shard took no writes. Servers, etcd
and load share this machine's cores.
"""

from __future__ import annotations

import signal
import time
from argparse import Namespace
from collections.abc import Callable
from functools import partial

from cluster import Cluster
from machines import Machines
from report import Report
from stress import Stress

OPTIONS = {"rounds": (int, 5, 1, "in which each machine has the fault once"), "shards": (int, 20, 20, "of the cluster")}
NODES = 5
SECONDS = 3
"""A fault's duration: longer than others wait for a replica."""
Fault = Callable[[Cluster, Machines, str], None]


def kill(cluster: Cluster, _: Machines, node: str) -> None:
    cluster.nodes.pop(node).process.send(signal.SIGKILL)
    time.sleep(SECONDS)
    cluster.start(node)


def hang(cluster: Cluster, _: Machines, node: str) -> None:
    process = cluster.nodes[node].process
    process.send(signal.SIGSTOP)
    time.sleep(SECONDS)
    process.send(signal.SIGCONT)


def cut(_: Cluster, machines: Machines, node: str) -> None:
    machines.connect(node, False)
    time.sleep(SECONDS)
    machines.connect(node, True)


def restart(cluster: Cluster, _: Machines, node: str) -> None:
    cluster.stop(node)
    cluster.start(node)


def under_load(name: str, fault: Fault, report: Report, options: Namespace) -> None:
    owners = {
        str(shard + 1): [f"n{(shard + place) % NODES + 1}" for place in range(3)] for shard in range(options.shards)
    }
    with Machines() as machines, Cluster(NODES, owners, machines=machines) as cluster:
        with Stress(cluster, get_qps=1000, set_qps=1000, ttl="none", duration="900s") as stress:
            time.sleep(1)
            for node in list(cluster.nodes) * options.rounds:
                fault(cluster, machines, node)
                cluster.wait_ready()
            time.sleep(1)
            stress.end()
    row, codes = stress.row(), stress.summary["failures"]
    kinds = {f"{kind}s failed": stress.summary[kind.lower()]["failed"] for kind in ("Get", "Set")}
    silent = {f"no {kind} succeeded, s": f"{stress.longest_silence(kind.lower()):.1f}" for kind in ("Get", "Set")}
    reasons = ", ".join(f"{count} {code}" for code, count in codes.items()) or "–"
    row.pop("failed")
    count = NODES * options.rounds
    calls = f"{stress.summary['total_requests']:,}"
    report.row({"": f"{name}, {count} times", "calls": calls, **kinds, "failures": reasons, **row, **silent})


FAULTS: dict[str, Fault] = {"killed": kill, "hangs": hang, "cut off": cut, "restarted": restart}
PARTS = {name: partial(under_load, name, fault) for name, fault in FAULTS.items()}
