"""The calls that both clients have. Each checks its arguments, and then runs on a link of the client's session."""

from __future__ import annotations

from collections.abc import Awaitable, Iterable, Mapping
from time import monotonic
from typing import Any, NoReturn, TypeVar

from . import arguments, kv_pb2, reads, writes
from .arguments import OMITTED, Duration, Key, Omitted, Value
from .batches import ReadBatch, WriteBatch
from .databases import selected
from .errors import BatchError, LimitError
from .fields import key_field, set_fields
from .keyspaces import parts_of, stored_string
from .links import Link
from .operations import Check, Do, Entry, Operation, Outcome, entry_in, seconds_left, transaction, value_in
from .options import Options
from .sessions import Session
from .shard_map import ShardMap
from .writes import WriteRequest

Result = TypeVar("Result")


class Calls:
    """Text is taken as UTF-8. A time is a number of seconds, or a `timedelta`.

    A `timeout` includes all retries, and defaults to that of `Options`. A call raises TypeError if an argument has a
    wrong type, else ShardKVError.
    """

    def __init__(self, session: Session, database: int | None) -> None:
        self._session = session
        self._database = selected(session, database)
        self.options = session.options

    def __getstate__(self) -> NoReturn:
        raise TypeError("a client cannot be copied or pickled: make one in each process")

    async def connect(self, *, timeout: Duration | None = None) -> ShardMap:
        """Gets the shard map now, which the first call does otherwise, and returns it. Use it to fail early."""
        with await self._session.borrow(self.options.timeout_of(timeout)) as link:
            return link.cluster.routing.map

    async def get(self, key: Key, *, timeout: Duration | None = None) -> bytes | None:
        """The key's value; None if there is none.

        One replica answers, with the newest value that was acknowledged before this call, or a newer one.
        """
        if self._database:
            return value_in(await self._read(Do.get(key).request, timeout))
        name, seconds = arguments.key(key), self.options.timeout_of(timeout)
        began = monotonic()
        with await self._session.borrow(seconds) as link:
            response = await reads.get(link, name, key_field(name), began, seconds)
        return response.value if response.was_found else None

    async def get_entry(self, key: Key, *, timeout: Duration | None = None) -> Entry | None:
        """The key's value with its time to live and its version; None if there is none."""
        return entry_in(await self._read(Do.get_entry(key).request, timeout))

    async def exists(self, key: Key, *, timeout: Duration | None = None) -> bool:
        """Whether the key has a value. The value is not sent."""
        return (await self._read(kv_pb2.GetRequest(key=arguments.key(key), metadata_only=True), timeout)).was_found

    async def set(
        self,
        key: Key,
        value: Value,
        *,
        ttl: Duration | None = None,
        keep_ttl: bool = False,
        if_absent: bool = False,
        if_present: bool = False,
        if_version: int | Omitted = OMITTED,
        if_value: Value | Omitted = OMITTED,
        timeout: Duration | None = None,
    ) -> int | None:
        """Stores a value on all replicas, for the time `ttl`, or without expiry if `ttl` is None.

        With `keep_ttl`, a key that has a value keeps its time to live. A write may have one of the conditions `if_…`;
        `if_version=None` raises TypeError. Returns the new entry's version, or None if the condition failed, and
        nothing has changed.
        """
        operation = Do.set(
            key,
            value,
            ttl=ttl,
            keep_ttl=keep_ttl,
            if_absent=if_absent,
            if_present=if_present,
            if_version=if_version,
            if_value=if_value,
        )
        return await self._do(operation, timeout)

    async def set_if_absent(
        self,
        key: Key,
        value: Value,
        *,
        ttl: Duration | None = None,
        timeout: Duration | None = None,
    ) -> int | None:
        """Stores a value if the key has none. Returns the new entry's version, or None if the key has a value."""
        return await self._do(Do.set(key, value, ttl=ttl, if_absent=True), timeout)

    async def compare_and_set(
        self,
        key: Key,
        expected: Value,
        new: Value,
        *,
        ttl: Duration | None = None,
        keep_ttl: bool = False,
        timeout: Duration | None = None,
    ) -> bool:
        """Replaces a value if it is the expected one. Returns whether it was; if not, nothing has changed."""
        operation = Do.set(key, new, ttl=ttl, keep_ttl=keep_ttl, if_value=expected)
        return await self._do(operation, timeout) is not None

    async def get_and_set(
        self,
        key: Key,
        value: Value,
        *,
        ttl: Duration | None = None,
        keep_ttl: bool = False,
        if_absent: bool = False,
        if_present: bool = False,
        timeout: Duration | None = None,
    ) -> bytes | None:
        """Does what `set` does.

        Returns the value that the key had, also if the condition fails, or None if it had none.

        An old value above 1 MiB raises RESOURCE_EXHAUSTED, and nothing changes.
        """
        request = Do.set(key, value, ttl=ttl, keep_ttl=keep_ttl, if_absent=if_absent, if_present=if_present).request
        request.with_old_value = True
        return await self._do(Operation(request, value_in), timeout)

    async def delete(
        self,
        key: Key,
        *,
        if_version: int | Omitted = OMITTED,
        if_value: Value | Omitted = OMITTED,
        timeout: Duration | None = None,
    ) -> bool:
        """Removes a key. Returns whether it removed a value. It is False if there was none, or the condition failed."""
        return await self._do(Do.delete(key, if_version=if_version, if_value=if_value), timeout)

    async def get_and_delete(self, key: Key, *, timeout: Duration | None = None) -> bytes | None:
        """Removes a key. Returns the value that it had, of at most 1 MiB, or None if it had none."""
        request = kv_pb2.DeleteRequest(key=arguments.key(key), with_old_value=True)
        return await self._do(Operation(request, value_in), timeout)

    async def touch(
        self,
        key: Key,
        ttl: Duration | None,
        *,
        slack: Duration = 0,
        if_version: int | Omitted = OMITTED,
        if_value: Value | Omitted = OMITTED,
        timeout: Duration | None = None,
    ) -> bool:
        """Gives a value a new time to live, and so a new version.

        A `ttl` of None removes the expiry. It never revives a key.

        With a `slack` above 0, the value lives for at least `ttl`, and its life is never shortened. While that much
        remains, the call is usually a read: it waits for no disk, and the version stays. Otherwise the value gets
        `ttl + slack`. A tenth of `ttl` suits sessions. Do not use it for locks.

        Returns whether it did. It is False if the key has no value, or the condition failed.
        """
        return await self._do(Do.touch(key, ttl, slack=slack, if_version=if_version, if_value=if_value), timeout)

    async def get_and_touch(
        self, key: Key, ttl: Duration | None, *, slack: Duration = 0, timeout: Duration | None = None
    ) -> bytes | None:
        """Does what `touch` does. Returns the value, of at most 1 MiB, or None if there is none."""
        request = Do.touch(key, ttl, slack=slack).request
        request.with_value = True
        return await self._do(Operation(request, value_in), timeout)

    async def increment(
        self,
        key: Key,
        by: int = 1,
        *,
        ttl: Duration | None = None,
        limit: int | None = None,
        timeout: Duration | None = None,
    ) -> int:
        """Adds to a counter, which is stored as decimal text, and returns the sum. A key without a value counts as 0.

        `ttl` is for a counter that begins with this call; one that is there keeps its time to live. Raises LimitError
        if the sum would be above `limit`, or below it with a negative `by`. Raises FAILED_PRECONDITION if the value is
        not a whole number, and OUT_OF_RANGE if the sum is not one of 64 bits. Then nothing changes.
        """
        request = Do.increment(key, by, ttl=ttl, limit=limit).request
        response = await self._write(request.key, request, timeout)
        if response.condition_failed:
            raise LimitError(response.counter, request.limit, seconds_left(response.ttl_ms_remaining))
        return response.counter

    async def transact(
        self,
        checks: Iterable[Check] = (),
        *,
        then: Iterable[Operation[Any]] = (),
        otherwise: Iterable[Operation[Any]] = (),
        timeout: Duration | None = None,
    ) -> Outcome:
        """Runs `then` if all checks hold, else `otherwise`, as one atomic step. `If` makes checks, `Do` operations.

        All keys must belong to one shard: give them the same `{tag}`. Each list has at most 128 items. An operation
        sees what those before it wrote. If one is an error, the call raises it, and nothing changes. Nor does anything
        change if an operation's own condition or limit refuses it: the call then raises StepRefusedError.
        """
        key, operation = transaction(checks, then, otherwise)
        return operation.result(await self._write(key, operation.request, timeout))

    async def get_many(self, keys: Iterable[Key], *, timeout: Duration | None = None) -> dict[Any, bytes]:
        """The values of those keys that have one, in the order of the keys. Each key is read independently.

        A key that was given as `str` is a `str` in the result, and any other is `bytes`.
        If some fail, raises BatchError, which holds the other values.
        """
        names, seconds = arguments.keys(keys), arguments.optional_seconds(timeout)
        began = monotonic()
        distinct = list(dict.fromkeys(names.values()))
        if self._database:

            def prepare(link: Link, names: dict[bytes, bytes]) -> ReadBatch:
                return ReadBatch(link, list(names), began, seconds)

            responses, failures = await self._database.call_many(distinct, self.options.timeout_of(seconds), prepare)
        else:
            with await self._session.borrow(self.options.timeout_of(seconds)) as link:
                batch = ReadBatch(link, distinct, began, seconds)
                await batch.run()
            responses, failures = batch.responses, batch.failures
        found = responses.get
        values = {
            key: each.value for key, name in names.items() if (each := found(name)) is not None and each.was_found
        }
        if failures:
            raise BatchError(_as_given(failures, names), values)
        return values

    async def set_many(
        self,
        values: Mapping[Key, Value] | Mapping[str, Value] | Mapping[bytes, Value],
        *,
        ttl: Duration | None = None,
        timeout: Duration | None = None,
    ) -> None:
        """Stores values, each independently. Raises BatchError if some keys fail; the others are stored."""
        ttl_ms = arguments.ttl_ms(ttl)
        stored = arguments.items(values)
        if self._database:
            stored = {name: stored_string(value) for name, value in stored.items()}
        await self._write_each(kv_pb2.SetRequest, set_fields(stored, ttl_ms), values, timeout)

    async def delete_many(self, keys: Iterable[Key], *, timeout: Duration | None = None) -> int:
        """Removes keys, each independently. Returns how many had a value. Raises BatchError if some fail."""
        names = arguments.keys(keys)
        responses = await self._write_each(kv_pb2.DeleteRequest, dict.fromkeys(names.values(), b""), names, timeout)
        return sum(response.was_found for response in responses)

    def _read(self, request: kv_pb2.GetRequest, timeout: Duration | None) -> Awaitable[kv_pb2.GetResponse]:
        seconds = self.options.timeout_of(timeout)
        if self._database:
            return self._database.call(request, seconds, self._read_record)
        return self._read_record(request, seconds)

    async def _read_record(self, request: kv_pb2.GetRequest, seconds: float) -> kv_pb2.GetResponse:
        began = monotonic()
        with await self._session.borrow(seconds) as link:
            return await reads.get(link, request.key, request.SerializeToString(), began, seconds)

    async def _do(self, operation: Operation[Result], timeout: Duration | None) -> Result:
        return operation.result(await self._write(operation.request.key, operation.request, timeout))

    def _write(self, key: bytes, request: WriteRequest, timeout: Duration | None) -> Awaitable[kv_pb2.WriteResponse]:
        seconds = self.options.timeout_of(timeout)
        if self._database:
            return self._database.call(
                request, seconds, lambda stored, left: self._write_record(_key_of(stored), stored, left)
            )
        return self._write_record(key, request, seconds)

    async def _write_record(self, key: bytes, request: WriteRequest, seconds: float) -> kv_pb2.WriteResponse:
        began = monotonic()
        with await self._session.borrow(seconds) as link:
            route = link.cluster.route_of(key, seconds)
            return await writes.write(link, route, request, link.series[route.shard], began + seconds)

    async def _write_each(
        self,
        kind: type[kv_pb2.SetRequest] | type[kv_pb2.DeleteRequest],
        fields: dict[bytes, bytes],
        keys: Iterable[Key],
        timeout: Duration | None,
    ) -> Iterable[kv_pb2.WriteResponse]:
        seconds = arguments.optional_seconds(timeout)
        began = monotonic()
        if self._database:

            def prepare(link: Link, names: dict[bytes, bytes]) -> WriteBatch:
                return WriteBatch(link, kind, {record: fields[name] for record, name in names.items()}, began, seconds)

            responses, failures = await self._database.call_many(fields, self.options.timeout_of(seconds), prepare)
        else:
            with await self._session.borrow(self.options.timeout_of(seconds)) as link:
                batch = WriteBatch(link, kind, fields, began, seconds)
                await batch.run()
            responses, failures = batch.responses, batch.failures
        if failures:
            raise BatchError(_as_given(failures, arguments.keys(keys)))
        return responses.values()


def _key_of(request: WriteRequest) -> bytes:
    """A key that determines the request's shard."""
    part = next(parts_of(request)) if isinstance(request, kv_pb2.TransactRequest) else request
    return part.key


def _as_given(by_name: dict[bytes, Result], names: dict[str | bytes, bytes]) -> dict[str | bytes, Result]:
    return {key: by_name[name] for key, name in names.items() if name in by_name}


def checked(options: Options | None) -> Options:
    """The options of a client."""
    if not isinstance(options, Options | None):
        raise TypeError(f"options must be of type Options, not {type(options).__name__}")
    return options or Options()
