"""The commands that release 0.4.0 added, as far as a comparison with Redis 7.0 cannot check them."""

from __future__ import annotations

from collections import Counter

import pytest
import redis
from harness import Cluster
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
        assert set(wire.ask("SET k b IFEQ", "SET k b XX IFEQ a", "DELEX k IFEQ", "DELEX k IFDNE a")) == {"-ERR"}
        assert set(wire.ask("SET set b IFEQ a", "DELIFEQ set a", "DELEX set IFNE b")) == {"-WRONGTYPE"}
        assert wire.ask("GET k", "SMEMBERS set") == ["a", "[a]"]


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
