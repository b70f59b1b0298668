"""Faults under load: each of five machines in turn is killed, hangs, is cut off from the network, or restarts.

1,000 Gets and 1,000 Sets a second on 1,000 keys; 20 shards have three replicas, and all options of servers and clients
are as they are by default. `shardkv stress` checks every answer. A Set in doubt may have happened: its caller is told
so. Latencies are ms: p50, p99, longest; the longest Set bounds the time in which a shard took no writes. Servers, etcd
and load share this machine's cores.

Variants: on *one machine* the registry is a directory. With *one writer* for each key, eight clients have their own
keys and one call at a time each, so Gets wait behind Sets; the times are those of the slowest client.
"""

from __future__ import annotations

import signal
import time
from argparse import Namespace
from collections import Counter
from collections.abc import Callable
from contextlib import ExitStack, nullcontext
from dataclasses import dataclass
from functools import partial

from cluster import Cluster, in_a_ring
from machines import Machines
from programs import shardkv
from report import Report
from stress import Stress

OPTIONS = {"rounds": (int, 5, 1, "in which each machine has the fault once; variants have one round")}
NODES, KINDS = 5, ("Get", "Set")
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


@dataclass(frozen=True)
class Case:
    fault: Fault
    shards: int = 20
    replicas: int = 3
    one_machine: bool = False
    one_writer: bool = False


def under_load(name: str, case: Case, report: Report, options: Namespace) -> None:
    rounds, clients = options.rounds if name in FAULTS else 1, 8 if case.one_writer else 1
    load = dict.fromkeys(["get_qps", "set_qps", "num_keys"], 1000 // clients)
    load |= {"max_pending": 1} if case.one_writer else {}
    with ExitStack() as stack:
        machines = None if case.one_machine else stack.enter_context(Machines())
        cluster = stack.enter_context(Cluster(NODES, in_a_ring(NODES, case.shards, case.replicas), machines=machines))
        loads = [stack.enter_context(Stress(cluster, **load, ttl="none", duration="900s")) for _ in range(clients)]
        time.sleep(1)
        for node in list(cluster.nodes) * rounds:
            case.fault(cluster, machines, node)
            cluster.wait_ready()
        time.sleep(1)
        for stress in loads:
            stress.end()
    codes = sum((Counter(stress.summary["failures"]) for stress in loads), Counter())
    cells = {"calls": f"{sum(stress.summary['total_requests'] for stress in loads):,}"}
    cells |= {f"{kind}s failed": sum(stress.summary[kind.lower()]["failed"] for stress in loads) for kind in KINDS}
    cells["failures"] = ", ".join(f"{count} {code}" for code, count in codes.items()) or "–"
    slowest = max(loads, key=lambda stress: stress.longest_silence("set"))
    cells |= {kind: slowest.row()[kind] for kind in KINDS}
    cells |= {f"no {kind} succeeded, s": f"{slowest.longest_silence(kind.lower()):.1f}" for kind in KINDS}
    report.row({"": f"{name}, {NODES * rounds} times", **cells})


def first_start(report: Report, _: Namespace) -> None:
    shardkv()
    for registry, place in (("a directory", nullcontext), ("etcd", Machines)):
        with place() as machines:
            began = time.monotonic()
            with Cluster(NODES, in_a_ring(NODES, shards=5000, replicas=3), machines=machines) as cluster:
                seconds = f"{time.monotonic() - began:.1f} s, target 30"
                report.row({"registry": registry, "5,000 shards are ready after": seconds})
                for process in cluster.processes:
                    process.send(signal.SIGKILL)


FAULTS = {"killed": Case(kill), "hangs": Case(hang), "cut off": Case(cut), "restarted": Case(restart)}
VARIANTS = {
    "killed (one machine)": Case(kill, one_machine=True),
    "killed (one machine; 1,000 shards)": Case(kill, shards=1000, one_machine=True),
    "hangs (1,000 shards)": Case(hang, shards=1000),
    "restarted (two replicas)": Case(restart, replicas=2),
    "killed (one writer)": Case(kill, one_writer=True),
    "hangs (one writer)": Case(hang, one_writer=True),
}
PARTS = {name: partial(under_load, name, case) for name, case in (FAULTS | VARIANTS).items()}
PARTS["first start"] = first_start
