"""`shardkv redis import`, from a real Redis or Valkey. The cluster's database 1 is sharded."""

from __future__ import annotations

import functools
import itertools
import random
import re
import signal
import time
from collections.abc import Iterator
from pathlib import Path

import pytest
import redis
from harness import ROOT, Cluster, Process, eventually, free_port, real_redis, redis_program
from imports import HOUR, Import, contents, dry_run
from servers import connect


@pytest.fixture
def port(tmp_path: Path) -> Iterator[int]:
    with real_redis(tmp_path, "--databases", 20) as listening:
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

    pairs[0][1].set("session", "newer")
    assert "is already complete" in Import(target, port).failure()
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


def test_a_stalled_cluster_does_not_prolong_a_ttl_in_a_sharded_database(target: Cluster, port: int) -> None:
    old, new = redis.Redis(port=port, db=1), connect(target, db=1)
    old.rpush("replaced", *range(5000))
    old.set("eternal", 1, pxat=2**62)
    running = Import(target, port)
    running.wait_for("ready")
    old.eval("for i = 1, 1000 do redis.call('SET', i, ('v'):rep(1000), 'EX', 3600) end", 0)
    eventually("the copy begins", lambda: new.dbsize() > 2, pause=0)
    target.send(signal.SIGSTOP, "n1")
    time.sleep(2.5)
    target.send(signal.SIGCONT, "n1")
    old.set("replaced", "a string")
    running.switch()
    assert new.dbsize() == 1002 and new.get("replaced") == b"a string"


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
    old.pipeline().client_kill_filter(_type="pubsub").rename("swapped", "renamed").execute()
    running.switch()
    assert running.messages("resumed")
    assert contents(new) == contents(old) and connect(target, db=2).dbsize() == 0


def test_the_count_of_keys_reveals_a_change_that_nothing_has_reported(target: Cluster, port: int) -> None:
    old = redis.Redis(port=port)
    redis.Redis(port=port, db=2).set("hidden", 1)
    running = Import(target, port, "--compare-first", "--database", 0)
    running.wait_for("ready")
    old.pipeline().swapdb(0, 2).config_resetstat().execute()
    running.ask_to_switch()
    assert "reports 1 keys without a TTL" in running.wait_for("switch_refused")
    running.switch()
    assert contents(connect(target)) == contents(old)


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
    assert "still receiving writes" in running.wait_for("switch_refused", 2)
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
    options = ("--bind", "127.0.0.1", "--port", port, "--dir", tmp_path, "--dbfilename", "none")
    with Process(redis_program("server"), *options):
        assert "the source has restarted" in running.failure()
    assert connect(target).get("only") == b"copy"


def test_a_writer_that_leaves_no_trace_blocks_the_switch(target: Cluster, port: int) -> None:
    old = redis.Redis(port=port)
    old.set("session", 1)
    running = Import(target, port)
    running.wait_for("ready")
    running.ask_to_switch()
    while not running.messages("switch_refused"):
        assert running.process.is_running
        old.pipeline().set("lock", 1).delete("lock").execute()
    running.switch()


def test_keys_that_are_not_chosen_block_nothing(target: Cluster, port: int) -> None:
    old, other = redis.Redis(port=port), redis.Redis(port=port, db=2)
    old.mset({"session:1": 1, "lock[a]": 1, "locka": 1})
    old.xadd("jobs", {"a": 1})
    prefixes = [f"--prefix={prefix}" for prefix in ("session:", "session:1", "lock[a]", "typo")]
    running = Import(target, port, "--database", 0, *prefixes)
    running.wait_for("ready")
    assert '"typo"' in running.wait_for("warning")
    old.set("session:2", 2)
    running.ask_to_switch()
    while running.process.is_running:
        assert not running.messages("switch_refused")
        old.xadd("jobs", {"a": 1}, maxlen=1)
        other.incr("session:1")
    running.succeed()
    assert sorted(connect(target).keys()) == [b"lock[a]", b"session:1", b"session:2"]
    assert connect(target).get("session:1") == b"1"


def test_missing_commands_are_named_at_the_start_and_at_the_switch(target: Cluster, port: int) -> None:
    old = redis.Redis(port=port)
    old.pipeline().pfadd("visitors", "ann").setbit("seen", 7, 1).lpush("jobs", 1, 2).brpop("jobs", 1).execute()
    running = Import(target, port)
    running.wait_for("ready")
    assert re.findall(r"lacks (\w+)", running.process.output) == ["BRPOP", "PFADD", "SETBIT"]
    old.pfcount("visitors")
    old.rpush("long", *["x" * 1000] * 300)
    running.switch()
    assert re.findall(r"lacks (\w+)", running.process.output)[3:] == ["PFCOUNT"]
    assert '"long"' in running.wait_for("large_collection")


def test_a_dry_run_needs_no_cluster_and_changes_nothing(port: int) -> None:
    old = redis.Redis(port=port)
    fill(old)
    # The second run sees the commands of the first.
    for _ in range(2):
        assert "no compatibility problems" in dry_run(f"redis://127.0.0.1:{port}", exit_code=0)
    old.xadd("jobs", {"a": 1})
    old.hset("wide", mapping={str(number): "x" * 100_000 for number in range(50)})
    old.function_load("#!lua name=mine\nredis.register_function('one', function() return 1 end)")
    old.config_set("maxmemory", "1gb", "maxmemory-policy", "allkeys-lru")
    before = old.info()["rdb_changes_since_last_save"], old.config_get()
    report = dry_run(f"redis://127.0.0.1:{port}", exit_code=1)
    for finding in ("lacks XADD", 'cannot store key "jobs"', "one HGETALL", "functions", "eviction", "about 8 MiB"):
        assert finding in report
    assert (old.info()["rdb_changes_since_last_save"], old.config_get()) == before
    assert old.info()["total_forks"] == 0


@pytest.mark.parametrize("shape", ["strings", "hashes", "one list", "one hash"])
def test_large_values_are_read_without_filling_the_memory_of_the_source(port: int, shape: str) -> None:
    old, value = redis.Redis(port=port), "v" * 200_000
    for name in map(str, range(200)):
        commands = {
            "strings": ("SET", name),
            "hashes": ("HSET", name, "field"),
            "one list": ("RPUSH", "list"),
            "one hash": ("HSET", "hash", name),
        }
        old.execute_command(*commands[shape], value)
    count = old.dbsize()
    old.config_set("maxmemory-policy", "allkeys-lru")
    old.config_set("maxmemory", old.info()["used_memory"] + (8 << 20))
    assert f"{count} keys need" in dry_run(f"redis://127.0.0.1:{port}", exit_code=1)
    assert old.dbsize() == count


def test_collections_are_read_in_pages(target: Cluster, port: int) -> None:
    old = redis.Redis(port=port)
    items = {f"item{number}": number for number in range(2000)}
    old.pipeline().hset("h", mapping=items).sadd("s", *items).rpush("l", *items, "item0").zadd("z", items).execute()
    running = Import(target, port)
    running.wait_for("ready")
    running.switch()
    assert not {"cmdstat_hgetall", "cmdstat_smembers"} & set(old.info("commandstats"))
    assert contents(connect(target)) == contents(old)


both_modes = pytest.mark.parametrize("options", [[], ["--compare-first"]], ids=["default", "compare-first"])


@both_modes
def test_a_flushed_target_fails_the_cutover(target: Cluster, port: int, options: list[str]) -> None:
    redis.Redis(port=port).set("session", 1, ex=HOUR)
    running = Import(target, port, *options)
    running.wait_for("ready")
    connect(target).flushdb()
    running.ask_to_switch()
    assert "1 keys differ" in running.failure()


@both_modes
def test_the_cutover_refuses_an_empty_source(target: Cluster, port: int, options: list[str]) -> None:
    old = redis.Redis(port=port)
    old.set("session", 1)
    running = Import(target, port, *options)
    running.wait_for("ready")
    old.flushall()
    running.ask_to_switch()
    assert "the source is empty" in running.wait_for("switch_refused")
    old.mset({"first": 1, "second": 2})
    running.switch()
    assert "2 keys were compared" in running.wait_for("switched")


def test_a_flush_of_the_source_does_not_empty_a_protected_database(target: Cluster, port: int) -> None:
    old, new = redis.Redis(port=port), connect(target)
    old.mset({"first": 1, "second": 2, "ended": 3} | {f"key{number}": number for number in range(20)})
    running = Import(target, port)
    running.wait_for("ready")
    target.run("redis", "protect", 0)
    try:
        old.pipeline().delete("ended").select(1).flushdb().select(0).execute()
        eventually("the delete arrives", lambda: not new.exists("ended"))
        old.flushall()
        eventually("the import reacts", lambda: not running.process.is_running or not new.exists("first"))
        assert new.mget("first", "second") == [b"1", b"2"]
        assert "database 0 is protected" in running.failure()
    finally:
        target.run("redis", "protect", 0, "--off")


def test_a_token_with_prefixes_verifies_the_target(target: Cluster, port: int, tmp_path: Path) -> None:
    assert target.credentials
    token = tmp_path / "token"
    token.touch(0o600)
    token.write_text(target.credentials.add_token("mover", "read,write", "{db"))
    eventually("the token works", lambda: target.run("keys", "--prefix", "{db", "--token-file", token) is not None)
    redis.Redis(port=port).mset({"deleted": 1, "changed": 2, "kept": 3})
    running = Import(target, port, "--compare-first", "--token-file", token)
    running.wait_for("ready")
    connect(target).pipeline().delete("deleted").mset({"changed": 0, "extra": 0}).execute()
    running.ask_to_switch()
    assert "3 keys differ" in running.failure()


def test_a_write_in_another_database_excuses_no_difference(target: Cluster, port: int) -> None:
    redis.Redis(port=port).mset({"counter": 1, "other": 2})
    running = Import(target, port, "--database", 0)
    running.wait_for("ready")
    connect(target).delete("counter")
    unselected = redis.Redis(port=port, db=2)
    running.ask_to_switch()
    while running.process.is_running and not running.messages("switch_refused"):
        unselected.incr("counter")
    assert any("counter" in text for text in running.messages("switch_refused") + running.messages("differs"))


def test_compare_first_compares_renewed_keys_before_the_pause(target: Cluster, port: int) -> None:
    old = redis.Redis(port=port)
    old.set("session", 1)
    running = Import(target, port, "--compare-first")
    running.wait_for("ready")

    def reads() -> int:
        return int(old.info("commandstats")["cmdstat_get"]["calls"])

    before = reads()
    old.expire("session", HOUR)
    eventually("the key is copied and compared", lambda: reads() == before + 2)
    running.switch()
    assert reads() == before + 2


def test_an_empty_dump_is_refused(target: Cluster, port: int, tmp_path: Path) -> None:
    redis.Redis(port=port).save()
    assert "nothing was changed: the source is empty" in Import(target, tmp_path / "dump.rdb").failure()
    assert "the source is empty" in dry_run(tmp_path / "dump.rdb", exit_code=1)


@both_modes
def test_the_comparison_finds_differences(target: Cluster, port: int, options: list[str]) -> None:
    old, new = redis.Redis(port=port, db=1), connect(target, db=1)
    fill(old)
    old.hset("paged", mapping={str(number): "a" * 100 for number in range(1000)})
    first = Import(target, port, *options)
    first.wait_for("ready")
    new.set("plain", "other")
    new.persist("session")
    new.srem("large:set", 7)
    new.delete("small:list")
    new.set("extra", 1)
    new.hset("paged", "500", "b" * 100)
    first.ask_to_switch()
    assert "6 keys differ" in first.failure()
    assert 'key "session" of database 1: the TTLs differ' in first.messages("differs")


def abandon_import(target: Cluster, port: int) -> None:
    trial = Import(target, port)
    trial.wait_for("ready")
    trial.process.kill()


@pytest.mark.parametrize("number", [0, 1], ids=["unsharded", "sharded"])
def test_an_import_keeps_the_keys_written_after_an_abandoned_one(target: Cluster, port: int, number: int) -> None:
    redis.Redis(port=port, db=number).set("session:1", 1)
    abandon_import(target, port)
    new = connect(target, db=number)
    new.flushdb()
    new.set("paid:1", 1)
    for options in ([], ["--prefix", "session:"]):
        refusal = Import(target, port, *options).failure()
        assert f"nothing was changed: database {number} of the cluster has keys" in refusal
        assert new.keys() == [b"paid:1"]


def test_leftover_keys_are_refused_if_their_source_database_is_now_empty(target: Cluster, port: int) -> None:
    for number in (0, 2):
        redis.Redis(port=port, db=number).set("session", 1)
    abandon_import(target, port)
    connect(target).flushdb()
    redis.Redis(port=port, db=2).delete("session")
    assert "nothing was changed: database 2 of the cluster has keys" in Import(target, port).failure()
    assert connect(target, db=2).keys() == [b"session"]


def test_only_one_import_writes_to_a_database(target: Cluster, port: int) -> None:
    old, new = redis.Redis(port=port), connect(target)
    fill(old)
    earlier = Import(target, port)
    earlier.wait_for("ready")
    assert "has keys" in Import(target, port).failure()
    old.set("plain", "newer")
    eventually("the earlier import continues", lambda: new.get("plain") == b"newer")

    new.flushdb()
    later = Import(target, port)
    later.wait_for("ready")
    old.set("plain", "newest")
    assert "another import has taken over" in earlier.failure()
    later.switch()
    assert contents(new) == contents(old)


def test_a_source_with_a_password_and_tls(target: Cluster, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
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
    trust = ("--source-certificate", files[0], "--source-key", files[1], "--source-ca", files[2])
    with real_redis(tmp_path, *tls, "--requirepass", 'p@ss "word') as port:
        old = redis.Redis(port=port, password='p@ss "word')
        fill(old)
        page = (ROOT / "docs/guides/migrate-from-redis.md").read_text()
        needed = re.findall(r"ACL SETUSER mover on >PASSWORD (.*)", page)[0].split()
        old.execute_command("ACL", "SETUSER", "mover", "on", '>p@ss "word', *needed)
        url = f"rediss://mover:p%40ss%20%22word@127.0.0.1:{secure}"
        assert "certificate was rejected" in Import(target, url, *trust[:4]).failure()
        old_mac = tmp_path / "cr.key"
        old_mac.write_bytes(Path(files[1]).read_bytes().replace(b"\n", b"\r"))
        for key, cause in ((old_mac, "with LF or CRLF"), ("/dev/zero", "not a regular file")):
            assert cause in Import(target, url, *trust[:3], key, *trust[4:]).failure()
        assert "WRONGPASS" in Import(target, url.replace("word", ""), *trust).failure()
        assert "WRONGPASS" not in dry_run(url, *trust, exit_code=0)
        # The manual keeps the passwords out of the process list.
        monkeypatch.setenv("REDISCLI_AUTH", 'that of the sentinels\np@ss "word')
        running = Import(target, f"rediss://mover:@127.0.0.1:{secure}", *trust)
        running.wait_for("ready")
        old.set("late", 1)
        running.switch()
        assert contents(connect(target)) == contents(old)


@pytest.mark.core
def test_a_hosted_source_is_imported_live(target: Cluster, tmp_path: Path) -> None:
    forbidden = ("PSYNC", "SYNC", "REPLCONF", "CONFIG", "DEBUG", "SAVE", "BGSAVE", "KEYS")
    with real_redis(tmp_path, *(word for name in forbidden for word in ("--rename-command", name, ""))) as port:
        old = redis.Redis(port=port)
        old.execute_command("ACL", "SETUSER", "default", "-@admin")
        fill(old)
        running = Import(target, port)
        running.wait_for("ready")
        change(old, random.Random(1))
        running.switch()
        assert contents(connect(target)) == contents(old)


def test_a_source_that_hides_some_keys_is_refused(target: Cluster, port: int) -> None:
    old = redis.Redis(port=port)
    old.mset({"open": 1, "secret": 1})
    old.execute_command("ACL", "SETUSER", "default", "resetkeys", "~open")
    assert "NOPERM" in Import(target, port).failure()


def test_a_source_without_tracking_is_imported_from_its_dump(target: Cluster, port: int, tmp_path: Path) -> None:
    old, dump = redis.Redis(port=port), tmp_path / "dump.rdb"
    fill(old)
    old.execute_command("ACL", "SETUSER", "default", "-client|tracking")
    assert "import a dump file" in Import(target, port).failure()
    assert "import a dump file" in dry_run(f"redis://127.0.0.1:{port}", exit_code=1)
    old.save()
    saved = dump.read_bytes()
    Import(target, dump).succeed()
    assert contents(connect(target)) == contents(old) and dump.read_bytes() == saved
    assert not list(Path(target.environment["TMPDIR"]).iterdir())


@pytest.mark.parametrize("checksum", ["yes", "no"])
def test_input_that_would_be_read_in_part_is_refused(tmp_path: Path, checksum: str) -> None:
    with real_redis(tmp_path, "--appendonly", "yes", "--rdbchecksum", checksum) as port:
        fill(redis.Redis(port=port))
        redis.Redis(port=port).save()
    dump, damaged = tmp_path / "dump.rdb", tmp_path / "damaged"
    assert "13 keys" in dry_run(dump, exit_code=0)
    saved, deletion = dump.read_bytes(), b"*2\r\n$3\r\nDEL\r\n$5\r\nplain\r\n"
    for content, cause in (
        (b"", "truncated"),
        (saved[:-100], "truncated"),
        (saved + saved, "more bytes after"),
        (saved + deletion, "more bytes after" if checksum == "yes" else "damaged"),
        (deletion, "not an uncompressed RDB"),
        (b"REDIS0999\xff" + bytes(8), "at least as new"),
    ):
        damaged.write_bytes(content)
        assert cause in dry_run(damaged, exit_code=2)
    assert "append-only" in dry_run(*tmp_path.glob("appendonlydir/*.rdb"), exit_code=2)
    assert "not a file" in dry_run(tmp_path / "appendonlydir", exit_code=2)
    assert "is both in" in dry_run(dump, dump, exit_code=2)


def test_a_killed_import_leaves_no_temporary_server(target: Cluster, port: int, tmp_path: Path) -> None:
    redis.Redis(port=port).save()
    # This server never ends loading.
    program, pid = tmp_path / "server", tmp_path / "pid"
    program.write_text(f'#!/bin/sh\n[ -f "$1" ] || exit\necho $$ >{pid}\nexec sleep 300\n')
    program.chmod(0o755)
    running = Import(target, tmp_path / "dump.rdb", "--server-program", program)
    eventually("the server runs", lambda: pid.exists() and pid.read_text())
    executable, temporary = Path(f"/proc/{int(pid.read_text())}/exe"), Path(target.environment["TMPDIR"])
    assert executable.exists() and list(temporary.iterdir())
    running.process.kill()
    eventually("nothing is left", lambda: not executable.exists() and not list(temporary.iterdir()))
