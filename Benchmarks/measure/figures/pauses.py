"""Reads, followers and chores: the longest calls.

This page adds to [what an application sees](applications.md). It has little data, a light load, and callers that turn
to a new primary at once. So it shows the pauses of the servers themselves.

Each host of the reference cluster has a node and a member of etcd, which does not lead unless the event says so. A host
that *vanishes* loses its power for 4 s, and nobody is told; then *the server returns*. One that *stalls* does so three
times, 2 s apart. Three clients run at the same time:
- *native* is the Python client with its defaults. Its keys cover all shards, so the faulty node leads a third of them.
- Two use the *Redis port*: the faulty node is the primary of one's database, and a follower of the other's. They ask a
  healthy node for the master every 50 ms. A client that relies on its timeout would wait for that instead. They also
  read at the master, so the index leaves out the Gets that were sent to the faulty node itself.

Each begins 150 calls a second on a fixed schedule, and a call's time counts from when it was due. A third are Sets of
200 B, a third Gets of *resting* keys, which nobody writes, and a third Gets of the *hot* key whose Set has just begun.
Times are ms: the median of each round's longest call, and the range. *Slow* calls took over 50 ms. The *lag* is the
longest delay of the client's own schedule; a pause of about that size is the machine's.

A checkpoint, a backup and a new node are measured once, on one host, with 500,000 values of 32 B. Large Sets fill the
log at 6 MB a second until the checkpoint begins. There, "leader" only means that n1 is the database's primary.
"""

from __future__ import annotations

import time
from argparse import Namespace

from cluster import SHARDS, ReferenceCluster
from figures.data import fill
from harness import ROOT, Network, eventually
from hosts import HOSTS, ShardKVHosts, ask, etcd_times, prepare
from pause_meter import FAULTS, ROUNDS, Clients, Fault, Meter
from programs import c_program, python_package
from report import Report

OPTIONS = {"rounds": ROUNDS, "keys": (int, 500_000, 20_000, "during the chores"), "shards": SHARDS}
CHORES = "a checkpoint, a backup and a new node"
PARTS = {**FAULTS, CHORES: None}
DATABASES = 16


def clients(cluster: ReferenceCluster, victim: int) -> Clients:
    nodes, authority, token = list(cluster.nodes.values()), cluster.credentials.authority, cluster.credentials.token
    addresses = [(node.host, node.redis_port) for node in nodes]
    secrets, sentinel = {"authority": authority, "token": token}, addresses[victim - 1]
    found = {}
    for database in range(DATABASES):
        host, port = ask(sentinel, authority, token, "SENTINEL", "GET-MASTER-ADDR-BY-NAME", f"db{database}")
        role = "leader" if (host, int(port)) == addresses[victim] else "follower"
        settings = {"client": "redis", "sentinel": sentinel, "database": database, **secrets}
        found[f"Redis port, {role}"] = settings
    return {"native": {"client": "native", "url": cluster.url, **secrets}, **dict(sorted(found.items()))}


def suffer(meter: Meter, hosts: ShardKVHosts, event: str, fault: Fault) -> None:
    victim = (hosts.etcd_leader() + (not fault.leads_etcd)) % len(HOSTS)
    with meter.calling(clients(hosts.cluster, victim)) as begin:
        begin(event)
        fault.inject(hosts, victim, begin)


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
    c_program("load-generator")
    meter = Meter(ROOT / "clients/python/src", python_package("protobuf", "protobuf>=4.21"))
    if faults := {name: fault for name, fault in parts.items() if fault}:
        with Network() as network, ShardKVHosts(network, [], options.shards) as hosts:
            for event, fault in faults.items():
                for _ in range(options.rounds):
                    suffer(meter, hosts, event, fault)
    if CHORES in parts:
        with ReferenceCluster(options.shards, redis=True, etcd_options=etcd_times()) as cluster:
            chores(meter, cluster, options.keys)
    meter.write(report)
