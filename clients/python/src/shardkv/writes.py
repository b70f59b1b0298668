"""Sets and deletes: the client sends the same call again until it is answered."""

from __future__ import annotations

import math
from dataclasses import dataclass

from . import kv_pb2
from .arguments import Durability
from .cluster import Cluster
from .frames import Method
from .replica_errors import ReplicaError, decoded
from .retries import retry_wait
from .routing import NO_VIEW
from .running import NO_ANSWER, Attempt, Done, RunningCall, Wait
from .status import Reason, StatusCode


@dataclass(frozen=True, kw_only=True)
class Write:
    """A Delete, or a Set if there is a value."""

    key: bytes
    value: bytes | None = None
    ttl_ms: int = 0
    """0 = never expires."""
    if_absent: bool = False
    if_version: int = 0
    """0 = any."""
    durability: Durability | None = None
    """None = the client's."""

    def request(self, default: Durability | None, with_version: bool) -> kv_pb2.SetRequest | kv_pb2.DeleteRequest:
        """Without a view and a call id."""
        durability = (self.durability or default or "of_server").upper()
        if self.value is None:
            return kv_pb2.DeleteRequest(key=self.key, if_version=self.if_version, durability=durability)
        return kv_pb2.SetRequest(
            key=self.key,
            value=self.value,
            ttl_ms=self.ttl_ms,
            if_absent=self.if_absent,
            if_version=self.if_version,
            with_version=with_version,
            durability=durability,
        )


class RunningWrite(RunningCall[int | None]):
    """Sends a call to the primary. While the primary does not answer, it looks for a newer view. If there is none, it
    also sends the call through another member.

    The result is the version of a Set, or else 0; None = the condition did not hold, and nothing has changed.
    """

    _asks_for_version = True

    def __init__(self, cluster: Cluster, shard: int, write: Write, deadline: float) -> None:
        super().__init__(cluster, shard, deadline)
        now = self._loop.time()
        self._patience = min(cluster.options.attempt_timeout, (deadline - now) / 3)
        self._view_end = now + self._patience
        """Until then a write waits for the first view of its shard."""
        self._request = write.request(cluster.options.durability, self._asks_for_version)
        self._series = cluster.series[shard]
        self._method = Method.DELETE if write.value is None else Method.SET
        self._is_in_doubt = False
        """An attempt ended without a clear answer: the write may have happened."""
        self._direct: list[Attempt] = []
        """The attempts at primaries."""
        self._retry_at = 0.0
        self._retries = 0
        self._last_error: ReplicaError | None = None
        """Says whether the next retry takes from the budget."""
        self._detour_at = math.inf
        """When the call goes through another member."""

    async def run(self) -> int | None:
        self._request.call.CopyFrom(self._series.begin())
        try:
            return await super().run()
        finally:
            self._series.end(self._request.call)

    @property
    def _may_have_happened(self) -> bool:
        return self._is_in_doubt or any(attempt.answer.has_left for attempt in self._under_way)

    def _step(self) -> Wait | None:
        now = self._loop.time()
        if not self._route.has_view and now < self._view_end:
            return Wait(self._view_end, looks_for_view=True)
        node, incarnation = self._target()
        asked = [each for each in self._direct if each.node == node and each.incarnation in (0, incarnation)]
        if not asked:
            self._ask(node, incarnation)
            is_unreachable = not self._direct[-1].answer.has_left and not self._cluster.health.well([node])
            self._detour_at = now if is_unreachable else math.inf
            return None
        last = asked[-1]
        if last.is_under_way:
            is_silent = last.patience_end == math.inf
            wait = Wait(looks_for_view=is_silent)
        elif now < self._retry_at or not self._pay_for_retry(now):
            is_silent = self._last_error is not None and self._last_error.is_silence
            wait = Wait(self._retry_at, looks_for_view=True)
        else:
            self._ask(node, incarnation)
            return None
        if is_silent:
            self._detour_at = min(self._detour_at, now + self._patience)
        if now >= self._detour_at:
            self._detour(now, is_free=not last.answer.has_left)
        return wait._replace(until=min(wait.until, self._detour_at))

    def _target(self) -> tuple[str, int]:
        """The primary and its incarnation. If no node tells a view, each in turn: any takes a write to the primary."""
        if self._route.has_view:
            return self._route.members[0], self._route.primary_incarnation
        nodes = [*self._route.members, *self._cluster.others(self._route)]
        return nodes[sum(not each.is_under_way for each in self._direct) % len(nodes)], 0

    def _ask(self, node: str, incarnation: int) -> None:
        view = self._route.view
        payload = self._payload(view)
        self._direct.append(self._send(node, self._method, payload, self._patience, view=view, incarnation=incarnation))

    def _detour(self, now: float, *, is_free: bool) -> None:
        """Another member may reach the primary. That is a retry if the primary may have the call already."""
        self._detour_at = now + self._patience
        busy = {attempt.node for attempt in self._under_way}
        members = self._cluster.health.order(node for node in self._route.members[1:] if node not in busy)
        if members and (is_free or self._cluster.budget.withdraw()):
            self._send(members[0], self._method, self._payload(NO_VIEW), self._patience)

    def _pay_for_retry(self, now: float) -> bool:
        """Another attempt at the same primary adds load, if it may have executed the last one, or is overloaded."""
        error = self._last_error
        if error is None or error.is_redirect or error.is_unsent or self._cluster.budget.withdraw():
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

    def _answered(self, attempt: Attempt, payload: bytes) -> Done[int | None] | None:
        try:
            response = decoded(kv_pb2.SetResponse, payload)  # a DeleteResponse has the same fields
        except ReplicaError:
            self._is_in_doubt = True
            raise
        return Done(None if response.condition_failed else response.version)

    def _failed(self, attempt: Attempt, error: ReplicaError) -> None:
        self._is_in_doubt |= error.may_have_executed or error.code is StatusCode.UNKNOWN
        may_pass = error.is_transient or error.may_have_executed or error.code is StatusCode.UNAVAILABLE
        if error.reason is Reason.TOO_OLD:
            self._begin_anew(error)
        elif error.ends_call or error.code is StatusCode.UNKNOWN or not may_pass:
            raise self._failure(error)
        retry_at = self._loop.time() + retry_wait(error, self._retries)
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

    def _begin_anew(self, error: ReplicaError) -> None:
        """The shard refuses the call's id. A new one is safe only if no other copy of the call can exist."""
        self._series.adjust(error.server_time_ms, error.call_floor_ms)
        if self._may_have_happened:
            raise self._failure(NO_ANSWER)
        for attempt in self._under_way:  # they wait for their connections
            attempt.answer.cancel()
            attempt.is_under_way = False
        self._series.end(self._request.call)
        self._request.call.CopyFrom(self._series.begin())


class ReplicatedSet(RunningWrite):
    """Sends the first attempt to all replicas at once. Unless all take it, the call goes on as an ordinary Set."""

    _asks_for_version = False

    def __init__(self, cluster: Cluster, shard: int, write: Write, deadline: float) -> None:
        super().__init__(cluster, shard, write, deadline)
        self._copies: list[Attempt] = []
        self._taken = 0
        self._copies_end = 0.0
        """Until then the call waits for its copies alone."""

    def _step(self) -> Wait | None:
        now = self._loop.time()
        replicas = [*self._route.members, *self._route.joining]
        if not self._attempts and self._route.has_view and self._cluster.health.well(replicas) == replicas:
            payload = self._payload(self._route.view)
            self._copies = [self._send(node, Method.REPLICATE_SET, payload, self._patience) for node in replicas]
            self._copies_end = now + self._patience / 5
        return Wait(self._copies_end) if now < self._copies_end else super()._step()

    def _answered(self, attempt: Attempt, payload: bytes) -> Done[int | None] | None:
        if attempt not in self._copies:
            return super()._answered(attempt, payload)
        was_in_doubt, self._is_in_doubt = self._is_in_doubt, True
        if decoded(kv_pb2.ReplicateSetResponse, payload).taken:
            self._taken += 1
        else:
            self._is_in_doubt = was_in_doubt  # a replica that declines keeps no copy
            self._copies_end = 0.0
        return Done(0) if self._taken == len(self._copies) else None

    def _failed(self, attempt: Attempt, error: ReplicaError) -> None:
        if attempt not in self._copies:
            super()._failed(attempt, error)
            return
        self._is_in_doubt |= error.may_have_executed
        self._copies_end = 0.0


async def write(cluster: Cluster, shard: int, change: Write, deadline: float) -> int | None:
    """See RunningWrite. Raises ShardKVError."""
    options = cluster.options
    is_plain = change.value is not None and not change.if_absent and not change.if_version
    if options.replicate and is_plain and (change.durability or options.durability) != "durable":
        return await ReplicatedSet(cluster, shard, change, deadline).run()
    return await RunningWrite(cluster, shard, change, deadline).run()
