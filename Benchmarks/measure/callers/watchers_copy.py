"""A watcher copies 1,000 keys that are set, deleted and expire: `watchers_copy.py URL` prints a line of JSON.

The writes end at SIGTERM. The copy is compared with the store when the watch has been quiet for 2 s.
"""

import asyncio
import contextlib
import json
import random
import signal
import sys

from shardkv import AsyncClient, BeginAgainError, ShardKVError

KEYS = [f"busy:{number}" for number in range(1000)]
counts = {"writes": 0, "changes": 0, "beginnings": 0, "out_of_order": 0, "errors": 0}


async def write(client, stop):
    while not stop.is_set():
        key, choice = random.choice(KEYS), random.random()
        with contextlib.suppress(ShardKVError):
            if choice < 0.2:
                await client.delete(key)
            else:
                await client.set(key, str(counts["writes"]), ttl=random.uniform(0.05, 1) if choice < 0.5 else None)
            counts["writes"] += 1
        await asyncio.sleep(0.005)


async def follow(watch, stop):
    copy, versions = {}, {}
    while True:
        was_over = stop.is_set()
        try:
            change = await watch.next(timeout=2 if was_over else 5)
        except BeginAgainError:
            counts["beginnings"] += 1
            copy, versions = {}, {}
            continue
        if change is None and was_over:
            return {key: value for key, value in copy.items() if value is not None}
        if change:
            counts["changes"] += 1
            counts["out_of_order"] += change.version < versions.get(change.key, 0)
            copy[change.key], versions[change.key] = change.value, change.version


async def main():
    stop = asyncio.Event()
    asyncio.get_running_loop().add_signal_handler(signal.SIGTERM, stop.set)
    async with AsyncClient(sys.argv[1]) as writer, AsyncClient(sys.argv[1]) as watcher:
        watch = await watcher.watch("busy:", prefix=True, existing=True)
        copy, *_ = await asyncio.gather(follow(watch, stop), *(write(writer, stop) for _ in range(8)))
        store = await writer.get_many(KEYS)
    different = sum(copy.get(key) != store.get(key) for key in {*copy, *store})
    print(json.dumps({**counts, "stored": len(store), "different": different}))


asyncio.run(main())
