"""How the values of the Redis port look to native clients."""

from __future__ import annotations

import pytest
import redis
from harness import Cluster


def test_get_prints_collections(cluster: Cluster, client: redis.Redis) -> None:
    client.hset("user", mapping={"name": "Ada L", "age": 36})
    client.zadd("ranks", {"b": 2, "a": 1.5})
    assert cluster.run("get", "{db0}:user").splitlines() == ["(hash of 2)", 'name "Ada L"', "age 36"]
    assert cluster.run("get", "{db0}:ranks").splitlines() == ["(zset of 2)", "a 1.5", "b 2"]


def test_a_full_collection_names_its_limit(client: redis.Redis) -> None:
    client.rpush("list", "x" * 65_000)
    with pytest.raises(redis.ResponseError, match=r"65536 bytes.*--redis-max-collection-bytes"):
        client.rpush("list", "small", "x" * 1000)
    assert client.llen("list") == 1
