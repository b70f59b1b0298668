"""Writes: one request to the primary, one call id in all attempts, and what the caller is told."""

from __future__ import annotations

import asyncio
import contextlib
import dataclasses
import math
import time

import pytest
from fakes import (
    EVERY_CALL,
    WRITES,
    Answer,
    Cut,
    FakeCluster,
    FakeNode,
    Refusal,
    Request,
    always,
    eventually,
    patient,
    then_store,
)

from shardkv import (
    Do,
    If,
    IndeterminateWriteError,
    Options,
    Reason,
    RetryBudgetExhaustedError,
    ShardKVError,
    StatusCode,
    StepRefusedError,
    kv_pb2,
)
from shardkv.call_ids import CallSeries, ClockOffset, Lane
from shardkv.frames import Method

NO_BUDGET = patient(retry_ratio=0, retry_floor=0)
BRIEF = patient(timeout=0.3)
TOO_OLD = Refusal(StatusCode.FAILED_PRECONDITION, Reason.TOO_OLD)


def lose_first_answer(node: FakeNode, *answers: Answer) -> None:
    """The node executes a write, and cuts the connection. Then it goes on as `then_store` says."""

    async def script(request: Request) -> Answer:
        node.execute(request)
        then_store(node, *answers)
        raise Cut

    node.script = script


async def failure_of_a_set(cluster: FakeCluster, options: Options) -> ShardKVError:
    async with cluster.client(options=options) as client:
        await cluster.connect(client)  # so that a short time is not spent on connecting
        await client.set("other", "value", timeout=60)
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
    assert version == 1 and first.message.ttl_ms == 60_000
    assert first.message.call.client == last.message.call.client != 0
    assert abs(first.message.call.began_ms - time.time() * 1000) < 60_000


async def test_a_retry_is_the_same_request(cluster: FakeCluster) -> None:
    async with cluster, cluster.client() as client:
        then_store(cluster["n1"], Refusal(StatusCode.UNAVAILABLE, Reason.NOT_READY, retry_after_ms=20))
        await client.set("key", "value", ttl=60)
    first, last = cluster.requests(Method.SET)
    assert first.message == last.message


async def test_a_refused_step_ends_the_doubt(cluster: FakeCluster) -> None:
    refusal = Refusal(StatusCode.FAILED_PRECONDITION, Reason.STEP_REFUSED, refused_step=kv_pb2.RefusedStep())
    async with cluster, cluster.client() as client:
        lose_first_answer(cluster["n1"], refusal)
        with pytest.raises(StepRefusedError) as caught:
            await client.transact(then=[Do.set("key", "", if_present=True)])
    error = caught.value
    assert (error.is_indeterminate, error.may_pass, error.index, error.counter) == (False, False, 0, None)
    assert len(cluster.requests(Method.TRANSACT)) == 2


@pytest.mark.parametrize(("reason", "is_final"), [(Reason.SHARDED_DATABASE, True), (Reason.UNSHARDED_DATABASE, False)])
async def test_only_a_sharded_database_ends_the_doubt(cluster: FakeCluster, reason: Reason, is_final: bool) -> None:
    async with cluster, cluster.client() as client:
        lose_first_answer(cluster["n1"], Refusal(StatusCode.FAILED_PRECONDITION, reason))
        with pytest.raises(ShardKVError) as caught:
            await client.increment("key")
    assert (caught.value.is_wrong_layout, caught.value.is_indeterminate) == (is_final, not is_final)
    assert len(cluster.requests(Method.INCREMENT)) == 2


async def test_a_call_is_open_until_it_has_any_outcome(cluster: FakeCluster) -> None:
    async with cluster, cluster.client() as client:
        then_store(cluster["n1"], None, b"", Refusal(StatusCode.RESOURCE_EXHAUSTED, Reason.MEMORY_FULL))
        waiting = asyncio.create_task(client.set("key", "1"))
        await eventually(lambda: bool(cluster.requests(Method.SET)))
        await client.set("key", "2")
        with pytest.raises(ShardKVError):
            await client.set("key", "3")
        waiting.cancel()
        await asyncio.wait([waiting])
        await client.set("key", "4")
    calls = [request.message.call for request in cluster.requests(Method.SET)]
    assert [(call.number, call.first_open) for call in calls] == [(1, 1), (2, 1), (3, 1), (4, 4)]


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
        cluster["n2"].script = cluster["n3"].script = always(None)
        error = await failure_of_a_set(cluster, BRIEF)
    assert isinstance(error, IndeterminateWriteError) and error.is_indeterminate
    assert (error.code, error.reason) == (StatusCode.UNKNOWN, Reason.INDETERMINATE)


async def test_no_connection_to_any_node_is_no_doubt(cluster: FakeCluster) -> None:
    async with cluster, cluster.client() as client:
        for node in cluster.nodes.values():
            await node.stop()
        with pytest.raises(ShardKVError) as caught:
            await client.set("key", "value", timeout=0.3)
    assert caught.value.may_pass and not caught.value.is_indeterminate


async def test_an_exhausted_budget_is_an_error_of_its_own(cluster: FakeCluster) -> None:
    async with cluster:
        then_store(cluster["n1"], b"", Refusal(StatusCode.RESOURCE_EXHAUSTED, Reason.OVERLOADED, 1))
        error = await failure_of_a_set(cluster, NO_BUDGET)
    assert isinstance(error, RetryBudgetExhaustedError) and not error.is_indeterminate
    assert len(cluster.requests(Method.SET)) == 1


@pytest.mark.parametrize("ahead_ms, cutoff_ahead_ms", [(3_600_000, -60_000), (-3_600_000, -60_000), (0, 3_600_000)])
async def test_a_call_that_is_too_old_begins_anew_by_the_shards_clock(
    cluster: FakeCluster, ahead_ms: int, cutoff_ahead_ms: int
) -> None:
    clock = int(time.time() * 1000) + ahead_ms
    cutoff = clock + cutoff_ahead_ms
    async with cluster, cluster.client(options=NO_BUDGET) as client:
        then_store(cluster["n1"], dataclasses.replace(TOO_OLD, server_time_ms=clock, call_floor_ms=cutoff))
        await client.set("key", "value")
        await client.set("key", "later")
    calls = [request.message.call for request in cluster.requests(Method.SET)]
    assert [(call.number, call.first_open) for call in calls] == [(1, 1), (2, 2), (3, 3)]
    assert all(0 <= call.began_ms - max(clock, cutoff + 1) < 60_000 for call in calls[1:])


def test_the_first_call_to_a_shard_has_the_clock_of_an_earlier_refusal() -> None:
    offset, call = ClockOffset(), kv_pb2.CallId()
    CallSeries(1, lambda: 1000, latest_offset=offset).adjust(server_time_ms=9_000_000, floor_ms=9_005_000)
    CallSeries(2, lambda: 1001, latest_offset=offset).begin(call)
    assert call.began_ms == 9_001_000


@pytest.mark.parametrize(("server_time_ms", "is_reused"), [(999_999, False), (1_000_000, True), (1_000_001, True)])
def test_the_times_in_a_lane_never_fall(server_time_ms: int, is_reused: bool) -> None:
    lanes: list[Lane] = []
    one_shard, other_shard = (CallSeries(client, lambda: 1000, lanes) for client in (1, 2))
    other_shard.adjust(server_time_ms, floor_ms=0)
    first, second = kv_pb2.CallId(), kv_pb2.CallId()
    one_shard.begin(first)
    one_shard.end(first.number)
    other_shard.begin(second)
    assert (second.lane == first.lane) == is_reused


@pytest.mark.parametrize("refusal", [TOO_OLD, Refusal(StatusCode.RESOURCE_EXHAUSTED, Reason.MEMORY_FULL)])
async def test_a_refusal_of_a_call_in_doubt_leaves_the_doubt(cluster: FakeCluster, refusal: Refusal) -> None:
    async with cluster, cluster.client() as client:
        lose_first_answer(cluster["n1"], refusal)
        with pytest.raises(IndeterminateWriteError) as caught:
            await client.set("key", "value")
    first, last = cluster.requests(Method.SET)
    assert first.call == last.call
    assert [failure.reason for failure in caught.value.replica_failures] == [Reason.INDETERMINATE, refusal.reason]


@pytest.mark.parametrize(("late_answer", "ids"), [("too old", 2), ("done", 1), ("none", 1)])
async def test_a_call_that_is_too_old_waits_for_its_other_attempts(
    cluster: FakeCluster, late_answer: str, ids: int
) -> None:
    """As just after a power cut: the primary is late, and the attempt through another member is refused first."""
    is_refused = asyncio.Event()

    async def script(request: Request) -> Answer:
        if request.message.call.number > 1:
            return cluster["n1"].execute(request)
        if request.node != "n1":
            is_refused.set()
            return TOO_OLD
        await is_refused.wait()
        await asyncio.sleep(0.1)
        if late_answer == "none":
            raise Cut
        return TOO_OLD if late_answer == "too old" else cluster["n1"].execute(request)

    async with cluster, cluster.client(options=patient(attempt_timeout=0.05)) as client:
        await cluster.connect(client)
        for node in cluster.nodes.values():
            node.script = script
        with pytest.raises(IndeterminateWriteError) if late_answer == "none" else contextlib.nullcontext():
            await client.increment("key")
    assert len({request.call for request in cluster.requests(Method.INCREMENT)}) == ids
    assert len(cluster.results) == (late_answer != "none")


async def test_the_code_unknown_is_final(cluster: FakeCluster) -> None:
    async with cluster:
        then_store(cluster["n1"], b"", Refusal(StatusCode.UNKNOWN, Reason.INDETERMINATE))
        assert (await failure_of_a_set(cluster, patient())).is_indeterminate
    assert len(cluster.requests(Method.SET)) == 1


async def test_a_call_that_runs_out_of_time_shows_the_last_refusal(cluster: FakeCluster) -> None:
    async with cluster:
        then_store(cluster["n1"], b"", Refusal(StatusCode.UNAVAILABLE, Reason.NOT_READY), None)
        cluster.serve("n1")
        error = await failure_of_a_set(cluster, patient(timeout=2))
    assert "n1: UNAVAILABLE: refused" in error.message


async def test_conditions(cluster: FakeCluster) -> None:
    async with cluster, cluster.client() as client:
        first = await client.set_if_absent("key", "a")
        assert first
        assert await client.set_if_absent("key", "b") is None
        second = await client.set("key", "b", if_version=first)
        assert second and second > first
        assert await client.set("key", "c", if_version=first) is None
        assert await client.delete("key", if_version=first) is False
        entry = await client.get_entry("key")
        assert entry and (entry.value, entry.version) == (b"b", second)
        assert await client.delete("key", if_version=second) is True
        assert await client.get("key") is None


async def test_every_write_keeps_its_id_when_it_is_repeated(cluster: FakeCluster) -> None:
    writes = {name: each for name, each in EVERY_CALL.items() if name not in ("get", "get_entry", "get_many", "exists")}
    async with cluster, cluster.client(options=patient(retry_floor=1000)) as client:
        for name, arguments in (writes | {"transact": ([If.absent("key")],)}).items():
            cluster["n1"].requests.clear()
            lose_first_answer(cluster["n1"])
            await getattr(client, name)(*arguments)
            sent = cluster["n1"].calls(*WRITES)
            assert len(sent) > len({request.call for request in sent}) == (2 if name.endswith("_many") else 1), name


async def test_the_answer_to_a_repeated_call_ends_the_doubt(cluster: FakeCluster) -> None:
    async with cluster, cluster.client() as client:
        lose_first_answer(cluster["n1"])
        assert await client.set_if_absent("key", "a") == 1
        lose_first_answer(cluster["n1"])
        assert await client.set_if_absent("key", "b") is None
    assert len(cluster.requests(Method.SET)) == 4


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
            async with asyncio.timeout(0):
                await client.set("key", "value", timeout=60)
        assert IndeterminateWriteError.behind(caught.value)


async def test_doubt_is_found_if_a_timeout_has_only_a_context(cluster: FakeCluster) -> None:
    """asyncio.timeout raises such an error in Python 3.11.2, which Debian 12 ships."""
    async with cluster, cluster.client() as client:
        await client.set("key", "value")
        cluster["n1"].script = always(None)
        with pytest.raises(TimeoutError) as caught:
            async with asyncio.timeout(0):
                await client.set("key", "value", timeout=60)
        caught.value.__cause__ = None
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
    assert sent == [1, 2, 2**63 - 1, 2**63 - 1, 0]
