"""Watchers of keys that nobody writes, every tenth of a prefix: `idle_watchers.py URL COUNT` says when they wait.

After SIGTERM it writes each watched key, and says how many watchers have noticed.
"""

import asyncio
import contextlib
import signal
import sys

from shardkv import AsyncClient

CLIENTS = 100


async def main():
    stop = asyncio.Event()
    asyncio.get_running_loop().add_signal_handler(signal.SIGTERM, stop.set)
    keys = [f"idle:{number:06}" for number in range(int(sys.argv[2]))]
    async with contextlib.AsyncExitStack() as stack:
        clients = [await stack.enter_async_context(AsyncClient(sys.argv[1])) for _ in range(CLIENTS)]
        waits = []
        for number, key in enumerate(keys):
            watch = await clients[number % CLIENTS].watch(key, prefix=number % 10 == 0)
            waits.append(asyncio.create_task(watch.next()))
        await asyncio.sleep(0.1)
        print("waiting", flush=True)
        await stop.wait()
        await clients[0].set_many(dict.fromkeys(keys, ""))
        done, _ = await asyncio.wait(waits, timeout=20)
        print(sum(not wait.exception() for wait in done), flush=True)


asyncio.run(main())
