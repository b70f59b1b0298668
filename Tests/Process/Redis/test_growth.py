"""What `status` and `restore` do about a database that outgrows its node, and about keys that do not fit."""

from __future__ import annotations

import itertools
import re
from collections.abc import Iterator
from pathlib import Path
from typing import Any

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
        assert "Redis database 5" in str(problem) and "shard-a-redis-database.md" in str(problem)
        larger.run("backup", tmp_path / "backup")
    with pytest.raises(HarnessError, match=r"nothing was changed: the keys need over \d+ MiB on n1"):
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
        assert "of which other databases use" in Import(cluster, port, "--database", "0:1").failure()
        with pytest.raises(HarnessError, match=r"nothing was changed: .* of which other databases use"):
            cluster.run("restore", tmp_path / "backup", "--database", 0, "--into", 1, "--yes")
        with pytest.raises(HarnessError, match="nothing was changed: to hold both the unsharded and the sharded copy"):
            cluster.run("redis", "shard", 0, "--yes")
        assert connect(cluster, db=1).dbsize() == 0
        cluster.run("restore", tmp_path / "backup", "--yes")


def advice(cluster: Cluster, pattern: str, *command: object) -> str:
    """Runs a command that must be refused, and returns what the pattern captures of its message."""
    refused = cluster.launch(*command)
    assert refused.finish() == 2 and "nothing was changed" in refused.errors, refused.errors
    match = re.search(pattern, refused.errors)
    assert match, refused.errors
    return match[1]


def fill(cluster: Cluster, percent: int, value_bytes: int = 2000, *, hashes: bool = False) -> None:
    """Adds keys to database 0 until the records of n1 take this share of their memory."""
    client, node, key_bytes = connect(cluster), cluster.nodes["n1"], 40 if hashes else 300
    goal, batches = node.metric("memory_limit_bytes") * percent / 100, itertools.count(client.dbsize())
    numbers = range(40_000 // (key_bytes + value_bytes + 50))
    while (missing := int(goal - node.metric("memory_limited_bytes"))) > 0:
        for batch in itertools.islice(batches, 1 + missing // 100_000):
            values: dict[Any, bytes] = {f"{batch}:{number}".zfill(key_bytes): bytes(value_bytes) for number in numbers}
            if hashes:
                client.hset(f"hash:{batch // 8}", mapping=values)
            else:
                client.mset(values)


def test_sharding_still_fits_some_time_after_status_suggests_it() -> None:
    with one_node("32MiB") as cluster:
        percent = 24
        while not cluster.problems("database_large"):
            percent += 2
            fill(cluster, percent)
        fill(cluster, percent * 6 // 5)
        assert "is sharded" in cluster.run("redis", "shard", 0, "--yes")


def test_sharding_succeeds_with_the_advised_limit_and_memory() -> None:
    with one_node("24MiB") as cluster:
        fill(cluster, 66)
        count, shard = connect(cluster).dbsize(), ("redis", "shard", 0, "--yes")
        cluster.run("redis", "limit", 0, "1MiB")
        cluster.run(*advice(cluster, "shardkv (redis limit .*)", *shard).split())
        cluster.nodes["n1"].options["max_memory"] = advice(cluster, r"--max-memory (\w+)", *shard)
        cluster.stop("n1")
        cluster.start()
        cluster.wait_ready()
        cluster.run(*shard)
        assert connect(cluster).dbsize() == count


@pytest.mark.parametrize("percent", [52, pytest.param(66, marks=pytest.mark.long)])
def test_sharding_succeeds_with_the_advised_number_of_nodes(percent: int) -> None:
    with Cluster(redis=True, etcd_members=0, policy={"shards": 24}, options={"max_memory": "32MiB"}) as cluster:
        fill(cluster, percent)
        count, shard = connect(cluster).dbsize(), ("redis", "shard", 0, "--yes")
        nodes = int(advice(cluster, r"grow the cluster to (\d+) nodes", *shard))
        cluster.start(*(cluster.add_node(f"n{number + 1}").name for number in range(3, nodes)))
        # Without --yes, the command stops at its prompt once the copy fits.
        eventually("the shards have moved", lambda: "--yes" in advice(cluster, "(error: .*)", *shard[:-1]), pause=1)
        cluster.wait_ready()
        cluster.run(*shard)
        assert connect(cluster).dbsize() == count


@pytest.mark.parametrize(
    ("nodes", "value_bytes", "hashes"),
    [
        pytest.param(1, 1000, False, id="sessions"),
        pytest.param(1, 200, True, id="pages that are freed late"),
        pytest.param(1, 10, False, id="tombstones as large as the records"),
        pytest.param(3, 1000, False, id="replicated sessions", marks=pytest.mark.long),
        pytest.param(3, 200, True, id="replicated pages", marks=pytest.mark.long),
        pytest.param(3, 10, False, id="replicated tombstones", marks=pytest.mark.long),
    ],
)
def test_a_flush_of_a_nearly_full_node_can_be_undone(nodes: int, value_bytes: int, hashes: bool) -> None:
    policy = {"shards": 4, "replicas": nodes}
    with Cluster(nodes, redis=True, etcd_members=0, policy=policy, options={"max_memory": "32MiB"}) as cluster:
        connect(cluster, db=1).mset({str(number): bytes(2000) for number in range(300)})
        fill(cluster, 96, value_bytes, hashes=hashes)
        client = connect(cluster)
        count = client.dbsize()
        cluster.run("backup", cluster.folder / "backup")
        client.flushdb()
        cluster.run("restore", cluster.folder / "backup", "--database", 0, "--if-older", "--yes")
        assert client.dbsize() == count


def test_a_restore_that_no_longer_fits_succeeds_with_the_advised_memory() -> None:
    with one_node("24MiB") as cluster:
        fill(cluster, 70)
        count = connect(cluster).dbsize()
        cluster.run("backup", cluster.folder / "backup")
        connect(cluster).flushdb()
        other = connect(cluster, db=1)
        for number in range(90):
            other.set(str(number), bytes(100_000))
        restore = ("restore", cluster.folder / "backup", "--yes")
        cluster.nodes["n1"].options["max_memory"] = advice(cluster, r"--max-memory (\w+)", *restore)
        cluster.stop("n1")
        cluster.start()
        cluster.wait_ready()
        cluster.run(*restore)
        assert connect(cluster).dbsize() == count
