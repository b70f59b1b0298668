"""Clients that reach their cluster only through a forwarded port or a load balancer."""

from __future__ import annotations

import asyncio
import contextlib
import itertools
import socket
import sys
from collections.abc import AsyncIterator, Iterable
from typing import Any

import pytest
from fakes import EVERY_CALL, WRITES, FakeCluster, FakeNode, hello, patient
from harness import Cluster, Credentials, call
from servers import BINARY

from shardkv import AsyncClient, Client, Do, ShardKVError, fallback
from shardkv.frames import ROUTED, Method


@contextlib.asynccontextmanager
async def seed_of(cluster: FakeCluster) -> AsyncIterator[tuple[FakeNode, str]]:
    """n2 at another address than its own, and the URL of that."""
    seed = FakeNode("n2")
    seed.records, seed.view, seed.shard_map = cluster.records, cluster["n2"].view, cluster.path.read_bytes()
    seed.hello = hello(node="n2", cluster="ours")
    await seed.start()
    try:
        yield seed, f"shardkv://127.0.0.1:{seed.port}"
    finally:
        await seed.close()


@pytest.mark.parametrize("first", ["get", "increment", "get_many", "set_many", "watch"])
@pytest.mark.parametrize("obstacle", ["refused", "silent", "stranger", "unresolvable"])
async def test_the_first_call_falls_back(cluster: FakeCluster, obstacle: str, first: str) -> None:
    async with cluster, seed_of(cluster) as (seed, url):
        for node in cluster.nodes.values():
            node.hello = hello(node=node.name, cluster="theirs") if obstacle == "stranger" else None
            if obstacle == "refused":
                await node.stop()
        if obstacle == "unresolvable":
            seed.shard_map = seed.shard_map.replace(b"127.0.0.1", b"node.invalid")
        async with AsyncClient(url, options=patient(attempt_timeout=0.05, connect_timeout=600)) as client:
            await getattr(client, first)(*EVERY_CALL.get(first, ["key"]))
            for name, arguments in EVERY_CALL.items():
                await getattr(client, name)(*arguments)
    assert {request.flags for request in seed.calls(Method.GET, *WRITES)} == {ROUTED}
    assert not cluster.requests(*Method)


async def test_a_slow_node_is_not_dialled_again_as_a_seed(cluster: FakeCluster) -> None:
    """After a power cut that would double the handshakes, when the nodes are slow because of them."""
    async with cluster, seed_of(cluster) as (seed, url):
        for node in cluster.nodes.values():
            node.hello = None
        url += "".join(f",127.0.0.1:{node.port}" for node in cluster.nodes.values())
        async with AsyncClient(url, options=patient(attempt_timeout=0.05, connect_timeout=600)) as client:
            await client.get("key")
            await seed.stop()
            with pytest.raises(ShardKVError):
                await client.get("key", timeout=1)
        assert max(node.accepted for node in cluster.nodes.values()) == 1


async def test_a_routed_url_dials_no_node(cluster: FakeCluster) -> None:
    async with cluster, seed_of(cluster) as (seed, url):
        async with AsyncClient(f"{url}?routed=true", options=patient(replicate=True)) as client:
            for name, arguments in EVERY_CALL.items():
                await getattr(client, name)(*arguments)
        assert not seed.calls(Method.REPLICATE) and not any(node.greetings for node in cluster.nodes.values())
    with pytest.raises(ValueError, match="the only option"):
        Client(f"{url}?routed=yes")


async def test_one_reachable_member_needs_no_routing(cluster: FakeCluster) -> None:
    async with cluster, seed_of(cluster) as (seed, url), AsyncClient(url, options=patient(attempt_timeout=1)) as client:
        await cluster["n1"].stop()
        await client.set("key", "value")
        assert [await client.get("key") for _ in range(3)] == [b"value"] * 3
        assert not seed.calls(Method.GET, *WRITES)


async def test_direct_connections_come_back(cluster: FakeCluster, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(fallback, "PROBE_SECONDS", 0)
    async with cluster, seed_of(cluster) as (_, url), AsyncClient(url, options=patient()) as client:
        for node in cluster.nodes.values():
            node.hello = hello(node="other")
        await client.get("key")
        for node in cluster.nodes.values():
            node.hello = hello(node=node.name)
        async with asyncio.timeout(30):
            while not cluster.requests(Method.GET):
                await client.get("key")


@contextlib.asynccontextmanager
async def balancer(ports: Iterable[int]) -> AsyncIterator[str]:
    """Forwards each connection to the next port, dead or not. No certificate names the host of its URL."""

    async def copy(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        with contextlib.closing(writer), contextlib.suppress(OSError):
            while data := await reader.read(1 << 16):
                writer.write(data)

    async def forward(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        with contextlib.closing(writer), contextlib.suppress(OSError):
            answers, requests = await asyncio.open_connection("127.0.0.1", next(turns))
            await asyncio.gather(copy(reader, requests), copy(answers, writer))

    turns = itertools.cycle(ports)
    async with asyncio.TaskGroup() as tasks:
        server = await asyncio.start_server(lambda *ends: tasks.create_task(forward(*ends)), "127.0.0.2", 0)
        with contextlib.closing(server):
            yield f"shardkv://127.0.0.2:{server.sockets[0].getsockname()[1]}"


async def test_the_first_call_gets_past_a_hung_backend(cluster: FakeCluster) -> None:
    async with cluster, seed_of(cluster) as (seed, _), seed_of(cluster) as (hung, _):
        hung.hello = None
        async with balancer([hung.port, seed.port]) as url:
            client = AsyncClient(url, options=patient(connect_timeout=1))
            async with client:
                assert await client.get("key") is None


@pytest.mark.skipif(not BINARY, reason="SHARDKV_BINARY does not name the server's program")
async def test_the_reference_cluster_through_a_failover(monkeypatch: pytest.MonkeyPatch) -> None:
    """One client loses the node that routes for it, and the other only primaries."""

    def look_up(host: str | bytes, port: int, *arguments: Any, **named: Any) -> Any:
        """The client, which passes bytes, finds nothing at the nodes' own addresses."""
        return resolve("127.0.0.3" if host == b"127.0.0.1" else host, port, *arguments, **named)

    async def count(key: str) -> None:
        for turn in range(5):
            if (key, turn) == (keys[0], 2):
                cluster.kill("n1")
            assert await balanced.increment(key) == 2 * turn + 1
            assert await asyncio.to_thread(forwarded.increment, key) == 2 * turn + 2
            assert await balanced.get(key) == b"%d" % (2 * turn + 2)

    resolve, keys = socket.getaddrinfo, [f"counter:{number}" for number in range(12)]
    async with contextlib.AsyncExitStack() as stack:
        cluster = stack.enter_context(Cluster(policy={"shards": 6}))
        monkeypatch.setattr(socket, "getaddrinfo", look_up)
        for name, value in cluster.environment.items():
            monkeypatch.setenv(name, value)
        monkeypatch.setenv("SHARDKV_TLS_SERVER_NAME", Credentials.SHARED_NAME)
        ports = [node.port for node in cluster.nodes.values()]
        # An attempt must outlast a durable write, or a busy machine does nothing but retry.
        options = patient(timeout=120, attempt_timeout=2, retry_floor=1000)
        to_any, to_n2 = [await stack.enter_async_context(balancer(each)) for each in ([ports[0], *ports], ports[1:2])]
        balanced = await stack.enter_async_context(AsyncClient(to_any, options=options))
        forwarded = stack.enter_context(Client(to_n2, options=options))
        watch = await balanced.watch("done")
        async with balanced.lock("lock", ttl=600):
            await asyncio.gather(*map(count, keys))
        assert {item.key.decode(): item.value async for item in balanced.scan()} == dict.fromkeys(keys, b"10")
        assert (await balanced.transact(then=[Do.increment(keys[0], 0), Do.touch(keys[0], None)])).results == [10, True]
        shell = [sys.executable, "-m", "shardkv", "shell", "--timeout=120s", f"--url={to_n2}?routed=true"]
        assert await asyncio.to_thread(call, *shell, given="set done yes\n") == "OK\n"
        assert (await anext(watch)).value == b"yes"
        assert balanced._session.cluster.current_route(1).is_routed
