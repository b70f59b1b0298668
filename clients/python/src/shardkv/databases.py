"""A selected Redis database: makes each call in the database's layout, and again if the cluster refuses that one."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Iterable
from time import monotonic
from typing import Any, TypeVar, cast

from . import arguments, kv_pb2, reads
from .batches import Batch
from .cluster import check_timeout
from .errors import InvalidArgumentError, ShardKVError
from .frames import Method
from .keyspaces import Keyspace, Request, is_collection, is_marked
from .links import Link
from .sessions import Session
from .status import Reason, StatusCode

Response = TypeVar("Response")
DATABASE_COUNT = 16


def selected(session: Session, number: int | None) -> Database | None:
    """The database that a client's argument names."""
    if number is None:
        return None
    number = arguments.integer("database", number)
    if not 0 <= number < DATABASE_COUNT:
        raise InvalidArgumentError(f"a Redis database has a number from 0 to {DATABASE_COUNT - 1}, not {number}")
    return Database(session, number)


class Database:
    """All threads of a client share it, without a lock. The layout is a hint: a server refuses a wrong one."""

    def __init__(self, session: Session, number: int) -> None:
        self._session = session
        self._number = number
        self._known: Keyspace | None = None
        """None if the cluster must be asked."""

    async def keyspace(self, timeout: float) -> Keyspace:
        """Raises ShardKVError."""
        if known := self._known:
            return known
        answer = Keyspace(self._number, await self._is_sharded(timeout))
        # Another call may have learned of a cutover meanwhile.
        self._known = keyspace = answer if answer.is_sharded else self._known or answer
        return keyspace

    async def call(
        self, request: Request, timeout: float, send: Callable[[Request, float], Awaitable[Response]]
    ) -> Response:
        """`send` gets the request for the records, and the seconds that remain of `timeout`."""
        deadline = monotonic() + timeout
        keyspace = await self.keyspace(timeout)
        try:
            return await self._call_in(keyspace, request, deadline, send)
        except ShardKVError as error:
            if not (other := self._learn(error, keyspace)):
                raise
        return await self._call_in(other, request, deadline, send)

    async def call_many(
        self, names: Iterable[bytes], timeout: float, prepare: Callable[[Link, dict[bytes, bytes]], Batch[Any]]
    ) -> tuple[dict[bytes, Any], dict[bytes, ShardKVError]]:
        """Runs the batch that `prepare` makes of some names, by their records. Only refused keys are sent again.

        Returns the responses and the failures, by name. `timeout` is for finding the layout.
        """
        responses: dict[bytes, Any] = {}
        failures: dict[bytes, ShardKVError] = {}

        async def run(keyspace: Keyspace, due: list[bytes]) -> None:
            by_record = {keyspace.record(name): name for name in due}
            with await self._session.borrow(timeout) as link:
                batch = prepare(link, by_record)
                await batch.run()
            for record, name in by_record.items():
                failures.pop(name, None)
                if record in batch.failures:
                    failures[name] = batch.failures[record]
                    continue
                response = batch.responses[record]
                try:
                    responses[name] = _shown(response, None, keyspace) if is_marked(response.value) else response
                except ShardKVError as error:
                    failures[name] = error

        if not (due := list(names)):
            return responses, failures
        try:
            keyspace = await self.keyspace(timeout)
        except ShardKVError as error:
            return responses, dict.fromkeys(due, error)
        await run(keyspace, due)
        if refused := [name for name, error in failures.items() if self._learn(error, keyspace)]:
            await run(keyspace.other_layout, refused)
        return responses, failures

    async def _call_in(
        self,
        keyspace: Keyspace,
        request: Request,
        deadline: float,
        send: Callable[[Request, float], Awaitable[Response]],
    ) -> Response:
        if isinstance(request, kv_pb2.WatchRequest) and not await self._can_continue(request, keyspace, deadline):
            return cast(Response, kv_pb2.WatchResponse(begin_again=True))
        stored = keyspace.stored(request)
        return _shown(await send(stored, _seconds_until(deadline)), request, keyspace)

    async def _can_continue(self, watch: kv_pb2.WatchRequest, keyspace: Keyspace, deadline: float) -> bool:
        """Whether the watch misses no deletion in this layout.

        A version may be from before the cutover, and the slots know nothing of the keys that were deleted by then.
        """
        if watch.cursor:
            return keyspace.has_issued(watch.cursor)
        if not watch.after or not keyspace.is_sharded:
            return True
        if watch.is_prefix:
            return False
        request = kv_pb2.GetRequest(key=keyspace.record(watch.key), metadata_only=True)
        began, timeout = monotonic(), _seconds_until(deadline)
        with await self._session.borrow(timeout) as link:
            return (await reads.get(link, request.key, request.SerializeToString(), began, timeout)).was_found

    async def _is_sharded(self, timeout: float) -> bool:
        """Any node can say so. So the keys stay available while the shard of the layout record is down."""
        check_timeout(timeout)
        deadline = monotonic() + timeout
        question = kv_pb2.RunRequest(database=self._number, read_only=True).SerializeToString()
        with await self._session.borrow(timeout) as link:
            cluster = link.cluster
            cluster.budget.deposit()
            route = cluster.current_route(cluster.routing.map.shard_of(b"{db%d}" % self._number))
            try:
                await reads.ReadAtAnyNode(link, route, Method.RUN, question, kv_pb2.WriteResponse, deadline).run()
            except ShardKVError as error:
                if error.reason is Reason.SHARDED_DATABASE:
                    return True
                # A token that may only write learns of a sharding from the refusal of its first write.
                if error.code is not StatusCode.PERMISSION_DENIED:
                    raise
        return False

    def _learn(self, error: ShardKVError, keyspace: Keyspace) -> Keyspace | None:
        """Returns the keyspace in which to repeat a call that has failed, or None if the error stands.

        After an outage of an unsharded database the next call asks again, because the database may have been sharded,
        and then no longer needs the shard that is down.
        """
        if error.is_wrong_layout:
            self._known = other = keyspace.other_layout
            return other
        if error.may_pass and (known := self._known) and not known.is_sharded:
            self._known = None
        return None


def _shown(response: Response, request: object, keyspace: Keyspace) -> Response:
    if isinstance(response, kv_pb2.GetResponse) and is_collection(response.value):
        raise ShardKVError(
            StatusCode.FAILED_PRECONDITION, "the key holds a Redis collection: read it with a Redis client"
        )
    keyspace.show(response, request)
    return response


def _seconds_until(deadline: float) -> float:
    seconds = deadline - monotonic()
    if seconds <= 0:
        raise ShardKVError(StatusCode.DEADLINE_EXCEEDED, "the deadline passed while the database's layout was found")
    return seconds
