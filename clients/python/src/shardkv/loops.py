"""What the client needs of an event loop, and a small loop that runs in the thread of a blocking call."""

from __future__ import annotations

import heapq
import itertools
import selectors
from collections.abc import Callable
from selectors import EVENT_READ, EVENT_WRITE
from time import monotonic
from typing import Protocol

Callback = Callable[[], object]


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


class CallerLoop:
    """Runs only while a call waits in it. The kernel keeps no state of it, so a forked child disturbs no parent."""

    def __init__(self) -> None:
        self._selector = getattr(selectors, "PollSelector", selectors.SelectSelector)()
        self._callbacks: dict[int, dict[int, Callback]] = {}
        """By descriptor and event."""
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
        self._change(descriptor, EVENT_READ, callback)

    def add_writer(self, descriptor: int, callback: Callback, /) -> None:
        self._change(descriptor, EVENT_WRITE, callback)

    def remove_reader(self, descriptor: int, /) -> None:
        self._change(descriptor, EVENT_READ, None)

    def remove_writer(self, descriptor: int, /) -> None:
        self._change(descriptor, EVENT_WRITE, None)

    def run_soon(self) -> None:
        """Runs what `call_soon` was given."""
        while self._soon:
            self._soon.pop(0)()

    def poll(self, until: float) -> None:
        """Waits for a socket, a timer or the time `until`. Sockets come first: a timer must see what has arrived."""
        timers = self._timers
        if timers and timers[0][0] < until:
            until = timers[0][0]
        for key, events in self._selector.select(until - monotonic()):
            callbacks = key.data
            if events & EVENT_READ and EVENT_READ in callbacks:
                callbacks[EVENT_READ]()
            if events & EVENT_WRITE and EVENT_WRITE in callbacks:
                callbacks[EVENT_WRITE]()
        self.polled_at = now = monotonic()
        while timers and timers[0][0] <= now:
            if callback := heapq.heappop(timers)[2].callback:
                callback()

    def _change(self, descriptor: int, event: int, callback: Callback | None) -> None:
        callbacks = self._callbacks.pop(descriptor, {})
        if callbacks:
            self._selector.unregister(descriptor)
        callbacks.pop(event, None)
        if callback:
            callbacks[event] = callback
        if callbacks:
            self._callbacks[descriptor] = callbacks
            self._selector.register(descriptor, sum(callbacks), callbacks)
