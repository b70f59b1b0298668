"""What `status` and `restore` do about a database that outgrows its node, and about keys that do not fit."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path

import pytest
import redis
from harness import Cluster, HarnessError, eventually, real_redis
from imports import Import
from servers import connect


def one_node(memory: str) -> Cluster:
    policy = {"shards": 4, "replicas": 1, "max_value_bytes": "1MiB"}
    return Cluster(1, redis=True, etcd_members=0, policy=policy, options={"max_memory": memory})


@pytest.fixture(scope="module")
def small() -> Iterator[Cluster]:
    with one_node("16MiB") as started:
        yield started


def test_a_stray_key_spoils_no_backup(small: Cluster, tmp_path: Path) -> None:
    """A native client writes `{db1}:cart`, which is no key of the sharded database 1."""
    small.run("redis", "shard", 1)
    values = {f"{{s}}{number}": b"session" for number in range(50)} | {"cart": b"real"}
    sharded = connect(small, db=1)
    for key, value in values.items():
        sharded.set(key, value)
    small.run("set", "{db1}:cart", "stray")
    small.run("backup", tmp_path / "backup")
    sharded.flushdb()
    small.run("delete", "{db1}:cart")

    small.run("restore", tmp_path / "backup", "--yes")
    assert sharded.mget(list(values)) == list(values.values())
    assert small.run("get", "{db1}:cart").strip() == "stray"
    # In an ordinary database the two keys would be one.
    into = small.launch("restore", tmp_path / "backup", "--database", 1, "--into", 2, "--yes")
    assert into.finish() == 2 and 'cannot restore: key "{db1}:cart"' in into.errors
    assert connect(small, db=2).mget(list(values)) == list(values.values())


def test_a_restore_checks_the_size_limits_before_its_first_write(small: Cluster, tmp_path: Path) -> None:
    client = connect(small, db=3)
    client.mset({f"key{number}": number for number in range(20)} | {"long": "x" * 300_000})
    small.run("backup", tmp_path / "backup")
    client.flushdb()
    small.run("settings", "--max-value-bytes", "256KiB")
    restore = ("restore", tmp_path / "backup", "--database", 3, "--yes")
    with pytest.raises(HarnessError, match=r"(?s)long.*value too large.*nothing was changed"):
        small.run(*restore)
    assert client.dbsize() == 0
    with pytest.raises(HarnessError, match=r"(?s)long.*value too large.*1 keys"):
        small.run(*restore, "--allow-damage")
    assert client.dbsize() == 20


def test_a_restore_checks_the_keys_in_their_new_layout(small: Cluster, tmp_path: Path) -> None:
    """The keys fit an ordinary database, and are a few bytes longer in a sharded one."""
    connect(small, db=6).mset({"short": 1, "k" * ((64 << 10) - len("{db6}:")): 1})
    small.run("backup", tmp_path / "backup")
    small.run("redis", "shard", 7)
    with pytest.raises(HarnessError, match=r"(?s)key too large.*nothing was changed"):
        small.run("restore", tmp_path / "backup", "--database", 6, "--into", 7, "--yes")
    assert connect(small, db=7).dbsize() == 0


def test_a_restore_checks_the_limit_of_its_database(small: Cluster, tmp_path: Path) -> None:
    client = connect(small, db=8)
    for number in range(11):
        client.set(str(number), "x" * 100_000)
    small.run("backup", tmp_path / "backup")
    client.flushdb()
    restore = ("restore", tmp_path / "backup", "--database", 8, "--into", 9, "--yes")
    small.run("redis", "limit", 9, "1MiB")
    with pytest.raises(HarnessError, match="nothing was changed: the keys of database 9 need"):
        small.run(*restore)
    assert connect(small, db=9).dbsize() == 0
    small.run("redis", "limit", 9, "1100KiB")
    small.run(*restore)
    assert connect(small, db=9).dbsize() == 11


def test_a_database_that_outgrows_a_node_is_named_and_not_restored(small: Cluster, tmp_path: Path) -> None:
    with one_node("40MiB") as larger:
        limit = larger.status()["nodes"][0]["memory_limit_bytes"]
        # With four shards, some of these small databases share that of the large one.
        for database in range(16):
            connect(larger, db=database).set("small", 1)
        client, value = connect(larger, db=5), "x" * 100_000
        for number in range(limit * 7 // 10 // len(value)):
            client.set(str(number), value)
            if number == 10:
                assert not larger.problems("database_large")
        (problem,) = eventually("status warns", lambda: larger.problems("database_large"))
        assert "Redis database 5" in str(problem) and "Shard a full database" in str(problem)
        larger.run("backup", tmp_path / "backup")
    with pytest.raises(HarnessError, match=r"nothing was changed: the keys need over \d+ MiB at n1"):
        small.run("restore", tmp_path / "backup", "--yes")
    assert connect(small, db=5).dbsize() == 0


def test_new_keys_must_leave_the_other_databases_their_memory(tmp_path: Path) -> None:
    """Each copy fits the node alone."""
    with one_node("40MiB") as cluster, real_redis(tmp_path) as port:
        resident, source, value = connect(cluster), redis.Redis(port=port), "x" * 100_000
        for number in range(cluster.status()["nodes"][0]["memory_limit_bytes"] * 55 // 100 // len(value)):
            resident.set(str(number), value)
            source.set(str(number), value)
        cluster.run("backup", tmp_path / "backup")
        assert "of which other databases have" in Import(cluster, port, "--database", "0:1").failure()
        with pytest.raises(HarnessError, match=r"nothing was changed: .* of which other databases have"):
            cluster.run("restore", tmp_path / "backup", "--database", 0, "--into", 1, "--yes")
        with pytest.raises(HarnessError, match="nothing was changed: with both layouts"):
            cluster.run("redis", "shard", 0, "--yes")
        assert connect(cluster, db=1).dbsize() == 0
        cluster.run("restore", tmp_path / "backup", "--yes")
