"""How the values of the Redis port look to native clients."""

from __future__ import annotations

import pytest
import redis
from harness import Cluster
from servers import connect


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


def test_a_full_sliding_window_fails_its_transaction_and_shows_in_status(cluster: Cluster, client: redis.Redis) -> None:
    """Rate limiters read only the count from the reply of EXEC, so they would overlook an error of ZADD."""
    client.zadd("window", {"x" * 65_000: 1})
    for node in cluster.nodes:
        with connect(cluster, node) as each, pytest.raises(redis.ResponseError, match="limited to 65536 bytes"):
            each.pipeline().incr("passed").zcard("window").zadd("window", {"y" * 1000: 2}).execute(raise_on_error=False)
    assert not client.exists("passed")
    assert "collection" in str(cluster.problems("redis_limit"))
