"""Calls that read a value and write on a condition."""

from __future__ import annotations

import asyncio

import pytest
from fakes import FakeCluster

from shardkv import ShardKVError, StatusCode
from shardkv.frames import Method


async def test_callers_at_once_lose_nothing(cluster: FakeCluster) -> None:
    async with cluster, cluster.client() as client:
        sums = await asyncio.gather(*(client.increment("key", by) for by in range(1, 9)))
        assert max(sums) == 36 and len(set(sums)) == 8
        assert await client.get("key") == b"36"
        assert await client.increment("key", -40) == -4


async def test_a_number_keeps_its_time_to_live(cluster: FakeCluster) -> None:
    async with cluster, cluster.client() as client:
        await client.increment("key", ttl=60)
        await client.increment("key", ttl=600)
        await client.increment("other")
    first, second, other = (request.message for request in cluster.requests(Method.SET))
    assert first.if_absent and not second.if_absent
    assert 0 < second.ttl_ms < first.ttl_ms == 60_000 and other.ttl_ms == 0


@pytest.mark.parametrize(
    "value, by, code",
    [
        ("", 1, StatusCode.FAILED_PRECONDITION),
        ("1.5", 1, StatusCode.FAILED_PRECONDITION),
        ("1_0", 1, StatusCode.FAILED_PRECONDITION),
        (str(2**63), 1, StatusCode.FAILED_PRECONDITION),
        (str(2**63 - 1), 1, StatusCode.OUT_OF_RANGE),
        (str(-(2**63)), -1, StatusCode.OUT_OF_RANGE),
    ],
)
async def test_what_cannot_be_added(cluster: FakeCluster, value: str, by: int, code: StatusCode) -> None:
    async with cluster, cluster.client() as client:
        await client.set("key", value)
        with pytest.raises(ShardKVError) as caught:
            await client.increment("key", by)
        assert caught.value.code is code
        assert await client.get("key") == value.encode()


async def test_compare_and_set(cluster: FakeCluster) -> None:
    async with cluster, cluster.client() as client:
        assert not await client.compare_and_set("key", "", "a")
        assert await client.get("key") is None
        await client.set("key", "a", ttl=60)
        assert not await client.compare_and_set("key", "b", "c")
        assert await client.compare_and_set("key", "a", "b")
        entry = await client.get_entry("key")
        assert entry and (entry.value, entry.ttl) == (b"b", None)


async def test_of_many_that_replace_a_value_one_succeeds(cluster: FakeCluster) -> None:
    async with cluster, cluster.client() as client:
        await client.set("key", "free")
        outcomes = await asyncio.gather(*(client.compare_and_set("key", "free", f"{number}") for number in range(9)))
        assert outcomes.count(True) == 1
        assert await client.get("key") == str(outcomes.index(True)).encode()
