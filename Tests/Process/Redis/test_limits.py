"""No command takes a multiple of the node's memory. One node with 64 MiB, and without etcd."""

from __future__ import annotations

import contextlib
from collections.abc import Iterator

import pytest
import redis
from harness import Cluster, HarnessError
from servers import connect
from wire import Wire


@pytest.fixture(scope="module")
def small() -> Iterator[Cluster]:
    policy = {"shards": 4, "replicas": 1}
    with Cluster(1, redis=True, etcd_members=0, policy=policy, options={"max_memory": "64MiB"}) as started:
        started.run("redis", "shard", 1)
        yield started


def test_a_sharded_database_keeps_each_script_once(small: Cluster) -> None:
    with connect(small, db=1) as client:
        client.script_flush()
        assert [client.eval("return 7", 1, key) for key in "abcdef"] == [7] * 6
    assert sum("!s" in key for key in small.run("keys", "{db1").split()) == 1


def test_small_requests_cannot_take_much_memory(small: Cluster) -> None:
    with connect(small, db=1) as client:
        keys = [str(number) for number in range(64)]
        for key in keys:
            client.set(key, "v" * 20_000)
        with pytest.raises(redis.ResponseError, match="too much memory"):
            client.mget(keys * 50)
        sha, transaction = client.script_load("return 1 --" + "x" * 200_000), client.pipeline()
        for _ in range(300):
            transaction.evalsha(sha, 1, "k")
        with pytest.raises(redis.ResponseError, match=r"too much memory|too large"):
            transaction.execute()
    with connect(small) as client:
        transaction = client.pipeline().setrange("k", 1 << 20, "x")
        for _ in range(50):
            transaction.append("k", "x")
        with pytest.raises(redis.ResponseError, match="nothing was written"):
            transaction.execute()
        assert not client.exists("k")


def test_a_database_with_keys_is_sharded_only_after_a_question(small: Cluster) -> None:
    with connect(small, db=2) as client:
        client.set("k", "v")
        with pytest.raises(HarnessError, match="add --yes"):
            small.run("redis", "shard", 2)
        assert client.get("k") == b"v"


def test_waiters_notice_that_their_database_becomes_sharded(small: Cluster) -> None:
    with Wire(small) as subscriber, Wire(small) as channel, Wire(small) as waiter, connect(small, db=3) as client:
        subscriber.ask("SELECT 3", "PSUBSCRIBE news*")
        channel.ask("SELECT 3", "SUBSCRIBE news")
        waiter.ask("SELECT 3")
        waiter.send("BLPOP jobs 0")
        small.run("redis", "shard", 3)
        client.rpush("jobs", "one")
        assert waiter.read() == "[jobs one]"
        assert "may have missed messages" in subscriber.read()
        client.publish("news", "m")
        assert channel.read() == "[message news m]"


def test_a_watch_from_before_the_database_became_sharded_aborts(small: Cluster) -> None:
    with Wire(small) as wire, connect(small, db=4) as client:
        wire.ask("SELECT 4", "WATCH k")
        client.set("k", 1)
        client.delete("k")
        small.run("redis", "shard", 4)
        assert wire.ask("MULTI", "INCR k", "EXEC")[-1] == "*-1"
        assert wire.ask("WATCH k", "MULTI", "INCR k", "EXEC")[-1] == "[:1]"


def test_a_long_word_is_not_normalized(small: Cluster) -> None:
    """Comparing all of these combining marks as text would take hours."""
    word = "a" + "\u0301" * 400_000 + "\u0316" * 400_000
    with Wire(small) as wire:
        assert wire.ask(f"INFO {word}", f"SENTINEL master {word}", f"SCAN 0 TYPE {word}", "PING")[-1] == "+PONG"


def test_a_command_has_a_limit_on_its_words(small: Cluster) -> None:
    with Wire(small) as wire:
        for name in ("WATCH", "SUBSCRIBE", "UNSUBSCRIBE", "SUNIONSTORE"):
            wire.send(name + " a" * (1 << 17))
            assert "131071 arguments" in wire.read()
        assert wire.ask("MULTI", "GET a", "EXEC")[-1] == "*-1"
    assert "request" in str(small.problems("redis_limit"))


def test_large_commands_of_many_connections_all_run(small: Cluster) -> None:
    with contextlib.ExitStack() as stack:
        wires = [stack.enter_context(Wire(small)) for _ in range(6)]
        for wire in wires:
            wire.send("MULTI", "EXISTS" + " absent" * 5000, "EXEC", "PING")
        assert [[wire.read() for _ in range(4)] for wire in wires] == [["+OK", "+QUEUED", "[:0]", "+PONG"]] * 6


def test_a_transaction_that_is_slower_than_it_looks_is_refused(small: Cluster) -> None:
    """Each command parses a number of 4,900 digits, and then fails. All of them would take about a second."""
    with connect(small) as client:
        client.set("float", "1." + "7" * 4900 + "e-4930")
        transaction = client.pipeline()
        for _ in range(9000):
            transaction.incrbyfloat("float", "x")
        with pytest.raises(redis.ResponseError, match="nothing was written"):
            transaction.execute()
