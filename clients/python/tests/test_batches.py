"""Calls with many keys have one deadline, and take their time where keys succeed."""

from __future__ import annotations

import asyncio

import pytest
from fakes import Answer, Cut, FakeCluster, Request, always, patient

from shardkv import AsyncClient, BatchError, StatusCode
from shardkv.batches import ROUND_BYTES
from shardkv.frames import Method

KEYS = [f"key-{number}" for number in range(50)]


async def failure(cluster: FakeCluster, client: AsyncClient, timeout: float | None) -> BatchError:
    """Of a call whose keys get no answer."""
    await cluster.connect(client)
    client._session.link().learn(cluster.serve(*cluster.nodes))
    for node in cluster.nodes.values():
        node.script = always(None)
    with pytest.raises(BatchError) as caught:
        await client.set_many(dict.fromkeys(KEYS, "value"), timeout=timeout)
    assert len(caught.value.failures) == len(KEYS)
    assert caught.value.is_indeterminate
    return caught.value


@pytest.mark.parametrize("timeout", [0.3, None])
async def test_what_is_not_sent_in_time_is_not_sent_at_all(cluster: FakeCluster, timeout: float | None) -> None:
    options = patient(max_concurrent_keys=5, timeout=30 if timeout else 0.3)
    async with cluster, cluster.client(options=options) as client:
        error = await failure(cluster, client, timeout)
        await cluster.connect(client)  # so that the nodes have read all that was sent
    assert {request.message.key for request in cluster.requests(Method.SET)} == {key.encode() for key in KEYS[:5]}
    unsent = [failure for failure in error.failures.values() if not failure.is_indeterminate]
    assert len(unsent) == 45
    assert {failure.code for failure in unsent} == {StatusCode.DEADLINE_EXCEEDED}


async def test_without_a_timeout_each_round_has_the_time_of_a_call(cluster: FakeCluster) -> None:
    async def slow(request: Request) -> bytes:
        await asyncio.sleep(0.05)
        return b""

    async with cluster, cluster.client(options=patient(max_concurrent_keys=10)) as client:
        cluster["n1"].script = slow
        await client.set_many(dict.fromkeys(KEYS, "value"))
    assert [request.timeout_ms for request in cluster.requests(Method.SET)][10:] == [30_000] * 40


async def test_a_round_is_one_write_to_a_node(cluster: FakeCluster) -> None:
    async with cluster, cluster.client() as client:
        await cluster.connect(client)
        await client.set("first", "value")
        for call in (lambda: client.set_many(dict.fromkeys(KEYS, "value")), lambda: client.get_many(KEYS)):
            before = sum(node.reads for node in cluster.nodes.values())
            await call()
            assert sum(node.reads for node in cluster.nodes.values()) == before + 1
        assert await client.delete_many([*KEYS, "missing"]) == len(KEYS)
        await client.set("last", "value")
    last = cluster.requests(Method.SET)[-1].message.call
    assert last.first_open == last.number


@pytest.mark.parametrize("trouble", ["cuts", "hangs"])
async def test_the_keys_of_a_failed_node_go_on_with_one_retry_of_the_budget(cluster: FakeCluster, trouble: str) -> None:
    async def fail(request: Request) -> None:
        if trouble == "cuts":
            raise Cut

    options = patient(attempt_timeout=0.2, retry_ratio=0, retry_floor=1)
    async with cluster, cluster.client(options=options) as writer, cluster.client(options=options) as reader:
        for client in (writer, reader):
            await cluster.connect(client)
        writer._session.link().learn(cluster.serve(*cluster.nodes))
        cluster["n1"].script = fail
        reader._session.link().learn(cluster.serve("n2", "n3", at=["n2", "n3"]))
        await writer.set_many(dict.fromkeys(KEYS, "value"))
        assert len({request.call for request in cluster.requests(Method.SET)}) == len(KEYS)
        cluster["n2"].script = fail
        while not cluster["n2"].calls(Method.GET):
            assert len(await reader.get_many(KEYS)) == len(KEYS)


async def test_few_large_values_are_in_flight_at_once(cluster: FakeCluster) -> None:
    in_flight = most = 0
    all_there = asyncio.Barrier(4)

    async def count(request: Request) -> bytes:
        nonlocal in_flight, most
        in_flight += 1
        most = max(most, in_flight)
        await all_there.wait()
        in_flight -= 1
        return b""

    async with cluster:
        cluster.write_map(["n1"])
        async with cluster.client() as client:
            cluster["n1"].script = count
            await client.set_many(dict.fromkeys(KEYS[:12], bytes(ROUND_BYTES // 4)))
    assert most == 4


async def test_no_keys(cluster: FakeCluster) -> None:
    async with cluster, cluster.client() as client:
        assert await client.get_many([]) == {}
        await client.set_many({})
        await client.delete_many(iter(()))


async def test_values_come_in_the_order_of_the_keys(cluster: FakeCluster) -> None:
    async def first_last(request: Request) -> Answer:
        await asyncio.sleep(0.05 if request.message.key == b"a" else 0)
        return cluster["n1"].execute(request)

    async with cluster, cluster.client() as client:
        await client.set_many({"a": "1", "b": "2", "c": "3"})
        for node in cluster.nodes.values():
            node.script = first_last
        assert list(await client.get_many(["a", "b", "c"])) == ["a", "b", "c"]
