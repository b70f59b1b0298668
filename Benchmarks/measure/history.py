"""Judges the output of the programs of Benchmarks/Applications. Times are seconds since 1970."""

from __future__ import annotations

import re
from collections import defaultdict
from collections.abc import Iterable, Mapping
from typing import NamedTuple

WORKING_SECONDS, WORKING_WRITES = 4, 3
"""A client works if it has made so many writes in so much time, and no call has failed."""


class Call(NamedTuple):
    time: float
    key: str
    value: int
    """0 stands for a missing key."""


class History:
    """The calls of one client. It is the only writer of its keys, and their values only grow."""

    def __init__(self, output: str) -> None:
        def calls(kind: str) -> list[Call]:
            lines = re.findall(rf"(?m)^(\d+) {kind} (?:{{db0}}:)?(\S+) (.*)\n", output)
            return [Call(int(at) / 1000, key, int(value or 0)) for at, key, value in lines]

        self.writes, self._reads = calls("set"), calls("get")
        self.failures = [(int(at) / 1000, text) for at, text in re.findall(r"(?m)^(\d+) failed (.*)\n", output)]
        self.lost: set[Call] = set()

    def compare(self, stored: Mapping[str, int]) -> None:
        """Finds the acknowledged writes whose key had an older value, or none, in a later read or in the end."""
        reads = defaultdict(list)
        for read in self._reads:
            reads[read.key].append(read)
        for write in self.writes:
            later = [read.value for read in reads[write.key] if read.time >= write.time]
            if min([stored[write.key], *later]) < write.value:
                self.lost.add(write)

    def works(self, at: float) -> bool:
        """A write that was lost does not count."""
        since = at - WORKING_SECONDS
        kept = sum(since <= write.time <= at and write not in self.lost for write in self.writes)
        return kept >= WORKING_WRITES and not any(since <= time <= at for time, _ in self.failures)

    def longest_pause(self, began: float, ended: float) -> float:
        moments = [began, *(write.time for write in self.writes if began < write.time < ended), ended]
        return max(later - earlier for earlier, later in zip(moments, moments[1:]))


def count_second_owners(tenures: Iterable[tuple[float, float]]) -> int:
    """How often a client acquired the lock while another one owned it."""
    count, owned_until = 0, 0.0
    for start, end in sorted(tenures):
        count += start < owned_until
        owned_until = max(owned_until, end)
    return count
