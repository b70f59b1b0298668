"""What an open client has: what it knows of the cluster, and links for its calls."""

from __future__ import annotations

import asyncio
import contextlib
import sys
from collections.abc import Coroutine
from time import monotonic
from typing import Any, Protocol, TypeVar
from weakref import ref

from . import forks
from .cluster import Cluster, check_timeout
from .connection import Waiter
from .errors import ClientClosedError, ShardKVError
from .links import Link
from .loops import CallerLoop
from .map_sources import MapSource
from .options import Options
from .shared_link import SharedLink, suspend

Result = TypeVar("Result")
STALE_SECONDS = 0.001
"""A blocking link that has rested for longer first reads what has come meanwhile, such as GOAWAY."""
LEAST_WAIT_SECONDS = 0.001
"""uvloop's timers count whole milliseconds."""
PRIVATE_LINKS = 8
"""So many blocking calls at once run in their callers' threads. Further calls share one link."""


class Session(Protocol):
    options: Options

    async def borrow(self, timeout: float) -> Link:
        """A link for one call, in `with`. Waits up to `timeout` seconds for the first map. Raises ShardKVError."""


class AsyncioLink(Link):
    """Serves all tasks of an event loop."""

    def __init__(self, cluster: Cluster, source: MapSource) -> None:
        self.event_loop = asyncio.get_running_loop()
        super().__init__(self.event_loop, cluster, source.look)

    def __exit__(self, *_: object) -> None:
        pass

    async def wait(self, waiter: Waiter, until: float) -> None:
        if waiter.due <= 0:
            return
        over: asyncio.Future[None] = self.event_loop.create_future()

        def wake() -> None:
            if not over.done():
                over.set_result(None)

        waiter.wake = wake
        timer = self.event_loop.call_later(max(until - monotonic(), LEAST_WAIT_SECONDS), wake)
        self._waiters.add(waiter)
        try:
            await over
        finally:
            self._waiters.discard(waiter)
            timer.cancel()
            waiter.wake = None


class AsyncioSession:
    """Has one link, in the event loop that uses it. After a fork, or when that loop is closed, it makes a new one."""

    def __init__(self, source: MapSource, options: Options) -> None:
        self.options = options
        self.cluster = Cluster(options)
        self._source = source
        self._link: AsyncioLink | None = None
        source.prepare(self.cluster)
        forks.watch(self)

    def link(self) -> Link:
        """Raises ClientClosedError."""
        if self._link and self._link.event_loop is asyncio.get_running_loop():
            return self._link
        if self.cluster.is_closed:
            raise ClientClosedError
        if self._link:
            self.close()
            self.cluster = self.cluster.successor()
        self._link = AsyncioLink(self.cluster, self._source)
        return self._link

    async def borrow(self, timeout: float) -> Link:
        link = self.link()
        if not link.cluster.has_map:
            check_timeout(timeout)
            await link.await_map(self._source.fetch, monotonic() + timeout)
        return link

    def open(self) -> None:
        """A closed session begins again, as that of a new client."""
        if self._link and not self._link.event_loop.is_closed():
            raise ClientClosedError("the client is open already: close it first, or open another one")
        if self.cluster.is_closed:
            cluster = Cluster(self.options, self.cluster.credentials)
            self._source.prepare(cluster)
            self.cluster = cluster
        self.link()

    def close(self) -> None:
        """Fails all pending requests."""
        link = self._link
        if link and not link.event_loop.is_closed() and link.event_loop is not asyncio.get_running_loop():
            raise ClientClosedError("the client is in use in another event loop: make one client for each event loop")
        self._link, self.cluster.is_closed = None, True
        if link:
            link.close()

    def after_fork(self) -> None:
        if self._link:
            self._link.leave_to_parent()
            self.cluster, self._link = self.cluster.successor(), None


class BlockingLink(Link):
    """Serves one call at a time, in the caller's thread. Between calls it rests in the list `idle`."""

    def __init__(self, cluster: Cluster, source: MapSource, idle: list[BlockingLink]) -> None:
        self._own_loop = CallerLoop()
        self._idle = idle
        super().__init__(self._own_loop, cluster, source.look)

    def __enter__(self) -> Link:
        if monotonic() - self._own_loop.polled_at > STALE_SECONDS:
            try:
                self._own_loop.poll(0)
            except BaseException:
                self.close()
                raise
        return self

    def __exit__(self, kind: type[BaseException] | None, error: BaseException | None, _: object) -> None:
        if error is not None and not isinstance(error, ShardKVError):
            self.close()  # a signal's handler may have raised it anywhere, also in the middle of a frame
            return
        self._own_loop.run_soon()
        self._idle.append(self)
        if self.cluster.is_closed:
            close_all(self._idle)

    async def wait(self, waiter: Waiter, until: float) -> None:
        loop = self._own_loop
        self._waiters.add(waiter)
        loop.run_soon()
        while waiter.due > 0:
            loop.poll(until)
            loop.run_soon()
            if loop.polled_at >= until:
                break
        self._waiters.discard(waiter)


class BlockingSession:
    """Lends a link to each call: one of its own while there are few calls, and else the shared one.

    It takes no lock: a signal's handler or a finalizer may make a call in the middle of another one.
    """

    def __init__(self, source: MapSource, cluster: Cluster) -> None:
        self.options = cluster.options
        self._source = source
        self._cluster = cluster
        self._idle: list[BlockingLink] = []
        self._links: set[ref[BlockingLink]] = set()
        self._shared: dict[Cluster, SharedLink] = {}
        """At most one. `setdefault` decides a race to make it."""
        source.prepare(cluster)
        forks.watch(self)

    def __del__(self) -> None:
        self.close()

    async def borrow(self, timeout: float) -> Link:
        if not self._cluster.has_map:
            check_timeout(timeout)
            deadline = monotonic() + timeout
            with await suspend(self) as link:
                await link.await_map(self._source.fetch, deadline)
        return await suspend(self)  # type: ignore[no-any-return]

    def choose_link(self) -> BlockingLink | SharedLink:
        """Raises ClientClosedError."""
        if self._cluster.is_closed:
            raise ClientClosedError
        try:
            return self._idle.pop()
        except IndexError:
            pass
        busy = sum(not each.connections.is_closed for known in list(self._links) if (each := known()))
        if busy >= PRIVATE_LINKS and not sys.is_finalizing() and (shared := self._shared_link()).takes_calls:
            return shared
        link = BlockingLink(self._cluster, self._source, self._idle)
        self._links.add(ref(link, self._links.discard))
        return link

    def _shared_link(self) -> SharedLink:
        if self._cluster not in self._shared:
            link = SharedLink(self._cluster, self._source.look)
            if self._shared.setdefault(self._cluster, link) is link:
                link.start_thread()
            else:
                link.end()
        return self._shared[self._cluster]

    def close(self) -> None:
        """A link that is in use closes itself at its next look."""
        self._cluster.is_closed = True
        close_all(self._idle)

    def after_fork(self) -> None:
        """The child draws new call ids. If a signal's handler forked amid a call, that link never comes back."""
        for link in (*(known() for known in list(self._links)), *self._shared.values()):
            if link:
                link.leave_to_parent()
        self._idle, self._links, self._shared = [], set(), {}
        if not self._cluster.is_closed:
            self._cluster = self._cluster.successor()


def close_all(idle: list[BlockingLink]) -> None:
    with contextlib.suppress(IndexError):
        while True:
            idle.pop().close()


def finish(call: Coroutine[Any, Any, Result]) -> Result:
    """Runs a call of a blocking session. In this thread it suspends only to ask its session for a link."""
    try:
        session = call.send(None)
        while True:
            try:
                link = session.choose_link()
            except ClientClosedError as error:
                session = call.throw(error)
                continue
            if type(link) is SharedLink:
                return link.run(call)
            session = call.send(link)
    except StopIteration as done:
        return done.value  # type: ignore[no-any-return]
