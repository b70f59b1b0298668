"""Lists keys, a page at a time. The page token is the whole state, so any node can continue."""

from __future__ import annotations

from dataclasses import dataclass
from time import monotonic

from . import arguments, kv_pb2
from .arguments import Duration, Key
from .cluster import check_timeout
from .databases import Database
from .errors import ShardKVError
from .frames import Method
from .operations import seconds_left
from .reads import ReadAtAnyNode
from .retries import retry_wait
from .sessions import Session

PAGE_SECONDS = 1.0
"""A node that lives may take so long for a page before another one is asked too."""
RETRY_SECONDS = 30.0
"""How long a scan that has begun retries a page."""


@dataclass(frozen=True, init=False)
class Item:
    """A key that a scan found."""

    key: bytes
    value: bytes
    """Empty in a scan without values."""
    ttl: float | None
    """The remaining time to live in seconds, or None if the value never expires."""
    version: int
    size: int
    """Of the value, in bytes."""

    def __init__(self, key: bytes, value: bytes, ttl: float | None, version: int, size: int) -> None:
        # The generated method calls `object.__setattr__` for each field, which takes half of a scan's time.
        fields = self.__dict__
        fields["key"], fields["value"], fields["ttl"] = key, value, ttl
        fields["version"], fields["size"] = version, size


class Pages:
    def __init__(
        self, session: Session, database: Database | None, prefix: Key, values: bool, timeout: Duration | None
    ) -> None:
        self._session = session
        self._database = database
        self._timeout = session.options.timeout_of(timeout)
        check_timeout(self._timeout)
        keys_only = not arguments.flag("values", values)
        self._request = kv_pb2.ScanRequest(prefix=arguments.data("prefix", prefix), keys_only=keys_only)
        self._shard = 1
        self.has_more = True

    async def next(self) -> list[Item]:
        """The next page, which may be empty. Raises ShardKVError."""
        end, failures = monotonic() + RETRY_SECONDS, 0
        while True:
            try:
                return await self._read()
            except ShardKVError as error:
                if not self._request.page_token or not error.may_pass or monotonic() >= end:
                    raise
            with await self._session.borrow(self._timeout) as link:
                await link.sleep(retry_wait(None, failures))
            failures += 1

    async def _send(self, request: kv_pb2.ScanRequest, timeout: float) -> kv_pb2.ScanResponse:
        payload, deadline = request.SerializeToString(), monotonic() + timeout
        with await self._session.borrow(timeout) as link:
            link.cluster.budget.deposit()
            route = link.cluster.current_route(self._shard)
            read = ReadAtAnyNode(link, route, Method.SCAN, payload, kv_pb2.ScanResponse, deadline, PAGE_SECONDS)
            return await read.run()

    async def _read(self) -> list[Item]:
        if self._database:
            page = await self._database.call(self._request, self._timeout, self._send)
        else:
            page = await self._send(self._request, self._timeout)
        self._request.page_token, self._shard = page.next_page_token, page.next_shard
        self.has_more = bool(page.next_page_token)
        if self._request.keys_only:
            return [
                Item(each.key, b"", seconds_left(each.ttl_ms_remaining), each.version, each.value_bytes)
                for each in page.items
            ]
        return [
            Item(each.key, value := each.value, seconds_left(each.ttl_ms_remaining), each.version, len(value))
            for each in page.items
        ]
