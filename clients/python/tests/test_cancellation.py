"""Calls that are cancelled at any moment end at once, and leave nothing behind."""

from __future__ import annotations

import asyncio

import pytest
from fakes import EVERY_CALL, FakeCluster, eventually, patient

from shardkv import AsyncClient


@pytest.mark.parametrize("is_connected", [False, True])
async def test_at_every_moment_of_every_call(cluster: FakeCluster, is_connected: bool) -> None:
    async with cluster:
        for name, arguments in EVERY_CALL.items():
            for steps in range(10) if is_connected else range(0, 24, 3):
                client = cluster.client()
                async with client:
                    if is_connected:
                        await cluster.connect(client)
                    call = asyncio.create_task(getattr(client, name)(*arguments))
                    for _ in range(steps):
                        await asyncio.sleep(0)
                    call.cancel()
                    await asyncio.wait([call])
                    assert call.cancelled() or not call.exception()
                    assert await client.get("another") is None
                assert asyncio.all_tasks() - cluster.tasks() == {asyncio.current_task()}


async def test_opening_and_closing(cluster: FakeCluster) -> None:
    async with cluster:
        cluster["n1"].shard_map, cluster["n1"].map_epoch = cluster.map_content(["n1"]), 1
        for source in ({"cluster": cluster.path}, {"nodes": [f"127.0.0.1:{cluster['n1'].port}"]}):
            for steps in range(20):
                client = AsyncClient(**source, options=patient())
                for act in (client.__aenter__, client.close):
                    task = asyncio.create_task(act())
                    for _ in range(steps):
                        await asyncio.sleep(0)
                    task.cancel()
                    await asyncio.wait([task])
                await client.close()
                async with client:
                    assert await client.get("key") is None
        await eventually(lambda: not any(node.has_connections for node in cluster.nodes.values()))
