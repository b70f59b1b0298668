"""How the values of the Redis port look to native clients."""

from __future__ import annotations

import redis
from harness import Cluster


def test_get_prints_collections(cluster: Cluster, client: redis.Redis) -> None:
    client.hset("user", mapping={"name": "Ada L", "age": 36})
    client.zadd("ranks", {"b": 2, "a": 1.5})
    assert cluster.run("get", "{db0}:user").splitlines() == ["(hash of 2)", 'name "Ada L"', "age 36"]
    assert cluster.run("get", "{db0}:ranks").splitlines() == ["(zset of 2)", "a 1.5", "b 2"]
