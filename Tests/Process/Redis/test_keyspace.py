"""A key has one meaning at every port, and a database keeps its layout. Each test has a database of its own."""

from __future__ import annotations

import json
import os
import re
import shutil
from collections.abc import Iterator
from pathlib import Path

import pytest
from harness import Cluster, HarnessError, eventually
from harness.callers import GRPCCaller, NativeCaller
from redis.crc import key_slot
from servers import connect, plant, records, transact

from shardkv import kv_pb2

OLDER_BINARY = os.environ.get("SHARDKV_OLDER_BINARY")
PAYMENTS = [f"payment:{number}" for number in range(60)]


@pytest.fixture(scope="module")
def cluster() -> Iterator[Cluster]:
    with Cluster(redis=True, grpc=True, policy={"shards": 4}, etcd_members=0) as started:
        yield started


def in_slot(database: int, name: str) -> str:
    return f"{{db{database}.{key_slot(name.encode())}}}:{name}"


def codes(cluster: Cluster, key: str) -> set[str]:
    """How a read, a write and a scan end, at the native and the gRPC port of each node."""
    found = set()
    for port in (NativeCaller, GRPCCaller):
        for node in cluster.nodes:
            with port(cluster, node) as caller:
                found |= {caller.get(key).code, caller.set(key, "native").code}
                caller.send_call("Scan", kv_pb2.ScanRequest(prefix=key.encode()).SerializeToString(), 30)
                found.add(caller.answer().code)
    return found


def test_only_the_names_of_the_layout_in_force_are_served(cluster: Cluster) -> None:
    assert codes(cluster, in_slot(0, "cart")) == {"FAILED_PRECONDITION"}
    assert codes(cluster, "{db0}:cart") == {"OK"}
    cluster.run("redis", "shard", 0, "--yes")
    assert codes(cluster, "{db0}:cart") == {"FAILED_PRECONDITION"}
    assert codes(cluster, in_slot(0, "cart")) == {"OK"}
    assert connect(cluster).keys() == [b"cart"]
    assert cluster.problems("stranded_keys") == []


def test_watches_end_or_begin_again_at_the_cutover(cluster: Cluster) -> None:
    client = connect(cluster, db=1)
    client.mset({"flag:a": "on", "other": "x"})
    raw = cluster.launch("watch", "--prefix", "{db1}:flag:", "--existing")
    selected = cluster.launch("watch", "--prefix", "flag:", "--existing", "--database", 1, "--count", 4)
    eventually("both have begun", lambda: "on" in raw.output and "on" in selected.output)
    cluster.run("redis", "shard", 1, "--yes")
    assert raw.finish() == 2 and "FAILED_PRECONDITION" in raw.errors and "delete" not in raw.output
    eventually("the watch has begun again", lambda: selected.output.count("on") == 2)
    client.set("other", "y")
    client.delete("flag:a")
    assert selected.finish() == 0
    assert selected.output.splitlines() == ["set flag:a on", "reset", "set flag:a on", "delete flag:a"]


def test_tokens_rise_through_the_sharding_of_an_empty_database(cluster: Cluster) -> None:
    client, locks = connect(cluster, db=2), [f"lock:{number}" for number in range(20)]
    take = "redis.call('SET', KEYS[1], 'me') return redis.call('KEYVERSION', KEYS[1])"
    before = max(int(client.eval(take, 1, lock)) for lock in locks)
    client.delete(*locks)
    cluster.run("redis", "shard", 2)
    for lock in locks:
        token = int(client.eval(take, 1, lock))
        assert token > before
        assert json.loads(cluster.run("get", lock, "--database", 2, "--json"))["version"] == str(token)


def test_a_held_lock_stays_with_its_owner(cluster: Cluster, tmp_path: Path) -> None:
    client, ended = connect(cluster, db=3), tmp_path / "ended"
    waiting = f"while [ ! -e {ended} ]; do sleep 0.1; done"
    holder = cluster.launch(
        "lock", "job", "--database", 3, "--ttl", "8s", "--url", cluster.url, "--", "sh", "-c", waiting
    )
    eventually("the lock is held", lambda: client.exists("job"))
    cluster.run("redis", "shard", 3, "--yes")
    copied = client.execute_command("KEYVERSION", "job")
    eventually("the lock is renewed", lambda: client.execute_command("KEYVERSION", "job") != copied)
    assert not client.set("job", "other", nx=True)
    ended.touch()
    assert holder.finish() == 0 and not client.exists("job")


def test_stranded_keys_are_named_backed_up_and_deleted_only_on_request(cluster: Cluster, tmp_path: Path) -> None:
    cluster.run("redis", "shard", 4)
    client = connect(cluster, db=4)
    client.set("cart", "real")
    plant(cluster, {"{db4}:cart": "stranded"})
    (problem,) = cluster.problems("stranded_keys")
    assert 'database 4 has 1 stranded key that no client can see: "cart"' in problem["summary"]
    cluster.run("redis", "shard", 4, "--yes")
    cluster.run("backup", tmp_path)
    with pytest.raises(HarnessError, match="delete the stranded keys of database 4"):
        cluster.run("redis", "stranded", 4, "--delete")
    assert cluster.run("redis", "stranded", 4) == "cart stranded\n"
    assert json.loads(cluster.run("redis", "stranded", 4, "--delete", "--yes", "--json")) == {"deleted": 1}
    assert client.get("cart") == b"real" and cluster.problems("stranded_keys") == []

    cluster.run("restore", tmp_path, "--database", 4, "--yes")
    assert client.get("cart") == b"real" and cluster.run("redis", "stranded", 4) == "cart stranded\n"
    # In an unsharded database the two keys would be one.
    into = cluster.launch("restore", tmp_path, "--database", 4, "--into", 5, "--yes")
    assert into.finish() == 2 and 'cannot restore: key "{db4}:cart"' in into.errors
    assert connect(cluster, db=5).get("cart") == b"real"
    cluster.run("redis", "stranded", 4, "--delete", "--yes")


def test_a_key_in_a_wrong_slot_is_stranded(cluster: Cluster) -> None:
    cluster.run("redis", "shard", 11)
    client = connect(cluster, db=11)
    client.set("cart", "real")
    plant(cluster, {"{db11.5}:cart": "stranded"})
    assert cluster.run("redis", "stranded", 11) == "cart stranded\n"
    with pytest.raises(HarnessError, match="1 keys remain"):
        cluster.run("delete", "--prefix", "{db11.5}", "--yes")
    cluster.run("redis", "stranded", 11, "--delete", "--yes")
    assert client.get("cart") == b"real" and client.dbsize() == 1


def test_no_command_empties_the_slots_of_a_database_without_a_layout_record(cluster: Cluster, tmp_path: Path) -> None:
    with Cluster(1, shard_map=[["n1"]], etcd_members=0, secure=False) as source:
        source.run("redis", "shard", 6)
        source.run("set", PAYMENTS[0], "pending", "--database", 6)
        source.run("backup", tmp_path)
    plant(cluster, {in_slot(6, name): "paid" for name in PAYMENTS})
    assert transact(cluster, "{db6}!unfinished", "the marker of 0.5.0", any_layout=False) == "INVALID_ARGUMENT"
    client = connect(cluster, db=6)
    assert "shardkv redis shard 6" in str(cluster.problems("stranded_keys"))
    cluster.run("redis", "shard", 6, "--cancel")
    client.set("later", 1)
    for command in (("redis", "shard", 6), ("restore", tmp_path, "--if-older"), ("restore", tmp_path, "--dry-run")):
        with pytest.raises(HarnessError, match=r"nothing was changed: .* stranded keys in hash slots"):
            cluster.run(*command, "--yes")
    client.delete("later")
    with pytest.raises(HarnessError, match="make the stranded keys of database 6 its keys"):
        cluster.run("redis", "shard", 6)
    assert len(records(cluster, "{db6.")) == len(PAYMENTS)
    cluster.run("redis", "shard", 6, "--yes")
    assert set(client.mget(PAYMENTS)) == {b"paid"}


def test_the_surviving_shards_stay_available_when_the_layout_record_is_lost(tmp_path: Path) -> None:
    with Cluster(2, shard_map=[["n1"], ["n2"]], hash_tags=True, redis=True, etcd_members=0) as cluster:
        cluster.run("redis", "shard", 1)
        lost = json.loads(cluster.run("explain", "--json", "{db1}!layout"))["replicas"][0]["node"]
        (other,) = set(cluster.nodes) - {lost}
        client = connect(cluster, other, db=1)
        for value in ("pending", "paid"):
            for name in PAYMENTS:
                client.set(name, value)
            if value == "pending":
                cluster.run("backup", tmp_path)
        shard = list(cluster.nodes).index(other) + 1
        surviving = re.findall(r"payment:\d+", cluster.run("contents", shard))
        assert 0 < len(surviving) < len(PAYMENTS)

        cluster.kill()
        shutil.rmtree(cluster.nodes[lost].data)
        cluster.start(other)
        command = ("get", surviving[0], "--database", 1)
        eventually("the other shard serves", lambda: cluster.launch(*command).finish() == 0)
        assert set(connect(cluster, other, db=1).mget(surviving)) == {b"paid"}

        cluster.start(lost)

        def has_resumed() -> bool:
            cluster.launch("recover", "--without-disks", "--yes").finish()
            return cluster.launch("get", "{db1}!layout").finish() == 0

        eventually("the layout record is back", has_resumed, pause=1)
        cluster.run("restore", tmp_path, "--if-older", "--yes")
        values = dict(zip(PAYMENTS, connect(cluster, lost, db=1).mget(PAYMENTS), strict=True))
        assert values == {name: b"paid" if name in surviving else b"pending" for name in PAYMENTS}


@pytest.mark.upgrade
@pytest.mark.skipif(not OLDER_BINARY, reason="SHARDKV_OLDER_BINARY must name the last release")
def test_a_database_that_the_last_release_has_sharded(tmp_path: Path) -> None:
    older = Path(str(OLDER_BINARY))
    with Cluster(redis=True, policy={"shards": 4}, etcd_members=0, program=older) as cluster:
        client = connect(cluster, db=1)
        client.mset(dict.fromkeys(PAYMENTS, "paid"))
        cluster.run("redis", "shard", 1, "--yes")
        cluster.run("set", "{db1}:lock", "stranded")
        cluster.run("backup", tmp_path)
        cluster.program = Path(os.environ["SHARDKV_BINARY"])
        for name, node in cluster.nodes.items():
            assert cluster.run("get", PAYMENTS[0], "--database", 1) == "paid"
            cluster.stop(name)
            # A node that is down counts as the release with which it last ran.
            with pytest.raises(HarnessError, match=r"needs a newer release at .*n3$"):
                cluster.run("redis", "shard", 2)
            node.program = [cluster.program]
            cluster.start(name)
            cluster.wait_ready()
        assert '"lock"' in cluster.problems("stranded_keys")[0]["summary"]
        cluster.run("delete", "{db1}!layout")
        connect(cluster, db=1).flushdb()
        cluster.run("redis", "stranded", 1, "--delete", "--yes")
        cluster.run("restore", tmp_path, "--yes")
        assert set(connect(cluster, db=1).mget(PAYMENTS)) == {b"paid"}
        assert cluster.run("redis", "stranded", 1) == "lock stranded\n"
