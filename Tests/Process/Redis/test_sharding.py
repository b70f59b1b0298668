"""`shardkv redis shard` on databases that are in use. Each test has a database of its own."""

from __future__ import annotations

import json
import signal
from collections.abc import Iterator
from pathlib import Path

import pytest
import redis
from harness import Cluster, HarnessError, Process, call, eventually
from imports import count_wrong, numbered
from servers import connect, records
from wire import Wire
from worker import Worker

KEYS = 1000
STEPS = ["preparing", "copying:", "copying the latest", "switching", "deleting"]


@pytest.fixture(scope="module")
def cluster() -> Iterator[Cluster]:
    with Cluster(redis=True, policy={"shards": 4}, etcd_members=0) as started:
        yield started


def filled(cluster: Cluster, database: int) -> redis.Redis:
    client = connect(cluster, db=database)
    for first in range(0, KEYS, 100):
        client.mset(numbered(first, first + 100))
    return client


def stopped_at(step: str, cluster: Cluster, database: int) -> Process:
    """Starts the command, and suspends it soon after it has announced a step."""
    running = cluster.launch("redis", "shard", database, "--yes", "--pause", "2s")
    eventually(step, lambda: step in running.errors or not running.is_running, pause=0.0005)
    assert step in running.errors
    running.send(signal.SIGSTOP)
    return running


def check_finished(cluster: Cluster, database: int) -> None:
    client = connect(cluster, db=database)
    assert count_wrong(client, KEYS) == 0
    assert client.dbsize() == len(client.keys())
    assert cluster.run("get", f"{{db{database}}}!layout").strip() == "sharded"
    eventually("the old records are gone", lambda: len(records(cluster, f"{{db{database}}}")) == 1)


@pytest.mark.parametrize("step", STEPS)
def test_a_stalled_run_loses_nothing_and_a_second_one_finishes(cluster: Cluster, step: str, tmp_path: Path) -> None:
    """Until it wakes up, the first run is as good as killed."""
    database = STEPS.index(step)
    client = filled(cluster, database)
    client.set("logout", 1)
    with Worker(client) as worker:
        first = stopped_at(step, cluster, database)
        assert count_wrong(client, KEYS) == 0
        assert client.dbsize() < KEYS + worker.count + 10
        client.delete("logout")
        cluster.run("backup", tmp_path)
        exported = call(cluster.program, "export", tmp_path, "--database", database).splitlines()
        keys = [json.loads(line)["key"] for line in exported]
        assert len(keys) == len(set(keys)) > KEYS
        assert "logout" not in keys

        cluster.run("redis", "shard", database, "--yes")
        count = worker.count
        eventually("the worker goes on", lambda: worker.count > count + 1, 30)
        first.send(signal.SIGCONT)
        assert first.finish() == 0 or "taken over" in first.errors
    assert not client.exists("logout")
    check_finished(cluster, database)


@pytest.mark.core
def test_a_renamed_collection_moves_and_the_limit_counts_one_layout(cluster: Cluster) -> None:
    client, fields = filled(cluster, 5), {b"%d" % number: b"x" * 100 for number in range(300)}
    client.hset("before", mapping=dict(fields.items()))
    cluster.run("redis", "limit", 5, "280KiB")
    cursor, seen = client.scan(count=300)
    with Wire(cluster) as subscriber:
        subscriber.ask("SUBSCRIBE __keyevent@5__:del")
        running = stopped_at("copying the latest", cluster, 5)
        client.rename("before", "after")
        client.set("new", "x" * 1000)
        running.send(signal.SIGCONT)
        assert running.finish() == 0
        assert "may have missed messages" in subscriber.read()
    while cursor:
        cursor, keys = client.scan(cursor, count=300)
        seen += keys
    assert {key.decode() for key in seen} >= numbered(0, KEYS).keys()
    assert client.hgetall("after") == fields
    assert len({key.partition("!")[0] for key in cluster.run("keys", "{db5.").split() if "!" in key}) == 1
    check_finished(cluster, 5)


def test_a_killed_run_is_reported_and_can_be_cancelled(cluster: Cluster) -> None:
    client = filled(cluster, 6)
    stopped_at("copying the latest", cluster, 6).kill()
    assert "database 6" in str(cluster.problems("sharding_unfinished"))
    cluster.run("redis", "shard", 6, "--cancel")
    assert records(cluster, "{db6.") == []
    assert "database 6" not in str(cluster.problems("sharding_unfinished"))
    assert count_wrong(client, KEYS) == 0

    client.set("k" * ((64 << 10) - len("{db6}:")), 1)
    with pytest.raises(HarnessError, match=r"key too large.*database 6 is unchanged"):
        cluster.run("redis", "shard", 6, "--yes")
    assert records(cluster, "{db6.") == []


@pytest.mark.parametrize("step", STEPS[:2])
def test_a_stalled_run_does_not_resume_after_it_was_cancelled(cluster: Cluster, step: str) -> None:
    client = filled(cluster, 9)
    running = stopped_at(step, cluster, 9)
    assert "database 9" in str(cluster.problems("sharding_unfinished"))
    cluster.run("redis", "shard", 9, "--cancel")
    running.send(signal.SIGCONT)
    assert running.finish() == 2
    assert records(cluster, "{db9}!") == records(cluster, "{db9.") == []
    assert count_wrong(client, KEYS) == 0


def test_it_warns_of_the_commands_that_would_get_crossslot(cluster: Cluster) -> None:
    def finding() -> str:
        asking = cluster.launch("redis", "shard", 7)
        assert asking.finish() == 2
        return asking.errors

    client = filled(cluster, 7)
    client.flushdb()
    client.pipeline(transaction=False).set("a", 1).set("b", 1).mget("a", "b").delete("c", "d").execute()
    client.pipeline().set("{a}1", 1).eval("return redis.call('get', '{a}2')", 1, "a").execute()
    assert "no command in the last" in finding()

    client.mset({"a": 1, "b": 2})
    assert "1 commands would have failed with CROSSSLOT; the last was MSET" in finding()
    client.pipeline().get("a").get("b").execute()
    client.pipeline().delete("c", "d").execute()
    client.eval("return redis.call('get', 'b')", 1, "a")
    client.eval("return redis.call('get', 'b')", 0)
    with Wire(cluster) as wire:
        wire.ask("SELECT 7", "WATCH a", "MULTI", "SET b 1", "EXEC")
    assert "6 commands would have failed with CROSSSLOT" in finding()


def test_it_warns_of_the_pipelines_that_it_would_slow_down(cluster: Cluster) -> None:
    def finding() -> str:
        asking = cluster.launch("redis", "shard", 13)
        assert asking.finish() == 2
        return asking.errors

    with Wire(cluster) as first, Wire(cluster, "n2") as second:
        first.ask("SELECT 13", "SET a 1", "EXPIRE a 600", "SET {a}2 1", "GET b", "GET c")
        assert "no node has seen a pipeline that sharding would slow down" in finding()
        first.ask("SET a 1", "SET b 1", "SET c 1")
        second.ask("SELECT 13", "MULTI", "INCR a", "EXEC", "MULTI", "INCR b", "EXEC")
    assert "2 pipelines would have waited for an fsync at each change of hash slot; the longest had 3" in finding()


def test_commands_with_many_keys_reach_all_their_slots(cluster: Cluster) -> None:
    cluster.run("redis", "shard", 14)
    keys = [f"key{number}" for number in range(300)]
    with connect(cluster, db=14) as client:
        for key in keys[::2]:
            client.set(key, key)
        expected = [None if number % 2 else key.encode() for number, key in enumerate(keys)]
        assert client.mget(keys + keys) == expected + expected
        assert client.exists(*keys, *keys) == 300
        assert client.delete(*keys, *keys) == 150
        assert client.exists(*keys) == 0


def test_it_survives_the_death_of_the_primary(cluster: Cluster) -> None:
    filled(cluster, 8)
    running = stopped_at("copying:", cluster, 8)
    victim = json.loads(cluster.run("explain", "--json", "{db8}:"))["replicas"][0]["node"]
    cluster.kill(victim)
    running.send(signal.SIGCONT)
    assert running.finish() == 0, running.errors
    cluster.start(victim)
    cluster.wait_ready()
    check_finished(cluster, 8)
