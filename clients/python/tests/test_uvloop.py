"""Web servers often run uvloop in place of asyncio's own event loop."""

from __future__ import annotations

from fakes import FakeCluster
from programs import play


async def test_all_works_on_uvloop(cluster: FakeCluster) -> None:
    async with cluster:
        lines = await play(
            """
            import asyncio, math, os, sys, uvloop
            from shardkv import AsyncClient

            async def session():
                async with client:
                    await client.set("key", bytes(3_000_000), timeout=math.inf)
                    print(len(await client.get("key")), flush=True)

            async def main():
                await session()
                async with client:
                    if not os.fork():
                        uvloop.run(session())
                        os._exit(0)
                    await asyncio.to_thread(os.wait)
                    print(len(await client.get("key")))

            client = AsyncClient(sys.argv[1], options=PATIENT)
            uvloop.run(main())
            """,
            cluster,
        )
    assert lines == ["3000000"] * 3
