"""A valid map may give shards to no node, and may have fields that this release does not know."""

from __future__ import annotations

import json
import re
import socket
from collections.abc import Iterator

import pytest
from harness import Cluster, HarnessError, call, eventually, server_program

from shardkv import BeginAgainError, Client, Options

SHARDS = [[], ["n1"], [], ["n2"], []]


@pytest.fixture
def cluster() -> Iterator[Cluster]:
    with Cluster(2, shard_map=SHARDS, hash_tags=True, etcd_members=0, disks=False, secure=False, redis=True) as cluster:
        yield cluster


@pytest.fixture
def client(cluster: Cluster) -> Client:
    return cluster.enter_context(Client(cluster.url, options=Options(timeout=30)))


def key_in(client: Client, shard: int) -> str:
    return next(f"k{number}" for number in range(999) if client.shard_map.shard_of(b"k%d" % number) == shard)


def test_commands_pass_over_them(cluster: Cluster, client: Client) -> None:
    keys = sorted(key_in(client, shard) for shard in (2, 4))
    client.set_many(dict.fromkeys(keys, "value"))
    assert sorted(cluster.run("keys").split()) == keys
    assert list(client.scan("{" + key_in(client, 3) + "}")) == []
    lines = cluster.run("watch", "--prefix", "k", "--existing", "--count", 2).splitlines()
    assert sorted(line.split()[1] for line in lines) == keys
    cluster.run("backup", cluster.folder / "backup")
    cluster.run("delete", "--prefix", "k", "--yes")
    assert client.get_many(keys) == {}
    cluster.run("restore", cluster.folder / "backup")
    assert sorted(item.key.decode() for item in client.scan()) == keys
    with socket.create_connection(("127.0.0.1", cluster.nodes["n1"].redis_port), timeout=60) as redis:
        redis.sendall(b"FLUSHALL\r\n")
        assert redis.recv(200) == b"+OK\r\n"


def test_sharding_is_refused_before_it_writes(cluster: Cluster) -> None:
    with pytest.raises(HarnessError, match="first assign shards 1, 3, 5"):
        cluster.run("redis", "shard", 0, "--yes")
    assert not cluster.run("keys")


def test_continuous_backups_advance_until_such_a_shard_gets_a_node(cluster: Cluster) -> None:
    folder = cluster.folder / "backups"

    def covered_times() -> set[str]:
        return set(re.findall(r"\S+\.\d{3}Z", call(cluster.program, "log", "check", folder)))

    with cluster.launch("backup", folder, "--follow", "--every", "1000d") as follower:
        eventually("a full backup", lambda: "on schedule" in follower.errors)
        eventually("the rounds continue it", lambda: len(covered_times()) > 1, pause=1)
        cluster.write_map([["n2"], *SHARDS[1:]])
        eventually("the new shard needs a full backup", lambda: "1 shards have a gap" in follower.errors)


def test_a_watch_follows_a_shard_that_gets_a_node_and_loses_it(cluster: Cluster, client: Client) -> None:
    watch, lasting, passing = client.watch("k", prefix=True), key_in(client, 2), key_in(client, 1)
    client.set(lasting, "value")
    assert (change := watch.next(timeout=60)) and change.key == lasting.encode()
    cluster.write_map([["n2"], *SHARDS[1:]])
    cluster.wait_ready()
    cluster.run("set", passing, "value", "--timeout", "60s")
    assert (change := watch.next(timeout=60)) and change.key == passing.encode()
    cluster.write_map(SHARDS)
    with pytest.raises(BeginAgainError):
        watch.next(timeout=60)
    assert {change.key for change in watch.existing()} == {lasting.encode()}


def test_check_warns_of_unknown_fields() -> None:
    node = {"address": "a", "port": 1, "zone": "z", "rack": "r"}
    document = {"numShards": 1, "comment": True, "nodes": {"n1": node}, "shards": {}}
    report = json.loads(call(server_program(), "shardmap", "check", "--json", "-", given=json.dumps(document)))
    assert [note.partition(": unknown field")[0] for note in report["notes"]] == ['"comment"', 'nodes."n1"."rack"']
