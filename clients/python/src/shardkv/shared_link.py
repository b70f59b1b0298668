"""The link for the blocking calls that find no link of their own, as when callers pile up in a failover."""

from __future__ import annotations

import _thread
import contextlib
import socket
import types
from asyncio import CancelledError
from collections import deque
from collections.abc import Callable, Coroutine, Generator
from time import monotonic
from typing import Any, TypeVar

from .cluster import Cluster
from .connection import Waiter
from .errors import ClientClosedError
from .links import Link
from .liveness import LOOK_SECONDS
from .loops import Callback, CallerLoop

Result = TypeVar("Result")


@types.coroutine
def suspend(request: object) -> Generator[object, Any, Any]:
    """Yields to whatever runs the coroutine, and returns its reply."""
    return (yield request)


class _Task:
    """A call that a caller has handed over."""

    def __init__(self, call: Coroutine[Any, Any, Any]) -> None:
        self.call = call
        self.ending: BaseException | None = None
        """What the coroutine raised; StopIteration has its result."""
        self.waiter: Waiter | None = None
        self.is_cancelled = False
        self.running = _thread.allocate_lock()
        self.running.acquire()

    def cancel(self) -> None:
        self.is_cancelled = True
        if self.waiter:
            self.waiter.end()


class SharedLink(Link):
    """Runs any number of calls in one thread, over one connection to each node. It ends when the client is closed.

    Callers only append to its inbox. It is no asyncio loop, because under gevent all greenlets would see that running.
    """

    def __init__(self, cluster: Cluster, look_at_map: Callable[[Link], None]) -> None:
        self._own_loop = CallerLoop()
        super().__init__(self._own_loop, cluster, look_at_map)
        self._inbox: deque[Callback] = deque()
        self._wake_reader, self._wake_writer = socket.socketpair()
        self._wake_writer.setblocking(False)
        self._own_loop.add_reader(self._wake_reader.fileno(), lambda: self._wake_reader.recv(4096))
        self._thread: int | None = None
        self._has_ended = self._is_parents = False

    def __exit__(self, *_: object) -> None:
        pass

    @property
    def takes_calls(self) -> bool:
        """False in the link's own thread, where a finalizer or a log handler may make a call."""
        return not self._has_ended and self._thread != _thread.get_ident()

    def start_thread(self) -> None:
        try:
            _thread.start_new_thread(self._serve, ())
        except RuntimeError:  # the process has too many threads, or is exiting
            self.end()

    def end(self) -> None:
        """Fails all calls. Only for the link's thread, or for a link without one."""
        self.close()
        self._own_loop.run_soon()
        self._has_ended = True
        self._read_inbox()
        self._wake_reader.close()
        self._wake_writer.close()

    def leave_to_parent(self) -> None:
        """Under gevent the thread is a greenlet, which survives a fork."""
        super().leave_to_parent()
        self._is_parents = True

    def run(self, call: Coroutine[Any, Any, Result]) -> Result:
        """Takes over a call that has asked for a link, and blocks until it ends. An interrupt cancels it."""
        task = _Task(call)
        self._post(lambda: self._resume(task))
        try:
            task.running.acquire()
        except BaseException:
            if task.ending is None:
                self._post(task.cancel)
                task.running.acquire()
            raise
        if isinstance(task.ending, StopIteration):
            return task.ending.value  # type: ignore[no-any-return]
        assert task.ending
        raise task.ending

    async def wait(self, waiter: Waiter, until: float) -> None:
        if waiter.due <= 0:
            return
        timer = self.loop.call_later(until - monotonic(), lambda: waiter.wake and waiter.wake())
        self._waiters.add(waiter)
        try:
            await suspend(waiter)
        finally:
            self._waiters.discard(waiter)
            timer.cancel()

    def _post(self, callback: Callback) -> None:
        self._inbox.append(callback)
        with contextlib.suppress(OSError):  # the thread has been woken already, or has ended
            self._wake_writer.send(b"\0")
        if self._has_ended:
            self._read_inbox()

    def _read_inbox(self) -> None:
        with contextlib.suppress(IndexError):
            while True:
                self._inbox.popleft()()

    def _serve(self) -> None:
        self._thread = _thread.get_ident()
        try:
            while not self.cluster.is_closed and not self._is_parents:
                self._read_inbox()
                self._own_loop.run_soon()
                self._own_loop.poll(monotonic() + LOOK_SECONDS)
        finally:
            if not self._is_parents:
                self.end()

    def _resume(self, task: _Task) -> None:
        """Runs a call until it waits. Whenever it asks for a link, it gets this one."""
        is_woken, task.waiter = task.waiter is not None, None
        try:
            while True:
                if task.is_cancelled:
                    task.is_cancelled = False
                    request = task.call.throw(CancelledError())
                elif self.connections.is_closed and not is_woken:
                    request = task.call.throw(ClientClosedError("the client was closed"))
                else:
                    request = task.call.send(self)
                if isinstance(request, Waiter) and not self.connections.is_closed:
                    break
                is_woken = False
        except BaseException as ending:
            task.ending = ending
            task.running.release()
            return

        def wake() -> None:
            request.wake = None
            self.loop.call_soon(lambda: self._resume(task))

        task.waiter, request.wake = request, wake
