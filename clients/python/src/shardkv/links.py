"""A link is what calls run on: a loop, a connection to each node, and call ids. One thread uses it at a time.

Every call is a coroutine that waits only in `Link.wait`. That is all in which the two clients differ: asyncio's link
suspends the coroutine, and a blocking link runs its own loop until the wait is over.
"""

from __future__ import annotations

import logging
from abc import ABC, abstractmethod
from collections import defaultdict
from collections.abc import Awaitable, Callable, Sequence
from time import monotonic
from types import TracebackType

from . import forks, kv_pb2
from .call_ids import CallSeries, Lane, new_client_number
from .cluster import Cluster
from .connection import Answer, Waiter
from .connections import NodeConnections
from .errors import ShardKVError
from .frames import Method
from .liveness import LOOK_SECONDS
from .loops import Callback, Loop
from .replica_errors import ReplicaError, decoded
from .status import StatusCode
from .view_search import ViewSearch

logger = logging.getLogger("shardkv")


class Link(ABC):
    """A call uses it in `with`."""

    def __init__(self, loop: Loop, cluster: Cluster, look_at_map: Callable[[Link], None]) -> None:
        self.loop = loop
        self.cluster = cluster
        self.connections = NodeConnections(loop, cluster, self.notice_changes)
        lanes: list[Lane] = []
        self.series: defaultdict[int, CallSeries] = defaultdict(
            lambda: CallSeries(new_client_number(), lanes=lanes, latest_offset=cluster.clock_offset)
        )
        """By shard. Each has a client number of its own: the servers may route by another map."""
        self.views = ViewSearch(loop, self._view_candidates, self._fetch_view)
        self.wakeups = 0
        """Counts the events that end all waits: a new route, a suspect node, the end of the client."""
        self._waiters: set[Waiter] = set()
        self._is_fetching_map = False
        self._look_at_map = look_at_map
        self._last_change = cluster.last_change
        self._timer = loop.call_later(0, self._look)

    @abstractmethod
    async def wait(self, waiter: Waiter, until: float) -> None:
        """Returns when no answer is due, at a wake-up of all calls, or at the time `until` of `time.monotonic`."""

    @abstractmethod
    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        """The call is over."""

    def __enter__(self) -> Link:
        return self

    async def sleep(self, seconds: float) -> None:
        """Sleeps, but returns early at a wake-up of all calls."""
        await self.wait(Waiter(), monotonic() + seconds)

    async def await_map(self, fetch: Callable[[Link, float], Awaitable[None]], deadline: float) -> None:
        """Waits for the client's first map. One call fetches it for all of this link. Raises ShardKVError."""
        while self._is_fetching_map and not self.cluster.has_map:
            if monotonic() >= deadline:
                raise ShardKVError(StatusCode.DEADLINE_EXCEEDED, "no node has sent the shard map in time")
            await self.wait(Waiter(), deadline)
        if not self.cluster.has_map:
            self._is_fetching_map = True
            try:
                await fetch(self, deadline)
            finally:
                self._is_fetching_map = False
                self._wake_all()

    def start(self, node: str, method: Method, request: bytes, timeout: float, waiter: Waiter) -> Answer:
        """Sends a request to a node."""
        answer = Answer(request, waiter)
        self.connections.send(node, method, [answer], timeout)
        return answer

    def ask(
        self,
        node: str,
        method: Method,
        request: bytes,
        timeout: float,
        take: Callable[[bytes], None],
        then: Callback = lambda: None,
    ) -> None:
        """Sends a request for which no call waits. `take` gets its response, if any; `then` follows in any case."""

        def finish() -> None:
            if waiter.wake is None or self.connections.is_closed:
                return
            waiter.wake = None
            timer.cancel()
            answer.cancel()
            try:
                take(answer.payload())
            except ReplicaError as error:
                logger.debug("%s did not answer %s: %s", node, method.name, error)
            then()

        waiter = Waiter()
        waiter.wake = lambda: self.connections.is_closed or self.loop.call_soon(finish)
        timer = self.loop.call_later(timeout, finish)
        answer = self.start(node, method, request, timeout, waiter)

    def failed(self, node: str, error: ReplicaError) -> None:
        """Learns from a node's error."""
        if error.is_silence:
            self.cluster.health.failed(node)
        if error.view is not None:
            self.learn(error.view, is_call_failing=True)

    def learn(self, view: kv_pb2.View, *, is_call_failing: bool = False) -> None:
        self.cluster.learn(view, is_call_failing=is_call_failing)
        self.notice_changes()

    def notice_changes(self) -> None:
        """Follows what this or another link has learned."""
        if self._last_change is not self.cluster.last_change:
            self._last_change = self.cluster.last_change
            self.connections.leave_old_addresses()
            self._wake_all()

    def close(self) -> None:
        """Fails all pending requests."""
        self._timer.cancel()
        self.connections.close()
        self._wake_all()

    def leave_to_parent(self) -> None:
        """In a forked child: closes its copies of the sockets."""
        forks.keep(self)
        self.connections.leave_to_parent()

    def _view_candidates(self, shard: int) -> Sequence[str]:
        """Returns the nodes that this link can ask for a shard's view."""
        return () if self.connections.is_closed else self.cluster.informants(shard)

    def _fetch_view(self, node: str, shard: int, done: Callback) -> None:
        def learn_view(payload: bytes) -> None:
            self.learn(decoded(kv_pb2.View, payload), is_call_failing=True)

        request = kv_pb2.GetViewRequest(shard=shard).SerializeToString()
        self.ask(node, Method.GET_VIEW, request, self.cluster.options.attempt_timeout, learn_view, done)

    def _look(self) -> None:
        if self.cluster.is_closed:
            self.close()
            return
        self._timer = self.loop.call_later(LOOK_SECONDS, self._look)
        if self.connections.look():
            self._wake_all()
        if self.cluster.has_map:
            self._look_at_map(self)
        if node := self.cluster.fallback.due_probe():
            probe, timeout = kv_pb2.GetViewRequest(shard=1).SerializeToString(), self.cluster.options.connect_timeout
            self.ask(node, Method.GET_VIEW, probe, timeout, lambda _: self.cluster.reached(node))
        self.notice_changes()

    def _wake_all(self) -> None:
        self.wakeups += 1
        for waiter in list(self._waiters):
            waiter.end()
