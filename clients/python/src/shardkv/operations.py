"""Requests made of a caller's arguments, and what their responses mean. Single calls and transactions share them."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from dataclasses import dataclass
from typing import Any, Generic, NamedTuple, TypeVar

from . import arguments, kv_pb2
from .arguments import OMITTED, Duration, Key, Omitted, Value
from .errors import InvalidArgumentError

Result = TypeVar("Result", covariant=True)
_FIELDS = {
    kv_pb2.GetRequest: "get",
    kv_pb2.SetRequest: "set",
    kv_pb2.DeleteRequest: "delete",
    kv_pb2.IncrementRequest: "increment",
    kv_pb2.TouchRequest: "touch",
}
"""The protobuf field that holds each kind of operation in a transaction."""


@dataclass(frozen=True)
class Entry:
    """A value and what is known about it."""

    value: bytes
    ttl: float | None
    """The remaining time to live in seconds, or None if the value never expires."""
    version: int
    """Grows with each write of the key, also after a delete, so it is a fencing token."""


@dataclass(frozen=True)
class Outcome:
    """The result of a transaction. It is true if the checks held."""

    succeeded: bool
    """All checks held, and `then` ran; otherwise `otherwise` ran."""
    results: list[Any]
    """The result of each operation that ran, in order."""

    def __bool__(self) -> bool:
        return self.succeeded


class Operation(NamedTuple, Generic[Result]):
    """A step of a transaction; `Do` makes one."""

    request: Any
    result: Callable[[Any], Result]
    """Extracts the operation's result from the response."""


class Check(NamedTuple):
    """A condition of a transaction; `If` makes one."""

    key: bytes
    condition: kv_pb2.Condition

    def __bool__(self) -> bool:
        raise TypeError("only a transaction can test a check: pass it to `transact`, or ask a lock for `is_held`")


class If:
    """The checks of a transaction."""

    @staticmethod
    def absent(key: Key) -> Check:
        """The key has no value."""
        return Check(arguments.key(key), kv_pb2.Condition(absent=True))

    @staticmethod
    def present(key: Key) -> Check:
        """The key has a value."""
        return Check(arguments.key(key), kv_pb2.Condition(present=True))

    @staticmethod
    def version(key: Key, version: int) -> Check:
        """The key has a value of this version."""
        return Check(arguments.key(key), kv_pb2.Condition(version=arguments.version("the version", version)))

    @staticmethod
    def value(key: Key, value: Value) -> Check:
        """The key has this value."""
        return Check(arguments.key(key), kv_pb2.Condition(value=arguments.data("value", value)))


class Do:
    """The operations of a transaction. Each has the arguments and the result of the client's call of its name.

    If an operation's condition or limit refuses it, the transaction raises StepRefusedError.
    """

    @staticmethod
    def get(key: Key) -> Operation[bytes | None]:
        return Operation(kv_pb2.GetRequest(key=arguments.key(key)), value_in)

    @staticmethod
    def get_entry(key: Key) -> Operation[Entry | None]:
        return Operation(kv_pb2.GetRequest(key=arguments.key(key), with_metadata=True), entry_in)

    @staticmethod
    def set(
        key: Key,
        value: Value,
        *,
        ttl: Duration | None = None,
        keep_ttl: bool = False,
        if_absent: bool = False,
        if_present: bool = False,
        if_version: int | Omitted = OMITTED,
        if_value: Value | Omitted = OMITTED,
    ) -> Operation[int | None]:
        request = kv_pb2.SetRequest(
            key=arguments.key(key),
            value=arguments.data("value", value),
            ttl_ms=arguments.ttl_ms(ttl),
            condition=_condition(if_version, if_value, if_absent, if_present),
            with_version=True,
            keep_ttl=arguments.flag("keep_ttl", keep_ttl),
        )
        return Operation(request, _version_in)

    @staticmethod
    def delete(
        key: Key, *, if_version: int | Omitted = OMITTED, if_value: Value | Omitted = OMITTED
    ) -> Operation[bool]:
        request = kv_pb2.DeleteRequest(key=arguments.key(key), condition=_condition(if_version, if_value))
        return Operation(request, _has_changed_a_value)

    @staticmethod
    def touch(
        key: Key,
        ttl: Duration | None,
        *,
        slack: Duration = 0,
        if_version: int | Omitted = OMITTED,
        if_value: Value | Omitted = OMITTED,
    ) -> Operation[bool]:
        condition = _condition(if_version, if_value)
        name, ttl_ms = arguments.key(key), arguments.ttl_ms(ttl)
        request = kv_pb2.TouchRequest(key=name, ttl_ms=ttl_ms, persist=ttl_ms == 0, condition=condition)
        request.slack_ms = arguments.slack_ms(slack, ttl)
        return Operation(request, _has_changed_a_value)

    @staticmethod
    def increment(key: Key, by: int = 1, *, ttl: Duration | None = None, limit: int | None = None) -> Operation[int]:
        request = kv_pb2.IncrementRequest(
            key=arguments.key(key),
            amount=arguments.integer("by", by),
            zero_allowed=by == 0,
            ttl_ms=arguments.ttl_ms(ttl),
            limit=None if limit is None else arguments.integer("limit", limit),
        )
        return Operation(request, _counter_in)


def transaction(
    checks: Iterable[Check], then: Iterable[Operation[Any]], otherwise: Iterable[Operation[Any]]
) -> tuple[bytes, Operation[Outcome]]:
    """Builds a transaction, and returns it with one of its keys, which determines the shard."""
    checks = _list("checks", checks, Check, "If.absent(key)")
    branches = [
        _list(name, each, Operation, "Do.get(key)") for name, each in (("then", then), ("otherwise", otherwise))
    ]
    keys = [check.key for check in checks] + [each.request.key for branch in branches for each in branch]
    if not keys:
        raise InvalidArgumentError("the transaction is empty: give it a check or an operation")
    request = kv_pb2.TransactRequest()
    for check in checks:
        request.checks.add(key=check.key, condition=check.condition)
    for branch, field in zip(branches, (request.then, request.otherwise), strict=True):
        for each in branch:
            field.add(**{_FIELDS[type(each.request)]: each.request})

    def outcome(response: kv_pb2.WriteResponse) -> Outcome:
        ran = zip(branches[response.condition_failed], response.results, strict=False)
        return Outcome(not response.condition_failed, [operation.result(result) for operation, result in ran])

    return keys[0], Operation(request, outcome)


def seconds_left(ttl_ms_remaining: int) -> float | None:
    return ttl_ms_remaining / 1000 if ttl_ms_remaining else None


def value_in(response: kv_pb2.GetResponse | kv_pb2.WriteResponse) -> bytes | None:
    return response.value if response.was_found else None


def entry_in(response: kv_pb2.GetResponse | kv_pb2.WriteResponse) -> Entry | None:
    if not response.was_found:
        return None
    return Entry(response.value, seconds_left(response.ttl_ms_remaining), response.version)


def _version_in(response: kv_pb2.WriteResponse) -> int | None:
    return None if response.condition_failed else response.version


def _counter_in(response: kv_pb2.WriteResponse) -> int:
    return response.counter


def _has_changed_a_value(response: kv_pb2.WriteResponse) -> bool:
    return response.was_found and not response.condition_failed


def _condition(
    if_version: int | Omitted, if_value: Value | Omitted, if_absent: bool = False, if_present: bool = False
) -> kv_pb2.Condition | None:
    given: list[kv_pb2.Condition] = []
    if if_version is not OMITTED:
        given.append(kv_pb2.Condition(version=arguments.version("if_version", if_version)))
    if if_value is not OMITTED:
        given.append(kv_pb2.Condition(value=arguments.data("expected value", if_value)))
    if arguments.flag("if_absent", if_absent):
        given.append(kv_pb2.Condition(absent=True))
    if arguments.flag("if_present", if_present):
        given.append(kv_pb2.Condition(present=True))
    if len(given) > 1:
        raise InvalidArgumentError(f"a write has {len(given)} conditions (limit 1); use a transaction for more")
    return given[0] if given else None


def _list(name: str, given: Iterable[Any], kind: type, example: str) -> list[Any]:
    found = list(given) if isinstance(given, Iterable) else [given]
    if isinstance(given, kind) or not all(isinstance(each, kind) for each in found):
        raise TypeError(f"{name} must be a list as [{example}]")
    return found
