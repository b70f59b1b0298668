"""With etcd: how long a failover takes, what an idle node costs, and how many nodes run on one machine.

Five machines have 20 shards with three replicas, and three more run etcd with its default times. A machine that dies
drops all packets, and refuses none. The load is 200 Gets and 200 Sets a second with a timeout of 10 s, and
`shardkv stress` checks every answer. The longest Set bounds the time in which a shard took no writes. Times are
seconds: the median of all rounds, and the longest. Servers, etcd and load share this machine's cores.
"""

from __future__ import annotations

import statistics
import tempfile
import time
from argparse import Namespace
from collections.abc import Callable
from dataclasses import dataclass
from functools import partial

from cluster import Cluster, in_a_ring
from etcd import etcd
from harness import Network, eventually
from programs import shardkv
from report import Report
from stress import Stress

OPTIONS = {
    "rounds": (int, 5, 1, "of each failure"),
    "nodes": (int, 40, 20, "of the largest cluster; one of half the size runs first"),
}
NODES, FAULT_SECONDS = 5, 5
LOAD = {"get_qps": 200, "set_qps": 200, "num_keys": 100, "ttl": "none", "duration": "900s", "timeout": "10s"}


@dataclass(frozen=True)
class Failure:
    node: str | None
    """What dies of a node: its "process", its "machine", or nothing."""
    members: Callable[[list[str], str], list[str]] = lambda _members, _leader: []
    """The members of etcd whose machines die at the same moment, from all members and their leader."""


def first_follower(members: list[str], leader: str) -> list[str]:
    return [member for member in members if member != leader][:1]


FAILURES = {
    "a process": Failure("process"),
    "a machine": Failure("machine"),
    "etcd's leader": Failure(None, lambda _, leader: [leader]),
    "a machine and a follower of etcd": Failure("machine", first_follower),
    "a machine and etcd's leader": Failure("machine", lambda _, leader: [leader]),
    f"a machine and all of etcd, for {FAULT_SECONDS} s": Failure("machine", lambda members, _: members),
}


def fail(failure: Failure, node: str, cluster: Cluster, network: Network) -> float | None:
    """Causes a failure and repairs it. Returns the seconds until etcd had a new leader, if it elected one meanwhile."""
    leader = eventually("etcd has a leader", cluster.etcd.leader)
    dead = failure.members(cluster.etcd.names, leader) + [node] * (failure.node == "machine")
    survivors, election = [member for member in cluster.etcd.names if member not in dead], None
    began = time.monotonic()
    for name in dead:
        network.connect(name, False)
    if failure.node == "process":
        cluster.kill(node)
    if leader in dead and survivors:
        eventually("etcd has a new leader", partial(cluster.etcd.leader, survivors))
        election = time.monotonic() - began
    time.sleep(max(0, began + FAULT_SECONDS - time.monotonic()))
    for name in dead:
        network.connect(name, True)
    if failure.node == "process":
        cluster.start(node)
    return election


def longest(stress: Stress, kind: str) -> float:
    return stress.summary[kind]["latency_microseconds"]["max"] / 1e6


def failed(stress: Stress) -> int:
    return stress.summary["get"]["failed"] + stress.summary["set"]["failed"]


def times(seconds: list[float]) -> str:
    return f"{statistics.median(seconds):.2f}, {max(seconds):.2f}" if seconds else "–"


def failover(name: str, report: Report, options: Namespace) -> None:
    loads, elections = [], []
    with Network() as network, Cluster(NODES, in_a_ring(NODES, 20, 3), network=network, etcd_members=3) as cluster:
        for number in range(options.rounds):
            with Stress(cluster, **LOAD) as stress:
                time.sleep(1)
                elections.append(fail(FAILURES[name], f"n{number % NODES + 1}", cluster, network))
                # The node learns a moment later that it was dropped.
                time.sleep(2)
                cluster.wait_ready()
                stress.end()
            loads.append(stress)
    cells = {"what dies": name, "etcd's own election": times([seconds for seconds in elections if seconds])}
    cells |= {f"longest {kind.title()}": times([longest(load, kind) for load in loads]) for kind in ("set", "get")}
    calls = sum(load.summary["total_requests"] for load in loads)
    report.row(cells | {"failed or in doubt, target 0": f"{sum(map(failed, loads))} of {calls:,}"})


def idle(report: Report, options: Namespace) -> None:
    nodes, seconds = 3, 6 if options.quick else 30
    with Network() as network, Cluster(nodes, in_a_ring(nodes, 1600, 3), network=network) as cluster:
        # Primaries move for a while after a start.
        revision = 0
        while revision < (revision := cluster.etcd.revision()):
            time.sleep(5)
        before = network.sent_bytes("e1")
        time.sleep(seconds)
        rate = (network.sent_bytes("e1") - before) / nodes / seconds
    report.row({"shards": "1,600", "bytes a second from etcd to an idle node, target 2,000": f"{rate:,.0f}"})


def many_nodes(report: Report, options: Namespace) -> None:
    shardkv()
    for size in (options.nodes // 2, options.nodes):
        with tempfile.TemporaryDirectory(prefix="shardkv-measure.") as folder, etcd(folder) as (members, port):
            began = time.monotonic()
            with Cluster(size, in_a_ring(size, 256, 3), registry=f"etcd://127.0.0.1:{port}") as cluster:
                cells = {"nodes with 256 shards": size, "ready after, s": f"{time.monotonic() - began:.1f}"}
                cluster.wait_settled()
                groups = {"nodes": cluster.processes, "etcd": members}
                before = {name: sum(each.cpu_seconds for each in group) for name, group in groups.items()}
                time.sleep(5)
                for name, group in groups.items():
                    cores = (sum(each.cpu_seconds for each in group) - before[name]) / 5
                    cells[f"cores of the idle {name}"] = f"{cores:.2f}"
                with Stress(cluster, **LOAD | {"num_keys": 2000}) as stress:
                    time.sleep(2)
                    cluster.kill("n1")
                    time.sleep(FAULT_SECONDS)
                    cluster.start("n1")
                    cluster.wait_ready()
                    stress.end()
                cells["a kill: longest Set, s"] = f"{longest(stress, 'set'):.2f}"
                cells["failed or in doubt, target 0"] = f"{failed(stress)} of {stress.summary['total_requests']:,}"
        report.row(cells)


PARTS = {name: partial(failover, name) for name in FAILURES} | {"idle": idle, "many nodes": many_nodes}
