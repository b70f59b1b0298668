"""What the client needs of an event loop, and a small loop that runs in the thread of a blocking call."""

from __future__ import annotations

import heapq
import itertools
import select
import time
from collections.abc import Callable
from time import monotonic
from typing import Protocol

Callback = Callable[[], object]
_READ, _WRITE = 1, 4
"""POLLIN and POLLOUT. Each other event is an error, which concerns the reader and the writer."""


class Timer(Protocol):
    def cancel(self) -> None: ...


class Loop(Protocol):
    """These methods of asyncio's event loops."""

    def call_soon(self, callback: Callback, /) -> object: ...

    def call_later(self, seconds: float, callback: Callback, /) -> Timer: ...

    def add_reader(self, descriptor: int, callback: Callback, /) -> None: ...

    def add_writer(self, descriptor: int, callback: Callback, /) -> None: ...

    def remove_reader(self, descriptor: int, /) -> object: ...

    def remove_writer(self, descriptor: int, /) -> object: ...


class _Timer:
    def __init__(self, callback: Callback) -> None:
        self.callback: Callback | None = callback

    def cancel(self) -> None:
        self.callback = None


class _Select:
    """Stands in for `select.poll`, which Windows and eventlet lack."""

    def __init__(self) -> None:
        self._events: dict[int, int] = {}
        self.register, self.unregister = self._events.__setitem__, self._events.__delitem__

    def poll(self, milliseconds: float) -> list[tuple[int, int]]:
        if not self._events:
            time.sleep(milliseconds / 1000)  # looked up now: eventlet may have patched it
            return []
        readers, writers = (
            [each for each, events in self._events.items() if events & kind] for kind in (_READ, _WRITE)
        )
        readable, writable, failed = select.select(readers, writers, writers, milliseconds / 1000)
        return [*((each, _READ) for each in readable), *((each, _WRITE) for each in {*writable, *failed})]


class CallerLoop:
    """Runs only while a call waits in it. The kernel keeps no state of it, so a forked child disturbs no parent."""

    def __init__(self) -> None:
        self._poll = select.poll() if hasattr(select, "poll") else _Select()
        self._readers: dict[int, Callback] = {}
        self._writers: dict[int, Callback] = {}
        self._soon: list[Callback] = []
        self._timers: list[tuple[float, int, _Timer]] = []
        self._order = itertools.count()
        self.polled_at = 0.0

    def call_soon(self, callback: Callback, /) -> None:
        self._soon.append(callback)

    def call_later(self, seconds: float, callback: Callback, /) -> Timer:
        timer = _Timer(callback)
        heapq.heappush(self._timers, (monotonic() + seconds, next(self._order), timer))
        return timer

    def add_reader(self, descriptor: int, callback: Callback, /) -> None:
        self._readers[descriptor] = callback
        self._register(descriptor)

    def add_writer(self, descriptor: int, callback: Callback, /) -> None:
        self._writers[descriptor] = callback
        self._register(descriptor)

    def remove_reader(self, descriptor: int, /) -> None:
        if self._readers.pop(descriptor, None):
            self._register(descriptor)

    def remove_writer(self, descriptor: int, /) -> None:
        if self._writers.pop(descriptor, None):
            self._register(descriptor)

    def run_soon(self) -> None:
        """Runs what `call_soon` was given."""
        while self._soon:
            self._soon.pop(0)()

    def poll(self, until: float) -> None:
        """Waits for a socket, a timer or the time `until`. Sockets come first: a timer must see what has arrived."""
        timers = self._timers
        if timers and timers[0][0] < until:
            until = timers[0][0]
        seconds = until - monotonic()
        for descriptor, events in self._poll.poll(seconds * 1000 if seconds > 0 else 0):
            if events != _WRITE and descriptor in self._readers:
                self._readers[descriptor]()
            if events != _READ and descriptor in self._writers:
                self._writers[descriptor]()
        self.polled_at = now = monotonic()
        while timers and timers[0][0] <= now:
            if callback := heapq.heappop(timers)[2].callback:
                callback()

    def _register(self, descriptor: int) -> None:
        if events := (descriptor in self._readers) * _READ | (descriptor in self._writers) * _WRITE:
            self._poll.register(descriptor, events)
        else:
            self._poll.unregister(descriptor)
