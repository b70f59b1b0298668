"""Records what the clients were told, and checks a cluster's contents against that. It does no I/O.

All times are those of the machine's monotonic clock, which all processes share. The rules are:
- A session has its last acknowledged value, unless that has expired, and a deleted one is absent. A write in doubt may
  be missing, unless a Get has returned it. Most sessions are written once, so that no later write hides a loss.
- A counter is at least the number of acknowledged increments, and at most the number of attempted ones. No two
  increments return the same number. Transfers are counted in the same way, and the balances of each bank add up.
- No two clients hold a lock at the same time, its tokens grow, and no holder loses it before it could expire.
"""

from __future__ import annotations

import bisect
import enum
import itertools
import math
import re
from collections import Counter, defaultdict
from collections.abc import Iterable, Mapping, Sequence
from typing import NamedTuple

import values

IN_DOUBT = math.inf
"""The `acknowledged_at` of a write that may or may not have taken effect."""
REDIS_WRITES = "session writes through the Redis port"
CLOCK_TOLERANCE_SECONDS = 1.0
"""Deadlines pass through the wall clock when they are stored on a disk."""


class Write(NamedTuple):
    """A Set or a Delete. Each such key has one writer, which waits for one write's outcome before it sends the next."""

    key: bytes
    value_number: int | None
    """It stands for `values.value(number)`; None is a Delete."""
    ttl: float
    began_at: float
    acknowledged_at: float


class Read(NamedTuple):
    """A Get that has returned the value of a Set, perhaps before that Set was acknowledged."""

    key: bytes
    value_number: int
    returned_at: float


class Lookup(NamedTuple):
    """A read of a session or a counter, whatever it has returned. It must show each write acknowledged before it."""

    key: bytes
    value: bytes | None
    began_at: float
    returned_at: float
    source: str
    """Who has answered, such as "the Redis port of n1"."""


class Increment(NamedTuple):
    """Adds 1 to a counter."""

    key: bytes
    result: int | None
    acknowledged_at: float


class Tenure(NamedTuple):
    """A time in which a client was sure that it held a lock."""

    key: bytes
    token: int
    began_at: float
    ended_at: float
    was_taken_away: bool = False
    """The cluster said that it was no longer the client's, long before it could have expired."""


class Audit(NamedTuple):
    """The balances of all accounts of a bank, read in one transaction. They start at 0, and transfers keep the sum."""

    bank: bytes
    balances: Sequence[int]


class Round(NamedTuple):
    """A few calls of extras.py, which have all succeeded, and had the right answers."""

    name: str


class Failure(NamedTuple):
    """A call that has ended with an error. Only planned changes must have none."""

    reason: str
    began_at: float
    ended_at: float
    node: str | None = None
    """The node of a Redis connection. A native client may use any node."""
    has_older_client: bool = False

    @property
    def kind(self) -> Kind:
        return Kind.FAILED_REDIS_CALL if self.node else Kind.FAILED_CALL

    def cause_among(self, outages: Iterable[Outage]) -> Outage | None:
        return next((outage for outage in outages if outage.explains(self)), None)

    def describe(self) -> str:
        caller = "the older client" if self.has_older_client else "a client"
        return f"{caller}, after {self.ended_at - self.began_at:.2f} s: {self.reason}"


def summarize_failures(failures: Iterable[Failure], limit: int = 3) -> list[str]:
    """Describes the `limit` most common reasons, each by its first call. Reasons that differ in numbers are alike."""
    groups: defaultdict[str, list[Failure]] = defaultdict(list)
    for failure in failures:
        groups[re.sub(r"\d+", "", failure.reason)].append(failure)
    largest = sorted(groups.values(), key=len, reverse=True)[:limit]
    return [f"{len(group):,} × failed call of {group[0].describe()[:300]}" for group in largest]


class Outage(NamedTuple):
    """The time in which an injected fault may make calls fail."""

    title: str
    began_at: float
    ended_at: float
    node: str | None = None
    """The one node that was down; None if all were."""

    def explains(self, failure: Failure) -> bool:
        """Whether the call was under way during the outage, and had no way around it."""
        overlaps = failure.began_at <= self.ended_at and self.began_at <= failure.ended_at
        return overlaps and self.node in (None, failure.node)


Event = Write | Read | Lookup | Increment | Tenure | Audit | Round | Failure


class Kind(enum.Enum):
    LOST_WRITE = "lost writes"
    """An acknowledged Set, Delete, increment or lock is missing."""
    UNDONE_READ = "undone reads"
    """A value that a Get has returned is missing, though its Set was never acknowledged."""
    TORN_TRANSACTION = "torn transactions"
    LOCK_VIOLATION = "locks with two holders, or with tokens out of order"
    PHANTOM = "increments that counted twice"
    STALE_READ = "stale reads"
    """A read began after a write was acknowledged, and returned something older."""
    FAILED_CALL = "failed calls of our clients outside the injected faults"
    FAILED_REDIS_CALL = "failed calls of Redis clients that never retry, outside the injected faults"


class Violation(NamedTuple):
    kind: Kind
    key: bytes
    detail: str


class Ledger:
    def __init__(self) -> None:
        self._writes: defaultdict[bytes, list[Write]] = defaultdict(list)
        self._increments: defaultdict[bytes, list[Increment]] = defaultdict(list)
        self._tenures: defaultdict[bytes, list[Tenure]] = defaultdict(list)
        self._returned_at: dict[tuple[bytes, int | None], float] = {}
        self._audits: list[Audit] = []
        self._unchecked_lookups: list[Lookup] = []
        self.counts: Counter[str] = Counter()
        """The acknowledged events by kind, and the writes in doubt."""
        self.lookups: Counter[str] = Counter()
        """The lookups by their source."""
        self.failures: list[Failure] = []
        """The failed calls, including the writes in doubt."""

    def record(self, events: Iterable[Event]) -> None:
        for event in events:
            match event:
                case Write():
                    self._writes[event.key].append(event)
                    name = "session deletes" if event.value_number is None else "session writes"
                    name = REDIS_WRITES if event.key.startswith(b"{db") else name
                case Read():
                    self._returned_at[event.key, event.value_number] = event.returned_at
                    name = "reads of new values"
                case Lookup():
                    self._unchecked_lookups.append(event)
                    self.lookups[event.source] += 1
                    name = "reads after writes"
                case Increment():
                    self._increments[event.key].append(event)
                    name = "increments and transfers"
                case Tenure():
                    self._tenures[event.key].append(event)
                    name = "lock tenures"
                case Audit():
                    self._audits.append(event)
                    name = "audits"
                case Round():
                    name = event.name
                case Failure():
                    self.failures.append(event)
                    name = "failed calls"
            is_in_doubt = isinstance(event, Write | Increment) and event.acknowledged_at == IN_DOUBT
            self.counts["writes in doubt" if is_in_doubt else name] += 1

    def keys(self) -> list[bytes]:
        """The keys whose values `check_values` needs."""
        return [*self._writes, *self._increments]

    def check_values(
        self, found: Mapping[bytes, bytes], keys: Iterable[bytes], read_at: float, as_of: float
    ) -> list[Violation]:
        """`found` is what a read of these keys, which ended at `read_at`, has returned.

        It must reflect each write that was acknowledged before `as_of`, and may reflect any later one.
        """
        checked = (
            self._check_writes(key, found.get(key), read_at, as_of)
            if key in self._writes
            else self._check_counter(key, int(found.get(key, 0)), as_of)
            for key in keys
        )
        return [violation for violation in checked if violation]

    def check_history(self) -> list[Violation]:
        """Checks the answers that the clients got against each other."""
        violations = [violation for audit in self._audits for violation in check_audit(audit)]
        for key, increments in self._increments.items():
            results = Counter(each.result for each in increments if each.result is not None)
            if repeated := [result for result, count in results.items() if count > 1]:
                violations.append(Violation(Kind.LOST_WRITE, key, f"two increments returned {repeated[0]}"))
        for key, tenures in self._tenures.items():
            violations += _check_tenures(key, sorted(tenures, key=lambda tenure: tenure.began_at))
        return violations

    def check_lookups(self) -> list[Violation]:
        """Finds the stale reads since the last check. All writes that began before their ends must be recorded."""
        counters = {key: _Floor(increments) for key, increments in self._increments.items()}
        violations = []
        for key, value, began_at, returned_at, source in self._unchecked_lookups:
            if key in self._writes:
                if violation := self._check_writes(key, value, returned_at, as_of=began_at):
                    violations.append(Violation(Kind.STALE_READ, key, f"{source}: {violation.detail}"))
            elif key in counters and (found := int(value or 0)) < (least := counters[key].before(began_at)):
                violations.append(Violation(Kind.STALE_READ, key, f"{source}: expected {least} or more, found {found}"))
        self._unchecked_lookups.clear()
        return violations

    def check_failures(self, outages: Sequence[Outage]) -> list[Violation]:
        """Each failed call that no outage explains is a violation. The time of its start stands for a key."""
        return [
            Violation(failure.kind, b"%.9f" % failure.began_at, failure.describe())
            for failure in self.failures
            if not failure.cause_among(outages)
        ]

    def _check_writes(self, key: bytes, value: bytes | None, read_at: float, as_of: float) -> Violation | None:
        writes = [write for write in self._writes[key] if write.began_at <= read_at]
        acknowledged = [write.acknowledged_at for write in writes]
        returned = [self._returned_at.get((key, write.value_number), math.inf) for write in writes]
        for kind, times in ((Kind.LOST_WRITE, acknowledged), (Kind.UNDONE_READ, returned)):
            last = max((index for index, time in enumerate(times) if time < as_of), default=None)
            if detail := self._compare(writes, last, value, read_at):
                return Violation(kind, key, detail)
        return None

    @staticmethod
    def _compare(writes: Sequence[Write], last: int | None, value: bytes | None, read_at: float) -> str | None:
        """Describes the difference, unless the write at the index `last` or a later one explains the value."""
        if last is None and value is None:
            return None
        for write in writes[last or 0 :]:
            if write.value_number is None:
                is_explained = value is None
            elif value is None:
                is_explained = read_at + CLOCK_TOLERANCE_SECONDS >= write.began_at + write.ttl
            else:
                is_explained = value == values.value(write.value_number)
            if is_explained:
                return None
        expected = writes[last or 0].value_number
        wanted = "no value" if expected is None else values.describe(values.value(expected))
        return f"expected {wanted}, found {values.describe(value)}"

    def _check_counter(self, key: bytes, value: int, as_of: float) -> Violation | None:
        increments = self._increments[key]
        least = sum(each.acknowledged_at < as_of for each in increments)
        if value < least:
            return Violation(Kind.LOST_WRITE, key, f"{least} increments were acknowledged, and the counter is {value}")
        if value > len(increments):
            return Violation(Kind.PHANTOM, key, f"{len(increments)} increments were sent, and the counter is {value}")
        return None


class _Floor:
    """The least value that a counter can have, by the results of its acknowledged increments."""

    def __init__(self, increments: Iterable[Increment]) -> None:
        results = sorted((each.acknowledged_at, each.result) for each in increments if each.result is not None)
        self._times = [time for time, _ in results]
        self._values = list(itertools.accumulate((result for _, result in results), max, initial=0))

    def before(self, time: float) -> int:
        return self._values[bisect.bisect_left(self._times, time)]


def check_audit(audit: Audit) -> list[Violation]:
    total = sum(audit.balances)
    return [Violation(Kind.TORN_TRANSACTION, audit.bank, f"the balances add up to {total}, not 0")] if total else []


def _check_tenures(key: bytes, tenures: Sequence[Tenure]) -> list[Violation]:
    violations = [
        Violation(Kind.LOST_WRITE, key, f"the holder of token {tenure.token} lost the lock before it expired")
        for tenure in tenures
        if tenure.was_taken_away
    ]
    for earlier, later in itertools.pairwise(tenures):
        if later.began_at < earlier.ended_at:
            detail = f"tokens {earlier.token} and {later.token} were held at the same time"
            violations.append(Violation(Kind.LOCK_VIOLATION, key, detail))
        elif later.token <= earlier.token:
            violations.append(Violation(Kind.LOCK_VIOLATION, key, f"token {later.token} follows {earlier.token}"))
    return violations
