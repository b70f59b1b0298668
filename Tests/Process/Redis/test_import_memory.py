"""`shardkv redis import` never makes its source evict keys."""

from __future__ import annotations

import signal
from collections.abc import Iterator
from pathlib import Path

import pytest
import redis
from harness import Cluster, eventually, real_redis
from harness.redis_cluster import RedisCluster, RedisSentinel
from imports import HOUR, Import, contents, dry_run
from servers import connect

SESSIONS = "for i = 1, 250 do local key = ('s'):rep(500) .. i; redis.call(%s) end"


@pytest.fixture
def port(tmp_path: Path) -> Iterator[int]:
    """A source with long key names, which buffers 4 MiB for a subscriber and has 8 MiB free."""
    with real_redis(tmp_path) as listening:
        old = redis.Redis(port=listening)
        old.eval(SESSIONS % "'SET', key, i, 'EX', 3600", 0)
        old.config_set("client-output-buffer-limit", "pubsub 4mb 0 0")
        leave_free(old, mebibytes=8)
        yield listening


def leave_free(server: redis.Redis, mebibytes: int) -> None:
    server.config_set("maxmemory-policy", "volatile-lru")
    server.config_set("maxmemory", server.info()["used_memory"] + (mebibytes << 20))


def renew_sessions(old: redis.Redis) -> None:
    """Causes about 125 KiB of invalidation messages."""
    old.eval(SESSIONS % "'EXPIRE', key, 3600", 0)


def test_invalidations_are_read_while_the_cluster_is_stalled(target: Cluster, port: int) -> None:
    old = redis.Redis(port=port)
    running = Import(target, port)
    running.wait_for("ready")
    target.send(signal.SIGSTOP, "n1")
    try:
        for _ in range(200):
            renew_sessions(old)
            eventually("the buffer is empty", lambda: old.client_list("pubsub")[0]["omem"] == "0")
        old.set("late", 1)
    finally:
        target.send(signal.SIGCONT, "n1")
    running.switch()
    assert not running.messages("resumed")
    assert old.dbsize() == connect(target).dbsize() == 251


def test_a_suspended_import_is_disconnected_before_keys_are_evicted(target: Cluster, port: int) -> None:
    old = redis.Redis(port=port)
    running = Import(target, port)
    running.wait_for("ready")
    running.process.send(signal.SIGSTOP)
    while old.client_list("pubsub"):
        renew_sessions(old)
    old.set("late", 1)
    running.process.send(signal.SIGCONT)
    running.switch()
    assert old.dbsize() == connect(target).dbsize() == 251


def test_tracking_pauses_while_the_source_is_short_of_memory(target: Cluster, port: int) -> None:
    old = redis.Redis(port=port)
    running = Import(target, port, "--compare-first")
    running.wait_for("ready")
    leave_free(old, mebibytes=4)
    eventually("tracking stops", lambda: not old.client_list("pubsub"))
    eventually("the import warns", lambda: any("import a dump" in text for text in running.messages("warning")))
    old.set("untracked", 1, ex=HOUR)
    running.ask_to_switch()
    assert "raise the source's maxmemory" in running.wait_for("switch_refused")
    leave_free(old, mebibytes=8)
    running.wait_for("ready", 2)
    running.switch()
    assert old.dbsize() == 251 and contents(connect(target)) == contents(old)


def test_a_source_without_memory_for_its_buffer_limit_is_refused(target: Cluster, port: int) -> None:
    old = redis.Redis(port=port)
    for limit, reason in (("16mb", "needs 18 MiB"), ("0", "does not limit")):
        old.config_set("client-output-buffer-limit", f"pubsub {limit} 0 0")
        assert reason in Import(target, port).failure()
        assert reason in dry_run(f"redis://127.0.0.1:{port}", exit_code=1)
    old.execute_command("ACL", "SETUSER", "default", "-config|get")
    assert "needs 34 MiB" in Import(target, port).failure()
    old.config_set("maxmemory-policy", "noeviction")
    running = Import(target, port)
    running.wait_for("ready")
    running.switch()


@pytest.mark.parametrize("kind", [RedisCluster, RedisSentinel])
def test_discovered_primaries_need_memory_too(target: Cluster, kind: type[RedisCluster | RedisSentinel]) -> None:
    with kind() as old:
        seed, full = old.primaries[:2] if isinstance(old, RedisCluster) else (old.sentinel, old.primary)
        leave_free(redis.Redis(port=full.port), mebibytes=4)
        assert f"{full.port} could evict keys" in Import(target, seed.port).failure()


@pytest.mark.parametrize("command", ["SET", "RPUSH"])
def test_a_value_larger_than_the_free_memory_is_not_read(port: int, command: str) -> None:
    old = redis.Redis(port=port)
    old.config_set("maxmemory", 0)
    old.eval("redis.call(ARGV[1], 'large', ('v'):rep(12e6))", 0, command)
    old.script_flush("SYNC")
    leave_free(old, mebibytes=8)
    assert "to buffer replies" in dry_run(f"redis://127.0.0.1:{port}", exit_code=2)
    assert old.dbsize() == 251


@pytest.mark.parametrize(
    ("script", "permission"),
    [
        ("for i = 1, 2200 do redis.call('ZADD', 'z', i, i .. ('v'):rep(i > 2000 and 1e5 or 1)) end", "+memory"),
        ("for i = 1, 1000 do redis.call('SET', i .. ('k'):rep(2e4), 1) end", "+memory"),
        ("for i = 1, 40 do redis.call('HSET', i, 'field', ('v'):rep(5e5)) end", "-memory"),
    ],
    ids=["uneven items", "long names", "no MEMORY command"],
)
def test_replies_of_unknown_size_evict_nothing(port: int, script: str, permission: str) -> None:
    old = redis.Redis(port=port)
    old.config_set("maxmemory", 0)
    old.eval(script, 0)
    old.script_flush("SYNC")
    old.execute_command("ACL", "SETUSER", "default", permission)
    leave_free(old, mebibytes=8)
    assert "checked:" in dry_run(f"redis://127.0.0.1:{port}", exit_code=1)
    assert old.info()["evicted_keys"] == 0
