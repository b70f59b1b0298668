"""A read: one node answers, and others are asked when it does not."""

from __future__ import annotations

import math
from dataclasses import dataclass
from time import monotonic

from . import kv_pb2
from .connection import Answer, Waiter
from .frames import Method
from .links import Link
from .replica_errors import AnyMessage, ReplicaError, decoded
from .retries import retry_wait
from .routing import Route
from .running import NO_ANSWER, Attempt, RunningCall, Wait
from .status import StatusCode

_GET = Method.GET


async def get(link: Link, key: bytes, request: bytes, began: float, timeout: float) -> kv_pb2.GetResponse:
    """Nearly every Get ends with its first attempt, so only the others pay for a RunningRead. Raises ShardKVError."""
    cluster, now = link.cluster, monotonic()
    route = cluster.route_of(key, timeout)
    timeout -= now - began
    nodes = cluster.read_order(route.members)
    cluster.budget.deposit()
    max_wait = min(cluster.options.attempt_timeout, timeout / len(nodes), cluster.hedging.delay)
    answer = link.start(nodes[0], _GET, request, timeout, Waiter())
    try:
        await link.wait(answer.waiter, now + max_wait)
    except BaseException:
        answer.cancel()
        raise
    ended = monotonic()
    cluster.latencies.observe(nodes[0], ended - now, ended)
    if type(answer.outcome) is bytes:
        try:
            response = decoded(kv_pb2.GetResponse, answer.outcome)
            cluster.health.answered(nodes[0])
            cluster.hedging.observe(now, ended)
            return response
        except ReplicaError:
            pass  # the RunningRead meets it again
    read = RunningRead(link, route, _GET, request, kv_pb2.GetResponse, now + timeout)
    read.adopt(nodes, answer, now)
    return await read.run()


@dataclass
class _Candidate:
    node: str
    is_in_flight: bool = False
    failures: int = 0
    ask_at: float | None = 0.0
    """When the node may be asked, or None if it must not be asked again."""


class RunningRead(RunningCall[AnyMessage]):
    """While a replica has not answered for its share of the deadline, the next one is asked too, and the first
    answer counts. A hedged read does so earlier. A replica that returned a transient error is retried later. If no
    member can be reached, the other nodes are asked: they tell the newest view.
    """

    def __init__(
        self,
        link: Link,
        route: Route,
        method: Method,
        request: bytes,
        response: type[AnyMessage],
        deadline: float,
        hold: float = 0.0,
    ) -> None:
        super().__init__(link, route, deadline, hold)
        self._method, self._request, self._response = method, request, response
        self._candidates: list[_Candidate] = []
        self._followed: Route | None = None
        self._has_others = False
        self._hedge_at = math.inf
        """When another replica is asked, though none is silent."""
        self._more_at = 0.0
        """Until then the budget is not asked again."""
        self._is_retry = False
        """The next request would be more than the caller asked for."""

    def adopt(self, nodes: list[str], answer: Answer, sent_at: float) -> None:
        """Continues after a first attempt at the first of the nodes."""
        self._followed = self._route
        self._add(nodes)
        max_wait = self._prepare(self._candidates[0], sent_at)
        self._add_attempt(nodes[0], answer, sent_at, max_wait)

    def _step(self, now: float) -> Wait | None:
        self._follow()
        is_waiting = any(candidate.is_in_flight for candidate in self._candidates)
        if is_waiting:
            last = self._attempts[-1]
            more_at = max(self._more_at, self._hedge_at if last.is_in_flight and not last.is_silent else 0.0)
            if now < more_at:
                return Wait(more_at)
        times = {
            candidate.ask_at: candidate
            for candidate in reversed(self._candidates)
            if candidate.ask_at is not None and not candidate.is_in_flight
        }
        soonest = min(times, default=self._deadline)
        if soonest >= self._deadline:
            if is_waiting:
                return Wait()
            if self._add_others():
                return None
            raise self._failure(NO_ANSWER)
        if soonest > now:
            return Wait(soonest, looks_for_view=self._route.is_routed)
        candidate = times[soonest]
        if (is_waiting or self._is_retry) and not self._pay_for_retry(candidate):
            if not is_waiting:
                self._is_budget_exhausted = True
                raise self._failure(NO_ANSWER)
            # Another read may find the node silent meanwhile, which makes the hedge free.
            self._more_at = now + min(self._cluster.options.attempt_timeout, now - self._attempts[0].sent_at)
            return Wait(self._more_at)
        self._send(candidate.node, self._method, self._request, self._prepare(candidate, now))
        return None

    def _prepare(self, candidate: _Candidate, now: float) -> float:
        """Prepares a new attempt, and returns how long to wait for it before asking another node."""
        options = self._cluster.options
        left = sum(not other.is_in_flight and other.ask_at == 0 for other in self._candidates)
        is_hedged = self._method is _GET and not self._in_flight
        self._hedge_at = now + self._cluster.hedging.delay if is_hedged else math.inf
        candidate.is_in_flight = True
        return min(options.attempt_timeout, (self._deadline - now) / max(1, left))

    def _pay_for_retry(self, candidate: _Candidate) -> bool:
        """A read that has only been at silent nodes adds no load to the others."""
        is_avoided = self._cluster.health.is_avoided
        is_free = all(attempt.is_silent or is_avoided(attempt.node) for attempt in self._attempts)
        return (is_free and not is_avoided(candidate.node)) or self.budget.withdraw(is_hedge=bool(self._in_flight))

    def _answered(self, attempt: Attempt, payload: bytes) -> AnyMessage:
        response = decoded(self._response, payload)
        if self._method is _GET:
            self._cluster.hedging.observe(attempt.sent_at, monotonic())
        for other in self._in_flight:
            if other.sent_at < attempt.sent_at:
                self._cluster.health.was_overtaken(other.node, other.sent_at)
        return response

    def _failed(self, attempt: Attempt, error: ReplicaError) -> None:
        if error.reason.is_wrong_layout:
            raise self._refusal(attempt, error)
        if error.ends_call:
            raise self._failure(NO_ANSWER)
        self._is_retry = not error.is_redirect and not error.is_unsent
        self._more_at, now = 0.0, monotonic()
        for candidate in self._candidates:
            if candidate.node == attempt.node:
                may_pass = error.is_transient or error.may_have_executed or error.code is StatusCode.DEADLINE_EXCEEDED
                # A load balancer may give the next connection to a node that lives.
                may_pass |= attempt.node in self._cluster.fallback.seeds and error.is_unsent and not error.reason
                may_pass |= error.is_connecting
                candidate.is_in_flight = False
                candidate.ask_at = now + retry_wait(error, candidate.failures) if may_pass else None
                candidate.failures += 1
        # A node whose handshake is late is asked again and again, which must not keep the other nodes waiting.
        if error.is_connecting and all(candidate.failures for candidate in self._candidates):
            self._add_others()

    def _follow(self) -> None:
        """The shard may have a newer view."""
        if self._route is self._followed:
            return
        self._followed = self._route
        self._has_others = False
        nodes = self._order()
        self._candidates = [each for each in self._candidates if each.is_in_flight or each.node in nodes]
        self._add(nodes)

    def _order(self) -> list[str]:
        return self._cluster.read_order(self._route.members)

    def _add_others(self) -> bool:
        """No member can be reached. Returns whether there are other nodes to ask."""
        others = self._cluster.others(self._route)
        # A new route has removed the other nodes, whose earlier answers say nothing about its members.
        nodes = {candidate.node for candidate in self._candidates}
        errors = [error for (node, _, _), error in self._failures.items() if node in nodes]
        if self._has_others or not others or not all(error.is_silence for error in errors):
            return False
        self._has_others = True
        self._add(others)
        return True

    def _add(self, nodes: list[str]) -> None:
        known = {candidate.node for candidate in self._candidates}
        self._candidates += [_Candidate(node) for node in nodes if node not in known]


class ReadAtAnyNode(RunningRead[AnyMessage]):
    """A Scan, a Watch or the question for a layout. Any node answers, and the route's primary needs no other node."""

    def _order(self) -> list[str]:
        return self._cluster.health.order([*self._route.members, *self._cluster.others(self._route)])

    def _pay_for_retry(self, candidate: _Candidate) -> bool:
        """When a node dies, all its watchers move at once. Each other node gets them only once for free."""
        return not candidate.failures or self.budget.withdraw()
