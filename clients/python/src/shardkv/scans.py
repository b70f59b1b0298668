"""Lists keys, a page at a time. The page token is the whole state, so any node can go on."""

from __future__ import annotations

from dataclasses import dataclass
from time import monotonic

from . import arguments, kv_pb2
from .arguments import Duration, Key
from .cluster import check_timeout
from .frames import Method
from .operations import seconds_left
from .reads import ReadAtAnyNode
from .sessions import Session

PAGE_SECONDS = 1.0
"""A node that lives may take so long for a page before another one is asked too."""


@dataclass(frozen=True)
class Item:
    """A key that a scan found."""

    key: bytes
    value: bytes
    """Empty in a scan without values."""
    ttl: float | None
    """Seconds left to live; None = never expires."""
    version: int
    size: int
    """Of the value, in bytes."""


class Pages:
    def __init__(self, session: Session, prefix: Key, values: bool, timeout: Duration | None) -> None:
        self._session = session
        self._timeout = session.options.timeout_of(timeout)
        check_timeout(self._timeout)
        keys_only = not arguments.flag("values", values)
        self._request = kv_pb2.ScanRequest(prefix=arguments.data("prefix", prefix), keys_only=keys_only)
        self._shard = 1
        self.has_more = True

    async def next(self) -> list[Item]:
        """The next page, which may be empty. Raises ShardKVError."""
        request, deadline = self._request.SerializeToString(), monotonic() + self._timeout
        with self._session.link() as link:
            link.cluster.budget.deposit()
            route = link.cluster.routing.route(self._shard)
            read = ReadAtAnyNode(link, route, Method.SCAN, request, kv_pb2.ScanResponse, deadline, PAGE_SECONDS)
            page = await read.run()
        self._request.page_token, self._shard = page.next_page_token, page.next_shard
        self.has_more = bool(page.next_page_token)
        return [
            Item(
                each.key,
                each.value,
                seconds_left(each.ttl_ms_remaining),
                each.version,
                each.value_bytes or len(each.value),
            )
            for each in page.items
        ]
