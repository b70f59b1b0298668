"""Scans, SUBSCRIBE and BLPOP, in an ordinary database and in a sharded one."""

from __future__ import annotations

import itertools
from collections.abc import Iterator

import pytest
import redis
from harness import Cluster, eventually
from servers import connect
from wire import Wire


@pytest.fixture
def client(cluster: Cluster, database: int) -> Iterator[redis.Redis]:
    with connect(cluster, db=database, decode_responses=True) as connected:
        connected.flushdb()
        yield connected


def test_a_cursor_works_at_every_node(cluster: Cluster, client: redis.Redis, database: int) -> None:
    keys = sorted(f"{{{tag}}}:{number}" for tag in range(10) for number in range(50))
    for _, group in itertools.groupby(keys, lambda key: key[:3]):
        client.mset(dict.fromkeys(group, 1))
    pages, cursor = [], 0
    for other in itertools.cycle([connect(cluster, node, db=database) for node in cluster.nodes]):
        cursor, page = other.scan(cursor, count=20)
        pages.append(page)
        assert cursor < 2**53
        if cursor == 0:
            break
    assert len(pages) > 3
    assert sorted(key.decode() for page in pages for key in page) == keys
    client.hset("hash", "a", "1")
    assert list(client.scan_iter(_type="hash", count=1000)) == ["hash"]
    assert sorted(client.keys("{[12]}:7")) == ["{1}:7", "{2}:7"]
    assert client.dbsize() == 501


def test_scan_finds_each_type_by_its_header(cluster: Cluster, client: redis.Redis, database: int) -> None:
    def runs() -> float:
        return sum(node.metric('internal_requests_total{method="Run"}') for node in cluster.nodes.values())

    strings = {"empty": b"", "large": bytes(500_000), "mark": b"\xffRDS", "like a hash": b"\xffRDS\x01rest"}
    strings |= {f"plain{number}": b"value" for number in range(300)}
    for name, value in strings.items():
        client.set(name, value)
    client.hset("hash", "a", "1")
    client.hset("large hash", mapping={f"field{number}": "v" * 100 for number in range(2000)})
    client.sadd("set", "a")
    client.rpush("list", "a")
    client.zadd("zset", {"a": 1})
    expected = {"string": sorted(strings), "HASH": ["hash", "large hash"], "stream": [], "none": []}
    expected |= {kind: [kind] for kind in ("set", "list", "zset")}
    before = runs()
    for node in cluster.nodes:
        with connect(cluster, node, db=database, decode_responses=True) as other:
            assert {kind: sorted(other.scan_iter(_type=kind, count=1000)) for kind in expected} == expected
            assert list(other.scan_iter("la*", _type="hash")) == ["large hash"]
    assert runs() - before < len(strings)


def test_a_long_listing_is_whole_and_in_its_place(cluster: Cluster, client: redis.Redis, database: int) -> None:
    """The reply is sent over several turns. Neither later replies nor published messages may get into it."""
    keys = [f"{{{number // 1000}}}{number:0200}" for number in range(10_000)]
    for start in range(0, len(keys), 1000):
        client.mset(dict.fromkeys(keys[start : start + 1000], 1))
    with Wire(cluster) as wire:
        assert wire.ask(f"SELECT {database}", "HELLO 3", "SUBSCRIBE news")[2] == ">[subscribe news :1]"
        wire.send("ECHO before", "KEYS *", "DBSIZE")
        for _ in range(10):
            client.publish("news", "hello")
        replies = [reply for _ in range(13) if (reply := wire.read()) != ">[message news hello]"]
    assert (replies[0], sorted(replies[1][1:-1].split()), replies[2:]) == ("before", keys, [":10000"])


def test_dbsize_does_not_scan(cluster: Cluster, client: redis.Redis, database: int) -> None:
    def scans() -> float:
        return sum(node.metric('internal_requests_total{method="Scan"}') for node in cluster.nodes.values())

    for number in range(20):
        client.set(f"key{number}", 1, ex=1000 if number % 2 else None)
    client.publish("news", "no key")
    before = scans()
    assert [connect(cluster, node, db=database).dbsize() for node in cluster.nodes] == [20] * 3
    assert scans() == before


@pytest.mark.long
@pytest.mark.parametrize("database", ["ordinary"], indirect=True)
def test_listing_a_million_keys_drops_no_node(cluster: Cluster, client: redis.Redis) -> None:
    def failovers() -> list[object]:
        # A dropped node is missing from its shards at first. By the time that it has rejoined them, there is an event.
        status = cluster.status()
        assert all(set(shard["members"]) == set(cluster.nodes) for shard in status["shards"]), status["events"]
        return [event for event in status["events"] if event["kind"] == "failover"]

    for start in range(0, 1_500_000, 2000):
        client.mset({f"session:{number:032}": 1 for number in range(start, start + 2000)})
    before = failovers()
    for node in cluster.nodes:
        assert len(connect(cluster, node).keys()) == 1_500_000
    assert failovers() == before
    client.flushdb()


def test_a_flush_spares_other_records(cluster: Cluster, client: redis.Redis) -> None:
    other = connect(cluster, db=1)
    other.set("kept", 1)
    client.set("a", 1)
    sha = client.script_load("return KEYS[1]")
    client.flushdb()
    assert (client.get("a"), other.get("kept"), client.evalsha(sha, 1, "a")) == (None, b"1", "a")
    client.script_flush()
    with pytest.raises(redis.exceptions.NoScriptError):
        client.evalsha(sha, 1, "a")
    client.flushall()
    assert other.get("kept") is None


def test_subscribe(cluster: Cluster, client: redis.Redis, database: int) -> None:
    client.publish("a", "too early")
    with Wire(cluster, "n2") as wire:
        assert wire.ask(f"SELECT {database}", "SUBSCRIBE a b")[1] == "[subscribe a :1]"
        assert wire.read() == "[subscribe b :2]"
        assert wire.ask("GET a", "PING", "UNSUBSCRIBE b") == ["-ERR", "[pong ]", "[unsubscribe b :1]"]
        pipeline = client.pipeline(transaction=False).publish("b", "left").publish("aa", "other")
        for number in range(300):
            pipeline.publish("a", number)
        pipeline.execute()
        assert [wire.read() for _ in range(300)] == [f"[message a {number}]" for number in range(300)]
        assert wire.ask("UNSUBSCRIBE", "UNSUBSCRIBE") == ["[unsubscribe a :0]", "[unsubscribe $-1 :0]"]
        assert wire.ask("HELLO 3", "SUBSCRIBE a", "GET a")[1:] == [">[subscribe a :1]", "_"]
        client.publish("a", "push")
        assert wire.read() == ">[message a push]"


def test_blpop(cluster: Cluster, client: redis.Redis, database: int) -> None:
    with Wire(cluster, "n1") as gone, Wire(cluster, "n2") as first, Wire(cluster, "n3") as second:
        for wire in (gone, first, second):
            assert wire.ask(f"SELECT {database}", "BLPOP q 0.05", "BLPOP q -1") == ["+OK", "*-1", "-ERR"]
            wire.send("BLPOP q 0", "PING")
        gone.stop_sending()
        assert gone.read() == ""
        client.rpush("q", "a")
        client.rpush("q", "b", "c")
        assert {first.read(), second.read()} == {"[q a]", "[q b]"}
        assert first.read() == second.read() == "+PONG"
    assert client.lrange("q", 0, -1) == ["c"]


def test_blpop_of_several_lists(cluster: Cluster, client: redis.Redis, database: int) -> None:
    def wait_until_blocked(node: str) -> None:
        with connect(cluster, node) as asking:
            eventually("it waits", lambda: any(each["flags"] == "b" for each in asking.client_list()))

    with Wire(cluster, "n2") as both, Wire(cluster, "n2") as second:
        assert both.ask(f"SELECT {database}", "BLPOP {q}a {q}b 0.05") == ["+OK", "*-1"]
        assert both.ask("RPUSH {q}b 1", "RPUSH {q}a 2", *["BLPOP {q}a {q}b 0"] * 2)[2:] == ["[{q}a 2]", "[{q}b 1]"]
        # The older waiter can take only one of the two items, and must not keep its turn for the other.
        both.send("BLPOP {q}a {q}b 0")
        wait_until_blocked("n2")
        assert second.ask(f"SELECT {database}") == ["+OK"]
        second.send("BLPOP {q}b 0")
        client.pipeline().rpush("{q}b", 3).rpush("{q}a", 4).execute()
        assert (both.read(), second.read()) == ("[{q}a 4]", "[{q}b 3]")
        both.send("BLPOP {q}a {q}b 0", "PING")
        wait_until_blocked("n2")
        client.set("{q}a", "no list")
        client.rpush("{q}b", 5)
        assert (both.read(), both.read()) == ("[{q}b 5]", "+PONG")
        assert both.ask("BLPOP {q}a {q}b 0") == ["-WRONGTYPE"]
        both.send(f"BLPOP {' '.join(f'{{q}}{number}' for number in range(128))} 0")
        wait_until_blocked("n2")
        client.rpush("{q}127", 6)
        assert both.read() == "[{q}127 6]"


def test_keys_of_several_slots(cluster: Cluster, sharded: int) -> None:
    with Wire(cluster, "n3") as wire:
        wire.ask(f"SELECT {sharded}", "FLUSHDB", "SET a 1", "SET b 2", "MSET {a}x 3 {a}y 4")
        assert wire.ask("MGET a b none {a}x", "EXISTS a b a none", "DEL a b a") == ["[1 2 $-1 3]", ":3", ":2"]
        assert wire.ask("MSET a 1 b 2", "RENAME {a}x b") == ["-CROSSSLOT"] * 2
        assert wire.ask("MULTI", "SET a 1", "SET b 1", "EXEC", "GET a")[-2:] == ["-CROSSSLOT", "$-1"]
        assert wire.ask("WATCH b", "MULTI", "SET a 1", "EXEC")[-1] == "-CROSSSLOT"
        assert wire.ask("WATCH a", "MULTI", "INCR {a}x", "PING", "EXEC")[-1] == "[:4 +PONG]"


def test_a_script_is_known_in_all_slots_and_at_all_nodes(cluster: Cluster, sharded: int) -> None:
    first, second = connect(cluster, "n1", db=sharded), connect(cluster, "n2", db=sharded)
    script = first.register_script("return {KEYS[1]}")
    assert first.eval(script.script, 1, "a") == [b"a"]
    assert second.pipeline().evalsha(script.sha, 1, "b").execute() == [[b"b"]]
    assert second.evalsha(script.sha, 1, "c") == [b"c"]


@pytest.mark.parametrize("node", ["n1", "n2", "n3"])
def test_evalsha_finds_the_script_of_an_eval_in_its_transaction(cluster: Cluster, database: int, node: str) -> None:
    with connect(cluster, node, db=database) as client:
        script = client.register_script(f"return 7 -- first sent to {node}")
        transaction = client.pipeline().eval(script.script, 1, "a")
        assert transaction.evalsha(script.sha, 1, "a").evalsha(script.sha.upper(), 1, "a").execute() == [7, 7, 7]


def test_script_load_takes_effect_in_a_transaction_with_keys(client: redis.Redis) -> None:
    script = client.register_script("return 8 -- loaded in a transaction")
    transaction = client.pipeline().script_load(script.script).evalsha(script.sha, 1, "a")
    assert transaction.execute() == [script.sha, 8]
    assert client.script_exists(script.sha) == [True]


def test_eval_stores_a_script_that_eval_ro_has_just_run(cluster: Cluster, sharded: int) -> None:
    with connect(cluster, "n1", db=sharded) as client:
        script = client.register_script("return 'read first'")
        assert client.pipeline(False).eval_ro(script.script, 1, "a").eval(script.script, 1, "a").execute()
        assert client.script_exists(script.sha) == [True]
