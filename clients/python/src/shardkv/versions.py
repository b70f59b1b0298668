"""Versions, which order the writes of a key, and the clock that stamps them."""

from __future__ import annotations

import random
import re
import time
from collections.abc import Callable
from typing import NamedTuple

from .errors import InvalidArgumentError

GREATEST_TIME = 2**64 - 1
END_MS = 7_258_118_400_000
"""The year 2200: servers refuse stamps of then and later, so a clock that is so far ahead is broken."""
FOLLOWED_MS = 3_600_000
"""How far ahead of its own clock a client follows the stamps of others."""


class Version(NamedTuple):
    """Tells the writes of a key from each other, and orders them, also after the key was deleted or has expired.

    So the version of a lock's entry is a fencing token. To pass it on, take `str(version)`: 32 hexadecimal digits,
    which sort as versions do.
    """

    time: int
    """Milliseconds since 1970 in the upper 48 bits, a counter in the lower 16."""
    writer: int
    """A random number of the process that stamped it; odd if the write may have depended on what it replaced."""

    def __str__(self) -> str:
        return f"{self.time:016x}{self.writer:016x}"

    @classmethod
    def parse(cls, text: str) -> Version:
        """Reads what `str` gave. Raises TypeError and InvalidArgumentError."""
        if not isinstance(text, str):
            raise TypeError(f"a version's text must be str, not {type(text).__name__}")
        if not re.fullmatch("[0-9a-f]{32}", text):
            raise InvalidArgumentError(f"a version is 32 hexadecimal digits, not {text[:40]!r}")
        return cls(int(text[:16], 16), int(text[16:], 16))

    @property
    def is_conditional(self) -> bool:
        return self.writer % 2 == 1 or self.writer == 0


NO_VERSION = Version(0, 0)


def expiry(ttl_ms: int, now_ms: int) -> int:
    """The deadline of a value written now: 0 = never; a sum past 64 bits saturates."""
    return min(now_ms + ttl_ms, 2**64 - 1) if ttl_ms else 0


def next_time(clock_ms: int, greatest_seen: int) -> int:
    """A new stamp's time; at the very end it stands still."""
    return max(clock_ms << 16, min(greatest_seen + 1, GREATEST_TIME))


class VersionClock:
    """A hybrid logical clock, of which no two stamps are equal.

    A stamp that is too low costs its writer another round trip, so nobody's clock needs to be right. But a clock that
    is far ahead must not take all others along, key by key: what is further ahead than an hour counts for one stamp
    only. That one gets a writer's number of its own, because a later stamp may come to the same time.
    """

    def __init__(self, wall: Callable[[], float] = time.time, writer: int | None = None) -> None:
        self._wall = wall
        self._writer = _random_writer() if writer is None else writer
        self._greatest = 0

    def now_ms(self) -> int:
        """Milliseconds since 1970."""
        return max(0, int(self._wall() * 1000))

    def stamp(self, above: Version = NO_VERSION, *, is_conditional: bool = False) -> Version:
        """A version above the given one, unless that is of the year 2200 or later."""
        clock = self.now_ms()
        if clock >= END_MS:
            clock = self._greatest >> 16
        farthest = clock + FOLLOWED_MS << 16
        if self._greatest > farthest:  # the clock was set back
            self._greatest, self._writer = 0, _random_writer()
        seen, writer = above.time if above.time >> 16 < END_MS else 0, self._writer
        if seen > farthest:
            stamp, writer = seen + 1, _random_writer()
        else:
            stamp = self._greatest = next_time(clock, max(self._greatest, seen))
        return Version(stamp, writer | 1 if is_conditional else max(2, writer & ~1))


def _random_writer() -> int:
    return random.SystemRandom().randrange(2, 2**64)
