"""Waits and the budget."""

from __future__ import annotations

from shardkv import Reason, StatusCode
from shardkv.replica_errors import ReplicaError
from shardkv.retries import RetryBudget, retry_wait


def longest(low: float, high: float) -> float:
    assert low == 0
    return high


def test_waits_double_up_to_a_bound_with_full_jitter() -> None:
    failed = ReplicaError(StatusCode.INTERNAL, "")
    assert [retry_wait(failed, attempt, longest) for attempt in range(7)] == [0.01, 0.02, 0.04, 0.08, 0.16, 0.16, 0.16]
    assert len({retry_wait(None, 4) for _ in range(20)}) > 1


def test_the_servers_wish_is_the_least() -> None:
    error = ReplicaError(StatusCode.UNAVAILABLE, "", Reason.NOT_READY, retry_after_ms=200)
    assert all(0.2 <= retry_wait(error, 0) <= 0.25 for _ in range(100))


def test_hinted_waits_back_off_to_at_most_100_ms() -> None:
    error = ReplicaError(StatusCode.UNAVAILABLE, "", Reason.NOT_READY, retry_after_ms=10)
    assert [retry_wait(error, attempt, min) for attempt in range(6)] == [0.01, 0.01, 0.02, 0.04, 0.05, 0.05]
    assert retry_wait(error, 1000, max) == 0.1


def test_a_tenth_of_the_requests_and_a_floor_a_second() -> None:
    now = 0.0
    budget = RetryBudget(monotonic=lambda: now)
    assert [budget.withdraw() for _ in range(11)] == [True] * 10 + [False]
    for _ in range(100):
        budget.deposit()
    assert sum(budget.withdraw() for _ in range(20)) in (9, 10)
    now = 0.5
    assert sum(budget.withdraw() for _ in range(20)) == 5
    now = 1000.0
    assert sum(budget.withdraw() for _ in range(20)) == 10
