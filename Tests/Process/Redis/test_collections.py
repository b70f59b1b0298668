"""Large collections, which are trees of pages. Tests/Unit/KVRedisTests compares them with a model."""

from __future__ import annotations

import contextlib
import json
import os
import re
import subprocess
import uuid
from collections.abc import Callable
from pathlib import Path

import pytest
import redis
from harness import Cluster, HarnessError, eventually
from servers import connect, tree_records


def fill(client: redis.Redis, key: str, count: int) -> list[bytes]:
    """Makes a sorted set of UUIDs, whose scores are their ranks."""
    names = [str(uuid.uuid4()).encode() for _ in range(count)]
    for first in range(0, count, 500):
        client.zadd(key, {name: first + offset for offset, name in enumerate(names[first : first + 500])})
    return names


def wait_until_freed(cluster: Cluster, most: int = 0) -> None:
    eventually("the pages are freed", lambda: len(tree_records(cluster)) <= most, pause=0.3)


def when_available(action: Callable[[], object]) -> object:
    """For the first command after a failover, or with a new token."""

    def attempt() -> list[object] | None:
        with contextlib.suppress(redis.exceptions.TryAgainError, redis.ConnectionError):
            return [action()]
        return None

    return eventually("the command succeeds", attempt)[0]


def test_a_sliding_window_of_thousands_keeps_limiting(client: redis.Redis) -> None:
    """Rate limiters read only the count from the reply of EXEC, so they would overlook an error of ZADD."""
    start = 1_800_000_000_000_000
    client.zadd("window", {str(start + number): start + number for number in range(2300)})
    for number in range(2300, 2400):
        batch = client.pipeline().zremrangebyscore("window", 0, start - 1).zcard("window")
        batch.zadd("window", {str(start + number): start + number}).expire("window", 3600)
        assert batch.execute() == [0, number, 1, True]


def test_a_large_collection_is_one_key(cluster: Cluster, client: redis.Redis) -> None:
    names = fill(client, "logins:all", 3000)
    assert (client.keys(), client.dbsize(), client.type("logins:all")) == ([b"logins:all"], 1, b"zset")
    lines = cluster.run("get", "{db0}:logins:all").splitlines()
    assert lines == ["(zset of 3000)", *(f"{name.decode()} {rank}" for rank, name in enumerate(names))]
    top = cluster.run("top")
    assert "database 0: logins:" in top and "database 0: (internal records)" not in top
    with client.pipeline() as watcher:
        watcher.watch("logins:all")
        client.zincrby("logins:all", 1, names[7])
        watcher.multi()
        with pytest.raises(redis.WatchError):
            watcher.ping().execute()


def test_a_cursor_works_at_every_node(cluster: Cluster, client: redis.Redis) -> None:
    fields = {b"field:%d" % number: b"value" for number in range(2000)}
    client.hset("hash", mapping=fields)
    cursor, pages = None, []
    with contextlib.ExitStack() as stack:
        clients = [stack.enter_context(connect(cluster, node)) for node in cluster.nodes]
        while cursor != 0:
            cursor, page = clients[len(pages) % 3].hscan("hash", cursor or 0, count=100)
            pages.append(page)
    assert len(pages) == 20 and {name: value for page in pages for name, value in page.items()} == fields
    assert sorted(cluster.run("get", "{db0}:hash").splitlines()[1:]) == sorted(
        f"{name.decode()} value" for name in fields
    )


def test_scripts_make_change_and_rename_large_collections(client: redis.Redis) -> None:
    client.eval("for i = 1, 60 do redis.call('rpush', KEYS[1], ('x'):rep(400) .. i) end", 1, "list")
    with pytest.raises(redis.ResponseError, match="gives up"):
        client.eval("redis.call('ltrim', KEYS[1], 0, 5) error('gives up')", 1, "list")
    script = "redis.call('lpop', 'list') redis.call('rename', 'list', 'moved') return redis.call('llen', 'moved')"
    batch = client.pipeline().rpush("list", "a").eval(script, 0).rpop("moved", 2)
    assert batch.execute() == [61, 60, [b"a", b"x" * 400 + b"60"]]


def test_a_token_reaches_only_its_own_pages(cluster: Cluster, client: redis.Redis) -> None:
    assert cluster.credentials
    token = cluster.credentials.add_token("collections", "read,write", "{db0}:own:")
    fill(client, "secret", 500)
    roots = [key for key in tree_records(cluster) if "." not in key]
    # The operator forges the head here, as the token's own native client could.
    head = b"\xffRDS\x04\0\0\0\0" + max(roots).removeprefix("{db0}!t").encode()
    forger = [str(cluster.program), "set", "{db0}:own:forged", "-", "--url", cluster.url]
    subprocess.run(forger, input=head, env=os.environ | cluster.environment, check=True)
    with connect(cluster, password=token) as limited:
        when_available(lambda: limited.set("own:head", head))
        assert limited.type("own:head") == b"string"
        names = fill(limited, "own:set", 500)
        assert limited.eval("return redis.call('zpopmin', 'own:set')[1]", 0) == names[0]
        with pytest.raises(redis.ResponseError, match="damaged collection"):
            limited.zrange("own:forged", 0, -1)
        with pytest.raises(redis.ResponseError, match="damaged collection"):
            limited.eval("return redis.pcall('zrange', 'own:forged', 0, -1)", 0)
    assert client.zcard("secret") == 500


def test_every_end_of_a_key_frees_its_pages(cluster: Cluster, client: redis.Redis) -> None:
    for key in ("deleted", "expired", "replaced", "native", "trimmed"):
        fill(client, key, 1000)
    client.pipeline().delete("deleted").pexpire("expired", 1).set("replaced", 1).execute()
    cluster.run("delete", "{db0}:native")
    assert client.zremrangebyrank("trimmed", 0, -3) == 998
    wait_until_freed(cluster, most=8)
    assert client.zcard("trimmed") == 2


def test_a_restore_replaces_a_later_state_as_a_whole(cluster: Cluster, client: redis.Redis, tmp_path: Path) -> None:
    names, backup = fill(client, "logins", 2000), tmp_path / "backup"
    fill(client, "other", 500)
    client.expire("logins", 3600)
    cluster.run("backup", backup)
    client.pipeline().zremrangebyrank("logins", 100, 1500).zadd("logins", {"later": 5}).delete("other").execute()
    command = ["restore", backup, "--database", 0, "--prefix", "logins", "--json"]
    assert json.loads(cluster.run(*command, "--dry-run")) == {"restored": 1, "overwritten": 1, "skipped": 0}
    assert json.loads(cluster.run(*command, "--yes", "--if-absent")) == {"restored": 0, "skipped": 1}
    assert json.loads(cluster.run(*command, "--yes")) == {"restored": 1, "skipped": 0}
    assert client.keys() == [b"logins"] and 3000 < client.ttl("logins") <= 3600
    assert client.zrange("logins", 0, -1) == names

    newest = max(key for key in tree_records(cluster) if "." not in key)
    cluster.run("delete", "--prefix", f"{newest}.", "--yes")
    cluster.run("backup", tmp_path / "damaged")
    with pytest.raises(HarnessError, match="pages are missing"):
        cluster.run("restore", tmp_path / "damaged", "--database", 0, "--yes")
    client.flushdb()


def test_an_index_of_100000_logins_moves_and_drains(cluster: Cluster, client: redis.Redis) -> None:
    def written() -> list[int]:
        counters = (Path(f"/proc/{node.process.id}/io").read_text() for node in cluster.nodes.values())
        return [int(re.findall(r"(?m)^wchar: (\d+)", text)[0]) for text in counters]

    names, costs = fill(client, "expiries", 100_000), []
    for index, name in enumerate(names[::2000]):
        before = written()
        client.zadd("expiries", {name: 100_000 + index})
        costs.append(sorted(new - old for new, old in zip(written(), before, strict=True))[1])
    assert 0 < sorted(costs)[len(costs) // 2] <= 24 << 10
    with pytest.raises(redis.ResponseError, match="nothing was written"):
        client.pipeline().incr("n").zrange("expiries", 0, -1).execute()
    assert not client.exists("n") and "reply" in str(cluster.problems("redis_limit"))
    assert client.zremrangebyscore("expiries", "-inf", "(100000") == 99_950
    assert client.zrange("expiries", 0, -1) == names[::2000]
    wait_until_freed(cluster, most=30)


def test_collecting_goes_on_after_a_failover_and_a_restart() -> None:
    with Cluster(redis=True, policy={"shards": 4}) as own, connect(own) as client:
        fill(client, "first", 20_000)
        fill(client, "second", 2000)
        _, port = client.sentinel_get_master_addr_by_name("db0", return_responses=True)
        (primary,) = (name for name, node in own.nodes.items() if node.redis_port == port)
        client.delete("first")
        own.kill(primary)
        wait_until_freed(own, most=400)
        own.start(primary)
        own.wait_ready()
        when_available(lambda: client.delete("second"))
        own.kill()
        own.start()
        own.wait_ready()
        eventually("no node has a page", lambda: sum(node.metric("keys") for node in own.nodes.values()) == 0)


def test_a_full_node_can_trim_and_delete() -> None:
    policy, options = {"shards": 4, "replicas": 1}, {"max_memory": "64MiB"}
    with Cluster(1, redis=True, etcd_members=0, policy=policy, options=options) as small, connect(small) as client:
        fill(client, "window", 20_000)
        for size in (50_000, 1000, 10):
            with pytest.raises(redis.exceptions.OutOfMemoryError):
                while True:
                    client.rpush("filling", *["x" * size] * (20 if size > 10 else 500))
        assert client.zremrangebyscore("window", 10, 15_000) == 14_991
        assert len(client.zpopmin("window", 3)) == 3
        assert client.delete("filling", "window") == 2
        wait_until_freed(small)
        eventually(
            "the memory is free", lambda: small.nodes["n1"].metric('memory_part_bytes{part="records"}') < 4 << 20
        )


def test_a_restore_adapts_to_a_small_size_limit(tmp_path: Path) -> None:
    policy = {"shards": 4, "replicas": 1, "max_value_bytes": "64KiB", "max_key_bytes": "1KiB"}
    with Cluster(1, redis=True, etcd_members=0, policy=policy) as small, connect(small) as client:
        names = [f"{number:0200}".encode() for number in range(1500)]
        for first in range(0, len(names), 10):
            client.zadd("logins", {name: int(name) for name in names[first : first + 10]})
        small.run("backup", tmp_path / "backup")
        client.flushdb()
        small.run("restore", tmp_path / "backup", "--yes")
        assert dict(client.zscan_iter("logins", count=1000)) == {name: int(name) for name in names}
