"""Starts threads after a short delay, so that those which are not needed for long cost nothing."""

from __future__ import annotations

import threading
import time
from collections.abc import Callable

from . import forks

DELAY_SECONDS = 0.1


class LateThreads:
    """One timer starts all threads that are pending when it fires. Like the rest of the client, it takes no lock."""

    def __init__(self, name: str) -> None:
        self._name = name
        self._pending: set[Callable[[], None]] = set()
        self._fires_at = 0.0
        """A timer fires at this time or later."""
        forks.watch(self)

    def start(self, work: Callable[[], None], needed_at: float) -> None:
        """Runs `work` in a daemon thread, which starts well before the time `needed_at` of `time.monotonic`."""
        if needed_at < time.monotonic() + 2 * DELAY_SECONDS:
            self._start_now(work)
            return
        self._pending.add(work)
        now = time.monotonic()
        if now >= self._fires_at:
            self._start_now(self._run_timer)
            self._fires_at = now + DELAY_SECONDS

    def cancel(self, work: Callable[[], None]) -> None:
        """Does nothing if the thread has started."""
        self._pending.discard(work)

    def after_fork(self) -> None:
        self._pending.clear()
        self._fires_at = 0.0

    def _start_now(self, work: Callable[[], None]) -> None:
        threading.Thread(target=work, name=self._name, daemon=True).start()

    def _run_timer(self) -> None:
        # gevent's sleep may end early.
        end = time.monotonic() + DELAY_SECONDS
        while (left := end - time.monotonic()) > 0:
            time.sleep(left)
        for work in self._pending.copy():
            try:
                self._pending.remove(work)
            except KeyError:
                continue
            while not self._try_to_start(work):
                time.sleep(DELAY_SECONDS)

    def _try_to_start(self, work: Callable[[], None]) -> bool:
        try:
            self._start_now(work)
        except RuntimeError:  # the process is at its limit of threads
            return False
        return True
