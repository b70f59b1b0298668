"""When a client connects, how many connections it opens, and whom it accepts."""

from __future__ import annotations

import asyncio
from concurrent.futures import ThreadPoolExecutor

import pytest
from fakes import FakeCluster, Refusal, always, eventually, hello, patient
from programs import play

from shardkv import AsyncClient, Client, IndeterminateWriteError, ShardKVError, StatusCode, kv_pb2
from shardkv.connection import Connection
from shardkv.frames import Frame, FrameType, Method
from shardkv.map_sources import MapServers
from shardkv.sessions import PRIVATE_LINKS


def url_of(cluster: FakeCluster) -> str:
    cluster["n1"].shard_map = cluster.map_content(list(cluster.nodes))
    return f"shardkv://127.0.0.1:{cluster['n1'].port}"


def rename(cluster: FakeCluster, identifier: str) -> None:
    for node in cluster.nodes.values():
        node.hello = hello(node=node.name, cluster=identifier)
        node.push(Frame(FrameType.GOAWAY, code=StatusCode.UNAVAILABLE))


async def test_a_client_outlives_a_cluster_that_is_down_at_first(cluster: FakeCluster) -> None:
    async with cluster:
        cluster["n1"].hello = None
        with Client(url_of(cluster), options=patient(connect_timeout=600)) as client:
            assert not cluster["n1"].has_connections
            with pytest.raises(ShardKVError) as caught:
                await asyncio.to_thread(client.set, "key", "value", timeout=0.1)
            assert not caught.value.is_indeterminate
            await eventually(lambda: cluster["n1"].has_connections)
            cluster["n1"].hello = greeting = hello(node="n1")
            cluster["n1"].push(Frame(FrameType.HELLO, payload=greeting.SerializeToString()))
            assert await asyncio.to_thread(client.set, "key", "value")


async def test_first_calls_share_one_request_for_the_map(cluster: FakeCluster, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(MapServers, "ASK_SECONDS", 600)
    async with cluster:
        client = AsyncClient(url_of(cluster), options=patient())
        assert await asyncio.gather(*(client.exists("key") for _ in range(50))) == [False] * 50
        await client.close()
    assert len(cluster.requests(Method.GET_SHARD_MAP)) == 1


@pytest.mark.parametrize("is_closed", [False, True])
async def test_callers_that_pile_up_share_connections(cluster: FakeCluster, is_closed: bool) -> None:
    async with cluster:
        cluster["n1"].script = always(None)
        with ThreadPoolExecutor(60) as pool, Client(cluster.path, options=patient(retry_floor=1000)) as client:
            calls = []
            for number in range(60):
                calls.append(asyncio.wrap_future(pool.submit(client.increment, "key", number)))
                await eventually(lambda: len(cluster["n1"].calls(Method.INCREMENT)) >= len(calls))
            assert await asyncio.to_thread(lambda: client.shard_map.num_shards) == 1, "waiting calls block no others"
            if is_closed:
                client.close()
                errors = await asyncio.gather(*calls, return_exceptions=True)
                assert {type(error) for error in errors} == {IndeterminateWriteError}
            else:
                cluster.serve("n2", "n3")
                await cluster["n1"].stop()
                assert await asyncio.gather(*calls) == list(range(60))
        await eventually(lambda: not any(node.has_connections for node in cluster.nodes.values()))
    assert max(node.greetings for node in cluster.nodes.values()) == PRIVATE_LINKS + 1


async def test_the_shared_link_under_gevent_through_a_timeout_and_a_fork(cluster: FakeCluster) -> None:
    async with cluster:
        lines = await play(
            """
            import os, sys, warnings, gevent.monkey
            from shardkv import Client, sessions
            warnings.simplefilter("ignore", gevent.monkey.MonkeyPatchWarning)
            gevent.monkey.patch_all()
            sessions.PRIVATE_LINKS = 0
            with Client(sys.argv[1], options=PATIENT) as client:
                client.set("key", "taken")
                with gevent.Timeout(0.1, False), client.lock("key"):
                    print("granted")
                if not (child := os.fork()):
                    client.set("key", "child")
                    os._exit(0)
                os.waitpid(child, 0)
                print(client.get("key"))
            gevent.wait()
            """,
            cluster,
        )
    assert lines == ["b'child'"]
    assert len({request.call[0] for request in cluster.requests(Method.SET)}) == 2


@pytest.mark.parametrize("has_url", [False, True])
async def test_a_watch_notices_a_replaced_cluster(cluster: FakeCluster, has_url: bool) -> None:
    async with cluster, AsyncClient(url_of(cluster) if has_url else cluster.path, options=patient()) as client:
        rename(cluster, "old")
        watch = await client.watch("key")
        rename(cluster, "new")
        with pytest.raises(ShardKVError, match="another cluster") as caught:
            await asyncio.wait_for(watch.next(), 30)
        assert caught.value.is_wrong_cluster


async def test_a_forked_child_stays_with_its_parents_cluster(cluster: FakeCluster) -> None:
    async def replace(_: object) -> bytes:
        rename(cluster, "new")
        return b""

    async with await cluster.start(1):
        rename(cluster, "old")
        cluster["n1"].script = replace
        lines = await play(
            """
            import os, sys
            from shardkv import Client, ShardKVError
            with Client(sys.argv[1], options=PATIENT) as client:
                client.get("key")
                if not os.fork():
                    try:
                        client.get("key")
                    except ShardKVError as error:
                        print(error.is_wrong_cluster, flush=True)
                    os._exit(0)
                os.wait()
            """,
            cluster,
        )
    assert lines == ["True"]


async def test_a_scan_that_has_begun_outlasts_an_outage(cluster: FakeCluster) -> None:
    first = kv_pb2.ScanResponse(next_page_token=b"more", next_shard=1).SerializeToString()
    last = kv_pb2.ScanResponse(items=[kv_pb2.ScanResponse.Item(key=b"key")]).SerializeToString()
    down = Refusal(StatusCode.UNAVAILABLE)
    async with await cluster.start(1), cluster.client() as client:
        cluster["n1"].script = always(down, first, down, down, last)
        with pytest.raises(ShardKVError):
            await anext(client.scan())
        assert [item.key async for item in client.scan()] == [b"key"]


async def test_a_connection_whose_token_a_busy_node_dropped_is_replaced(cluster: FakeCluster) -> None:
    async with await cluster.start(1), cluster.client(options=patient(token="shardkv_" + "7" * 64)) as client:
        cluster["n1"].script = always(Refusal(StatusCode.DEADLINE_EXCEEDED), Refusal(StatusCode.UNAUTHENTICATED), b"")
        assert await client.get("key") is None
    assert cluster["n1"].greetings == 2


async def test_the_pause_between_spare_handshakes_doubles(
    cluster: FakeCluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    dials: list[int] = []
    hello_is_late = Connection._hello_is_late

    def record(connection: Connection) -> None:
        hello_is_late(connection)
        dials.append(connection._dials)

    monkeypatch.setattr(Connection, "_hello_is_late", record)
    await cluster.start(1)
    cluster["n1"].hello = None
    async with cluster, cluster.client(options=patient(connect_timeout=0.02)) as client:
        read = asyncio.create_task(client.get("key"))
        await eventually(lambda: len(dials) >= 8)
        read.cancel()
    assert dials[:8] == [2, 2, 3, 3, 3, 3, 4, 4]
