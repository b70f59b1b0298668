"""Writes: the client retries the same call until it is answered."""

from __future__ import annotations

import math
from asyncio import CancelledError
from contextlib import closing
from time import monotonic

from . import kv_pb2
from .call_ids import CallSeries
from .connection import Answer, Waiter
from .errors import StepRefusedError
from .frames import Method
from .links import Link
from .receipts import Receipts
from .replica_errors import ReplicaError, decoded
from .retries import retry_wait
from .routing import NO_VIEW, Route
from .running import NO_ANSWER, Attempt, RunningCall, Wait
from .status import Reason, StatusCode

WriteRequest = (
    kv_pb2.SetRequest
    | kv_pb2.DeleteRequest
    | kv_pb2.IncrementRequest
    | kv_pb2.TouchRequest
    | kv_pb2.TransactRequest
    | kv_pb2.LockRequest
)
METHODS = {
    kv_pb2.SetRequest: Method.SET,
    kv_pb2.DeleteRequest: Method.DELETE,
    kv_pb2.IncrementRequest: Method.INCREMENT,
    kv_pb2.TouchRequest: Method.TOUCH,
    kv_pb2.TransactRequest: Method.TRANSACT,
    kv_pb2.LockRequest: Method.LOCK,
}


async def write(
    link: Link, route: Route, request: WriteRequest, series: CallSeries, deadline: float, hold: float = 0.0
) -> kv_pb2.WriteResponse:
    """Most writes end with their first attempt, so only the others pay for a RunningWrite. Raises as its `run`."""
    cluster, node, now = link.cluster, route.members[0], monotonic()
    cluster.budget.deposit()
    is_direct = route.is_routed or (route.has_view and not cluster.options.replicate)
    is_suspect = cluster.fallback.is_unreachable(node) or cluster.health.is_avoided(node)
    if not is_direct or is_suspect or now >= deadline or cluster.is_closed:
        return await RunningWrite(link, route, request, series, deadline, hold).run()
    request.view = route.view
    series.begin(request.call)
    answer = link.start(node, METHODS[type(request)], request.SerializeToString(), deadline - now, Waiter())

    def adopted() -> RunningWrite:
        running = RunningWrite(link, route, request, series, deadline, hold)
        running.adopt(answer, now)
        return running

    try:
        await link.wait(answer.waiter, now + min(cluster.options.attempt_timeout, (deadline - now) / 3))
    except BaseException as error:
        with closing(adopted()) as running:
            if isinstance(error, CancelledError):
                raise error from running.doubt()
        raise
    if type(answer.outcome) is bytes:
        try:
            response = decoded(kv_pb2.WriteResponse, answer.outcome)
            cluster.health.answered(node)
            series.end(request.call.number)
            return response
        except ReplicaError:
            pass  # the RunningWrite meets it again
    return await adopted().run()


class RunningWrite(RunningCall[kv_pb2.WriteResponse]):
    """Sends a call to the primary. While the primary does not answer, it looks for a newer view. If there is none, it
    also sends the call through another member. A replicating client also sends its first attempt to the followers.

    The responses of Set and Delete have the first fields of a WriteResponse.
    """

    def __init__(
        self, link: Link, route: Route, request: WriteRequest, series: CallSeries, deadline: float, hold: float = 0.0
    ) -> None:
        """Opens the call, unless the request has its id already."""
        super().__init__(link, route, deadline, hold)
        now = monotonic()
        self._max_wait = min(link.cluster.options.attempt_timeout, (deadline - now) / 3)
        self._view_end = now + self._max_wait
        """Until then a write waits for the first view of its shard."""
        self._request = request
        self._series = series
        self._method = METHODS[type(request)]
        # A Touch with slack is usually a read, of which the followers learn nothing.
        has_slack = isinstance(request, kv_pb2.TouchRequest) and request.slack_ms > 0
        self._replicates = link.cluster.options.replicate and not hold and not has_slack
        self._is_in_doubt = False
        """An attempt ended without a clear answer: the write may have happened."""
        self._is_too_old = False
        """The shard has refused the call's id. What follows depends on the attempts that are still in flight."""
        self._direct: list[Attempt] = []
        """The attempts at primaries."""
        self._retry_at = 0.0
        self._last_retry_at = deadline - min((deadline - now) / 10, 0.1)
        """A later retry might get no answer in time, which would turn a clear refusal into an unknown outcome."""
        self._retries = 0
        self._last_error: ReplicaError | None = None
        """Says whether the next retry takes from the budget."""
        self._detour_at = math.inf
        """When the call goes through another member."""
        self._receipts: Receipts | None = None
        if not request.call.client:
            series.begin(request.call)

    def adopt(self, answer: Answer, sent_at: float) -> None:
        """Continues after a first attempt at the route's primary."""
        node, incarnation = self._target()
        self._note(self._add_attempt(node, answer, sent_at, self._max_wait), incarnation)

    def advance(self) -> kv_pb2.WriteResponse | None:
        response = self._receipts.result() if self._receipts else None
        return super().advance() if response is None else response

    def close(self) -> None:
        super().close()
        if self._receipts:
            self._receipts.close()
        self._series.end(self._request.call.number)

    @property
    def _may_have_happened(self) -> bool:
        return self._is_in_doubt or any(attempt.answer.has_left for attempt in self._in_flight)

    def _step(self, now: float) -> Wait | None:
        if self._is_too_old:
            if self._may_have_happened and not self._is_in_doubt:
                return Wait()
            self._begin_anew()
        if not self._route.has_view and not self._route.is_routed and now < self._view_end:
            return Wait(self._view_end, looks_for_view=True)
        node, incarnation = self._target()
        asked = [each for each in self._direct if each.node == node and each.incarnation in (0, incarnation)]
        if not asked:
            self._ask(node, incarnation)
            is_suspect = self._cluster.fallback.is_unreachable(node) or self._cluster.health.is_avoided(node)
            is_unreachable = is_suspect and not self._direct[-1].answer.has_left
            self._detour_at = now if is_unreachable else math.inf
            return Wait(self._detour_at, looks_for_view=is_suspect and self._route.has_view)
        last = asked[-1]
        if last.is_in_flight:
            is_silent = last.is_silent
            wait = Wait(looks_for_view=is_silent or self._cluster.health.is_avoided(node))
        elif now > self._last_retry_at and not self._may_have_happened:
            return Wait()
        elif now < self._retry_at or not self._pay_for_retry(now):
            is_silent = self._last_error is not None and self._last_error.is_silence
            wait = Wait(self._retry_at, looks_for_view=True)
        else:
            self._ask(node, incarnation)
            return None
        if is_silent:
            self._detour_at = min(self._detour_at, now + self._max_wait)
        if now >= self._detour_at:
            self._detour(now, is_free=not last.answer.has_left or self._cluster.health.is_avoided(node))
        return Wait(min(wait.until, self._detour_at), wait.looks_for_view)

    def _target(self) -> tuple[str, int]:
        """The primary and its incarnation. If no node tells a view, each in turn: any takes a write to the primary."""
        if self._route.has_view:
            return self._route.members[0], self._route.primary_incarnation
        nodes = [*self._route.members, *([] if self._route.is_routed else self._cluster.others(self._route))]
        return nodes[sum(not each.is_in_flight and each.node in nodes for each in self._direct) % len(nodes)], 0

    def _ask(self, node: str, incarnation: int) -> None:
        payload = self._payload(self._route.view)
        self._note(self._send(node, self._method, payload, self._max_wait), incarnation)
        if self._replicates and len(self._attempts) == 1 and self._route.has_view:
            timeout = self._deadline - monotonic()
            self._receipts = Receipts(self._link, self._route, self._method, payload, timeout, self.waiter)

    def _note(self, attempt: Attempt, incarnation: int) -> None:
        attempt.view, attempt.incarnation = self._route.view, incarnation
        self._direct.append(attempt)

    def _detour(self, now: float, *, is_free: bool) -> None:
        """Another member may reach the primary. That is a retry if the primary answers, and may have the call."""
        self._detour_at = now + self._max_wait
        busy = {attempt.node for attempt in self._in_flight}
        members = self._cluster.health.order(node for node in self._route.members[1:] if node not in busy)
        members.sort(key=self._cluster.fallback.is_unreachable)
        if members and (is_free or self.budget.withdraw()):
            self._send(members[0], self._method, self._payload(NO_VIEW), self._max_wait)

    def _pay_for_retry(self, now: float) -> bool:
        """Another attempt at the same primary adds load, if it may have executed the last one, or is overloaded."""
        error = self._last_error
        if error is None or error.is_redirect or error.is_unsent or self.budget.withdraw():
            return True
        self._is_budget_exhausted = True
        if error.reason is Reason.OVERLOADED:
            raise self._failure(NO_ANSWER)
        # The shard may soon have another primary, which costs nothing.
        self._retry_at = now + retry_wait(None, self._retries)
        return False

    def _payload(self, view: int) -> bytes:
        self._request.view = view
        return self._request.SerializeToString()

    def _answered(self, attempt: Attempt, payload: bytes) -> kv_pb2.WriteResponse | None:
        try:
            return decoded(kv_pb2.WriteResponse, payload)
        except ReplicaError:
            self._is_in_doubt = True
            raise

    def _failed(self, attempt: Attempt, error: ReplicaError) -> None:
        if error.refused_step is not None:
            # This is the call's result, so it also holds for the attempts without an answer.
            raise StepRefusedError(error.message, error.refused_step)
        if error.reason is Reason.SHARDED_DATABASE:
            raise self._refusal(attempt, error)
        self._is_in_doubt |= error.may_have_executed or error.code is StatusCode.UNKNOWN
        may_pass = error.is_transient or error.may_have_executed or error.code is StatusCode.UNAVAILABLE
        if error.reason is Reason.TOO_OLD:
            self._series.adjust(error.server_time_ms, error.call_floor_ms)
            self._is_too_old = True
        elif error.ends_call or error.code is StatusCode.UNKNOWN or not may_pass:
            raise self._failure(error)
        retry_at = monotonic() + retry_wait(error, self._retries)
        if attempt not in self._direct:
            self._detour_at = max(self._detour_at, retry_at)
            return
        self._last_error = None if error.reason is Reason.TOO_OLD else error
        if not error.is_silence:
            self._detour_at = math.inf
        self._retry_at = 0.0
        if not (error.is_redirect and self._route.has_view and self._route.view != attempt.view):
            self._retry_at = retry_at
            self._retries += 1

    def _begin_anew(self) -> None:
        """Gives the call a new id. That is safe only if no other copy of the call can exist."""
        self._is_too_old = False
        if self._may_have_happened:
            raise self._failure(NO_ANSWER)
        for attempt in self._in_flight:  # they wait for their connections
            attempt.answer.cancel()
            attempt.is_in_flight = False
        self._series.end(self._request.call.number)
        self._series.begin(self._request.call)
