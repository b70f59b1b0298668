"""Sets and deletes: each is one request to the primary, which brings it to all replicas."""

from __future__ import annotations

import math
from dataclasses import dataclass
from typing import NamedTuple

from . import kv_pb2
from .arguments import Durability
from .cluster import Cluster
from .errors import ShardKVError
from .frames import Method
from .replica_errors import ReplicaError, decoded
from .retries import retry_wait
from .routing import NO_VIEW
from .running import NO_ANSWER, Attempt, Done, RunningCall, Wait
from .status import Reason, StatusCode
from .versions import NO_VERSION, Version, expiry


@dataclass(frozen=True, kw_only=True)
class Write:
    """A Delete, or a Set if there is a value."""

    key: bytes
    value: bytes | None = None
    ttl_ms: int = 0
    """0 = never expires."""
    expires_at_ms: int = 0
    """The end of the time to live, where it is known more exactly; 0 = it is not."""
    if_absent: bool = False
    if_version: Version | None = None
    durability: Durability | None = None
    """None = the client's."""

    @property
    def is_conditional(self) -> bool:
        return self.if_absent or self.if_version is not None

    @property
    def method(self) -> Method:
        return Method.DELETE if self.value is None else Method.SET


class _Refusal(NamedTuple):
    """What was in place of the write."""

    view: int
    current: Version


class RunningWrite(RunningCall[Version | None]):
    """Every attempt carries the same stamp, so that the server recognises what it has executed. The write is stamped
    anew only when the old stamp certainly failed (R4). While the primary does not answer, a newer view is looked for,
    and the write goes to the primary of that one.

    The result is the write's version; None = the condition did not hold, and nothing has changed.
    """

    def __init__(self, cluster: Cluster, shard: int, write: Write, deadline: float) -> None:
        super().__init__(cluster, shard, deadline)
        self._write = write
        self._began = self._loop.time()
        self._view_end = self._began + min(cluster.options.attempt_timeout, (deadline - self._began) / 2)
        """As long a write waits for the first view of its shard."""
        self._version = cluster.clock.stamp(write.if_version or NO_VERSION, is_conditional=write.is_conditional)
        self._expires_at_ms = write.expires_at_ms or expiry(write.ttl_ms, cluster.clock.now_ms())
        self._is_in_doubt = False
        """An attempt ended without a clear answer: the write may have happened."""
        self._refusal: _Refusal | None = None
        self._retry_at = 0.0
        self._retries = 0
        self._last_error: ReplicaError | None = None
        """Says whether the next retry takes from the budget."""

    @property
    def _may_have_happened(self) -> bool:
        return self._is_in_doubt or any(attempt.answer.has_left for attempt in self._under_way)

    def _step(self) -> Wait | None:
        now = self._loop.time()
        if not self._route.has_view and now < self._view_end:
            return Wait(self._view_end, looks_for_view=True)
        node, incarnation = self._target()
        asked = [each for each in self._attempts if each.node == node and each.incarnation in (0, incarnation)]
        if waiting := [each for each in asked if each.is_under_way]:
            return Wait(looks_for_view=waiting[-1].patience_end == math.inf)
        if asked:
            if now < self._retry_at:
                return Wait(self._retry_at, looks_for_view=True)
            if wait := self._pay_for_retry(now):
                return wait
        patience = self._cluster.options.attempt_timeout
        view = self._route.view
        self._send(node, self._write.method, self._payload(now), patience, view=view, incarnation=incarnation)
        return None

    def _target(self) -> tuple[str, int]:
        """The primary and its incarnation. If no node tells a view, each in turn: any takes a write to the primary."""
        if self._route.has_view:
            return self._route.members[0], self._route.primary_incarnation
        nodes = [*self._route.members, *self._cluster.others(self._route)]
        return nodes[(len(self._attempts) - len(self._under_way)) % len(nodes)], 0

    def _pay_for_retry(self, now: float) -> Wait | None:
        """Another attempt at the same primary adds load, if it may have executed the last one, or is overloaded."""
        error = self._last_error
        if error is None or error.is_redirect or error.is_unsent or self._cluster.budget.withdraw():
            return None
        self._is_budget_exhausted = True
        if error.reason is Reason.OVERLOADED:
            raise self._failure(NO_ANSWER)
        # The shard may soon have another primary, which costs nothing.
        self._retry_at = now + retry_wait(None, self._retries)
        return Wait(self._retry_at, looks_for_view=True)

    def _payload(self, now: float) -> bytes:
        write, version = self._write, self._version
        condition = write.if_version or NO_VERSION
        elapsed_ms = int((now - self._began) * 1000)
        in_doubt_ms = max(1, elapsed_ms) if self._may_have_happened else 0
        durability = (write.durability or self._cluster.options.durability or "of_server").upper()
        if write.value is None:
            return kv_pb2.DeleteRequest(
                key=write.key,
                view=self._route.view,
                version_time=version.time,
                version_writer=version.writer,
                if_version_time=condition.time,
                if_version_writer=condition.writer,
                durability=durability,
                in_doubt_ms=in_doubt_ms,
            ).SerializeToString()
        return kv_pb2.SetRequest(
            key=write.key,
            value=write.value,
            ttl_ms=max(1, write.ttl_ms - elapsed_ms) if write.ttl_ms else 0,
            view=self._route.view,
            version_time=version.time,
            version_writer=version.writer,
            expires_at_ms=self._expires_at_ms,
            if_absent=write.if_absent,
            if_version_time=condition.time,
            if_version_writer=condition.writer,
            durability=durability,
            in_doubt_ms=in_doubt_ms,
        ).SerializeToString()

    def _answered(self, attempt: Attempt, payload: bytes) -> Done[Version | None] | None:
        response: kv_pb2.SetResponse | kv_pb2.DeleteResponse
        try:
            if self._write.value is None:
                response = decoded(kv_pb2.DeleteResponse, payload)
            else:
                response = decoded(kv_pb2.SetResponse, payload)
        except ReplicaError:
            self._is_in_doubt = True
            raise
        self._last_error = None
        self._retry_at = 0.0
        current = Version(response.current_version_time, response.current_version_writer)
        if response.condition_failed:
            if self._may_have_happened:  # an earlier attempt may have changed what this one found
                raise self._doubt()
            return Done(None)
        return Done(self._version) if current == NO_VERSION else self._refused(_Refusal(attempt.view, current))

    def _refused(self, refusal: _Refusal) -> Done[Version | None] | None:
        """A greater version was in place. It wins, unless the write is stamped above it."""
        before, self._refusal = self._refusal, refusal
        is_same_view = before is not None and before.view == refusal.view
        depends = self._write.is_conditional or refusal.current.is_conditional
        if before and is_same_view and refusal.view != NO_VIEW and refusal.current > before.current and not depends:
            # It came to the primary after this call began, and did not depend on what it replaced: this write was
            # overwritten at once.
            return Done(self._version)
        if not self._may_have_happened:
            self._version = self._cluster.clock.stamp(refusal.current, is_conditional=self._write.is_conditional)
            if self._version <= refusal.current:
                message = "the key has a version of the year 2200 or later, which no write can replace"
                raise ShardKVError(StatusCode.OUT_OF_RANGE, message)
        elif is_same_view or self._write.is_conditional:
            raise self._doubt()
        return None

    def _doubt(self) -> ShardKVError:
        self._is_in_doubt = True
        return self._failure(NO_ANSWER)

    def _failed(self, attempt: Attempt, error: ReplicaError) -> None:
        self._is_in_doubt |= error.may_have_executed
        may_pass = error.is_transient or error.may_have_executed or error.code is StatusCode.UNAVAILABLE
        if error.ends_call or not may_pass:
            raise self._failure(error)
        self._last_error = error
        self._retry_at = 0.0
        if not (error.is_redirect and self._route.has_view and self._route.view != attempt.view):
            self._retry_at = self._loop.time() + retry_wait(error, self._retries)
            self._retries += 1


async def write(cluster: Cluster, shard: int, request: Write, deadline: float) -> Version | None:
    """See RunningWrite. Raises ShardKVError."""
    return await RunningWrite(cluster, shard, request, deadline).run()
