"""The commands of newer servers, and others that a comparison with Redis 7.0 cannot check."""

from __future__ import annotations

from collections import Counter

import pytest
import redis
from harness import Cluster, eventually
from servers import connect
from wire import Wire

CONDITIONS = [
    ("SET k ann IFEQ ann", None),
    ("DELIFEQ k ann", 0),
    ("DELEX k IFNE ann", 0),
    ("SET k ann NX EX 1000", b"OK"),
    ("SET k bob IFEQ bob", None),
    ("SET k bob IFEQ bob GET", b"ann"),
    ("DELIFEQ k bob", 0),
    ("DELEX k IFEQ bob", 0),
    ("DELEX k IFNE ann", 0),
    ("SET k ann IFEQ ann EXAT 4000000000", b"OK"),
    ("SET k bob IFEQ ann KEEPTTL GET", b"ann"),
    ("EXPIRETIME k", 4000000000),
    ("DELIFEQ k bob", 1),
    ("SETNX k ann", 1),
    ("DELEX k IFEQ ann", 1),
    ("SETNX k ann", 1),
    ("DELEX k IFNE bob", 1),
    ("HSET k a 1 b 2", 2),
    ("HGETDEL k FIELDS 3 a c a", [b"1", None, None]),
    ("HGETDEL k FIELDS 1 b", [b"2"]),
    ("SADD k a", 1),
    ("DELEX k", 1),
    ("EXISTS k", 0),
    ("SET k ann IFNE ann", b"OK"),
    ("SET k bob IFNE ann", None),
    ("SET k bob IFNE bob GET", b"ann"),
    ("MSETEX 2 k ann {k}2 bob XX", 0),
    ("MSETEX 2 {k}2 bob k ann NX", 0),
    ("GET k", b"bob"),
    ("MSETEX 2 k ann {k}2 bob EXAT 4000000000", 1),
    ("MSETEX 2 k cy {k}2 di XX KEEPTTL", 1),
    ("MGET k {k}2", [b"cy", b"di"]),
    ("EXPIRETIME {k}2", 4000000000),
    ("MSETEX 1 k ann", 1),
    ("TTL k", -1),
    ("MSETEX 2 k ann {k}2 bob PXAT 1", 1),
    ("EXISTS k {k}2", 0),
]


@pytest.mark.parametrize("way", ["pipeline", "transaction", "script"])
def test_conditional_writes(cluster: Cluster, database: int, way: str) -> None:
    with connect(cluster, "n2", db=database) as client:
        client.delete("k")
        client.set_response_callback("SET", lambda reply: reply)
        pipeline = client.pipeline(transaction=way == "transaction")
        script = ["EVAL", "return redis.call(unpack(ARGV))", 1, "k"] if way == "script" else []
        for command, _ in CONDITIONS:
            pipeline.execute_command(*script, *command.split())
        assert pipeline.execute() == [reply for _, reply in CONDITIONS]


def test_bad_conditions_write_nothing(cluster: Cluster, client: redis.Redis) -> None:
    client.set("k", "a")
    client.sadd("set", "a")
    with Wire(cluster) as wire:
        assert set(wire.ask("SET k b IFEQ", "SET k b XX IFEQ a", "DELEX k IFEQ", "DELEX k IF a")) == {"-ERR"}
        assert wire.ask("DELEX k IFDNE a") == ["-LIMIT"]
        assert set(wire.ask("SET k b IFNE", "SET k b IFEQ a IFNE b", "MSETEX 2 k b", "MSETEX 0 k b")) == {"-ERR"}
        assert set(wire.ask("MSETEX 1 k b EX 0", "MSETEX 1 k b GET", "MSETEX 1 k b NX XX")) == {"-ERR"}
        assert set(wire.ask("SET set b IFEQ a", "SET set b IFNE a", "DELIFEQ set a", "DELEX set IFNE b")) == {
            "-WRONGTYPE"
        }
        assert wire.ask("GET k", "SMEMBERS set") == ["a", "[a]"]


def test_each_key_of_msetex_is_checked(cluster: Cluster, client: redis.Redis, sharded: int) -> None:
    assert cluster.credentials
    token = cluster.credentials.add_token("msetex", "read,write", "{db0}:mine:")
    with Wire(cluster) as wire:
        assert wire.ask("COMMAND GETKEYS MSETEX 2 a 1 b 2 EX 5") == ["[a b]"]
        assert wire.ask(f"SELECT {sharded}", "MSETEX 2 a 1 b 2", "SELECT 0")[1] == "-CROSSSLOT"
        eventually("the token is known", lambda: wire.ask(f"AUTH {token}") == ["+OK"])
        assert wire.ask("MSETEX 2 mine:a 1 theirs 2", "MSETEX 1 mine:b 1 EX 100") == ["-NOPERM", ":1"]
    assert client.keys() == [b"mine:b"]


def test_msetex_has_the_key_events_of_set(cluster: Cluster, client: redis.Redis) -> None:
    with Wire(cluster) as subscriber:
        subscriber.ask("PSUBSCRIBE __keyspace@0__:msetex*")
        client.execute_command("MSETEX", 2, "msetex1", 1, "msetex2", 2, "EX", 100)
        events = [subscriber.read().rpartition(":")[2] for _ in range(4)]
    assert events == ["msetex1 set]", "msetex1 expire]", "msetex2 set]", "msetex2 expire]"]


@pytest.mark.parametrize("name_bytes", [1, 1000], ids=["small", "large"])
@pytest.mark.parametrize("command", ["SRANDMEMBER", "HRANDFIELD", "ZRANDMEMBER"])
def test_random_items(client: redis.Redis, command: str, name_bytes: int) -> None:
    items = {b"%d" % number * name_bytes: number for number in range(10)}
    assert client.execute_command(command, command) is None
    client.sadd("SRANDMEMBER", *items)
    client.hset("HRANDFIELD", mapping=items)
    client.zadd("ZRANDMEMBER", items)

    # Neither the time nor the data changes within a transaction. A fair draw misses an item once in 10^12 runs.
    for count in ([], [2]):
        transaction = client.pipeline()
        for _ in range(300):
            transaction.execute_command(command, command, *count)
        samples = [reply if count else [reply] for reply in transaction.execute()]
        assert {len(set(sample)) for sample in samples} == {2 if count else 1}
        assert {sample[-1] for sample in samples} == set(items)
    repeated = Counter(client.execute_command(command, command, -300))
    assert repeated.total() == 300
    assert set(repeated) == set(items)
    assert len(set(client.eval("return redis.call(KEYS[1], KEYS[1], 9)", 1, command))) == 9
    for endless in (-(10**7), 1 - 2**63):
        with pytest.raises(redis.ResponseError, match="nothing was written"):
            client.execute_command(command, command, endless)
