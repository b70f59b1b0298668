"""What the reference cluster answers while disks or members are missing from its commits.

These tests run side by side, so their clusters have one shard, and one member of etcd.
"""

from __future__ import annotations

import contextlib
import signal

import pytest
from direct import attempt, keys_of, members_at
from harness import Cluster, HarnessError, eventually, fetch

from shardkv import Client, Options, ShardKVError
from shardkv import kv_pb2 as kv


def client_of(cluster: Cluster) -> Client:
    assert cluster.credentials
    options = Options(tls=str(cluster.credentials.authority), token=cluster.credentials.token, timeout=10)
    return Client(cluster.url, options=options)


def members(cluster: Cluster) -> list[list[str]]:
    return [shard["members"] for shard in cluster.status()["shards"]]


def test_a_lone_survivor_hides_its_tail_from_all_but_a_stale_backup() -> None:
    with Cluster(policy={"shards": 1}, etcd_members=1) as cluster:
        cluster.stop("n3")
        cluster.run("set", "committed", "value")
        survivor, other = members_at(cluster, "n1")
        cluster.send(signal.SIGSTOP, other)
        assert not attempt(cluster, survivor, kv.SetRequest(key=b"in doubt", value=b"value"), 1)
        cluster.kill(other)
        eventually("it is alone", lambda: members_at(cluster, survivor) == [survivor])

        assert cluster.run("get", "committed", "--timeout", "20s") == "value"
        with pytest.raises(HarnessError, match="they need 2 members"):
            cluster.run("get", "in doubt", "--timeout", "5s")
        with pytest.raises(HarnessError, match="--stale"):
            cluster.run("backup", cluster.folder / "backup", "--give-up-after", "2s")
        assert cluster.run("backup", cluster.folder / "backup", "--stale").startswith("2 records")


def test_the_manual_leads_out_of_full_disks() -> None:
    with Cluster(policy={"shards": 1}, etcd_members=1, start=False) as cluster:
        for node in cluster.nodes.values():
            node.data.mkdir()
            # Each start mounts a new, empty disk.
            mount = f'mount -t tmpfs -o size=270m tmpfs {node.data} && exec "$@"'
            node.program = ["unshare", "--map-root-user", "--mount", "sh", "-c", mount, "sh", *node.program]
        cluster.start()
        cluster.wait_ready()
        with client_of(cluster) as client:
            client.set("kept", "value")
            keys = keys_of("large", 300)
            with contextlib.suppress(ShardKVError):
                for key in keys:
                    client.set(key, bytes(1_000_000))
            eventually("the disks are full", lambda: len(cluster.problems("disk_fails")) >= 2, pause=0.5)
            with pytest.raises(ShardKVError, match="the disk is full"):
                client.set("refused", "value", timeout=3)
            assert client.get("kept") == b"value"

            cluster.run("backup", cluster.folder / "backup", "--stale")
            cluster.run("settings", "--durability", "logged")
            for key in keys:
                client.delete(key)
            for name in sorted(cluster.nodes, key=lambda name: sum(name in each for each in members(cluster))):
                cluster.kill(name)
                cluster.start(name)
                eventually(f"{name} serves", lambda name=name: fetch(cluster.nodes[name].admin_url("/readyz")))
                eventually("no replica is missing", lambda: all(len(each) == 3 for each in members(cluster)))
            cluster.run("settings", "--durability", "durable")
            client.set("later", "value")
            assert [client.get(key) for key in ("kept", "later", "refused")] == [b"value", b"value", None]
