"""What a watch does when nodes wait, fail, or have forgotten."""

from __future__ import annotations

import asyncio

import pytest
from fakes import Answer, Cut, FakeCluster, Refusal, Request, always, eventually, patient

from shardkv import BeginAgainError, ShardKVError, StatusCode, kv_pb2
from shardkv.frames import Method


def answer(cursor: bytes, *values: bytes) -> bytes:
    changes = [kv_pb2.WatchResponse.Change(key=b"key", value=value, deleted=not value) for value in values]
    return kv_pb2.WatchResponse(cursor=cursor, changes=changes).SerializeToString()


async def test_a_node_that_waits_is_not_slow(cluster: FakeCluster) -> None:
    async def late(request: Request) -> bytes:
        await asyncio.sleep(0.5 if request.message.cursor else 0)
        return answer(b"2", b"a", b"") if request.message.cursor else answer(b"1")

    async with cluster, cluster.client(options=patient(attempt_timeout=0.05, hedge_after=0.01)) as client:
        await cluster.connect(client)
        for node in cluster.nodes.values():
            node.script = late
        changes = await client.watch("key")
        assert [(await anext(changes)).value for _ in range(2)] == [b"a", None]
    assert sum(request.message.cursor == b"1" for request in cluster.requests(Method.WATCH)) == 1


@pytest.mark.parametrize("trouble", ["dies", "hangs"])
async def test_watchers_leave_a_failed_node_without_a_budget(cluster: FakeCluster, trouble: str) -> None:
    async with cluster, cluster.client(options=patient(retry_ratio=0, retry_floor=0)) as client:
        cluster["n1"].script = always(*[answer(b"1")] * 20, None)
        cluster["n2"].script = always(answer(b"2", b"a"))
        watches = [await client.watch("key") for _ in range(20)]
        waits = [asyncio.create_task(watch.next()) for watch in watches]
        await eventually(lambda: len(cluster["n1"].requests) == 40)
        if trouble == "dies":
            await cluster["n1"].stop()
        else:
            cluster["n1"].freeze()
        assert all(await asyncio.gather(*waits))
    assert [request.message.cursor for request in cluster["n2"].calls(Method.WATCH)] == [b"1"] * 20


async def test_a_watch_outlasts_an_outage_but_not_a_refusal(cluster: FakeCluster) -> None:
    async def script(request: Request) -> Answer:
        if request.message.cursor == b"2":
            return Refusal(StatusCode.PERMISSION_DENIED)
        if request.message.cursor and len(cluster.requests(Method.WATCH)) < 8:
            raise Cut
        return answer(b"2", b"a") if request.message.cursor else answer(b"1")

    async with cluster, cluster.client(options=patient(retry_ratio=0, retry_floor=0)) as client:
        for node in cluster.nodes.values():
            node.script = script
        changes = await client.watch("key")
        assert (await anext(changes)).value == b"a"
        with pytest.raises(ShardKVError, match="PERMISSION_DENIED"):
            await anext(changes)


async def test_a_watch_says_when_it_must_begin_again(cluster: FakeCluster) -> None:
    forgotten = kv_pb2.WatchResponse(begin_again=True).SerializeToString()
    async with cluster, cluster.client() as client:
        cluster["n1"].script = always(answer(b"1"), forgotten, answer(b"2", b"a"))
        changes = await client.watch("key", after=5)
        with pytest.raises(BeginAgainError):
            await anext(changes)
        assert (await anext(changes)).value == b"a"
    asked = [request.message for request in cluster.requests(Method.WATCH)]
    assert [(each.cursor, each.after, each.with_existing) for each in asked[::2]] == [(b"", 5, False), (b"", 0, True)]


async def test_the_existing_values_end_and_the_watch_goes_on(cluster: FakeCluster) -> None:
    complete = kv_pb2.WatchResponse(cursor=b"3", existing_complete=True).SerializeToString()
    answers = {b"": answer(b"1", b"a"), b"1": answer(b"2", b"b"), b"2": complete, b"3": answer(b"4", b"c")}

    async def by_cursor(request: Request) -> bytes:
        return answers[request.message.cursor]

    async with cluster, cluster.client(options=patient()) as client:
        for node in cluster.nodes.values():
            node.script = by_cursor
        watch = await client.watch("k", prefix=True, existing=True)
        assert [change.value async for change in watch.existing()] == [b"a", b"b"]
        assert (await anext(watch)).value == b"c"
