"""What a call raises."""

from __future__ import annotations

import asyncio
from collections.abc import Iterable, Sequence
from typing import Any

from . import kv_pb2
from .replica_errors import ReplicaFailure
from .status import Reason, StatusCode

_PASSING = (
    StatusCode.UNAVAILABLE,
    StatusCode.DEADLINE_EXCEEDED,
    StatusCode.UNKNOWN,
    StatusCode.NOT_FOUND,
    StatusCode.ABORTED,
)


class ShardKVError(Exception):
    """A call failed. `replica_failures` has each replica's own error."""

    is_indeterminate = False
    """Whether a write may have taken effect despite the error."""
    is_wrong_cluster = False
    """Whether only the wrong servers answer, as after the cluster was recreated.

    Waiting does not help: make a new client.
    """

    def __init__(
        self,
        code: StatusCode,
        message: str,
        *,
        reason: Reason = Reason.NONE,
        replica_failures: Iterable[ReplicaFailure] = (),
    ) -> None:
        super().__init__(message)
        self.code = code
        self.message = message
        self.reason = reason
        self.replica_failures = tuple(replica_failures)

    @property
    def is_memory_full(self) -> bool:
        """Whether a write was refused at a memory limit. A retry fails too, until keys are deleted or expire."""
        return self.reason is Reason.MEMORY_FULL

    @property
    def is_overloaded(self) -> bool:
        """Whether a server, or the connection to it, has more requests than it can take. A later try may succeed."""
        return self.reason is Reason.OVERLOADED

    @property
    def is_wrong_layout(self) -> bool:
        """Whether the call named a Redis key by its record, such as `{db0}:cart`, and the database has the other
        layout. A client that selects the database follows the layout instead.
        """
        return self.reason.is_wrong_layout

    @property
    def may_pass(self) -> bool:
        """Whether a node or the network caused the error, so that a retry may succeed."""
        is_overload = self.is_overloaded or isinstance(self, RetryBudgetExhaustedError)
        return (self.code in _PASSING or is_overload) and not self.is_wrong_cluster

    def __str__(self) -> str:
        return f"{self.code.name}: {self.message}"

    def __reduce__(self) -> tuple[Any, ...]:
        """Makes the error picklable, whatever arguments its class takes."""
        return _restored, (type(self), self.args), self.__dict__


def _restored(kind: type[ShardKVError], texts: tuple[str, ...]) -> ShardKVError:
    return kind.__new__(kind, *texts)


class InvalidArgumentError(ShardKVError, ValueError):
    """An argument has a value that no call takes; nothing was sent."""

    def __init__(self, message: str) -> None:
        super().__init__(StatusCode.INVALID_ARGUMENT, message)


class ClientClosedError(ShardKVError, RuntimeError):
    """The client is closed, or in use in another event loop. No write has happened."""

    def __init__(self, message: str = "the client is closed") -> None:
        super().__init__(StatusCode.CANCELLED, message)


class IndeterminateWriteError(ShardKVError):
    """A write did not succeed, and may have happened all the same: reads may return either value until the key is
    written again.

    A cancelled write raises CancelledError, as every cancelled call must; this error is then behind it.
    """

    is_indeterminate = True

    @staticmethod
    def behind(error: BaseException | None) -> IndeterminateWriteError | None:
        """Finds this error among the causes of a cancellation or TimeoutError, or returns None."""
        while error is not None:
            if isinstance(error, IndeterminateWriteError):
                return error
            # Before Python 3.11.3, asyncio.timeout records the cancellation only as the context of its TimeoutError.
            is_timeout = isinstance(error, TimeoutError) and isinstance(error.__context__, asyncio.CancelledError)
            error = error.__cause__ or (error.__context__ if is_timeout else None)
        return None


class RetryBudgetExhaustedError(ShardKVError):
    """A retry was skipped to protect the cluster, because too many of the client's requests are already retries."""


class _UnretriedWriteError(IndeterminateWriteError, RetryBudgetExhaustedError):
    """The retry budget prevented a retry of a write that may have taken effect."""


class LimitError(ShardKVError):
    """An increment would have passed its limit, so the counter stays as it is."""

    def __init__(self, counter: int, limit: int, ttl: float | None) -> None:
        super().__init__(StatusCode.RESOURCE_EXHAUSTED, f"the counter stays at {counter} (limit {limit})")
        self.counter = counter
        self.ttl = ttl
        """The seconds until the counter expires, or None if it never does."""


class StepRefusedError(ShardKVError):
    """Its own condition or limit has refused an operation of a transaction, so the transaction wrote nothing."""

    def __init__(self, message: str, step: kv_pb2.RefusedStep) -> None:
        super().__init__(StatusCode.FAILED_PRECONDITION, message, reason=Reason.STEP_REFUSED)
        self.in_otherwise = step.in_otherwise
        """Whether the operation is one of `otherwise`, and not of `then`."""
        self.index = step.index
        """The operation's position in that list, from 0."""
        self.counter = step.counter if step.HasField("counter") else None
        """The counter as a refused increment found it, after the operations before it; None if a condition failed."""
        self.ttl = step.ttl_ms_remaining / 1000 or None
        """The seconds until that counter expires, or None if it never does."""


class LockTimeoutError(ShardKVError):
    """Another owner held the lock until the wait was over."""

    def __init__(self, key: bytes, owner: bytes, wait: float) -> None:
        super().__init__(StatusCode.DEADLINE_EXCEEDED, f"the lock {key!r} is held by {owner!r} after {wait:g} s")
        self.owner = owner

    @property
    def may_pass(self) -> bool:
        """False, because a busy lock is not a failure of a node or the network."""
        return False


class LockLostError(ShardKVError):
    """A lock expired or was removed while it was held. Another owner may have had it meanwhile."""

    def __init__(self, key: bytes, detail: str = "another owner may have had it meanwhile") -> None:
        super().__init__(StatusCode.ABORTED, f"the lock {key!r} was lost: {detail}")


class BeginAgainError(ShardKVError):
    """A watch cannot know what was deleted since its last change. Forget what you know of its keys.

    If you keep iterating, the watch reports the existing values, and then their changes.
    """

    def __init__(self) -> None:
        super().__init__(
            StatusCode.OUT_OF_RANGE, "the watch may have missed deletes: discard cached keys, then keep iterating"
        )


class ShardMapError(ShardKVError):
    """A shard map was refused, with all of its faults. `source` is the file or the node that it came from."""

    def __init__(self, faults: Iterable[str], source: str | None = None) -> None:
        self.faults = tuple(faults)
        self.source = source
        message = "; ".join(self.faults)
        super().__init__(StatusCode.INVALID_ARGUMENT, f"shard map {source}: {message}" if source else message)


class BatchError(ShardKVError):
    """Some keys of a call with many failed: `failures` by key, as it was given; the other keys succeeded."""

    def __init__(self, failures: dict[Any, ShardKVError], values: dict[Any, bytes] | None = None) -> None:
        self.failures = failures
        self.values = values or {}
        """What get_many found under the other keys."""
        first = next(iter(failures.values()))
        super().__init__(
            first.code,
            f"{len(failures)} {'key' if len(failures) == 1 else 'keys'} failed, the first: {first.message}",
            reason=first.reason,
        )
        self.is_indeterminate = any(failure.is_indeterminate for failure in failures.values())


def failure_of(
    failures: Sequence[ReplicaFailure],
    *,
    is_indeterminate: bool = False,
    is_budget_exhausted: bool = False,
) -> ShardKVError:
    """One code and one line for all replicas. That of the last one that may have the shard stands for all."""
    last = next((each for each in reversed(failures) if each.reason != Reason.NOT_HOSTED), None)
    last = last or (failures[-1] if failures else None)
    message = "; ".join(map(str, failures)) or "the deadline passed before a replica was asked"
    code = last.code if last else StatusCode.DEADLINE_EXCEEDED
    reason = last.reason if last else Reason.NONE
    if is_budget_exhausted:
        code, message = StatusCode.RESOURCE_EXHAUSTED, f"the retry budget is exhausted: {message}"
    if is_indeterminate:
        code, reason = StatusCode.UNKNOWN, Reason.INDETERMINATE
        message = f"the write may or may not have happened: {message}"
    kinds = {
        (False, False): ShardKVError,
        (False, True): RetryBudgetExhaustedError,
        (True, False): IndeterminateWriteError,
        (True, True): _UnretriedWriteError,
    }
    return kinds[is_indeterminate, is_budget_exhausted](code, message, reason=reason, replica_failures=failures)
