"""The commands `incr KEY` and `get KEY` of `shardkv shell`, by a Python client: shell.py blocking|asyncio TIMEOUT"""

import asyncio
import sys

from shardkv import AsyncClient, Client, Options, ShardKVError


def show(result: int | bytes | ShardKVError | None) -> None:
    if isinstance(result, ShardKVError):
        print("ERROR", result.code.name, *result.message.split(), flush=True)
    else:
        print("(nil)" if result is None else int(result), flush=True)


def run_blocking(client: Client) -> None:
    for command, key in map(str.split, sys.stdin):
        try:
            show(client.get(key) if command == "get" else client.increment(key))
        except ShardKVError as error:
            show(error)


async def run_asyncio(client: AsyncClient) -> None:
    while line := await asyncio.to_thread(sys.stdin.readline):
        command, key = line.split()
        try:
            show(await (client.get(key) if command == "get" else client.increment(key)))
        except ShardKVError as error:
            show(error)


options = Options(timeout=float(sys.argv[2]))
if sys.argv[1] == "blocking":
    run_blocking(Client(options=options))
else:
    asyncio.run(run_asyncio(AsyncClient(options=options)))
