"""`restore` and `export` with Redis databases. One backup of the shared cluster serves all tests."""

from __future__ import annotations

import hashlib
import json
import time
from collections.abc import Iterator
from pathlib import Path

import pytest
import redis
from harness import Cluster, HarnessError, call, export_into_redis, real_redis
from imports import HOUR, contents
from servers import connect

ORDINARY, SHARDED = 6, 9
BOTH = ("--database", ORDINARY, "--database", SHARDED)


def fill(client: redis.Redis) -> None:
    client.set("cart:plain", "text", ex=HOUR)
    # A string that looks like a stored hash, under a key that is not UTF-8.
    client.set(b"cart:\xff\r\n", b"\xffRDS\x01\0")
    client.set("empty", "")
    client.hset("cart:hash", mapping={"a": 1, b"\xfe": b"\xfd"})
    client.rpush("list", *(number % 700 for number in range(2500)))
    client.sadd("set", "a", "")
    client.zadd("zset", {"a": 0.1, "b": float("-inf"), "c": 1e300})
    # These are large, and so is the list.
    client.hset("cart:large", mapping={str(number): "v" * 20 for number in range(600)})
    client.zadd("large", {str(number): number / 3 for number in range(1000)})
    for key in ("cart:hash", "list", "zset"):
        client.expire(key, 2 * HOUR)


@pytest.fixture(scope="module")
def backup(cluster: Cluster, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Path]:
    cluster.run("redis", "shard", SHARDED)
    folder = tmp_path_factory.mktemp("backup")
    with connect(cluster, db=ORDINARY) as ordinary, connect(cluster, db=SHARDED) as sharded:
        ordinary.flushdb()
        for client in (ordinary, sharded):
            fill(client)
            client.eval("return 7", 1, "list")
        cluster.run("set", "cart:plain", "native", "--ttl", "3h")
        cluster.run("backup", folder)
        yield folder
        sharded.flushdb()
        ordinary.flushdb()
        cluster.run("delete", "cart:plain")


@pytest.mark.core
def test_valkey_gets_equal_values_types_and_ttls(cluster: Cluster, backup: Path, tmp_path: Path) -> None:
    with real_redis(tmp_path) as port:
        # The second import must replace the collections, and not add to them.
        for _ in range(2):
            export_into_redis(backup, port, "--native-database", 15)
        for database in (ORDINARY, SHARDED):
            with connect(cluster, db=database) as ours, redis.Redis(port=port, db=database) as theirs:
                assert len(contents(theirs)) == 9
                assert contents(theirs) == contents(ours)
        with redis.Redis(port=port, db=15) as native:
            assert contents(native)[b"cart:plain"] == (b"string", b"native", 3)
        with pytest.raises(HarnessError, match=f"both a native key and a key of database {ORDINARY}"):
            export_into_redis(backup, port, "--native-database", ORDINARY)


def test_json_lines_have_any_bytes(cluster: Cluster, backup: Path) -> None:
    output = call(cluster.program, "export", backup, "--database", SHARDED)
    lines = {line.pop("key", None): line for line in map(json.loads, output.splitlines())}
    assert {line.pop("database") for line in lines.values()} == {SHARDED}
    hours = {
        key: (round(line.pop("ttl_ms") / 1000 / HOUR), round((line.pop("expires_at_ms") / 1000 - time.time()) / HOUR))
        for key, line in lines.items()
        if "ttl_ms" in line
    }
    assert hours == {"cart:plain": (1, 1), "cart:hash": (2, 2), "list": (2, 2), "zset": (2, 2)}
    assert [(item["value"], float(item["score"])) for item in lines.pop("zset")["items"]] == [
        ("b", float("-inf")),
        ("a", 0.1),
        ("c", 1e300),
    ]
    assert lines.pop("large")["items"][999] == {"value": "999", "score": "333"}
    assert len(lines.pop("cart:large")["items"]) == 600
    assert lines == {
        "cart:plain": {"type": "string", "value": "text"},
        None: {"type": "string", "key_base64": "Y2FydDr/DQo=", "value_base64": "/1JEUwEA"},
        "empty": {"type": "string", "value": ""},
        "cart:hash": {
            "type": "hash",
            "items": [{"field": "a", "value": "1"}, {"field_base64": "/g==", "value_base64": "/Q=="}],
        },
        "list": {"type": "list", "items": [{"value": str(number % 700)} for number in range(2500)]},
        "set": {"type": "set", "items": [{"value": "a"}, {"value": ""}]},
    }


def test_a_restore_selects_databases_and_their_prefixes(cluster: Cluster, backup: Path) -> None:
    """The target is one node without etcd. It learns from the backup which database is sharded."""
    with (
        Cluster(1, redis=True, etcd_members=0, policy={"shards": 4, "replicas": 1}) as target,
        connect(target, db=ORDINARY) as ordinary,
        connect(target, db=SHARDED) as sharded,
        connect(cluster, db=SHARDED) as source,
    ):
        everything = contents(source)
        carts = {key: value for key, value in everything.items() if key.startswith(b"cart:")}
        with pytest.raises(HarnessError, match=r"no key matches: .* add --database"):
            target.run("restore", backup, "--prefix", "zset")
        target.run("restore", backup, *BOTH, "--prefix", "cart:")
        assert contents(ordinary) == contents(sharded) == carts
        assert target.run("keys", "cart:") == ""
        target.run("restore", backup, "--database", SHARDED, "--yes")
        assert (contents(ordinary), contents(sharded)) == (carts, everything)

        # Each layout goes into the other one. The database of --into stays ordinary, although it is empty.
        sharded.flushdb()
        target.run("restore", backup, "--database", ORDINARY, "--into", SHARDED, "--yes")
        target.run("restore", backup, "--database", SHARDED, "--into", 1, "--yes")
        back = connect(target, db=1)
        assert contents(sharded) == contents(back) == everything
        assert back.evalsha(hashlib.sha1(b"return 7").hexdigest(), 2, "list", "set") == 7
