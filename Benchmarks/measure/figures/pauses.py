"""Pauses in failures and maintenance.

This benchmark isolates the pauses that the servers cause, with little data, a light load, and clients that find a new
primary immediately. The affected node is the *leader* of one Redis client's database, and a *follower* of the other's.
No client writes the *resting* keys, and the *hot* key's Set has just started. Times are in milliseconds: the median and
range of each round's longest call. *Slow* calls took over 50 ms, and a pause of about the *lag* is caused by the test
machine.

Details:

Each host of the reference cluster runs a node and an etcd member. The failing host is not the etcd leader unless the
event says so. A host that *vanishes* silently loses power for 4 seconds, after which *the server returns*. A host that
*stalls* does so three times, 2 seconds apart. A process that *drops all packets* keeps running, and is connected again
after 4 seconds. Three clients run at the same time:

- The *native* client is the Python client with its defaults. The keys cover all shards, so the failing node is the
  primary for a third of the keys.
- Two clients use the *Redis port*. They ask a healthy node for the primary every 50 ms. A client that relies on a
  timeout would wait for that timeout instead. Both read from the primary, so the targets omit the Gets sent to the
  failing node.

Each client starts 150 calls per second on a fixed schedule, and latency is measured from the time at which a call is
due. The calls are split equally among 200-byte Sets and the two kinds of Gets. The lag is the longest delay in the
client's own schedule.

The checkpoint, the backup, and the addition and removal of a node are each measured once, on one host, with 500,000
values of 32 bytes. Large Sets fill the log at 6 MB per second until the checkpoint starts. In these rows, "leader" only
means that n1 is the database's primary.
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
CHORES = "a checkpoint, a backup, and a node that comes and goes"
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
        begin("a node is removed")
        cluster.run("node", "remove", "n4")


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
