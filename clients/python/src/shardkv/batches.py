"""Calls with many keys. They go in rounds, and a round writes once to each node that it needs."""

from __future__ import annotations

import math
from abc import ABC, abstractmethod
from asyncio import CancelledError
from collections import defaultdict
from collections.abc import Iterator
from time import monotonic
from typing import Generic

from google.protobuf.message import DecodeError

from . import kv_pb2
from .connection import Answer, Waiter
from .errors import ClientClosedError, ShardKVError
from .fields import WriteEncoder, key_field
from .frames import Method
from .links import Link
from .reads import RunningRead
from .replica_errors import AnyMessage
from .retries import SharedRetries
from .routing import Route
from .running import RunningCall
from .status import StatusCode
from .writes import METHODS, RunningWrite

ROUND_BYTES = 4 << 20
"""A round ends with the value that reaches this size: more would wait for each other until their time is over."""


class Batch(ABC, Generic[AnyMessage]):
    """A round sends the first attempt of each key, and waits while answers keep coming. The keys that have no response
    then continue as calls of their own.

    A `timeout` is for the whole batch. Without one, the batch takes as long as it needs while keys succeed; when rounds
    with failures have taken the client's timeout in all, no more keys are sent.
    """

    def __init__(
        self, link: Link, method: Method, response: type[AnyMessage], began: float, timeout: float | None
    ) -> None:
        self._link, self._cluster, self._method, self._response = link, link.cluster, method, response
        self._deadline = math.inf if timeout is None else began + timeout
        self._key_timeout = link.cluster.options.timeout if timeout is None else math.inf
        self.responses: dict[bytes, AnyMessage] = {}
        self.failures: dict[bytes, ShardKVError] = {}

    @abstractmethod
    def _rounds(self) -> Iterator[list[bytes]]:
        """The keys of each round."""

    @abstractmethod
    def _first_node(self, route: Route, chosen: list[str]) -> str | None:
        """Where the first attempts of a shard go, or None if there are none. The round writes to `chosen` already."""

    @abstractmethod
    def _first_request(self, key: bytes, route: Route) -> bytes: ...

    @abstractmethod
    def _go_on(
        self, key: bytes, route: Route, deadline: float, first: tuple[str, Answer, float] | None
    ) -> RunningCall[AnyMessage]:
        """`first` has the node, the answer and the time of the first attempt."""

    def _succeeded(self, key: bytes, route: Route) -> None:
        """Called when a key succeeds at its first attempt."""

    def _max_silence(self) -> float:
        """For how many seconds a round waits while no answer comes."""
        return self._cluster.options.attempt_timeout

    async def run(self) -> None:
        """Fills `responses` and `failures`. If it is cancelled, an IndeterminateWriteError may be the cause."""
        max_wait = self._key_timeout
        for keys in self._rounds():
            began, failures = monotonic(), len(self.failures)
            if self._cluster.is_closed:
                self.failures |= dict.fromkeys(keys, ClientClosedError("the client was closed"))
            elif began >= self._deadline or max_wait <= 0:
                unsent = ShardKVError(StatusCode.DEADLINE_EXCEEDED, "the deadline passed before this key was sent")
                self.failures |= dict.fromkeys(keys, unsent)
            else:
                await self._round(keys, began)
            if len(self.failures) > failures:
                max_wait -= monotonic() - began

    async def _round(self, keys: list[bytes], began: float) -> None:
        waiter = Waiter(0)
        parts = self._send(keys, waiter, min(self._deadline - began, self._key_timeout))
        calls: dict[bytes, RunningCall[AnyMessage]] = {}
        try:
            heard_at = began
            try:
                heard_at = await self._wait_while_answers_come(waiter, began)
            finally:
                self._collect(parts, heard_at, calls)
            if calls:
                await self._finish(calls)
        except CancelledError as cancelled:
            raise cancelled from next(filter(None, (call.doubt() for call in calls.values())), None)
        finally:
            for call in calls.values():
                call.close()

    def _send(self, keys: list[bytes], waiter: Waiter, timeout: float) -> dict[str | None, list[_First]]:
        """Returns the first attempts by node."""
        first_request = self._first_request
        parts: defaultdict[str | None, list[_First]] = defaultdict(list)
        targets: dict[int, tuple[Route, str | None]] = {}
        chosen: list[str] = []
        for key, shard in zip(keys, self._cluster.routing.map.shards_of(keys), strict=True):
            if shard not in targets:
                route = self._cluster.current_route(shard)
                targets[shard] = route, self._first_node(route, chosen) if route.members else None
            route, node = targets[shard]
            parts[node].append((key, route, Answer(first_request(key, route) if node else b"", waiter)))
        self._cluster.budget.deposit()
        for node, part in parts.items():
            if node:
                waiter.due += len(part)
                self._link.connections.send(node, self._method, [answer for _, _, answer in part], timeout)
        return parts

    async def _wait_while_answers_come(self, waiter: Waiter, heard_at: float) -> float:
        """Returns the time since which nothing has come."""
        max_wait = min(self._max_silence(), (self._deadline - heard_at) / 3, self._key_timeout / 3)
        while waiter.due > 0 and monotonic() < self._deadline:
            before = waiter.due, waiter.pieces
            await self._link.wait(waiter, min(heard_at + max_wait, self._deadline))
            if before == (waiter.due, waiter.pieces):
                break
            heard_at = monotonic()
        return heard_at

    def _collect(
        self, parts: dict[str | None, list[_First]], heard_at: float, calls: dict[bytes, RunningCall[AnyMessage]]
    ) -> None:
        """Takes the responses, and adds a call for each other key."""
        deadline = min(self._deadline, heard_at + self._key_timeout)
        decode, responses, succeeded = self._response.FromString, self.responses, self._succeeded
        empty = self._response()  # the response to most writes, and for an absent key
        for node, part in parts.items():
            others = len(calls)
            for key, route, answer in part:
                if type(answer.outcome) is bytes:
                    try:
                        responses[key] = decode(answer.outcome) if answer.outcome else empty
                        succeeded(key, route)
                        continue
                    except DecodeError:
                        pass  # the key's own call meets it again
                try:
                    route = route if node else self._cluster.route(route.shard)
                    calls[key] = self._go_on(key, route, deadline, (node, answer, heard_at) if node else None)
                except ShardKVError as error:
                    self.failures[key] = error
            if node and len(calls) == others:
                self._cluster.health.answered(node)

    async def _finish(self, calls: dict[bytes, RunningCall[AnyMessage]]) -> None:
        """Runs the calls side by side, and removes each when it ends."""
        waiter, budget, wakeups = Waiter(), SharedRetries(self._cluster.budget, len(calls)), self._link.wakeups
        for call in calls.values():
            call.budget, call.waiter.wake = budget, waiter.end
        while calls:
            waiter.due, now = 1, monotonic()
            is_woken, wakeups = wakeups != self._link.wakeups, self._link.wakeups
            for key, call in list(calls.items()):
                if is_woken or call.waiter.due <= 0 or now >= call.wake_at:
                    try:
                        if (response := call.advance()) is None:
                            continue
                        self.responses[key] = response
                    except ShardKVError as error:
                        self.failures[key] = error
                    calls.pop(key).close()
            if calls and wakeups == self._link.wakeups:
                await self._link.wait(waiter, min(call.wake_at for call in calls.values()))


_First = tuple[bytes, Route, Answer]


class ReadBatch(Batch[kv_pb2.GetResponse]):
    """A round asks as few nodes as it can. The rounds take turns among the replicas."""

    def __init__(self, link: Link, keys: list[bytes], began: float, timeout: float | None) -> None:
        super().__init__(link, Method.GET, kv_pb2.GetResponse, began, timeout)
        self._keys = keys

    def _rounds(self) -> Iterator[list[bytes]]:
        size = self._cluster.options.max_concurrent_keys
        return (self._keys[start : start + size] for start in range(0, len(self._keys), size))

    async def _wait_while_answers_come(self, waiter: Waiter, heard_at: float) -> float:
        ended = await super()._wait_while_answers_come(waiter, heard_at)
        if waiter.due <= 0:
            self._cluster.hedging.observe(heard_at, ended)
        return ended

    def _max_silence(self) -> float:
        return min(super()._max_silence(), self._cluster.hedging.delay)

    def _first_node(self, route: Route, chosen: list[str]) -> str:
        for node in chosen:
            if node in route.members:
                return node
        node = self._cluster.read_order(route.members)[0]
        if self._cluster.health.well([node]):
            chosen.append(node)
        return node

    def _first_request(self, key: bytes, route: Route) -> bytes:
        return key_field(key)

    def _go_on(
        self, key: bytes, route: Route, deadline: float, first: tuple[str, Answer, float] | None
    ) -> RunningCall[kv_pb2.GetResponse]:
        read = RunningRead(self._link, route, Method.GET, key_field(key), kv_pb2.GetResponse, deadline)
        if first:
            node, answer, sent_at = first
            read.adopt(
                [node, *(other for other in self._cluster.read_order(route.members) if other != node)], answer, sent_at
            )
        return read


class WriteBatch(Batch[kv_pb2.WriteResponse]):
    """Sets or Deletes, not both. Each key is a call with an id of its own."""

    def __init__(
        self,
        link: Link,
        kind: type[kv_pb2.SetRequest] | type[kv_pb2.DeleteRequest],
        fields: dict[bytes, bytes],
        began: float,
        timeout: float | None,
    ) -> None:
        """fields: for each key, the encoded fields of its request, apart from the key and those of an attempt."""
        super().__init__(link, METHODS[kind], kv_pb2.WriteResponse, began, timeout)
        self._kind, self._fields = kind, fields
        self._encode = WriteEncoder(kind).attempt
        self._series = link.series
        self._call_numbers: dict[bytes, int] = {}

    def _rounds(self) -> Iterator[list[bytes]]:
        max_keys = self._cluster.options.max_concurrent_keys
        keys: list[bytes] = []
        size = 0
        for key, fields in self._fields.items():
            keys.append(key)
            size += len(key) + len(fields)
            if size >= ROUND_BYTES or len(keys) == max_keys:
                yield keys
                keys, size = [], 0
        if keys:
            yield keys

    def _first_node(self, route: Route, chosen: list[str]) -> str | None:
        is_direct = route.is_routed or (route.has_view and not self._cluster.options.replicate)
        return route.members[0] if is_direct else None

    def _first_request(self, key: bytes, route: Route) -> bytes:
        self._call_numbers[key], call = self._series[route.shard].begin_encoded()
        return self._encode(key, self._fields[key], route.view, call)

    def _succeeded(self, key: bytes, route: Route) -> None:
        self._series[route.shard].end(self._call_numbers[key])

    def _go_on(
        self, key: bytes, route: Route, deadline: float, first: tuple[str, Answer, float] | None
    ) -> RunningCall[kv_pb2.WriteResponse]:
        request = self._kind.FromString(first[1].request if first else key_field(key) + self._fields[key])
        write = RunningWrite(self._link, route, request, self._series[route.shard], deadline)
        if first:
            write.adopt(*first[1:])
        return write
