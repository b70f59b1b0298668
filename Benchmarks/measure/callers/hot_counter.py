"""64 callers in 8 clients increment one key until SIGTERM: `hot_counter.py URL` prints a line of JSON."""

import asyncio
import json
import signal
import sys
import time

from shardkv import AsyncClient, ShardKVError

sums, failures, durations = [], [], []


async def call(client, stop):
    while not stop.is_set():
        began = time.monotonic()
        try:
            sums.append(await client.increment("counter"))
        except ShardKVError as error:
            failures.append(str(error))
        durations.append(time.monotonic() - began)


async def callers(stop):
    async with AsyncClient(sys.argv[1]) as client:
        await asyncio.gather(*(call(client, stop) for _ in range(8)))


async def main():
    stop = asyncio.Event()
    asyncio.get_running_loop().add_signal_handler(signal.SIGTERM, stop.set)
    await asyncio.gather(*(callers(stop) for _ in range(8)))
    async with AsyncClient(sys.argv[1]) as client:
        counter = int(await client.get("counter"))
    counts = {"ops": len(sums), "distinct": len(set(sums)), "counter": counter, "longest": max(durations)}
    print(json.dumps({**counts, "errors": len(failures), "first_error": failures[:1]}))


asyncio.run(main())
