"""When a read asks a second replica, because the first is slow. No I/O."""

from __future__ import annotations

import math


class Hedging:
    """A read is hedged after a least delay, or after twice the usual latency if that is longer. Times are in seconds.

    The usual latency falls at once, but at most doubles with each round trip. So it follows the distance to the nodes,
    and ignores the reads that wait for a failover.
    """

    def __init__(self, least_delay: float | None) -> None:
        self._least_delay = least_delay or math.inf
        self._raised_at = -math.inf
        self.delay = self._least_delay
        """How long a read waits for one replica alone. It is infinite if reads are not hedged."""

    def observe(self, began: float, ended: float) -> None:
        """Takes the monotonic times of a request that was answered. A whole read would include its hedge's delay."""
        delay = 2 * (ended - began)
        if delay <= self._least_delay:
            self.delay = self._least_delay
        elif delay <= self.delay:
            self.delay = delay
        elif began >= self._raised_at:
            self.delay = min(delay, 2 * self.delay)
            self._raised_at = ended
