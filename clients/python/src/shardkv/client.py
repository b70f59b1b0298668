"""The asyncio client."""

from __future__ import annotations

import os
from collections.abc import AsyncIterator, Callable, Sequence
from typing import Self

from .arguments import OMITTED, Duration, Key, Omitted, Value
from .calls import Calls, checked
from .locks import DEFAULT_TTL_SECONDS, AsyncLock
from .map_sources import map_source
from .options import Options
from .scans import Item, Pages
from .sessions import AsyncioSession
from .shard_map import ShardMap
from .watches import AsyncWatch


class AsyncClient(Calls):
    """Calls a cluster. It serves any number of tasks, in one event loop at a time. Close it, or use `async with`.

    The calls are those of `Client`.
    """

    _session: AsyncioSession

    def __init__(
        self,
        cluster: str | os.PathLike[str] | None = None,
        *,
        nodes: Sequence[str] = (),
        database: int | None = None,
        options: Options | None = None,
    ) -> None:
        """Takes the arguments of `Client`, and connects nowhere yet."""
        super().__init__(AsyncioSession(map_source(cluster, nodes), checked(options)), database)

    async def __aenter__(self) -> Self:
        self._session.open()
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.close()

    async def close(self) -> None:
        """Fails the calls in flight and closes the connections."""
        self._session.close()

    @property
    def shard_map(self) -> ShardMap:
        """The map in force. With a URL, it raises FAILED_PRECONDITION before `connect` or the first call."""
        return self._session.cluster.routing.map

    async def scan(
        self, prefix: Key = b"", *, values: bool = True, timeout: Duration | None = None
    ) -> AsyncIterator[Item]:
        """As `Client.scan`: `async for item in client.scan("user:")`."""
        pages = Pages(self._session, self._database, prefix, values, timeout)
        while pages.has_more:
            for item in await pages.next():
                yield item

    async def watch(
        self,
        key: Key,
        *,
        prefix: bool = False,
        existing: bool = False,
        after: int | Omitted = OMITTED,
        timeout: Duration | None = None,
    ) -> AsyncWatch:
        """As `Client.watch`: `async for change in await client.watch("leader")`."""
        return await AsyncWatch(self._session, self._database, key, prefix, existing, after, timeout).begin()

    def lock(
        self,
        key: Key,
        *,
        ttl: Duration = DEFAULT_TTL_SECONDS,
        wait: Duration | None = None,
        owner: Value | None = None,
        on_lost: Callable[[], object] | None = None,
    ) -> AsyncLock:
        """As `Client.lock`: `async with client.lock("report") as lock`."""
        return AsyncLock(self._session, self._database, key, ttl, wait, owner, on_lost)
