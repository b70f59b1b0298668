"""The blocking client, and calls with many keys."""

from __future__ import annotations

import asyncio
import inspect
import threading

import pytest
from fakes import EVERY_CALL, FakeCluster, Refusal, Request, always, eventually, patient
from programs import play

from shardkv import AsyncClient, BatchError, Client, Reason, ShardKVError, StatusCode
from shardkv.frames import Frame, FrameType, Method


async def test_threads_share_a_client(cluster: FakeCluster) -> None:
    def work(client: Client, number: int) -> None:
        key = f"key-{number}"
        client.set(key, key)
        assert client.get(key) == key.encode()
        client.delete(key)

    def session() -> None:
        with Client(cluster.path, options=patient()) as client:
            threads = [threading.Thread(target=work, args=(client, number)) for number in range(10)]
            for thread in threads:
                thread.start()
            for thread in threads:
                thread.join()

    async with cluster:
        await asyncio.to_thread(session)
    assert len(cluster.requests(Method.DELETE)) == 10


async def test_errors_are_those_of_the_call(cluster: FakeCluster) -> None:
    def session() -> None:
        with Client(cluster.path) as client:
            with pytest.raises(ShardKVError) as caught:
                client.get("")
            assert caught.value.code is StatusCode.INVALID_ARGUMENT
            with pytest.raises(BatchError):
                client.get_many(["key"], timeout=0)

    async with cluster:
        await asyncio.to_thread(session)


async def test_a_call_runs_in_its_callers_thread_and_threads_reuse_connections(cluster: FakeCluster) -> None:
    async with cluster:
        lines = await play(
            """
            import sys, threading
            from shardkv import Client
            with Client(sys.argv[1], options=PATIENT) as client:
                for _ in range(5):
                    thread = threading.Thread(target=client.set, args=("key", "value"))
                    thread.start()
                    thread.join()
                print(client.get("key"), threading.active_count())
            """,
            cluster,
        )
    assert lines == ["b'value' 1"]
    assert cluster["n1"].greetings == 1


async def test_a_call_after_a_rest_finds_the_new_map_and_no_closed_connection(cluster: FakeCluster) -> None:
    options = patient(retry_ratio=0, retry_floor=0)
    async with cluster:
        with Client(cluster.path, options=options) as client:
            await asyncio.to_thread(client.set, "key", "value")
            for node in cluster.nodes.values():
                node.push(Frame(FrameType.GOAWAY, code=StatusCode.UNAVAILABLE))
            cluster.write_map(["n1", "n2"])
            await eventually(lambda: client.shard_map.members(1) == ("n1", "n2"))
            await eventually(lambda: client.shard_map is not None and not cluster["n1"].has_connections)
            await asyncio.to_thread(client.set, "key", "again")
    assert len(cluster.requests(Method.SET)) == 2


async def test_a_system_without_poll(cluster: FakeCluster) -> None:
    async with cluster:
        lines = await play(
            """
            import select, sys
            from shardkv import Client
            del select.poll
            with Client(sys.argv[1], options=PATIENT) as client:
                client.set("key", bytes(8_000_000))
                print(len(client.get("key")))
            """,
            cluster,
        )
    assert lines == ["8000000"]


def test_both_clients_have_the_same_calls() -> None:
    def calls(kind: type) -> dict[str, object]:
        functions = inspect.getmembers(kind, inspect.isfunction)
        return {name: inspect.signature(each).parameters for name, each in functions if not name.startswith("_")}

    assert calls(Client) == calls(AsyncClient)
    assert set(calls(Client)) == {*EVERY_CALL, "transact", "scan", "watch", "lock", "connect", "close"}


async def test_a_closed_client_says_so(cluster: FakeCluster) -> None:
    async with cluster:
        client = await asyncio.to_thread(Client, cluster.path)
        await asyncio.to_thread(client.close)
        await asyncio.to_thread(client.close)
        with pytest.raises(RuntimeError, match="closed"):
            client.get("key")
        other = AsyncClient(cluster.path)
        await other.close()
        with pytest.raises(ShardKVError) as caught:
            await other.get("key")
        assert caught.value.code is StatusCode.CANCELLED


async def test_many_keys(cluster: FakeCluster) -> None:
    async with cluster, cluster.client(options=patient()) as client:
        keys = [f"key-{number}" for number in range(300)]
        await client.set_many({key: key for key in keys})
        await client.delete_many(keys[:100])
        assert await client.get_many(keys + keys) == {key: key.encode() for key in keys[100:]}
        assert len(cluster.requests(Method.GET)) == 300


async def test_only_so_many_keys_are_in_flight_at_once(cluster: FakeCluster) -> None:
    in_flight = most = 0
    all_there = asyncio.Barrier(5)

    async def count(request: Request) -> bytes:
        nonlocal in_flight, most
        in_flight += 1
        most = max(most, in_flight)
        await all_there.wait()
        in_flight -= 1
        return b""

    async with cluster, cluster.client(options=patient(max_concurrent_keys=5)) as client:
        for node in cluster.nodes.values():
            node.script = count
        await client.get_many([str(number) for number in range(50)])
    assert most == 5


async def test_some_keys_may_fail(cluster: FakeCluster) -> None:
    refusal = Refusal(StatusCode.INVALID_ARGUMENT)
    async with cluster, cluster.client(options=patient()) as client:
        await client.set_many({"good": "x", "bad": "y"})
        for node in cluster.nodes.values():

            async def script(request: Request, node=node) -> object:  # type: ignore[no-untyped-def]
                return refusal if request.message.key == b"bad" else await node.store(request)

            node.script = script  # type: ignore[assignment]
        with pytest.raises(BatchError) as caught:
            await client.get_many(["good", bytearray(b"good"), "bad"])
        assert caught.value.values == {"good": b"x", b"good": b"x"}
        assert list(caught.value.failures) == ["bad"]
        assert caught.value.code is StatusCode.INVALID_ARGUMENT
        for call in (client.set_many({"bad": "z"}), client.delete_many(["bad"])):
            with pytest.raises(BatchError) as caught:
                await call
            assert list(caught.value.failures) == ["bad"]


def test_full_memory_differs_from_overload() -> None:
    reasons = Reason.MEMORY_FULL, Reason.OVERLOADED, Reason.TOO_LARGE
    errors = [ShardKVError(StatusCode.RESOURCE_EXHAUSTED, "", reason=reason) for reason in reasons]
    assert [(each.is_memory_full, each.is_overloaded) for each in errors] == [
        (True, False),
        (False, True),
        (False, False),
    ]


async def test_closing_fails_what_is_in_flight(cluster: FakeCluster) -> None:
    async with cluster:
        client = cluster.client()
        async with client:
            for node in cluster.nodes.values():
                node.script = always(None)
            call = asyncio.create_task(client.set("key", "value", timeout=60))
            await eventually(lambda: bool(cluster.requests(Method.SET)))
        with pytest.raises(ShardKVError) as caught:
            await call
        assert caught.value.is_indeterminate
