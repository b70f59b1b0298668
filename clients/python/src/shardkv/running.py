"""A call on its way: asks nodes until an answer settles it, within one deadline."""

from __future__ import annotations

import math
from abc import ABC, abstractmethod
from asyncio import CancelledError
from dataclasses import dataclass
from time import monotonic
from typing import Generic, NamedTuple, TypeVar

from .connection import Answer, Waiter
from .connections import CLOSED
from .errors import ClientClosedError, IndeterminateWriteError, ShardKVError, failure_of
from .frames import Method
from .links import Link
from .replica_errors import ReplicaError, ReplicaFailure
from .retries import RetryBudget, SharedRetries
from .routing import NO_VIEW, Route
from .status import Reason, StatusCode

Response = TypeVar("Response")
NO_ANSWER = ReplicaError(StatusCode.DEADLINE_EXCEEDED, "no answer in time")
CANCELLED = ReplicaError(StatusCode.CANCELLED, "the call was cancelled")


@dataclass(eq=False, slots=True)
class Attempt:
    """One request to one node."""

    node: str
    answer: Answer
    sent_at: float
    late_at: float
    """When a node that has not answered counts as silent."""
    view: int = NO_VIEW
    incarnation: int = 0
    """Of the primary, by that view."""
    is_in_flight: bool = True
    is_silent: bool = False
    is_held: bool = False
    """It has reached a node that may hold it, and the attempt's timeout covers that."""


class Wait(NamedTuple):
    """There is nothing to do until then, until a request ends, or until a view changes."""

    until: float = math.inf
    looks_for_view: bool = False
    """A newer view of the shard would help."""


def _kind(node: str, error: ReplicaError) -> tuple[str, bool, bool]:
    """An error that only tells the deadline hides no other, and none hides the reason why a write is in doubt."""
    return node, error.code is StatusCode.DEADLINE_EXCEEDED, error.may_have_executed


class RunningCall(ABC, Generic[Response]):
    """What all calls have in common. The subclasses decide which node to ask, when, and what an answer means.

    A node may hold a request for `hold` seconds. Meanwhile it counts as silent only if it does not answer a probe.
    """

    def __init__(self, link: Link, route: Route, deadline: float, hold: float = 0.0) -> None:
        self.waiter = Waiter()
        self.wake_at = 0.0
        """When `advance` has something to do, unless the waiter's wait ends earlier."""
        self.budget: RetryBudget | SharedRetries = link.cluster.budget
        self._link = link
        self._cluster = link.cluster
        self._route = route
        self._deadline = deadline
        self._hold = hold
        self._attempts: list[Attempt] = []
        self._failures: dict[tuple[str, bool, bool], ReplicaError] = {}
        """Each node's last error of each `_kind`, in the order in which they came."""
        self._is_looking_for_view = False
        self._is_budget_exhausted = False
        """A retry was due, and was not allowed."""

    @abstractmethod
    def _step(self, now: float) -> Wait | None:
        """Performs the next step. Returns what to wait for, or None to be called again. May raise ShardKVError."""

    @abstractmethod
    def _answered(self, attempt: Attempt, payload: bytes) -> Response | None:
        """Returns a response's result, or None if the call continues. Raises ReplicaError if it is malformed."""

    @abstractmethod
    def _failed(self, attempt: Attempt, error: ReplicaError) -> None:
        """Takes in an error. May raise ShardKVError."""

    @property
    def _may_have_happened(self) -> bool:
        """Of a write that has not succeeded."""
        return False

    async def run(self) -> Response:
        """Raises ShardKVError. A write that is cancelled after it left has an IndeterminateWriteError as the cause."""
        try:
            while (response := self.advance()) is None:
                await self._link.wait(self.waiter, self.wake_at)
            return response
        except CancelledError as cancelled:
            raise cancelled from self.doubt()
        finally:
            self.close()

    def advance(self) -> Response | None:
        """Takes in the answers that have come, and sends what is due.

        Returns None while the call continues. Raises ShardKVError.
        """
        self.waiter.due = 1
        for attempt in self._attempts:
            has_ended = attempt.is_in_flight and attempt.answer.outcome is not None
            if has_ended and (response := self._ended(attempt)) is not None:
                return response
        wait = None
        while wait is None:
            now = monotonic()
            self._look_around(now)
            wait = self._step(now)
        self._look_for_view(wait.looks_for_view)
        self.wake_at = min(wait.until, self._deadline)
        for attempt in self._attempts:
            if attempt.is_in_flight and not attempt.is_silent:
                self.wake_at = min(self.wake_at, attempt.late_at)
        return None

    def doubt(self) -> IndeterminateWriteError | None:
        """What to tell a caller who cancels now."""
        return IndeterminateWriteError.behind(self._failure(CANCELLED))

    def close(self) -> None:
        """Must follow, whatever becomes of the call."""
        for attempt in self._attempts:
            attempt.answer.cancel()
        self._look_for_view(False)

    @property
    def _in_flight(self) -> list[Attempt]:
        return [attempt for attempt in self._attempts if attempt.is_in_flight]

    def _look_around(self, now: float) -> None:
        """Takes in what has changed since the last step."""
        self._follow_route()
        for attempt in self._attempts:
            if attempt.is_in_flight and not attempt.is_silent and self._has_fallen_silent(attempt, now):
                attempt.is_silent = True
                self._cluster.health.was_late(attempt.node, attempt.sent_at)
        if self._cluster.is_closed:
            raise self._failure(CLOSED)
        if now >= self._deadline:
            raise self._failure(NO_ANSWER)

    def _has_fallen_silent(self, attempt: Attempt, now: float) -> bool:
        if self._hold and (connection := attempt.answer.connection):
            if not attempt.is_held:
                attempt.is_held = True
                attempt.late_at += self._hold
            if connection.is_suspect:
                return True
        return now >= attempt.late_at

    def _follow_route(self) -> None:
        route = self._cluster.current_route(self._route.shard)
        if route.members:  # else the one that was good is kept: the map is only a hint
            self._route = route

    def _send(self, node: str, method: Method, payload: bytes, max_wait: float) -> Attempt:
        now = monotonic()
        answer = self._link.start(node, method, payload, self._deadline - now, self.waiter)
        return self._add_attempt(node, answer, now, max_wait)

    def _add_attempt(self, node: str, answer: Answer, sent_at: float, max_wait: float) -> Attempt:
        answer.waiter = self.waiter
        self._attempts.append(Attempt(node, answer, sent_at, sent_at + max_wait))
        return self._attempts[-1]

    def _look_for_view(self, is_needed: bool) -> None:
        if is_needed and not self._is_looking_for_view:
            self._link.views.join(self._route.shard)
        elif self._is_looking_for_view and not is_needed:
            self._link.views.leave(self._route.shard)
        self._is_looking_for_view = is_needed

    def _ended(self, attempt: Attempt) -> Response | None:
        attempt.is_in_flight = False
        try:
            response = self._answered(attempt, attempt.answer.payload())
        except ReplicaError as error:
            self._link.failed(attempt.node, error)
            self._follow_route()
            key = _kind(attempt.node, error)
            self._failures.pop(key, None)
            self._failures[key] = error
            self._failed(attempt, error)
            return None
        self._cluster.health.answered(attempt.node)
        return response

    def _refusal(self, attempt: Attempt, error: ReplicaError) -> ShardKVError:
        """For an error that is the result of the whole call, whatever has become of the other attempts."""
        return failure_of([ReplicaFailure.of(attempt.node, error)])

    def _failure(self, silence: ReplicaError) -> ShardKVError:
        """`silence` is what is said of the nodes that have yet to answer."""
        if self._cluster.is_closed and not self._may_have_happened:
            return ClientClosedError("the client was closed")
        failures = self._failures | {(attempt.node, True, False): silence for attempt in self._in_flight}
        failure = failure_of(
            [ReplicaFailure.of(node, error) for (node, *_), error in failures.items()],
            is_indeterminate=self._may_have_happened,
            is_budget_exhausted=self._is_budget_exhausted,
        )
        # Behind a forwarder, wrong peers at the nodes' own addresses are normal, so only those at the seeds count.
        seeds = self._cluster.fallback.seeds
        wrong_peers = [node for (node, *_), error in failures.items() if error.reason is Reason.WRONG_PEER]
        is_replaced = any(node in seeds or not seeds for node in wrong_peers)
        failure.is_wrong_cluster = is_replaced and all(error.is_silence for error in failures.values())
        return failure
