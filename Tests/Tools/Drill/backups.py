"""The steps of the drill that follow it by continuous backups, use a part of a backup, or take one to Valkey."""

from __future__ import annotations

import json
import re
import tempfile
import time
from collections.abc import Iterable, Iterator
from datetime import datetime
from pathlib import Path
from time import monotonic

import redis
import values
import window
from access import LONG_TTL_SECONDS, Access, connect_redis
from drill import Drill
from harness import HarnessError, Process, eventually, export_into_redis, real_redis, server_program
from ledger import Kind, Violation
from load import READ_KEYS
from redis_user import DATABASE

from shardkv import Client

ORDINARY_DATABASE, SHARDED_DATABASE, NATIVE_DATABASE = 1, 2, 15
TTL_SAMPLES = 200
EXPIRY_TOLERANCE_SECONDS = 10
"""A backup turns the remaining TTL into a time when the page arrives, which is later than the page was read."""


def follow(drill: Drill) -> None:
    """continuous backups begin"""
    start_service(drill, drill.cluster.program)
    eventually("a full backup", lambda: drill.cluster.status()["last_backup_at_ms"], drill.options.wait_seconds, 1)


def catch_up(drill: Drill) -> None:
    """the continuous backups catch up"""
    now = 1000 * time.time()

    def are_current() -> bool:
        return not drill.follower.is_running or (drill.cluster.status()["last_backup_at_ms"] or 0) > now

    # After a gap, the next full backup may be five minutes away.
    eventually("the backups are current", are_current, 400 + drill.options.wait_seconds, 2)
    require_service(drill)


def stop_following(drill: Drill) -> None:
    """the continuous backups catch up, and end under load"""
    catch_up(drill)
    wait_for_incrementals(drill)
    drill.follower.kill()


def start_service(drill: Drill, program: Path) -> None:
    """The service's log is kept with those of the nodes."""
    words = ["backup", drill.series, "--follow", "--keep", 2, "--url", drill.cluster.url]
    log = drill.cluster.folder / "backups.log"
    drill.follower = drill.cluster.enter_context(
        Process(program, *words, log=log, environment=drill.cluster.environment)
    )


def require_service(drill: Drill) -> None:
    if not drill.follower.is_running:
        raise HarnessError(f"the backup service has exited: {drill.follower.errors[-2000:]}")


def wait_for_incrementals(drill: Drill) -> None:
    """Returns when an incremental backup has begun and finished since the call."""
    known = set(drill.series.glob("*.round"))
    eventually(
        "two more incremental backups",
        lambda: len(set(drill.series.glob("*.round")) - known) >= 2,
        drill.options.wait_seconds,
    )


def restore_what_was_followed(drill: Drill) -> None:
    """the continuous backups are restored into a cluster with another number of shards"""
    restore_series(drill, "third", server_program())


def restore_series(drill: Drill, name: str, program: Path, *options: str) -> float:
    """Restores the continuous backups into a new cluster of this program, and checks its data.

    Returns the time before which the command promises all acknowledged writes, in seconds since 1970.
    """
    with drill.new_cluster(name, shards=(drill.options.shards or 256) // 2 + 3, program=program) as cluster:
        restoring = cluster.launch("restore", drill.series, *options)
        if restoring.finish(1800) != 0:
            raise HarnessError(restoring.errors)
        (printed,) = re.findall(r"(?:acknowledged|returned) before (\S+)Z", restoring.errors)
        promised = datetime.fromisoformat(printed + "+00:00").timestamp()
        drill.check(cluster, as_of=monotonic() - (time.time() - promised), is_complete=True)
    return promised


def restore_a_prefix(drill: Drill) -> None:
    """one prefix is deleted and restored"""
    cluster, access = drill.cluster, Access.to(drill.cluster)
    orders = {b"order:%d" % number: values.value(number) for number in range(max(100, drill.bulk.count // 100))}
    # These change after the backup, as do the keys in the ledger. None of them may go back.
    used, renewed = [b"code:used", b"orders", b"order"], [b"code:renewed", b"order;"]
    with Client(access.url, options=access.batch_options()) as client, tempfile.TemporaryDirectory() as backup:
        client.set_many(orders | dict.fromkeys(used + renewed, b"old"), ttl=LONG_TTL_SECONDS)
        cluster.run("backup", backup)
        client.delete_many(used)
        client.set_many(dict.fromkeys(renewed, b"new"), ttl=LONG_TTL_SECONDS)
        drill.run_load()
        cluster.run("delete", "--prefix", "order:", "--yes")
        command = ["restore", backup, "--prefix", "order:", "--if-older"]
        counts = json.loads(cluster.run(*command, "--dry-run", "--json"))
        if counts != {"restored": len(orders), "overwritten": 0, "skipped": 0, "newer": 0}:
            raise HarnessError(f"{len(orders)} orders were deleted, and the dry run says {counts}")
        cluster.run(*command, "--yes")
        expected = orders | dict.fromkeys(used) | dict.fromkeys(renewed, b"new")
        found = client.get_many(expected)
    drill.note(
        Violation(Kind.LOST_WRITE, key, f"after the restore, found {values.describe(found.get(key))}")
        for key, value in expected.items()
        if found.get(key) != value
    )


def export_into_valkey(drill: Drill) -> None:
    """a backup is exported into Valkey"""
    cluster = drill.cluster
    cluster.run("redis", "shard", SHARDED_DATABASE)
    for database in (ORDINARY_DATABASE, SHARDED_DATABASE):
        with connect_redis(cluster, database) as ours:
            _write_all_types(ours)
    with tempfile.TemporaryDirectory() as folder, real_redis(Path(folder, "valkey")) as port:
        backup, began_at = Path(folder, "backup"), monotonic()
        cluster.run("backup", backup)
        # The ledger learns of the clients' writes when they pause.
        drill.ledger.record(drill.load.pause())
        export_into_redis(backup, port, "--native-database", NATIVE_DATABASE)
        for database in (ORDINARY_DATABASE, SHARDED_DATABASE):
            with connect_redis(cluster, database) as ours, redis.Redis(port=port, db=database) as theirs:
                drill.note(_compare_databases(ours, theirs))
        with redis.Redis(port=port, db=NATIVE_DATABASE) as native, redis.Redis(port=port) as first:
            drill.note(_check_bulk(drill, native))
            drill.note(_check_ledger(drill, native, first, as_of=began_at))
            drill.note(window.check(first, drill.options.window_size))
    drill.load.resume(cluster)


def _write_all_types(client: redis.Redis) -> None:
    for number in range(20):
        parts = [values.value(100 * number + part)[:200] for part in range(10)]
        client.set(f"string:{number}", b"\xffRDS\x01" * (number % 3) + parts[0])
        client.hset(f"hash:{number}", mapping=dict(zip(parts, reversed(parts), strict=True)))
        client.rpush(f"list:{number}", *parts, *parts)
        client.sadd(f"set:{number}", *parts)
        client.zadd(f"zset:{number}", {part: index / 3 for index, part in enumerate(parts)})
        for kind in ("string", "hash", "list", "set", "zset") if number % 2 else ():
            client.expire(f"{kind}:{number}", LONG_TTL_SECONDS - 100 * number)


def _typed_value(client: redis.Redis, key: bytes) -> tuple[bytes, object]:
    readers = {
        b"none": lambda _: None,
        b"string": client.get,
        b"hash": client.hgetall,
        b"list": lambda key: client.lrange(key, 0, -1),
        b"set": client.smembers,
        b"zset": lambda key: client.zrange(key, 0, -1, withscores=True),
    }
    kind = client.type(key)
    return kind, readers[kind](key)


def _expiry(client: redis.Redis, key: bytes) -> float:
    """In seconds since 1970, or 0 if the key does not expire."""
    milliseconds = client.pttl(key)
    return time.time() + milliseconds / 1000 if milliseconds >= 0 else 0


def _compare_expiry(key: bytes, ours: float, theirs: float) -> Iterator[Violation]:
    if abs(ours - theirs) > EXPIRY_TOLERANCE_SECONDS:
        yield Violation(Kind.LOST_WRITE, key, f"it expires at {ours:.0f}, and in Valkey at {theirs:.0f}")


def _compare_databases(ours: redis.Redis, theirs: redis.Redis) -> Iterator[Violation]:
    for key in {*ours.scan_iter(), *theirs.scan_iter()}:
        if _typed_value(ours, key) != _typed_value(theirs, key):
            yield Violation(Kind.LOST_WRITE, key, "Valkey has another type or value")
        yield from _compare_expiry(key, _expiry(ours, key), _expiry(theirs, key))


def _check_bulk(drill: Drill, native: redis.Redis) -> Iterator[Violation]:
    """Checks all values, and a sample of the expiry times."""
    access, stride = Access.to(drill.cluster), max(1, drill.bulk.count // TTL_SAMPLES)
    with Client(access.url, options=access.batch_options()) as client:
        for batch in drill.bulk.batches():
            for (key, value), found in zip(batch.items(), native.mget(list(batch)), strict=True):
                if found != value:
                    yield Violation(Kind.LOST_WRITE, key, f"Valkey has {values.describe(found)}")
            for key in list(batch)[::stride]:
                entry = client.get_entry(key)
                ours = time.time() + entry.ttl if entry and entry.ttl else 0
                yield from _compare_expiry(key, ours, _expiry(native, key))


def _check_ledger(drill: Drill, native: redis.Redis, first: redis.Redis, as_of: float) -> Iterable[Violation]:
    """Valkey must have all that the load's clients were told before the backup began."""
    keys, prefix = drill.ledger.keys(), DATABASE + b":"
    for client, of_redis in ((native, False), (first, True)):
        chosen = [key for key in keys if key.startswith(prefix) == of_redis]
        for start in range(0, len(chosen), READ_KEYS):
            part = chosen[start : start + READ_KEYS]
            answers = zip(part, client.mget([key.removeprefix(prefix) for key in part]), strict=True)
            found = {key: value for key, value in answers if value is not None}
            yield from drill.ledger.check_values(found, part, read_at=monotonic(), as_of=as_of)
