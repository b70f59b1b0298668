"""The bulk of the data: sessions that are written once, and must stay. Several processes write and read them."""

from __future__ import annotations

import multiprocessing
from collections.abc import Callable, Iterator
from concurrent.futures import ProcessPoolExecutor
from itertools import repeat
from typing import TypeVar

import values
from access import LONG_TTL_SECONDS, Access
from ledger import Kind, Violation

from shardkv import Client

PROCESSES, BATCH_KEYS = 3, 1000
Result = TypeVar("Result")


class Bulk:
    def __init__(self, size_bytes: int) -> None:
        self.count = max(1, size_bytes // values.MEAN_BYTES)

    def load(self, access: Access) -> int:
        """Returns the bytes of all keys and values."""
        return sum(_in_parallel(_load, access, range(self.count)))

    def batches(self) -> Iterator[dict[bytes, bytes]]:
        """All keys with their values."""
        return (_batch(range(self.count), first) for first in range(0, self.count, BATCH_KEYS))

    def check(self, access: Access, first: int = 0, stride: int = 1) -> list[Violation]:
        parts = _in_parallel(_check, access, range(first, self.count, stride))
        return [violation for part in parts for violation in part]


def _in_parallel(work: Callable[[Access, range], Result], access: Access, numbers: range) -> list[Result]:
    if len(numbers) <= 20 * BATCH_KEYS:
        return [work(access, numbers)]  # quicker than the start of a process
    with ProcessPoolExecutor(PROCESSES, multiprocessing.get_context("spawn")) as pool:
        return list(pool.map(work, repeat(access), (numbers[first::PROCESSES] for first in range(PROCESSES))))


def _batch(numbers: range, first: int) -> dict[bytes, bytes]:
    return {b"session:bulk:%d" % number: values.value(number) for number in numbers[first : first + BATCH_KEYS]}


def _load(access: Access, numbers: range) -> int:
    total = 0
    with Client(access.url, options=access.batch_options()) as client:
        for first in range(0, len(numbers), BATCH_KEYS):
            batch = _batch(numbers, first)
            client.set_many(batch, ttl=LONG_TTL_SECONDS)
            total += sum(map(len, batch)) + sum(map(len, batch.values()))
    return total


def _check(access: Access, numbers: range) -> list[Violation]:
    violations = []
    with Client(access.url, options=access.batch_options()) as client:
        for first in range(0, len(numbers), BATCH_KEYS):
            batch = _batch(numbers, first)
            found = client.get_many(batch)
            violations += [
                Violation(Kind.LOST_WRITE, key, f"found {values.describe(found.get(key))}")
                for key, value in batch.items()
                if found.get(key) != value
            ]
    return violations
