"""Runs the import recipe of docs/redis.md, as it is printed there."""

from __future__ import annotations

from pathlib import Path

import redis
from harness import ROOT, Cluster, Process, eventually, free_port, real_redis, redis_program
from servers import connect


def write(old: redis.Redis, prefix: str) -> None:
    old.mset({f"{prefix}:{number}": number for number in range(300)})
    old.set(f"{prefix}:session", b"\xffRDS\0", ex=3600)
    old.hset(f"{prefix}:hash", mapping={f"field{number}": number for number in range(100)})
    old.rpush(f"{prefix}:list", "a", "b")
    old.sadd(f"{prefix}:set", "a", "b")
    old.zadd(f"{prefix}:zset", {"a": 1.5, "b": -2} | {f"member{number}": number for number in range(5000)})
    old.eval("redis.call('incr', KEYS[1]); redis.call('del', KEYS[2])", 2, f"{prefix}:1", f"{prefix}:2")


def contents(client: redis.Redis) -> dict[bytes, object]:
    keys = client.keys()
    found: dict[bytes, object] = dict(zip(keys, client.mget(keys), strict=True))
    for prefix in (b"before", b"during"):
        found[prefix] = [
            client.ttl(prefix + b":session") > 0,
            client.hgetall(prefix + b":hash"),
            client.lrange(prefix + b":list", 0, -1),
            client.smembers(prefix + b":set"),
            client.zrange(prefix + b":zset", 0, -1, withscores=True),
        ]
    return found


def test_the_import_recipe(cluster: Cluster, client: redis.Redis, tmp_path: Path) -> None:
    assert cluster.credentials
    recipe = (ROOT / "docs/redis.md").read_text().split("## Import")[1].split("```")[1].removeprefix("sh")
    with real_redis(tmp_path, "--repl-diskless-sync-delay", 0) as port:
        old, replica_port = redis.Redis(port=port), free_port()
        for placeholder, value in {
            " 6390": f" {replica_port}",
            "OLD_HOST 6379": f"127.0.0.1 {port}",
            "NEW_HOST -p 9102": f"127.0.0.1 -p {cluster.nodes['n1'].redis_port}",
            "valkey-server": "setpriv --pdeathsig KILL " + redis_program("server"),
            "valkey-cli": redis_program("cli"),
            "ca.pem": str(cluster.credentials.authority),
            "TOKEN": cluster.credentials.token,
        }.items():
            recipe = recipe.replace(placeholder, value)
        write(old, "before")
        with Process("bash", "-c", f"cd {tmp_path}\n{recipe}") as importer:
            eventually("the import has begun", lambda: client.get("before:0"))
            redis.Redis(port=port, db=2).pipeline().set("imported", 1).incr("imported").execute()
            write(old, "during")
            assert old.wait(1, 0) == 1
            Process(redis_program("cli"), "-p", replica_port, "shutdown").finish()
            assert importer.finish() == 0
            assert "errors: 0," in importer.output
        assert contents(client) == contents(old)
        assert connect(cluster, db=2).get("imported") == b"2"
