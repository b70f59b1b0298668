"""Writes: one request to the primary, one version in all attempts, and what the caller is told."""

from __future__ import annotations

import asyncio
import math
import time

import pytest
from fakes import Cut, FakeCluster, Refusal, Request, always, eventually, patient, then_store

from shardkv import (
    IndeterminateWriteError,
    Options,
    Reason,
    RetryBudgetExhaustedError,
    ShardKVError,
    StatusCode,
    kv_pb2,
)
from shardkv.frames import Method

NO_BUDGET = patient(retry_ratio=0, retry_floor=0)
BRIEF = Options(timeout=0.3)
AHEAD = 5_000_000_000_000 << 16
"""The time of a version of the year 2128."""


def superseded(time: int, writer: int = 2) -> bytes:
    return kv_pb2.SetResponse(current_version_time=time, current_version_writer=writer).SerializeToString()


async def cut(request: Request) -> bytes:
    raise Cut


async def failure_of_a_set(cluster: FakeCluster, options: Options) -> ShardKVError:
    async with cluster.client(options=options) as client:
        await client.set("other", "value", timeout=30)  # so that a short time is not spent on connecting
        cluster["n1"].requests.clear()
        with pytest.raises(ShardKVError) as caught:
            await client.set("key", "value")
    return caught.value


async def test_only_the_primary_is_asked(cluster: FakeCluster) -> None:
    async with cluster, cluster.client() as client:
        version = await client.set("key", "value", ttl=60)
        assert await client.delete("key")
    (first, last) = cluster.requests(Method.SET, Method.DELETE)
    assert first.node == last.node == "n1"
    assert first.version == version and first.version < last.version
    assert 0 < first.message.ttl_ms <= 60_000
    for stamp in (first.message.version_time >> 16, first.message.expires_at_ms - 60_000):
        assert abs(stamp - time.time() * 1000) < 60_000


async def test_a_retry_has_the_same_version_and_less_time_to_live(cluster: FakeCluster) -> None:
    async with cluster, cluster.client() as client:
        then_store(cluster["n1"], Refusal(StatusCode.UNAVAILABLE, Reason.NOT_READY, retry_after_ms=100))
        await client.set("key", "value", ttl=60)
    first, last = cluster.requests(Method.SET)
    assert first.version == last.version
    assert first.message.expires_at_ms == last.message.expires_at_ms
    assert last.message.ttl_ms <= first.message.ttl_ms - 100


@pytest.mark.parametrize(
    "refusal",
    [
        Refusal(StatusCode.UNAVAILABLE, Reason.NOT_READY),
        Refusal(StatusCode.UNAVAILABLE, Reason.DRAINING),
        Refusal(StatusCode.RESOURCE_EXHAUSTED, Reason.OVERLOADED, retry_after_ms=1),
        Refusal(StatusCode.NOT_FOUND, Reason.NOT_HOSTED),
        Refusal(StatusCode.ABORTED, Reason.WRONG_VIEW),
    ],
    ids=lambda refusal: refusal.reason.name,
)
async def test_a_trouble_that_passes_is_waited_for(cluster: FakeCluster, refusal: Refusal) -> None:
    async with cluster, cluster.client() as client:
        then_store(cluster["n1"], refusal, refusal)
        await client.set("key", "value")
    assert len(cluster.requests(Method.SET)) == 3


async def test_what_no_retry_mends_is_no_doubt(cluster: FakeCluster) -> None:
    async with cluster:
        then_store(cluster["n1"], b"", Refusal(StatusCode.RESOURCE_EXHAUSTED, Reason.MEMORY_FULL))
        error = await failure_of_a_set(cluster, patient())
    assert (error.code, error.reason) == (StatusCode.RESOURCE_EXHAUSTED, Reason.MEMORY_FULL)
    assert not isinstance(error, IndeterminateWriteError) and not error.is_indeterminate
    assert len(cluster.requests(Method.SET)) == len(error.replica_failures) == 1


async def test_silence_leaves_a_doubt(cluster: FakeCluster) -> None:
    async with cluster:
        then_store(cluster["n1"], b"", None, None)
        error = await failure_of_a_set(cluster, BRIEF)
    assert isinstance(error, IndeterminateWriteError) and error.is_indeterminate
    assert (error.code, error.reason) == (StatusCode.UNKNOWN, Reason.INDETERMINATE)


async def test_no_connection_to_any_node_is_no_doubt(cluster: FakeCluster) -> None:
    async with cluster, cluster.client() as client:
        for node in cluster.nodes.values():
            await node.stop()
        with pytest.raises(ShardKVError) as caught:
            await client.set("key", "value", timeout=0.3)
    assert caught.value.code is StatusCode.UNAVAILABLE and not caught.value.is_indeterminate


async def test_an_exhausted_budget_is_an_error_of_its_own(cluster: FakeCluster) -> None:
    async with cluster:
        then_store(cluster["n1"], b"", Refusal(StatusCode.RESOURCE_EXHAUSTED, Reason.OVERLOADED, 1))
        error = await failure_of_a_set(cluster, NO_BUDGET)
    assert isinstance(error, RetryBudgetExhaustedError) and not error.is_indeterminate
    assert len(cluster.requests(Method.SET)) == 1


async def test_a_greater_version_is_stamped_above(cluster: FakeCluster) -> None:
    ahead = int((time.time() + 1800) * 1000) << 16  # later stamps follow it, because it is less than an hour ahead
    async with cluster, cluster.client() as client:
        cluster.records[b"key"] = kv_pb2.GetResponse(value=b"x", was_found=True, version_time=ahead, version_writer=2)
        version = await client.set("key", "after")
        assert version and version.time == ahead + 1
        assert cluster.records[b"key"].value == b"after"
        later = await client.set("other", "value")
        assert later and later > version
    assert len(cluster.requests(Method.SET)) == 3


async def test_a_version_of_the_year_2200_cannot_be_replaced(cluster: FakeCluster) -> None:
    async with cluster, cluster.client() as client:
        cluster["n1"].script = always(superseded(2**64 - 1))
        with pytest.raises(ShardKVError, match="2200") as caught:
            await client.set("key", "value")
        assert caught.value.code is StatusCode.OUT_OF_RANGE


async def test_a_write_in_doubt_is_not_stamped_anew(cluster: FakeCluster) -> None:
    async with cluster, cluster.client() as client:
        answers = [cut, always(superseded(2**62)), always(superseded(2**62))]

        async def script(request: Request) -> bytes | Refusal | None:
            return await answers.pop(0)(request)

        cluster["n1"].script = script
        with pytest.raises(IndeterminateWriteError):
            await client.set("key", "value")
    assert len({request.version for request in cluster.requests(Method.SET)}) == 1


@pytest.mark.parametrize("writer, is_done", [(2, True), (3, False)])
async def test_a_write_that_another_one_overtook_is_done(cluster: FakeCluster, writer: int, is_done: bool) -> None:
    """Unless the other one may have depended on what it replaced."""
    async with cluster, cluster.client() as client:
        then_store(cluster["n1"], superseded(AHEAD, writer), superseded(AHEAD + 5, writer))
        await client.set("key", "value")
    assert len(cluster.requests(Method.SET)) == (2 if is_done else 3)


async def test_conditions(cluster: FakeCluster) -> None:
    async with cluster, cluster.client() as client:
        first = await client.set_if_absent("key", "a")
        assert first and first.is_conditional
        assert await client.set_if_absent("key", "b") is None
        second = await client.set("key", "b", if_version=first)
        assert second and second > first
        assert await client.set("key", "c", if_version=first) is None
        assert await client.delete("key", if_version=first) is False
        entry = await client.get_entry("key")
        assert entry and (entry.value, entry.version) == (b"b", second)
        assert await client.delete("key", if_version=second) is True
        assert await client.get("key") is None


async def test_a_write_names_its_level_or_that_of_its_client(cluster: FakeCluster) -> None:
    async with cluster, cluster.client() as client, cluster.client(options=patient(durability="logged")) as logging:
        await client.set("key", "a", durability="durable")
        await client.set("key", "b")
        await logging.delete("other", durability="memory")
        await logging.increment("third")
    levels = [request.message.durability for request in cluster.requests(Method.SET, Method.DELETE)]
    assert levels == [kv_pb2.DURABLE, kv_pb2.OF_SERVER, kv_pb2.MEMORY, kv_pb2.LOGGED]


async def test_a_condition_that_fails_after_a_lost_answer_is_a_doubt(cluster: FakeCluster) -> None:
    async with cluster, cluster.client() as client:
        answers = [cut, always(kv_pb2.SetResponse(condition_failed=True).SerializeToString())]

        async def script(request: Request) -> bytes | Refusal | None:
            return await answers.pop(0)(request)

        cluster["n1"].script = script
        with pytest.raises(IndeterminateWriteError):
            await client.set_if_absent("key", "value")


async def test_a_write_cancelled_on_its_way_is_in_doubt_and_cancels_its_request(cluster: FakeCluster) -> None:
    async with cluster, cluster.client() as client:
        cluster["n1"].script = always(None)
        call = asyncio.create_task(client.set("key", "value", timeout=60))
        await eventually(lambda: bool(cluster.requests(Method.SET)))
        call.cancel()
        with pytest.raises(asyncio.CancelledError) as caught:
            await call
        doubt = IndeterminateWriteError.behind(caught.value)
        assert doubt and doubt.is_indeterminate
        assert {failure.code for failure in doubt.replica_failures} == {StatusCode.CANCELLED}
        await eventually(lambda: bool(cluster["n1"].cancelled))


async def test_a_write_cancelled_before_it_left_is_no_doubt(cluster: FakeCluster) -> None:
    async with cluster, cluster.client() as client:
        for node in cluster.nodes.values():
            node.hello = None
        call = asyncio.create_task(client.set("key", "value", timeout=60))
        await asyncio.sleep(0.05)
        call.cancel()
        with pytest.raises(asyncio.CancelledError) as caught:
            await call
        assert IndeterminateWriteError.behind(caught.value) is None
    assert not cluster.requests(Method.SET)


async def test_a_write_cut_off_by_a_timeout_is_in_doubt(cluster: FakeCluster) -> None:
    async with cluster, cluster.client() as client:
        await client.set("key", "value")
        cluster["n1"].script = always(None)
        with pytest.raises(TimeoutError) as caught:
            async with asyncio.timeout(0.3):
                await client.set("key", "value", timeout=60)
        assert IndeterminateWriteError.behind(caught.value)


async def test_many_writes_that_are_cancelled_are_in_doubt(cluster: FakeCluster) -> None:
    async with cluster, cluster.client() as client:
        cluster["n1"].script = always(None)
        call = asyncio.create_task(client.set_many({"a": "1", "b": "2"}, timeout=60))
        await eventually(lambda: len(cluster.requests(Method.SET)) >= 2)
        call.cancel()
        with pytest.raises(asyncio.CancelledError) as caught:
            await call
        assert IndeterminateWriteError.behind(caught.value)


async def test_a_read_that_is_cancelled_leaves_no_doubt(cluster: FakeCluster) -> None:
    async with cluster, cluster.client() as client:
        for node in cluster.nodes.values():
            node.script = always(None)
        call = asyncio.create_task(client.get("key", timeout=60))
        await eventually(lambda: bool(cluster.requests(Method.GET)))
        call.cancel()
        with pytest.raises(asyncio.CancelledError) as caught:
            await call
        assert IndeterminateWriteError.behind(caught.value) is None


async def test_a_shard_without_a_node_takes_no_write(cluster: FakeCluster) -> None:
    async with cluster:
        cluster.write_map([])
        async with cluster.client() as client:
            with pytest.raises(ShardKVError, match="no node") as caught:
                await client.set("key", "value")
        assert caught.value.code is StatusCode.UNAVAILABLE and not caught.value.is_indeterminate


async def test_a_ttl_that_is_not_above_zero_is_refused_without_a_request(cluster: FakeCluster) -> None:
    async with cluster, cluster.client() as client:
        for ttl in (-0.001, 0):
            with pytest.raises(ShardKVError, match="TTL is") as caught:
                await client.set("key", "value", ttl=ttl)
            assert caught.value.code is StatusCode.INVALID_ARGUMENT
    assert not cluster.requests(Method.SET)


async def test_a_ttl_is_rounded_up_and_saturates(cluster: FakeCluster) -> None:
    async with cluster, cluster.client() as client:
        for ttl in (0.0001, 0.0015, 1e30, math.inf, None):
            await client.set("key", "value", ttl=ttl)
    sent = [request.message.ttl_ms for request in cluster.requests(Method.SET)]
    assert sent[0] == 1 and sent[1] <= 2 and sent[2] > 2**62 and sent[3] > 2**62 and sent[4] == 0
    assert cluster.requests(Method.SET)[4].message.expires_at_ms == 0


async def test_levels_of_earlier_releases_have_no_effect(cluster: FakeCluster) -> None:
    async with cluster, cluster.client() as client:
        for level in ("one", "quorum", "all"):
            with pytest.warns(DeprecationWarning, match="no effect") as caught:
                await client.set("key", level, consistency=level)
            assert caught[0].filename == __file__
            with pytest.warns(DeprecationWarning):
                assert await client.get("key", consistency=level) == level.encode()
        with pytest.raises(ValueError, match="must be one of one, quorum, all"):
            await client.get("key", consistency="two")
        with pytest.warns(DeprecationWarning):
            cluster.client(read_consistency="quorum")
