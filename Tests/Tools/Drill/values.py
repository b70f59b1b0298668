"""Session values of 200 B to 4 KiB. A value follows from its number, so the checker need not store it."""

from __future__ import annotations

import random

LEAST_BYTES, MOST_BYTES = 200, 4096
MEAN_BYTES = (LEAST_BYTES + MOST_BYTES) // 2
_LABEL_BYTES, _OFFSETS = 20, 1 << 20
_NOISE = random.Random(0).randbytes(_OFFSETS + MOST_BYTES)


def value(number: int) -> bytes:
    mixed = number * 0x9E3779B97F4A7C15 >> 24
    size, offset = LEAST_BYTES + (mixed >> 20) % (MOST_BYTES - LEAST_BYTES + 1), mixed % _OFFSETS
    return b"%019d:" % number + _NOISE[offset : offset + size - _LABEL_BYTES]


def describe(found: bytes | None) -> str:
    return "no value" if found is None else f"{len(found)} bytes that begin with {found[:_LABEL_BYTES]!r}"
