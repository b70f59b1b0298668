"""What an open client has: what it knows of the cluster, and links for its calls."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Coroutine
from time import monotonic
from typing import Any, Protocol, TypeVar
from weakref import ref

from . import forks
from .cluster import Cluster
from .connection import Waiter
from .errors import ClientClosedError, ShardKVError
from .links import Link
from .loops import CallerLoop
from .map_sources import MapSource
from .options import Options

Result = TypeVar("Result")
STALE_SECONDS = 0.001
"""A blocking link that has rested for longer first reads what has come meanwhile, such as GOAWAY."""
LEAST_WAIT_SECONDS = 0.001
"""uvloop's timers count whole milliseconds."""


class Session(Protocol):
    options: Options

    def link(self) -> Link:
        """For one call, in `with`. Raises ClientClosedError."""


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
    """Is opened and closed in turn, any number of times: in one event loop of one process."""

    def __init__(self, source: MapSource, options: Options) -> None:
        self.options = options
        self._source = source
        self._link: AsyncioLink | None = None
        self._parents: Cluster | None = None
        """In a forked child: what the parent knew."""
        forks.watch(self)

    @property
    def cluster(self) -> Cluster:
        """For a look from any thread."""
        return self._open_link().cluster

    def link(self) -> Link:
        link = self._open_link()
        if link.event_loop is not asyncio.get_running_loop():
            raise ClientClosedError("the client was opened in another event loop: open one client in each event loop")
        return link

    async def open(self) -> None:
        """Raises ShardKVError if there is no map."""
        if self._link and not self._link.event_loop.is_closed():
            raise ClientClosedError("the client is open already: close it first, or open another one")
        self.close()
        cluster = self._parents.for_child() if self._parents else Cluster(self.options)
        self._link = link = AsyncioLink(cluster, self._source)
        try:
            if not cluster.has_map:
                await self._source.start(link)
        except BaseException:
            if self._link is link:
                self.close()
            raise

    def close(self) -> None:
        """Fails what is under way."""
        if link := self._link:
            if not link.event_loop.is_closed():
                self.link()
            self._link, link.cluster.is_closed = None, True
            link.close()

    def after_fork(self) -> None:
        """In a forked child nothing is open. What is opened there begins with the parent's map."""
        if self._link:
            forks.keep(self._link)
            self._link.connections.leave_to_parent()
            self._parents, self._link = self._link.cluster, None

    def _open_link(self) -> AsyncioLink:
        if self._link is None:
            raise ClientClosedError("the client is closed, or was not opened: use it in `async with`")
        return self._link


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
    """Lends a link to each call, so there are as many links as calls have run at once.

    It takes no lock: a signal's handler or a finalizer may make a call in the middle of another one.
    """

    def __init__(self, source: MapSource, options: Options) -> None:
        self.options = options
        self._source = source
        self._cluster = Cluster(options)
        self._idle: list[BlockingLink] = []
        self._links: set[ref[BlockingLink]] = set()
        forks.watch(self)

    def __del__(self) -> None:
        self.close()

    def open(self) -> None:
        """Raises ShardKVError if there is no map."""
        try:
            with self.link() as link:
                finish(self._source.start(link))
        except BaseException:
            self.close()
            raise

    def link(self) -> Link:
        if self._cluster.is_closed:
            raise ClientClosedError
        try:
            return self._idle.pop()
        except IndexError:
            link = BlockingLink(self._cluster, self._source, self._idle)
            self._links.add(ref(link, self._links.discard))
            return link

    def close(self) -> None:
        """A link that is in use closes itself at its next look."""
        self._cluster.is_closed = True
        close_all(self._idle)

    def after_fork(self) -> None:
        """The child draws new call ids. If a signal's handler forked amid a call, that link never comes back."""
        for known in list(self._links):
            if link := known():
                forks.keep(link)
                link.connections.leave_to_parent()
        self._idle, self._links = [], set()
        if not self._cluster.is_closed:
            self._cluster = self._cluster.for_child()


def close_all(idle: list[BlockingLink]) -> None:
    with contextlib.suppress(IndexError):
        while True:
            idle.pop().close()


def finish(call: Coroutine[Any, Any, Result]) -> Result:
    """Runs a call of a blocking session, which never suspends."""
    try:
        call.send(None)
    except StopIteration as done:
        return done.value  # type: ignore[no-any-return]
    raise AssertionError("a blocking call was suspended")
