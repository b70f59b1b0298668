"""Follows the changes of keys. The cursor is the whole state, so any node can continue."""

from __future__ import annotations

import logging
import math
import random
from collections import deque
from collections.abc import AsyncIterator, Iterator
from dataclasses import dataclass
from time import monotonic
from typing import Self

from . import arguments, kv_pb2
from .arguments import OMITTED, Duration, Key, Omitted
from .cluster import check_timeout
from .databases import Database
from .errors import BeginAgainError, ShardKVError
from .frames import Method
from .operations import seconds_left
from .reads import ReadAtAnyNode
from .retries import retry_wait
from .sessions import Session, finish

logger = logging.getLogger("shardkv")
LONGEST_HOLD_SECONDS = 20.0


@dataclass(frozen=True)
class Change:
    """A committed write, delete or expiry of a key."""

    key: bytes
    value: bytes | None
    """The new value, or None if the key was deleted or has expired."""
    ttl: float | None
    """The remaining time to live in seconds, or None if the value never expires."""
    version: int


class _Watch:
    """Has a request at a server only while its caller waits, so it needs no closing."""

    def __init__(
        self,
        session: Session,
        database: Database | None,
        key: Key,
        prefix: bool,
        existing: bool,
        after: int | Omitted,
        timeout: Duration | None,
    ) -> None:
        self._session = session
        self._database = database
        self._timeout = session.options.timeout_of(timeout)
        self._request = kv_pb2.WatchRequest(
            key=arguments.data("prefix", key) if arguments.flag("prefix", prefix) else arguments.key(key),
            is_prefix=prefix,
            with_existing=arguments.flag("existing", existing),
            after=0 if after is OMITTED else arguments.version("after", after),
        )
        self._changes: deque[Change] = deque()
        self._has_missed_deletes = False
        self._is_existing_complete = False
        self._random_shard = random.getrandbits(32)
        """Spreads the watchers of prefixes over the nodes."""

    async def begin(self) -> Self:
        """Fixes the moment from which changes count."""
        check_timeout(self._timeout)
        await self._ask(0.0)
        return self

    async def _next(self, timeout: Duration | None, ends_with_existing: bool = False) -> Change | None:
        end = math.inf if timeout is None else monotonic() + arguments.seconds("timeout", timeout)
        failures = 0
        while not self._changes and not self._has_missed_deletes:
            if ends_with_existing and self._is_existing_complete:
                break
            try:
                await self._ask(min(end - monotonic(), LONGEST_HOLD_SECONDS))
                failures = 0
            except ShardKVError as error:
                if not error.may_pass or monotonic() >= end:
                    raise
                if not failures:
                    logger.warning("retrying the watch of %r: %s", self._request.key, error)
                with await self._session.borrow(self._timeout) as link:
                    await link.sleep(retry_wait(None, failures) + min(0.05 * failures, 1.0))
                failures += 1
                continue
            if monotonic() >= end:
                break
        if self._has_missed_deletes:
            self._has_missed_deletes = False
            raise BeginAgainError
        return self._changes.popleft() if self._changes else None

    async def _send(self, request: kv_pb2.WatchRequest, seconds: float) -> kv_pb2.WatchResponse:
        """A server may hold the request for as long as `seconds` exceeds the watch's timeout."""
        request.wait_ms = max(1, math.ceil(round((seconds - self._timeout) * 1000, 3)))
        hold = request.wait_ms / 1000
        payload, deadline = request.SerializeToString(), monotonic() + seconds
        with await self._session.borrow(self._timeout) as link:
            shard_map = link.cluster.routing.map
            shard = (
                self._random_shard % shard_map.num_shards + 1 if request.is_prefix else shard_map.shard_of(request.key)
            )
            link.cluster.budget.deposit()
            read = ReadAtAnyNode(
                link, link.cluster.current_route(shard), Method.WATCH, payload, kv_pb2.WatchResponse, deadline, hold
            )
            return await read.run()

    async def _ask(self, hold: float) -> None:
        request, seconds = self._request, max(0.0, hold) + self._timeout
        if self._database:
            response = await self._database.call(request, seconds, self._send)
        else:
            response = await self._send(request, seconds)
        self._is_existing_complete = response.existing_complete
        if response.begin_again:
            request.cursor, request.after, request.with_existing = b"", 0, True
            self._has_missed_deletes = True
            return
        request.cursor = response.cursor
        self._changes += (
            Change(each.key, None if each.deleted else each.value, seconds_left(each.ttl_ms_remaining), each.version)
            for each in response.changes
        )


class Watch(_Watch):
    """An endless iterator of changes, for one thread at a time. It waits for a cluster that cannot be reached.

    It raises BeginAgainError, and ShardKVError if waiting cannot help, as when the client is closed.
    """

    def __iter__(self) -> Self:
        return self

    def __next__(self) -> Change:
        change = self.next()
        assert change
        return change

    def next(self, timeout: Duration | None = None) -> Change | None:
        """The next change, or None if there was none in time. Raises ShardKVError if no node could tell that."""
        return finish(self._next(timeout))

    def existing(self) -> Iterator[Change]:
        """The changes until all values that `existing=True` asked for have been reported. The watch then continues."""
        while change := finish(self._next(None, ends_with_existing=True)):
            yield change


class AsyncWatch(_Watch):
    """An endless iterator of changes, for one task at a time. It waits for a cluster that cannot be reached.

    It raises BeginAgainError, and ShardKVError if waiting cannot help. A cancelled wait loses no change.
    """

    def __aiter__(self) -> Self:
        return self

    async def __anext__(self) -> Change:
        change = await self.next()
        assert change
        return change

    async def next(self, timeout: Duration | None = None) -> Change | None:
        """The next change, or None if there was none in time. Raises ShardKVError if no node could tell that."""
        return await self._next(timeout)

    async def existing(self) -> AsyncIterator[Change]:
        """The changes until all values that `existing=True` asked for have been reported. The watch then continues."""
        while change := await self._next(None, ends_with_existing=True):
            yield change
