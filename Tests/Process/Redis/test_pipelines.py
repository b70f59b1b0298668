"""A pipeline shares its commits, and still behaves as if its commands and transactions had come one by one."""

from __future__ import annotations

import random
import socket
from collections.abc import Iterator

import pytest
import redis
from harness import Cluster, real_redis
from harness.floods import command
from servers import connect
from wire import Wire


@pytest.fixture
def wire(cluster: Cluster, database: int) -> Iterator[Wire]:
    with Wire(cluster) as connected:
        assert connected.ask(f"SELECT {database}", "FLUSHDB") == ["+OK", "+OK"]
        yield connected


@pytest.mark.parametrize("has_scripts", [False, True])
def test_transactions_and_scripts_share_runs(cluster: Cluster, database: int, wire: Wire, has_scripts: bool) -> None:
    """A Run is one commit. It ends after a script that was slow, so scripts may share one only with a transaction."""

    def runs() -> float:
        return cluster.nodes["n1"].metric('internal_requests_total{method="Run"}')

    script = "EVAL return(redis.call('incr',KEYS[1])) 1 {t}c"
    assert wire.ask(script) == [":1"]
    pipeline, expected = [], []
    for number in range(1, 41):
        pipeline += [f"SELECT {database}", "MULTI", f"SELECT {database}", "SET {t}a 1", "INCR {t}b", "EXEC"]
        pipeline += [script] * has_scripts
        expected += ["+OK", "+OK", *["+QUEUED"] * 3, f"[+OK +OK :{number}]"] + [f":{number + 1}"] * has_scripts
    before = runs()
    assert wire.ask(*pipeline) == expected
    assert runs() - before <= (60 if has_scripts else 20)


@pytest.mark.parametrize(
    "culprit", ["EVAL while(true)do(redis.call)('incr',KEYS[1])end 1 {t}b", "SETRANGE {t}b 500000000 x"]
)
def test_a_limit_undoes_only_its_own_transaction(wire: Wire, culprit: str) -> None:
    before, failing, after = (["MULTI", "INCR {t}a", step, "EXEC"] for step in ("INCR {t}c", culprit, "INCR {t}c"))
    replies = wire.ask(*before, *failing, *after, "MGET {t}a {t}b {t}c")
    assert replies[3::4] + replies[-1:] == ["[:1 :1]", "-LIMIT", "[:2 :2]", "[2 $-1 2]"]


def test_a_lone_transaction_is_answered_in_one_packet(wire: Wire) -> None:
    """Each read of a TLS socket returns one record."""
    for number in range(1, 6):
        wire.send("MULTI", "INCR quota", "PEXPIRE quota 600000", "EXEC")
        assert wire.socket.recv(4096) == b"+OK\r\n+QUEUED\r\n+QUEUED\r\n*2\r\n:%d\r\n:1\r\n" % number


@pytest.mark.parametrize(
    "step", ["LPUSH {t}a x", "GET", "NOSUCH", "MULTI", "INCR {u}b", "SETRANGE {t}b 500000000 x", "EVALSHA 00 0", "PING"]
)
def test_a_lone_transaction_has_the_errors_of_one_that_is_sent_in_steps(wire: Wire, step: str) -> None:
    def replies(*packets: list[str]) -> list[str]:
        found = wire.ask("FLUSHDB")
        for packet in packets:
            wire.send(*packet)
            found += [wire.read() for _ in packet]
        return found + wire.ask("GET {t}a")

    transaction = ["MULTI", "INCR {t}a", step, "EXEC"]
    assert replies(transaction) == replies(*([each] for each in transaction))


def test_a_watch_guards_only_the_next_transaction(wire: Wire) -> None:
    increment = ["MULTI", "INCR {t}a", "EXEC"]
    replies = wire.ask("WATCH {t}w", "SET {t}w 1", "SET {t}x 1", *increment, *increment, *increment)
    assert replies[5::3] == ["*-1", "[:1]", "[:2]"]


def test_a_release_never_overtakes_a_write(cluster: Cluster, sharded: int) -> None:
    """A client that sees the lock's new value must see the write before it, in another database or slot."""
    with Wire(cluster) as writer, connect(cluster, "n2") as ordinary, connect(cluster, "n3", db=sharded) as slots:
        assert writer.ask("DEL data", f"SELECT {sharded}", "DEL {x}data {y}lock")[1] == "+OK"
        steps = ["SELECT 0", "MULTI", "INCR data", "EXEC", f"SELECT {sharded}", "MULTI", "INCR {x}data", "EXEC"]
        writer.send(*[*steps, "INCR {y}lock"] * 30)
        released = 0
        while released < 30:
            released = int(slots.get("{y}lock") or 0)
            assert released <= int(slots.get("{x}data") or 0) <= int(ordinary.get("data") or 0)


def test_random_pipelines_get_the_replies_of_redis(
    cluster: Cluster, client: redis.Redis, tmp_path_factory: pytest.TempPathFactory
) -> None:
    words = ["MULTI"] * 6 + ["EXEC"] * 6 + ["INCR a", "INCR b", "GET a", "LPUSH a x", "DEL b", "RPUSH l x"] * 4
    words += ["SELECT 0", "SELECT 0", "PING", "DISCARD", "WATCH a", "UNWATCH", "GET", "EVAL return(1) 0"]
    pipeline = [*random.Random(1).choices(words, k=3000), "DISCARD", "ECHO end"]
    # Unlike Redis, Valkey 9 discards a transaction that has a WATCH or another MULTI.
    with (
        real_redis(tmp_path_factory.mktemp("redis"), may_be_valkey=False) as port,
        socket.create_connection(("127.0.0.1", port)) as real,
    ):
        real.sendall(b"".join(command(*line.split()) for line in pipeline))
        with real.makefile("rb") as theirs, Wire(cluster) as wire:
            wire.send(*pipeline)
            while (expected := theirs.readline()) != b"end\r\n":
                found = wire.read_line()
                assert found == expected or found[:1] == expected[:1] == b"-"
