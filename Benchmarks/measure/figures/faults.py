"""Faults under load.

Each fault is injected into each node of the reference cluster in turn. Every node and etcd member runs in a separate
network namespace. A fault lasts 3 seconds, and the next fault starts when the cluster has settled. A restart sends
SIGTERM and starts the node again immediately. A replacement adds a new node and runs `shardkv node remove` for the old
node.

`shardkv stress` sends 1,000 Gets and 1,000 Sets per second to 100 keys, so many Sets of the same key wait for each
failover. It uses the client's default timeout and checks every response. A call with an unknown outcome counts as
failed. The servers, etcd and the load generator share the machine's cores. For the duration of the pauses, see the
[application results](applications.md).
"""

from __future__ import annotations

import signal
import time
from argparse import Namespace
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, contextmanager
from typing import NamedTuple

from cluster import SHARDS, ReferenceCluster
from harness import Cluster, Network, etcd_program, eventually, install
from programs import note, shardkv
from report import Report
from stress import Stress

OPTIONS = {"nodes": (int, 3, 1, "of the three, that suffer each fault"), "shards": SHARDS}
LOAD = {"get_qps": 1000, "set_qps": 1000, "num_keys": 100, "ttl": "none", "duration": "900s"}
QUICK_LOAD = {**LOAD, "get_qps": 100, "set_qps": 100}


@contextmanager
def kill(cluster: Cluster, node: str, _: Network) -> Iterator[None]:
    cluster.kill(node)
    yield
    cluster.start(node)


@contextmanager
def hang(cluster: Cluster, node: str, _: Network) -> Iterator[None]:
    cluster.send(signal.SIGSTOP, node)
    yield
    cluster.send(signal.SIGCONT, node)


@contextmanager
def partition(_: Cluster, node: str, network: Network) -> Iterator[None]:
    """Clients still reach the node."""
    network.cut(node, [address for host, address in network.addresses.items() if host != node])
    yield
    network.mend(node)


@contextmanager
def unplug(_: Cluster, host: str, network: Network) -> Iterator[None]:
    network.connect(host, False)
    yield
    network.connect(host, True)


@contextmanager
def unplug_etcd_leader(cluster: Cluster, _: str, network: Network) -> Iterator[None]:
    with unplug(cluster, eventually("etcd has a leader", cluster.etcd.leader), network):
        yield


@contextmanager
def unplug_with_etcd_leader(cluster: Cluster, node: str, network: Network) -> Iterator[None]:
    with unplug_etcd_leader(cluster, node, network), unplug(cluster, node, network):
        yield


@contextmanager
def restart(cluster: Cluster, node: str, _: Network) -> Iterator[None]:
    cluster.stop(node)
    yield
    cluster.start(node)


@contextmanager
def replace(cluster: ReferenceCluster, node: str, _: Network) -> Iterator[None]:
    cluster.join(f"new-{node}")
    yield
    cluster.run("node", "remove", node)
    cluster.stop(node)
    del cluster.nodes[node]


class Fault(NamedTuple):
    inject: Callable[[ReferenceCluster, str, Network], AbstractContextManager[None]]
    seconds: float = 3


PARTS = {
    "a node is killed": Fault(kill),
    "a node hangs": Fault(hang),
    "a node is cut off from the other nodes and etcd": Fault(partition),
    "a host drops all packets": Fault(unplug),
    "etcd's leader drops all packets": Fault(unplug_etcd_leader),
    "a host and etcd's leader drop all packets": Fault(unplug_with_etcd_leader),
    "a node restarts": Fault(restart, seconds=0),
    "a node is replaced": Fault(replace, seconds=0),
}


def measure(report: Report, options: Namespace, parts: dict[str, Fault]) -> None:
    # Nothing can be downloaded from inside the private network.
    install("ip:iproute2", "nft:nftables")
    shardkv()
    etcd_program()
    with Network() as network, ReferenceCluster(options.shards, network=network) as cluster:
        for name, fault in parts.items():
            note(name)
            victims = list(cluster.nodes)[: options.nodes]
            with Stress(cluster, **QUICK_LOAD if options.quick else LOAD) as stress:
                time.sleep(1)
                for node in victims:
                    with fault.inject(cluster, node, network):
                        time.sleep(fault.seconds)
                    # A node learns only a moment later that it was dropped.
                    time.sleep(1)
                    cluster.settle()
                stress.end()
            failures = ", ".join(f"{count} {code}" for code, count in stress.summary["failures"].items())
            cells = {"failed": stress.row()["failed"], "failures": failures or "–"}
            report.row({"fault": name, "times": len(victims), **cells})
