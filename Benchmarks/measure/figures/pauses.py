"""The pauses of ShardKV.

This is the reference cluster. Each host has a node and a member of etcd, with the times that `shardkv setup` gives it.
Unless the event says otherwise, that member does not lead etcd. Three clients run at the same time:
- *native* is the Python client with its defaults. Its keys cover all shards, so the faulty node leads a third of them.
- Two use the *Redis port*: the faulty node is the primary of one's database, and a follower of the other's. They ask a
  healthy node for the master every 50 ms. A client that relies on its timeout would wait for that instead. They also
  read at the master, so the index leaves out the Gets that were sent to the faulty node itself.

A checkpoint, a backup and a new node are measured once, on one host, with 500,000 values of 32 B. Large Sets fill the
log at 6 MB a second until the checkpoint begins. There, "leader" only means that n1 is the database's primary.
"""

from __future__ import annotations

import re
import tempfile
import time
from argparse import Namespace
from pathlib import Path

from cluster import SHARDS, ReferenceCluster
from figures.data import fill
from harness import ROOT, Network, Process, call, etcd_program, eventually, fetch
from pause_meter import FAULTS, ROUNDS, Clients, Fault, Meter, Store, master_of, neighbour, prepare, role, vanish
from processes import prefer
from programs import c_program, python_package, shardkv
from report import Report

OPTIONS = {"rounds": ROUNDS, "keys": (int, 500_000, 20_000, "during the chores"), "shards": SHARDS}
CHORES = "a checkpoint, a backup and a new node"
PARTS = {
    **{name: Fault(fault.inject, at_leader=[False]) for name, fault in FAULTS.items()},
    "the host of etcd's leader vanishes": Fault(vanish, at_leader=[True]),
    CHORES: None,
}
DATABASES = 16


def etcd_times() -> dict[str, object]:
    """The options of etcd that `shardkv setup` sets."""
    with tempfile.TemporaryDirectory() as folder:
        call(shardkv(), "setup", "create", Path(folder, "cluster"), "10.0.0.1", "10.0.0.2", "10.0.0.3")
        settings = next(Path(folder).rglob("etcd-member.conf")).read_text()
    times = re.findall(r"(?m)^ETCD_(HEARTBEAT_INTERVAL|ELECTION_TIMEOUT)=(\d+)", settings)
    return {name.lower(): value for name, value in times}


def clients(cluster: ReferenceCluster, victim: int) -> Clients:
    nodes, authority, token = list(cluster.nodes.values()), cluster.credentials.authority, cluster.credentials.token
    addresses = [(node.host, node.redis_port) for node in nodes]
    secrets, sentinel = {"authority": authority, "token": token}, addresses[neighbour(victim)]
    found = {}
    for database in range(DATABASES):
        is_leader = master_of(database, sentinel, authority, f"AUTH {token}") == addresses[victim]
        settings = {"client": "redis", "sentinel": sentinel, "database": database, **secrets}
        found[f"Redis port, {role(is_leader)}"] = settings
    return {"native": {"client": "native", "url": cluster.url, **secrets}, **dict(sorted(found.items()))}


class Hosts(Store):
    """The reference cluster. Its `leader` is that of its etcd."""

    def __init__(self, network: Network, shards: int) -> None:
        super().__init__()
        self.network = network
        with self.starting():
            departures = {"redis": True, "network": network, "etcd_options": etcd_times()}
            self._cluster = self.enter_context(ReferenceCluster(shards, **departures))
            self._etcd = self._cluster.etcd

    def processes(self, host: int) -> list[Process]:
        node, member = self.namespaces(host)
        return [self._cluster.nodes[node].process, self._etcd.processes[member]]

    def namespaces(self, host: int) -> list[str]:
        return [f"n{host + 1}", f"e{host + 1}"]

    def revive(self, host: int) -> None:
        node, member = self.namespaces(host)
        self._cluster.start(node)
        if not self._etcd.processes[member].is_running:
            self._etcd.start(member)
            prefer(self._etcd.processes[member].id)

    def leader(self) -> int:
        return self._etcd.names.index(eventually("etcd has a leader", self._etcd.leader))

    def clients(self, victim: int) -> Clients:
        return clients(self._cluster, victim)

    def is_settled(self) -> bool:
        status = self._cluster.status()
        is_placed = status["ready"] and self._cluster.is_settled(status)
        return is_placed and all(fetch(f"http://{address}/health") for address in self._etcd.addresses.values())


def chores(meter: Meter, cluster: ReferenceCluster, keys: int) -> None:
    def slices() -> float:
        return sum(node.metric("checkpoint_slices_total") for node in cluster.nodes.values())

    def is_checkpointing(seconds: float) -> bool:
        before = slices()
        time.sleep(seconds)
        return slices() > before

    def wait_for_disks() -> None:
        eventually("the checkpoints have ended", lambda: not is_checkpointing(1))

    fill(cluster, 0, keys)
    wait_for_disks()
    routed = cluster.routed()
    with meter.calling(clients(cluster, 0)) as begin:
        with routed.start("run", get_percent=0, keys=100, value_bytes=30_000, rate=200, seconds=300, view=0):
            begin("a checkpoint")
            eventually("a checkpoint begins", lambda: is_checkpointing(0.5), seconds=300)
        wait_for_disks()
        begin("a backup")
        cluster.run("backup", cluster.folder / "backup")
        begin("a node is added")
        cluster.join("n4")


def measure(report: Report, options: Namespace, parts: dict[str, Fault | None]) -> None:
    prepare()
    shardkv()
    etcd_program()
    c_program("load-generator")
    meter = Meter(ROOT / "clients/python/src", python_package("protobuf", "protobuf>=4.21"))
    if faults := {name: fault for name, fault in parts.items() if fault}:
        with Network() as network, Hosts(network, options.shards) as hosts:
            meter.suffer(hosts, faults, options.rounds)
    if CHORES in parts:
        with ReferenceCluster(options.shards, redis=True, etcd_options=etcd_times()) as cluster:
            chores(meter, cluster, options.keys)
    meter.write(report)
