"""A call on its way: asks nodes until an answer settles it, within one deadline."""

from __future__ import annotations

import asyncio
import math
from abc import ABC, abstractmethod
from dataclasses import dataclass
from typing import Any, Generic, NamedTuple, TypeVar

from .cluster import Cluster
from .connection import Answer
from .errors import ClientClosedError, ShardKVError, failure_of
from .frames import Method
from .replica_errors import ReplicaError, ReplicaFailure
from .routing import NO_VIEW
from .status import StatusCode

Output = TypeVar("Output")
NO_ANSWER = ReplicaError(StatusCode.DEADLINE_EXCEEDED, "no answer in time")
CANCELLED = ReplicaError(StatusCode.CANCELLED, "the call was cancelled")
CLOSED = ReplicaError(StatusCode.CANCELLED, "the client was closed")


@dataclass(eq=False)
class Attempt:
    """One request to one node."""

    node: str
    answer: Answer
    sent_at: float
    patience_end: float
    """When a node that has not answered counts as silent."""
    view: int
    incarnation: int
    """Of the primary, by that view."""
    is_under_way: bool = True


class Wait(NamedTuple):
    """There is nothing to do until then, until a request ends, or until a view changes."""

    until: float = math.inf
    looks_for_view: bool = False
    """A newer view of the shard would help."""


class Done(NamedTuple, Generic[Output]):
    """The call's result."""

    output: Output


class RunningCall(ABC, Generic[Output]):
    """What all calls have in common. The subclasses decide which node to ask, when, and what an answer means."""

    def __init__(self, cluster: Cluster, shard: int, deadline: float) -> None:
        """Raises ShardKVError if the shard has no node."""
        self._cluster = cluster
        self._route = cluster.route(shard)
        self._deadline = deadline
        self._loop = cluster.loop
        self._attempts: list[Attempt] = []
        self._failures: dict[tuple[str, bool], ReplicaError] = {}
        """Each node's last error, in the order in which they came. One that only tells the deadline hides no other."""
        self._is_looking_for_view = False
        self._is_budget_exhausted = False
        """A retry was due, and was not allowed."""
        cluster.budget.deposit()

    @abstractmethod
    def _step(self) -> Wait | None:
        """Does what there is to do now; None = look again. May raise ShardKVError."""

    @abstractmethod
    def _answered(self, attempt: Attempt, payload: bytes) -> Done[Output] | None:
        """Takes in a response; None = the call goes on. May raise ReplicaError, if the response is none."""

    @abstractmethod
    def _failed(self, attempt: Attempt, error: ReplicaError) -> None:
        """Takes in an error. May raise ShardKVError."""

    @property
    def _may_have_happened(self) -> bool:
        """Of a write that has not succeeded."""
        return False

    async def run(self) -> Output:
        """Raises ShardKVError. A write that is cancelled after it left has an IndeterminateWriteError as the cause."""
        try:
            while True:
                self._look_around()
                wait = self._step()
                if wait and (done := await self._wait(wait)):
                    return done.output
        except asyncio.CancelledError as cancelled:
            doubt = self._failure(CANCELLED)
            raise cancelled from (doubt if doubt.is_indeterminate else None)
        finally:
            for attempt in self._under_way:
                attempt.answer.cancel()
            self._look_for_view(False)

    @property
    def _under_way(self) -> list[Attempt]:
        return [attempt for attempt in self._attempts if attempt.is_under_way]

    def _look_around(self) -> None:
        """Takes in what has changed since the last step."""
        self._follow_route()
        now = self._loop.time()
        for attempt in self._under_way:
            if now >= attempt.patience_end:
                attempt.patience_end = math.inf
                self._cluster.health.failed(attempt.node)
        if self._cluster.is_closed:
            raise self._failure(CLOSED)
        if now >= self._deadline:
            raise self._failure(NO_ANSWER)

    def _follow_route(self) -> None:
        route = self._cluster.routing.route(self._route.shard)
        if route.members:  # else the one that was good is kept: the map is only a hint
            self._route = route

    def _send(
        self, node: str, method: Method, payload: bytes, patience: float, *, view: int = NO_VIEW, incarnation: int = 0
    ) -> Attempt:
        now = self._loop.time()
        answer = self._cluster.start(node, method, payload, max(0.001, self._deadline - now))
        self._attempts.append(Attempt(node, answer, now, now + patience, view, incarnation))
        return self._attempts[-1]

    async def _wait(self, wait: Wait) -> Done[Output] | None:
        self._look_for_view(wait.looks_for_view)
        under_way = self._under_way
        ends = [attempt.patience_end for attempt in under_way]
        timeout = max(0.0, min(wait.until, self._deadline, *ends) - self._loop.time())
        waited: list[asyncio.Future[Any]] = [
            self._cluster.routing.changed(),
            *(attempt.answer for attempt in under_way),
        ]
        done, _ = await asyncio.wait(waited, timeout=timeout, return_when=asyncio.FIRST_COMPLETED)
        for attempt in under_way:
            if attempt.is_under_way and attempt.answer in done and (result := self._ended(attempt)):
                return result
        return None

    def _look_for_view(self, is_needed: bool) -> None:
        if is_needed and not self._is_looking_for_view:
            self._cluster.look_for_view(self._route.shard)
        elif self._is_looking_for_view and not is_needed:
            self._cluster.views.leave(self._route.shard)
        self._is_looking_for_view = is_needed

    def _ended(self, attempt: Attempt) -> Done[Output] | None:
        attempt.is_under_way = False
        try:
            done = self._answered(attempt, attempt.answer.result())
        except ReplicaError as error:
            self._cluster.failed(attempt.node, error)
            self._follow_route()
            key = attempt.node, error.code is StatusCode.DEADLINE_EXCEEDED
            self._failures.pop(key, None)
            self._failures[key] = error
            self._failed(attempt, error)
            return None
        self._cluster.took(attempt.node)
        return done

    def _failure(self, silence: ReplicaError) -> ShardKVError:
        """`silence` is what is said of the nodes that have yet to answer."""
        if self._cluster.is_closed and not self._may_have_happened:
            return ClientClosedError("the client was closed")
        failures = self._failures | {(attempt.node, True): silence for attempt in self._under_way}
        return failure_of(
            [ReplicaFailure.of(node, error) for (node, _), error in failures.items()],
            is_indeterminate=self._may_have_happened,
            is_budget_exhausted=self._is_budget_exhausted,
        )
