"""The part of the load that goes through the Redis port."""

from __future__ import annotations

import asyncio
import itertools
import random
from time import monotonic
from typing import Any

import redis
import values
import window
from access import Access, Ports
from ledger import IN_DOUBT, Event, Failure, Increment, Write

DATABASE = b"{db0}"
"""The hash tag of the database. It is also one of the banks, so scripts and native transactions share accounts."""
TRANSFER = """
    redis.call('decrby', KEYS[1], ARGV[1])
    redis.call('incrby', KEYS[2], ARGV[1])
    return redis.call('incr', 'transfers')
"""


class RedisUser:
    """One connection to any node, as behind a load balancer. It never retries a command."""

    def __init__(self, number: int, access: Access, accounts: int, session_ttl: int, events: list[Event]) -> None:
        self._events = events
        self._session_ttl = session_ttl
        self._accounts = [b"account:%d" % account for account in range(accounts)]
        self._random = random.Random(number)
        self._value_numbers = itertools.count((number + 1) * 10**12)
        self._connection = access.redis_connection()
        self._is_slow = access.is_slow
        self._node = ""

    async def run(self, is_paused: asyncio.Event, mean_pause: float, nodes: list[Ports]) -> None:
        while not is_paused.is_set():
            began_at = monotonic()
            try:
                # As redis-py's pool does, notice a connection that the server has closed before using it.
                if self._connection.is_connected and await self._connection.can_read():
                    await self._connection.disconnect(nowait=True)
                if not self._connection.is_connected:
                    await self._connect(self._random.choice(nodes))
                await self._random.choice([self._log_in, self._count, self._transfer, self._move_window])()
            except (redis.ConnectionError, redis.TimeoutError):
                # No command was sent. A load balancer would choose another node.
                await self._connection.disconnect(nowait=True)
            except redis.exceptions.TryAgainError as error:
                # The command was not executed.
                self._note_failure(error, began_at)
                await self._connection.disconnect(nowait=True)
            except redis.ResponseError as error:
                # Under a sanitizer even a short script may reach its limit. The ledger expects that it wrote nothing.
                if not (self._is_slow and "exceeded the time limit" in str(error)):
                    raise
                self._note_failure(error, began_at)
            await asyncio.sleep(self._random.uniform(0, 2 * mean_pause))

    async def _connect(self, ports: Ports) -> None:
        self._node = ports.node
        self._connection.host, self._connection.port = ports.host, ports.redis
        await self._connection.connect()

    def _note_failure(self, error: redis.RedisError, began_at: float) -> None:
        self._events.append(Failure(f"Redis at {self._node}: {error}", began_at, monotonic(), self._node))

    async def _log_in(self) -> None:
        number, began_at = next(self._value_numbers), monotonic()
        _, done_at = await self._outcome("SET", b"session:%d" % number, values.value(number), "EX", self._session_ttl)
        self._events.append(Write(b"%s:session:%d" % (DATABASE, number), number, self._session_ttl, began_at, done_at))

    async def _count(self) -> None:
        self._events.append(Increment(DATABASE + b":counter", *await self._outcome("INCR", "counter")))

    async def _transfer(self) -> None:
        command = ["EVAL", TRANSFER, 2, *self._random.sample(self._accounts, 2), self._random.randrange(1, 1000)]
        self._events.append(Increment(DATABASE + b":transfers", *await self._outcome(*command)))

    async def _move_window(self) -> None:
        outcome = await self._outcome("EVAL", window.MOVE, 2, window.KEY, window.COUNTER)
        self._events.append(Increment(DATABASE + b":" + window.COUNTER, *outcome))

    async def _outcome(self, *command: object) -> tuple[Any, float]:
        """The reply to a write and the time of its acknowledgement, or else None and IN_DOUBT."""
        began_at = monotonic()
        try:
            await self._connection.send_command(*command)
            return await self._connection.read_response(), monotonic()
        except (redis.ConnectionError, redis.TimeoutError) as error:
            self._note_failure(error, began_at)
            await self._connection.disconnect(nowait=True)
        except redis.ResponseError as error:
            if not str(error).startswith("INDETERMINATE"):
                raise
            self._note_failure(error, began_at)
        return None, IN_DOUBT
