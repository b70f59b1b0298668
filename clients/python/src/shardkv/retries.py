"""What keeps retries from making an overload worse: jittered waits and one budget for all calls."""

from __future__ import annotations

import random
import time
from collections.abc import Callable

from .replica_errors import ReplicaError

FIRST_WAIT = 0.010
DOUBLINGS = 4
MAX_HINTED_WAIT = 0.100
"""The most seconds that the backoff after a server's hint adds to the pause of a failover."""


def retry_wait(
    error: ReplicaError | None, attempt: int, uniform: Callable[[float, float], float] = random.uniform
) -> float:
    """Returns an exponential backoff in seconds, whose limit doubles from 10 ms. `attempt` counts from 0.

    Without a hint from the server, it has full jitter and a limit of 160 ms. With a hint, it is in the upper half of a
    limit of 100 ms, and no shorter than the hint plus up to 25% of jitter.
    """
    limit: float = FIRST_WAIT * 2 ** min(attempt, DOUBLINGS)
    if error and error.retry_after_ms:
        return max(error.retry_after_ms / 1000 * uniform(1, 1.25), min(limit, MAX_HINTED_WAIT) * uniform(0.5, 1))
    return uniform(0, limit)


class RetryBudget:
    """At most a share of all requests, and a minimum a second, may be retries and hedges.

    Two buckets: each request puts `ratio` of a token in the first, time fills the second.
    """

    MAX_EARNED = 100.0

    def __init__(
        self, ratio: float = 0.1, floor_per_second: float = 10.0, monotonic: Callable[[], float] = time.monotonic
    ) -> None:
        self._ratio = ratio
        self._floor_per_second = floor_per_second
        self._monotonic = monotonic
        self._earned = 0.0
        self._floor = floor_per_second
        self._filled_at = monotonic()

    def deposit(self) -> None:
        """A request was made."""
        if self._earned < self.MAX_EARNED:
            self._earned = min(self._earned + self._ratio, self.MAX_EARNED)

    def withdraw(self, *, is_hedge: bool = False) -> bool:
        """Whether one more retry may be made. Hedges leave half of the second bucket, as no call fails without one."""
        now = self._monotonic()
        self._floor = min(self._floor + (now - self._filled_at) * self._floor_per_second, self._floor_per_second)
        self._filled_at = now
        if self._earned >= 1:
            self._earned -= 1
        elif self._floor >= 1 + (self._floor_per_second / 2 if is_hedge else 0):
            self._floor -= 1
        else:
            return False
        return True


class SharedRetries:
    """The budget of the keys of one round of a call with many. They fail together, so they retry as one request."""

    def __init__(self, budget: RetryBudget, keys: int) -> None:
        self._budget = budget
        self._keys = keys
        self._left = 0

    def withdraw(self, *, is_hedge: bool = False) -> bool:
        """Whether one more key may retry."""
        if not self._left and self._budget.withdraw(is_hedge=is_hedge):
            self._left = self._keys
        if not self._left:
            return False
        self._left -= 1
        return True
