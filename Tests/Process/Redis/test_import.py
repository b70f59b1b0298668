"""`shardkv redis import`, from a real Redis or Valkey. The cluster's database 1 is sharded."""

from __future__ import annotations

import functools
import itertools
import os
import random
import signal
import time
from collections.abc import Iterator
from pathlib import Path

import pytest
import redis
from harness import Cluster, Process, eventually, free_port, real_redis, redis_program
from imports import HOUR, Import, contents
from servers import connect

QUICK = ("--repl-diskless-sync-delay", 0)


@pytest.fixture(scope="module")
def started() -> Iterator[Cluster]:
    policy = {"shards": 4, "replicas": 1, "max_value_bytes": "256KiB"}
    with Cluster(1, redis=True, etcd_members=0, policy=policy) as cluster:
        cluster.run("redis", "shard", 1)
        yield cluster


@pytest.fixture
def target(started: Cluster, tmp_path_factory: pytest.TempPathFactory) -> Cluster:
    connect(started).flushall()
    started.environment["TMPDIR"] = str(tmp_path_factory.mktemp("t"))
    return started


@pytest.fixture
def port(tmp_path: Path) -> Iterator[int]:
    with real_redis(tmp_path, *QUICK, "--databases", 20) as listening:
        yield listening


def fill(old: redis.Redis) -> None:
    old.mset({"plain": "text", "": "", b"\xff\r\n": b"\xffRDS\x01\0", "doomed": 1})
    old.set("session", "s", ex=HOUR)
    for name, size in (("small", 3), ("large", 700)):
        old.hset(f"{name}:hash", mapping={f"field{number}": number for number in range(size)})
        old.rpush(f"{name}:list", *(number % 300 for number in range(size)))
        old.sadd(f"{name}:set", *range(size))
        old.zadd(f"{name}:zset", {"low": float("-inf")} | {f"member{number}": number / 10 for number in range(size)})
        old.expire(f"{name}:zset", 2 * HOUR)


def change(old: redis.Redis, chance: random.Random) -> None:
    """Among these are commands that the Redis port lacks, and some with keys of several slots."""
    for name in ("small", "large"):
        number = chance.randrange(700)
        old.hincrby(f"{name}:hash", f"field{number}")
        old.hdel(f"{name}:hash", f"field{number + 1}")
        old.lpush(f"{name}:list", "first", number)
        old.rpush(f"{name}:list", "last", number)
        old.ltrim(f"{name}:list", chance.randrange(3), -1 - chance.randrange(3))
        old.lmove(f"{name}:list", "queue")
        old.lset(f"{name}:list", chance.randrange(old.llen(f"{name}:list")), "changed")
        old.smove(f"{name}:set", "moved", number)
        old.zincrby(f"{name}:zset", 0.1, f"member{number}")
        old.zpopmax(f"{name}:zset")
    old.setbit("bits", chance.randrange(100), 1)
    old.delete("doomed")
    old.set("round", chance.random())


def test_both_layouts_get_all_types_and_their_changes(target: Cluster, port: int) -> None:
    pairs = [(redis.Redis(port=port, db=database), connect(target, db=database)) for database in (0, 1)]
    for old, _ in pairs:
        fill(old)
    running = Import(target, port)
    assert "kill -USR1" in running.wait_for("ready")
    chance = random.Random(1)
    for old, new in pairs * 3:
        change(old, chance)
        eventually("the change arrives", lambda old=old, new=new: new.get("round") == old.get("round"))
    pairs[0][0].move("plain", 2)
    expected = [contents(old) for old, _ in pairs]
    running.switch()
    assert [contents(new) for _, new in pairs] == [contents(old) for old, _ in pairs] == expected
    assert connect(target, db=2).get("plain") == b"text"
    assert not list(Path(target.environment["TMPDIR"]).iterdir())

    pairs[0][1].set("session", "newer")
    assert "have switched" in Import(target, port).failure()
    assert pairs[0][1].get("session") == b"newer"


def test_live_keys_survive_a_lag_beyond_their_ttl(target: Cluster, port: int) -> None:
    """The renewals change only the TTL, so an import that replayed them would find no keys to renew."""
    old, new = redis.Redis(port=port), connect(target)
    old.hset("session", "user", "eve")
    old.sadd("members", *range(1000))
    running = Import(target, port, "--compare-first")
    running.wait_for("ready")
    running.process.send(signal.SIGSTOP)
    for key in ("session", "members"):
        old.expire(key, HOUR)
        new.pexpire(key, 1)
    eventually("the cluster's keys expire", lambda: not new.exists("session", "members"))
    running.process.send(signal.SIGCONT)
    running.switch()
    assert len(contents(new)) == 2 and contents(new) == contents(old)


def test_changes_without_events_arrive_too(target: Cluster, port: int) -> None:
    old, new = redis.Redis(port=port), connect(target)
    old.set("flushed", 1)
    redis.Redis(port=port, db=2).set("swapped", 1)
    running = Import(target, port)
    running.wait_for("ready")
    old.flushdb()
    eventually("the flush arrives", lambda: not new.exists("flushed"))
    old.swapdb(0, 2)
    eventually("the swap arrives", lambda: new.exists("swapped"))
    # The replica misses more than the backlog holds, so it must synchronize again.
    old.config_set("repl-backlog-size", 16384)
    missed = old.pipeline().client_kill_filter(_type="replica").rename("swapped", "renamed")
    for _ in range(20):
        missed.set("filler", "x" * 50_000)
    missed.execute()
    running.switch()
    assert old.info("stats")["sync_full"] == 2
    assert contents(new) == contents(old) and connect(target, db=2).dbsize() == 0


def test_nothing_is_written_if_a_key_cannot_be_stored_or_the_target_has_keys(target: Cluster, port: int) -> None:
    old, new = redis.Redis(port=port), connect(target)
    old.mset({"good": 1, "huge": "x" * 300_000})
    old.hset("wide", "f" * 150_000, "v" * 150_000)
    old.xadd("jobs", {"a": 1})
    redis.Redis(port=port, db=17).set("far", 1)
    refused = Import(target, port)
    assert "nothing was changed: the cluster cannot store 4 keys" in refused.failure()
    named = "".join(refused.messages("cannot_store"))
    assert all(word in named for word in ('"huge"', '"wide"', '"jobs"', "stream", '"far" of database 17'))
    assert new.dbsize() == 0

    new.set("theirs", 1)
    assert "database 0 of the cluster has keys" in Import(target, port, "--database", "17:0").failure()
    moved = Import(target, port, "--database", "17:3")
    moved.wait_for("ready")
    moved.switch()
    assert (new.keys(), connect(target, db=3).keys()) == ([b"theirs"], [b"far"])


def test_nothing_is_written_beyond_the_limit_of_a_database(target: Cluster, port: int) -> None:
    redis.Redis(port=port).mset({str(number): "x" * 100_000 for number in range(12)})
    target.run("redis", "limit", 4, "1MiB")
    assert "nothing was changed: the keys of database 4 need" in Import(target, port, "--database", "0:4").failure()
    assert connect(target, db=4).dbsize() == 0


def test_a_field_with_a_ttl_cannot_be_stored(target: Cluster, port: int) -> None:
    old = redis.Redis(port=port)
    if "hexpire" not in map(bytes.decode, old.command_list()):
        pytest.skip("this server has no TTLs for fields")
    for name in ("lasting", "fleeting"):
        old.hset(name, mapping={"a": 1, "b": 2})
    running = Import(target, port)
    running.wait_for("ready")
    old.hexpire("fleeting", HOUR, "b")
    assert '"fleeting"' in running.wait_for("cannot_store")
    old.hpersist("fleeting", "b")
    running.switch()


def test_the_switch_waits_for_obstacles_and_writers(target: Cluster, port: int) -> None:
    old = redis.Redis(port=port)
    running = Import(target, port)
    running.wait_for("ready")
    old.xadd("jobs", {"a": 1})
    running.ask_to_switch()
    assert '"jobs"' in running.wait_for("switch_refused")
    old.delete("jobs")
    running.wait_for("ready", 2)
    running.ask_to_switch()
    eventually("a refusal", lambda: old.incr("count") and running.messages("switch_refused")[1:], pause=0.001)
    assert "still gets writes" in running.wait_for("switch_refused", 2)
    running.switch()
    assert connect(target).get("count") == old.get("count")


def test_deletions_block_the_switch_and_expiries_do_not(target: Cluster, port: int) -> None:
    old = redis.Redis(port=port)
    old.mset({str(number): 1 for number in range(3000)})
    old.hset("hash", mapping={str(number): 1 for number in range(3000)})
    running = Import(target, port)
    running.wait_for("ready")
    numbers = map(str, itertools.count())
    for count, remove in enumerate((old.delete, functools.partial(old.hdel, "hash"))):
        running.ask_to_switch()
        while len(running.messages("switch_refused")) == count:
            assert remove(next(numbers)) and running.process.is_running
            time.sleep(0.01)
    # A large collection that has changed is in the cluster without its expiry time.
    expiring = old.pipeline().pexpire("hash", 400)
    for number in range(100):
        expiring.set(f"brief{number}", 1, px=20 * (number + 1))
    expiring.execute()
    running.switch()


def test_the_copy_outlives_a_source_that_restarts_empty(target: Cluster, port: int, tmp_path: Path) -> None:
    old = redis.Redis(port=port)
    old.set("only", "copy")
    running = Import(target, port)
    running.wait_for("ready")
    old.shutdown(nosave=True)
    running.ask_to_switch()
    options = ("--bind", "127.0.0.1", "--port", port, "--dir", tmp_path, "--dbfilename", "none", *QUICK)
    with Process(redis_program("server"), *options):
        assert "the source has restarted" in running.failure()
    assert connect(target).get("only") == b"copy"


def test_the_end_of_the_temporary_replica_is_named(target: Cluster, port: int) -> None:
    running = Import(target, port)
    running.wait_for("ready")
    (socket,) = Path(target.environment["TMPDIR"]).glob("*/socket")
    os.kill(redis.Redis(unix_socket_path=str(socket)).info()["process_id"], signal.SIGKILL)
    assert "has exited" in running.failure()


def test_the_comparison_finds_differences_and_a_second_run_repairs_them(target: Cluster, port: int) -> None:
    old, new = redis.Redis(port=port, db=1), connect(target, db=1)
    fill(old)
    first = Import(target, port)
    first.wait_for("ready")
    new.set("plain", "other")
    new.persist("session")
    new.srem("large:set", 7)
    new.delete("small:list")
    new.set("extra", 1)
    first.ask_to_switch()
    assert "5 keys differ" in first.failure()
    assert 'key "session" of database 1: the TTLs differ' in first.messages("differs")

    # Of two runs at once, the earlier one stops before its next write.
    earlier = Import(target, port)
    earlier.wait_for("ready")
    killed = Import(target, port)
    killed.wait_for("ready")
    old.set("plain", "newer")
    assert "another import has taken over" in earlier.failure()
    killed.process.kill()
    eventually("its replica is gone", lambda: old.info("replication")["connected_slaves"] == 0)
    assert not list(Path(target.environment["TMPDIR"]).iterdir())
    old.delete("doomed", "large:hash")
    last = Import(target, port)
    last.wait_for("ready")
    last.switch()
    assert contents(new) == contents(old)


def test_a_source_with_a_password_and_tls(target: Cluster, tmp_path: Path) -> None:
    assert target.credentials
    options, secure = target.nodes["n1"].options, free_port()
    files = (options["tls_certificate"], options["tls_key"], target.credentials.authority)
    tls = (
        "--tls-port",
        secure,
        "--tls-cert-file",
        files[0],
        "--tls-key-file",
        files[1],
        "--tls-ca-cert-file",
        files[2],
    )
    trust = ("--source-cert", files[0], "--source-key", files[1], "--source-ca", files[2])
    with real_redis(tmp_path, *QUICK, *tls, "--requirepass", 'p@ss "word') as port:
        old = redis.Redis(port=port, password='p@ss "word')
        fill(old)
        needed = ("+info", "+time", "+ping", "+psync", "+replconf")
        old.execute_command("ACL", "SETUSER", "mover", "on", '>p@ss "word', *needed)
        url = f"rediss://mover:p%40ss%20%22word@127.0.0.1:{secure}"
        assert "certificate is refused" in Import(target, url, *trust[:4]).failure()
        assert "WRONGPASS" in Import(target, url.replace("word", ""), *trust).failure()
        running = Import(target, url, *trust)
        running.wait_for("ready")
        old.set("late", 1)
        running.switch()
        assert contents(connect(target)) == contents(old)


def test_a_source_that_allows_no_replica_is_imported_from_its_dump(target: Cluster, port: int, tmp_path: Path) -> None:
    old, dump = redis.Redis(port=port), tmp_path / "dump.rdb"
    fill(old)
    old.execute_command("ACL", "SETUSER", "default", "-psync", "-sync")
    assert "import a dump file" in Import(target, port).failure()
    old.save()
    saved = dump.read_bytes()
    (tmp_path / "cut.rdb").write_bytes(saved[:-100])
    assert "nothing was changed" in Import(target, tmp_path / "cut.rdb").failure()
    Import(target, dump).succeed()
    assert contents(connect(target)) == contents(old) and dump.read_bytes() == saved
