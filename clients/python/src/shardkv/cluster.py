"""What all calls of a client share: routes, connections, call ids, the nodes' health, the budget."""

from __future__ import annotations

import asyncio
import itertools
import logging
import random
from collections import defaultdict
from collections.abc import Coroutine

from . import kv_pb2
from .call_ids import CallSeries, new_client_number
from .connection import Answer
from .connections import NodeConnections
from .errors import ClientClosedError, ShardKVError
from .frames import Method
from .health import NodeHealth
from .identity import ClusterIdentity
from .options import Options
from .replica_errors import ReplicaError, decoded
from .retries import RetryBudget
from .routing import Route, Routing
from .shard_map import ShardMap, address_of
from .status import StatusCode
from .view_search import ViewSearch

logger = logging.getLogger("shardkv")


class Cluster:
    """Shared by the calls of one client, within one event loop."""

    def __init__(self, options: Options) -> None:
        self.options = options
        self.loop = asyncio.get_running_loop()
        client = new_client_number()  # a forked child makes a Cluster of its own
        self.series: defaultdict[int, CallSeries] = defaultdict(lambda: CallSeries(client))
        """By shard."""
        self.identity = ClusterIdentity()
        self.health = NodeHealth()
        self.budget = RetryBudget(options.retry_ratio, options.retry_floor)
        self.connections = NodeConnections(self.identity.check, options)
        self._routing: Routing | None = None
        self._turn = itertools.count(random.randrange(1 << 16))
        self.views = ViewSearch(self._informants, self._ask_for_view)
        self._background: set[asyncio.Task[None]] = set()
        self.is_closed = False

    @property
    def has_map(self) -> bool:
        return self._routing is not None

    @property
    def routing(self) -> Routing:
        if self._routing is None:
            raise ClientClosedError("the client is still being opened")
        return self._routing

    def follow(self, shard_map: ShardMap, epoch: int) -> None:
        """The next attempt of every call is routed by this map."""
        self.connections.follow(shard_map.nodes)
        if self._routing:
            self._routing.follow(shard_map, epoch)
        else:
            self._routing = Routing(shard_map, epoch)

    def route(self, shard: int) -> Route:
        """Raises if nobody owns the shard."""
        route = self.routing.route(shard)
        if not route.members:
            raise ShardKVError(StatusCode.UNAVAILABLE, f"shard {shard} has no node in the shard map")
        return route

    def read_order(self, route: Route) -> list[str]:
        """The members in the order in which a read asks them: in turn, those that lately did not answer last."""
        first = next(self._turn) % len(route.members)
        return self.health.order(route.members[first:] + route.members[:first])

    def others(self, route: Route) -> list[str]:
        """The nodes that do not answer for a shard. In need, each can tell the newest view."""
        return [node for node in self.routing.map.nodes if node not in route.members]

    def start(self, node: str, method: Method, payload: bytes, timeout: float) -> Answer:
        """Sends a request to a node."""
        return self.connections.start(node, method, payload, timeout)

    def took(self, node: str) -> None:
        """A node answered a request."""
        self.health.answered(node)

    def failed(self, node: str, error: ReplicaError) -> None:
        """Learns from a node's error."""
        if error.is_silence:
            self.health.failed(node)
        if error.view is not None:
            self.learn(error.view)

    def learn(self, view: kv_pb2.View) -> None:
        """Takes in a view that a server told, and where its replicas are."""
        for member in (*view.members, *view.joining):
            self.connections.learn(member.node, address_of(member.address, member.port))
        self.routing.learn(view)

    def look_for_view(self, shard: int) -> None:
        """Until `views.leave`."""
        if self.views.join(shard):
            self.in_background(self.views.run(shard))

    async def _ask_for_view(self, node: str, shard: int) -> None:
        payload = kv_pb2.GetViewRequest(shard=shard).SerializeToString()
        try:
            answer = await self.start(node, Method.GET_VIEW, payload, self.options.attempt_timeout)
            self.learn(decoded(kv_pb2.View, answer))
        except ReplicaError as error:
            logger.debug("%s told no view of shard %d: %s", node, shard, error)

    def _informants(self, shard: int) -> list[str]:
        """The nodes to ask for a view: not its primary, for which the calls wait, unless there is no other node."""
        route = self.routing.route(shard)
        members = route.members[1:] if route.has_view else route.members
        nodes = [*members, *self.others(route)] or list(route.members)
        return self.health.well(nodes) or nodes

    def in_background(self, work: Coroutine[None, None, None]) -> None:
        """Runs on after its call has returned, until the client is closed."""
        if self.is_closed:
            work.close()
            return
        task = self.loop.create_task(work)
        self._background.add(task)
        task.add_done_callback(self._background.discard)

    async def close(self) -> None:
        """Fails what is under way at once, and waits for what has to end."""
        self.is_closed = True
        if self._routing:
            self._routing.announce()
        for task in self._background:
            task.cancel()
        await asyncio.gather(*self._background, *self.connections.end(), return_exceptions=True)
        await asyncio.sleep(0)  # so that the sockets are closed
