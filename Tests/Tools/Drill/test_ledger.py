"""The ledger accepts what a correct cluster may hold, and notices each doctored outcome."""

from __future__ import annotations

import pytest
from ledger import (
    IN_DOUBT,
    Audit,
    Event,
    Failure,
    Increment,
    Kind,
    Ledger,
    Lookup,
    Outage,
    Read,
    Tenure,
    Write,
    summarize_failures,
)
from values import LEAST_BYTES, MOST_BYTES, value

KEY, NOW = b"key", 100.0
LOST = [Kind.LOST_WRITE]


def write(number: int | None, at: float, ttl: float = 1000, is_in_doubt: bool = False) -> Write:
    return Write(KEY, number, ttl, at, IN_DOUBT if is_in_doubt else at + 1)


def violations_in(events: list[Event], found: bytes | None = None, as_of: float = NOW) -> list[Kind]:
    ledger = Ledger()
    ledger.record(events)
    contents = {} if found is None else {KEY: found}
    violations = ledger.check_history() + ledger.check_values(contents, ledger.keys(), read_at=NOW, as_of=as_of)
    return [violation.kind for violation in violations]


@pytest.mark.parametrize(
    ("writes", "allowed"),
    [
        ([write(1, at=0)], [1]),
        ([write(1, at=0), write(2, at=10)], [2]),
        ([write(1, at=0), write(None, at=10)], [None]),
        ([write(1, at=0, is_in_doubt=True)], [None, 1]),
        ([write(1, at=0), write(2, at=10), write(3, at=20, is_in_doubt=True)], [2, 3]),
        ([write(1, at=0), write(None, at=10, is_in_doubt=True)], [None, 1]),
        ([write(1, at=0), write(2, at=10, ttl=50)], [None, 2]),
        ([write(1, at=0, ttl=5), write(2, at=2)], [2]),
        ([write(1, at=90, ttl=15)], [1]),
    ],
)
def test_a_key_has_its_last_acknowledged_value_or_one_in_doubt(writes: list[Event], allowed: list[int | None]) -> None:
    for number in (None, 1, 2, 3):
        assert violations_in(writes, None if number is None else value(number)) == (
            [] if number in allowed else LOST
        ), number


def test_a_value_in_doubt_must_stay_once_it_was_read() -> None:
    events: list[Event] = [Read(KEY, 1, returned_at=5), write(1, at=0, is_in_doubt=True)]
    assert violations_in(events, None) == [Kind.UNDONE_READ]
    assert violations_in(events, value(1)) == violations_in(events, None, as_of=3) == []


def test_a_damaged_value_is_noticed() -> None:
    assert violations_in([write(1, at=0)], value(1)[:-1]) == LOST


def test_a_backup_has_what_was_acknowledged_before_it_began() -> None:
    writes: list[Event] = [write(1, at=0), write(2, at=10), write(3, at=20)]
    assert [violations_in(writes, value(number), as_of=20.5) for number in (1, 2, 3)] == [LOST, [], []]
    assert violations_in(writes, None, as_of=20.5) == LOST
    assert violations_in(writes, None, as_of=0.5) == []


def test_a_counter_lies_between_the_acknowledged_increments_and_all() -> None:
    increments: list[Event] = [Increment(KEY, 1, 1), Increment(KEY, 2, 5), Increment(KEY, None, IN_DOUBT)]
    assert [violations_in(increments, found) for found in (None, b"1", b"2", b"3", b"4")] == [
        LOST,
        LOST,
        [],
        [],
        [Kind.PHANTOM],
    ]
    assert violations_in(increments, b"1", as_of=3) == []


def test_a_write_in_doubt_does_not_hide_a_lost_increment() -> None:
    assert violations_in([Increment(KEY, 1, 1), Increment(KEY, 1, 2), Increment(KEY, None, IN_DOUBT)], b"2") == LOST


def is_stale(events: list[Event], found: bytes | None, began_at: float) -> bool:
    ledger = Ledger()
    ledger.record([Lookup(KEY, found, began_at, began_at + 2, "n1"), *events])
    return [violation.kind for violation in ledger.check_lookups()] == [Kind.STALE_READ]


@pytest.mark.parametrize(
    ("began_at", "allowed"), [(0.5, [None, 1]), (2, [1]), (9, [1, 2]), (10.5, [1, 2]), (12, [2]), (22, [None])]
)
def test_a_read_returns_the_last_acknowledged_value_or_a_concurrent_one(
    began_at: float, allowed: list[int | None]
) -> None:
    writes: list[Event] = [write(1, at=0), write(2, at=10), write(None, at=20)]
    found = {None: None, 1: value(1), 2: value(2)}
    assert [number for number in found if not is_stale(writes, found[number], began_at)] == allowed


@pytest.mark.parametrize(("began_at", "least"), [(0, 0), (2, 1), (5.5, 3), (9, 3)])
def test_a_read_of_a_counter_returns_at_least_each_earlier_result(began_at: float, least: int) -> None:
    increments: list[Event] = [Increment(KEY, 2, 6), Increment(KEY, 1, 1), Increment(KEY, 3, 5)]
    increments.append(Increment(KEY, None, IN_DOUBT))
    found = [None, b"1", b"2", b"3", b"4"]
    assert [each for each in found if is_stale(increments, each, began_at)] == found[:least]


@pytest.mark.parametrize(
    ("began_at", "ended_at", "node", "is_explained"),
    [
        (9, 11, "n1", True),
        (9, 11, "n2", False),
        (9, 11, None, False),
        (4, 9, "n1", False),
        (21, 22, "n1", False),
        (29, 31, None, True),
        (39, 44, "n2", True),
        (24, 29, None, False),
        (41, 42, None, False),
    ],
)
def test_a_call_may_fail_only_while_all_its_nodes_are_down(
    began_at: float, ended_at: float, node: str | None, is_explained: bool
) -> None:
    ledger = Ledger()
    ledger.record([Failure("a timeout", began_at, ended_at, node)])
    violations = ledger.check_failures([Outage("a kill", 10, 20, "n1"), Outage("a power cut", 30, 40)])
    kind = Kind.FAILED_CALL if node is None else Kind.FAILED_REDIS_CALL
    assert [violation.kind for violation in violations] == ([] if is_explained else [kind])


def test_failed_calls_are_summarized_by_their_most_common_reasons() -> None:
    reasons = ["out of memory", "no token", "shard 7 is down", "no token", "shard 12 is down", "shard 9 is down"]
    assert summarize_failures([Failure(reason, 1, 3) for reason in reasons], limit=2) == [
        "3 × failed call of a client, after 2.00 s: shard 7 is down",
        "2 × failed call of a client, after 2.00 s: no token",
    ]


def test_balances_add_up() -> None:
    assert violations_in([Audit(b"bank", [-30, 25, 5])]) == []
    assert violations_in([Audit(b"bank", [-30, 0, 5])]) == [Kind.TORN_TRANSACTION]


def test_a_lock_has_one_holder_and_growing_tokens() -> None:
    first = Tenure(KEY, token=5, began_at=0, ended_at=2)
    assert violations_in([Tenure(KEY, 6, 3, 4), first, Tenure(b"other", 1, 1, 4)]) == []
    assert violations_in([first, Tenure(KEY, 6, 1, 4)]) == [Kind.LOCK_VIOLATION]
    assert violations_in([first, Tenure(KEY, 5, 3, 4)]) == [Kind.LOCK_VIOLATION]
    assert violations_in([first._replace(was_taken_away=True)]) == LOST


def test_values_differ_and_span_their_sizes() -> None:
    made = {value(number) for number in range(20_000)}
    assert len(made) == 20_000
    assert (min(map(len, made)), max(map(len, made))) == pytest.approx((LEAST_BYTES, MOST_BYTES), abs=5)
