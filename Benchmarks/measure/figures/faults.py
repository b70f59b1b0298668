"""Faults under load: each of five machines in turn is killed, hangs, is cut off from the network, or restarts.

1,000 Gets and 1,000 Sets a second on 100 keys, so many Sets of one key wait together for a failover. 20 shards have
three replicas, and all options of servers and clients are as they are by default. `shardkv stress` checks every answer.
A Set in doubt may have happened: its caller is told so. Latencies are ms: p50, p99, longest; the longest Set bounds the
time in which a shard took no writes. Servers, etcd and load share this machine's cores.

Variants: on *one machine* the registry is a directory.
"""

from __future__ import annotations

import signal
import time
from argparse import Namespace
from collections.abc import Callable
from contextlib import ExitStack, nullcontext
from dataclasses import dataclass
from functools import partial

from cluster import Cluster, in_a_ring
from harness import Network
from programs import shardkv
from report import Report
from stress import Stress

OPTIONS = {
    "rounds": (int, 5, 1, "in which each machine has the fault once; variants have one round"),
    "seconds": (float, 3.0, 1.5, "of a fault: longer than others wait for a replica"),
}
NODES, KINDS = 5, ("Get", "Set")
LOAD = {"get_qps": 1000, "set_qps": 1000, "num_keys": 100, "ttl": "none", "duration": "900s"}
Fault = Callable[[Cluster, Network, str, float], None]


def kill(cluster: Cluster, _: Network, node: str, seconds: float) -> None:
    cluster.kill(node)
    time.sleep(seconds)
    cluster.start(node)


def hang(cluster: Cluster, _: Network, node: str, seconds: float) -> None:
    process = cluster.nodes[node].process
    process.send(signal.SIGSTOP)
    time.sleep(seconds)
    process.send(signal.SIGCONT)


def cut(_: Cluster, network: Network, node: str, seconds: float) -> None:
    network.connect(node, False)
    time.sleep(seconds)
    network.connect(node, True)


def restart(cluster: Cluster, _: Network, node: str, _seconds: float) -> None:
    cluster.stop(node)
    cluster.start(node)


@dataclass(frozen=True)
class Case:
    fault: Fault
    shards: int = 20
    replicas: int = 3
    one_machine: bool = False


def under_load(name: str, case: Case, report: Report, options: Namespace) -> None:
    rounds = options.rounds if name in FAULTS else 1
    with ExitStack() as stack:
        network = None if case.one_machine else stack.enter_context(Network())
        cluster = stack.enter_context(Cluster(NODES, in_a_ring(NODES, case.shards, case.replicas), network=network))
        stress = stack.enter_context(Stress(cluster, **LOAD))
        time.sleep(1)
        for node in list(cluster.nodes) * rounds:
            case.fault(cluster, network, node, options.seconds)
            cluster.wait_ready()
        time.sleep(1)
        stress.end()
    summary = stress.summary
    cells = {"calls": f"{summary['total_requests']:,}"}
    cells["failed or in doubt, target 0"] = sum(summary[kind.lower()]["failed"] for kind in KINDS)
    cells["in doubt"] = summary["failures"].get("UNKNOWN", 0)
    cells["failures"] = ", ".join(f"{count} {code}" for code, count in summary["failures"].items()) or "–"
    cells |= {kind: stress.row()[kind] for kind in KINDS}
    cells |= {f"no {kind} succeeded, s": f"{stress.longest_silence(kind.lower()):.1f}" for kind in KINDS}
    report.row({"": f"{name}, {NODES * rounds} times", **cells})


def first_start(report: Report, _: Namespace) -> None:
    shardkv()
    for registry, place in (("a directory", nullcontext), ("etcd", Network)):
        with place() as network:
            began = time.monotonic()
            with Cluster(NODES, in_a_ring(NODES, shards=5000, replicas=3), network=network):
                seconds = f"{time.monotonic() - began:.1f} s, target 30"
                report.row({"registry": registry, "5,000 shards are ready after": seconds})


FAULTS = {"killed": Case(kill), "hangs": Case(hang), "cut off": Case(cut), "restarted": Case(restart)}
VARIANTS = {
    "killed (one machine)": Case(kill, one_machine=True),
    "killed (one machine; 1,000 shards)": Case(kill, shards=1000, one_machine=True),
    "hangs (1,000 shards)": Case(hang, shards=1000),
    "restarted (two replicas)": Case(restart, replicas=2),
}
PARTS = {name: partial(under_load, name, case) for name, case in (FAULTS | VARIANTS).items()}
PARTS["first start"] = first_start
