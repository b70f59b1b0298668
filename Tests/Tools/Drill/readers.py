"""The part of the load that looks for stale reads. It keeps reading the key whose write was acknowledged last.

An ordinary client avoids a node that was dropped or has just returned, and that is the node most likely to be stale. So
besides such a client, each port of each node has a reader that asks no other. Those get no answer while their node is
down, even by plan, so only the ordinary client's errors count as failed calls.
"""

from __future__ import annotations

import asyncio
import random
from collections.abc import Awaitable, Callable
from itertools import islice
from time import monotonic

import redis
from access import Access, Ports
from ledger import IN_DOUBT, Event, Failure, Increment, Lookup, Write
from redis_user import DATABASE

from shardkv import AsyncClient, ShardKVError

REDIS_PREFIX = DATABASE + b":"
RECENT_EVENTS = 100
"""How far back a reader looks for a write. If it finds none, as during an outage, it reads its last key again."""


def sources_at(node: str) -> tuple[str, str]:
    """The sources of the lookups at a node."""
    return f"the native port of {node}", f"the Redis port of {node}"


async def run(
    client: AsyncClient,
    access: Access,
    nodes: list[Ports],
    events: list[Event],
    is_paused: asyncio.Event,
    mean_pause: float,
) -> None:
    """Adds a Lookup to the events for each answer. A reader is four times as busy as a user with this mean pause."""

    async def keep_reading(source: str, get: Callable[[bytes], Awaitable[bytes | None]], prefix: bytes = b"") -> None:
        key = REDIS_PREFIX + b"counter"
        while not is_paused.is_set():
            key = _last_written(events, prefix) or key
            began_at = monotonic()
            try:
                events.append(Lookup(key, await get(key), began_at, monotonic(), source))
            except (ShardKVError, redis.RedisError) as error:
                if get == client.get:
                    events.append(Failure(repr(error), began_at, monotonic()))
            await asyncio.sleep(random.uniform(0, mean_pause / 2))

    async def read_at(ports: Ports) -> None:
        native_source, redis_source = sources_at(ports.node)
        connection = access.redis_connection()
        connection.host, connection.port = ports.host, ports.redis

        async def get_by_redis(key: bytes) -> bytes | None:
            await connection.send_command("GET", key.removeprefix(REDIS_PREFIX))
            return await connection.read_response()

        # A node answers a routed Get from its own replica if it believes that it may.
        url = f"shardkv://{ports.host}:{ports.native}?routed=true"
        async with AsyncClient(url, options=access.options()) as routed:
            await asyncio.gather(
                keep_reading(native_source, routed.get), keep_reading(redis_source, get_by_redis, REDIS_PREFIX)
            )
        await connection.disconnect(nowait=True)

    await asyncio.gather(keep_reading("an ordinary client", client.get), *map(read_at, nodes))


def _last_written(events: list[Event], prefix: bytes) -> bytes | None:
    for event in islice(reversed(events), RECENT_EVENTS):
        if isinstance(event, Write | Increment) and event.acknowledged_at != IN_DOUBT and event.key.startswith(prefix):
            return event.key
    return None
