"""What libraries conclude from the replies about subscribers: PUBLISH's count, and the key events of Redis."""

from __future__ import annotations

import contextlib
from pathlib import Path

import pytest
import redis
from harness import Cluster, eventually, real_redis
from servers import connect
from test_discovery import primary_first
from wire import Wire

PUBLISH = "return redis.call('publish', KEYS[1], 'm')"
WRITES = (
    """
SET s 1; SET s 2 EX 100; SET s 3 KEEPTTL; SET s 4 NX; SETEX s 100 5; SETNX n 1; GETSET s 6; MSET s 7 n 8; MSETNX s 1 x 1
INCR s; DECRBY s 2; INCRBYFLOAT s 0.5; APPEND s x; SETRANGE s 1 y; INCR s; GETEX s EX 100; GETEX s PERSIST; GETDEL n
EXPIRE s 100; PERSIST s; PERSIST s; RENAME s n; RENAMENX n s; EXPIRE s -1; DEL s n; SET s 1; UNLINK s
RPUSH l a b c d e; LPUSH l f; LPUSHX none a; LPOP l; RPOP l; LSET l 0 z; LINSERT l BEFORE z y; LREM l 0 y; LREM l 0 y
LTRIM l 0 0; BLPOP l 1; HSET h a 1; HMSET h b 2; HSETNX h a 3; HSETNX h c 3; HINCRBY h a 1; HINCRBYFLOAT h a 0.5
HDEL h x; HDEL h a b c; SADD t a b; SADD t a; SMOVE t u a; SUNIONSTORE v t u; SDIFFSTORE v v t; SINTERSTORE w v u
SINTERSTORE v t u; SINTERSTORE v t u; SREM t b; SPOP u; SMOVE w t a; DEL t
ZADD z 1 a 2 b 3 c 4 d 5 e 6 f 7 g; ZADD z 1 a; ZINCRBY z 1 g; ZADD z INCR 1 g; ZUNIONSTORE y 1 z; ZINTERSTORE y 2 y z
ZREM z a; ZREMRANGEBYSCORE z 2 2; ZREMRANGEBYRANK z 0 0; ZPOPMIN z; ZPOPMAX z; ZREMRANGEBYLEX z - +; DEL y
""".strip()
    .replace("\n", "; ")
    .split("; ")
)


def test_publish_counts_the_subscribers_at_all_nodes(cluster: Cluster) -> None:
    cluster.run("redis", "shard", 12)
    publishers = [connect(cluster, node, db=database) for node, database in (("n1", 0), ("n2", 6), ("n3", 12))]

    def counts() -> set[int]:
        return {each.publish("count", "m") for each in publishers} | {
            each.eval(PUBLISH, 1, "count") for each in publishers
        }

    def ask(wire: Wire, command: str) -> None:
        wire.send(command)
        next(reply for reply in iter(wire.read, "") if "message" not in reply)

    assert counts() == {0}
    with Wire(cluster, "n1") as first, Wire(cluster, "n2") as second:
        with Wire(cluster, "n3") as third:
            steps = [
                (first, "SUBSCRIBE count", 1),
                (first, "SUBSCRIBE count", 1),
                (second, "SUBSCRIBE count", 2),
                (second, "PSUBSCRIBE c?unt*", 3),
                (third, "PSUBSCRIBE count?", 3),
                (third, "SUBSCRIBE counter", 3),
                (third, "SUBSCRIBE count", 4),
                (first, "UNSUBSCRIBE count", 3),
                (second, "RESET", 1),
            ]
            for wire, command, expected in steps:
                ask(wire, command)
                assert counts() == {expected}, command
        eventually("a closed connection does not count", lambda: counts() == {0})


def test_a_channel_spans_the_databases_that_the_token_may_read(cluster: Cluster) -> None:
    assert cluster.credentials
    token = cluster.credentials.add_token("seventh", "read", "{db7}:shared")
    with Wire(cluster, "n2") as everywhere, Wire(cluster, "n3") as limited:
        eventually("the token is known", lambda: limited.ask(f"AUTH {token}") == ["+OK"])
        everywhere.ask("SELECT 3", "SUBSCRIBE shared")
        limited.ask("SUBSCRIBE shared", "PSUBSCRIBE *")
        assert connect(cluster, db=6).publish("shared", "six") == 1
        assert everywhere.read() == "[message shared six]"
        assert connect(cluster, db=7).publish("secret", "seven") == 0
        assert connect(cluster, db=7).publish("shared", "seven") == 3
        assert everywhere.read() == "[message shared seven]"
        assert {limited.read(), limited.read()} == {"[message shared seven]", "[pmessage * shared seven]"}


def test_the_patterns_of_a_reader_cannot_make_a_publish_fail(cluster: Cluster) -> None:
    assert cluster.credentials
    token = cluster.credentials.add_token("patterns", "read", "{db5}:")
    with Wire(cluster, "n2") as reader, connect(cluster, db=5) as client:
        eventually("the token is known", lambda: reader.ask(f"AUTH {token}") == ["+OK"])
        patterns = [f"room:*{number}{'x' * 1000}" for number in range(40)] + ["room:*", "user:1:*", "user:1?"]
        reader.send(" ".join(["PSUBSCRIBE", *patterns]))
        assert [reader.read() for _ in patterns][-1].endswith(":43]")
        transaction = client.pipeline()
        for number in range(20):
            transaction.publish(f"room:{number}", "m")
        *rooms, user, nobody = transaction.publish("user:1:a", "m").publish("other", "m").execute()
        assert min(rooms) >= 1 and user >= 1 and nobody == 0
        assert client.publish("user:1:a", "m") == 1
    with connect(cluster, db=5) as client:
        eventually("the patterns are forgotten", lambda: client.publish("room:1", "m") == 0)


def events_of_writes(client: redis.Redis, how: str) -> list[tuple[str, str]]:
    with client.pubsub() as subscriber:
        subscriber.psubscribe("__key*@0__:*")
        assert subscriber.get_message(timeout=60)
        batch = client.pipeline(transaction=how == "transaction")
        for words in map(str.split, WRITES):
            if how == "scripts":
                batch.eval("redis.call(unpack(ARGV))", 0, *(["LPOP", "l"] if words[0] == "BLPOP" else words))
            else:
                batch.execute_command(*words)
        batch.set("end", 1).execute(raise_on_error=False)
        heard: list[tuple[str, str]] = []
        while heard[-1:] != [("__keyevent@0__:set", "end")]:
            message = subscriber.get_message(timeout=60)
            heard.append((message["channel"], message["data"]))
        return heard


@pytest.mark.parametrize("how", ["pipeline", "transaction", "scripts"])
def test_key_events_are_those_of_redis(cluster: Cluster, client: redis.Redis, tmp_path: Path, how: str) -> None:
    # A deadline in the past is a `del` in Redis, and an `expired` in Valkey 9.
    with real_redis(tmp_path, "--notify-keyspace-events", "KEA", may_be_valkey=False) as port:
        expected = events_of_writes(redis.Redis(port=port, decode_responses=True), how)
    assert events_of_writes(connect(cluster, "n2", decode_responses=True), how) == expected


def test_the_routes_of_traefik(cluster: Cluster) -> None:
    with Wire(cluster, "n2") as wire, connect(cluster, db=6) as client:
        assert client.config_set("notify-keyspace-events", "KEA")
        wire.ask("PSUBSCRIBE __keyspace*:routes*")
        client.set("other", "on")
        with pytest.raises(redis.ResponseError):
            client.eval("redis.call('set', 'routes/failed', 1) error()", 0)
        client.set("routes/shop", "on")
        cluster.run("set", "{db6}:routes/native", "on")
        cluster.run("delete", "{db6}:routes/native")
        expected = ["shop set", "native set", "native del"]
        assert [wire.read().split("routes/")[1][:-1] for _ in expected] == expected


def test_a_long_script_reports_the_last_event_of_each_key(cluster: Cluster, client: redis.Redis) -> None:
    with Wire(cluster, "n2") as wire:
        wire.ask("SUBSCRIBE __keyspace@0__:short")
        script = (
            "for _ = 1, 5 do redis.call('incr', KEYS[1]) end redis.call('set', 'short', 1) redis.call('del', 'short')"
        )
        client.eval(script, 1, "k" * 60_000)
        assert wire.read() == "[message __keyspace@0__:short del]"


def test_config_set_holds_at_all_nodes_for_its_token_and_database(cluster: Cluster) -> None:
    assert cluster.credentials
    token = cluster.credentials.add_token("narrow", "read,write")
    with Wire(cluster, "n1") as setter, Wire(cluster, "n2") as narrow, Wire(cluster, "n3") as other:
        for wire in (setter, narrow):
            eventually("the token is known", lambda: wire.ask(f"AUTH {token}") == ["+OK"])  # noqa: B023
        assert setter.ask("SELECT 7", "CONFIG SET notify-keyspace-events Kg") == ["+OK"] * 2
        settings = narrow.ask("CONFIG GET notify*", "SELECT 7", "CONFIG GET notify*")[::2]
        assert settings == ["[notify-keyspace-events AKE]", "[notify-keyspace-events gK]"]
        for wire in (narrow, other):
            wire.ask("SUBSCRIBE __keyspace@7__:a")
        setter.ask("SET a 1", "DEL a")
        assert narrow.read() == "[message __keyspace@7__:a del]"
        assert other.read() == "[message __keyspace@7__:a set]"


def test_a_subscriber_of_events_is_disconnected_before_a_gap(cluster: Cluster, client: redis.Redis) -> None:
    with Wire(cluster, "n2") as wire:
        wire.ask("SUBSCRIBE __keyevent@0__:set")
        # These events of one transaction do not fit into a response between nodes.
        transaction = client.pipeline()
        for _ in range(50):
            transaction.set("k" * 60_000, 1, ex=100)
        transaction.execute()
        assert "may have missed messages" in wire.read()


def test_the_count_follows_nodes_that_fail_and_return(own: Cluster) -> None:
    primary, second, third = primary_first(own)
    client = connect(own, second)

    def count() -> int | None:
        with contextlib.suppress(redis.ResponseError):
            return client.publish("news", "m")
        return None

    with Wire(own, primary) as lost, Wire(own, third) as kept:
        lost.ask("SUBSCRIBE news")
        # This many take several reports.
        kept.send(" ".join(["SUBSCRIBE", *map(str, range(3000)), "news"]))
        assert [kept.read() for _ in range(3001)][-1] == "[subscribe news :3001]"
        assert count() == 2
        own.kill(primary)
        eventually("the dead node's subscriber is forgotten", lambda: count() == 1)
        own.start(primary)
        eventually("the node is the primary again", lambda: primary_first(own)[0] == primary)
        assert count() == 1
        assert {client.publish(str(number), "m") for number in range(0, 3000, 100)} == {1}
