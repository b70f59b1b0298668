"""What a client knows of its cluster: routes, addresses, the nodes' health, the retry budget."""

from __future__ import annotations

import itertools
import random
from collections.abc import Mapping
from time import monotonic

from . import kv_pb2
from .call_ids import CallSeries, ClockOffset
from .credentials import Credentials
from .errors import ShardKVError
from .fallback import Fallback
from .health import NodeHealth
from .hedging import Hedging
from .identity import ServerVerifier
from .latencies import Latencies
from .options import Options
from .retries import RetryBudget
from .routing import Route, Routing
from .shard_map import Address, ShardMap, address_of
from .status import StatusCode
from .streams import LookUp


class Cluster:
    """All threads of a client share it, without a lock. It holds only hints: if threads race and an older one wins, a
    server corrects it. What makes a write take effect once belongs to one call at a time.
    """

    def __init__(self, options: Options, credentials: Credentials | None = None) -> None:
        self.options = options
        self.credentials = credentials or Credentials(options)
        self.fallback = Fallback({}, is_forced=False)
        self.identity = ServerVerifier()
        self.health = NodeHealth()
        self.latencies = Latencies()
        self.hedging = Hedging(options.hedge_after)
        self.budget = RetryBudget(options.retry_ratio, options.retry_floor)
        self.clock_offset = ClockOffset()
        self.spare_series: dict[int, list[CallSeries]] = {}
        """By shard: series without an open call, for locks."""
        self.last_change = object()
        """A sentinel that is replaced whenever a route or an address changes."""
        self.is_closed = False
        self.refresh_view_at: dict[int, float] = {}
        """By shard: when a replicating client may ask for the view again."""
        self._routing: Routing | None = None
        self._learned: dict[str, Address] = {}
        self._look_ups: dict[Address, LookUp] = {}
        self._turn = itertools.count(random.randrange(1 << 16))

    @property
    def has_map(self) -> bool:
        return self._routing is not None

    @property
    def routing(self) -> Routing:
        if self._routing is None:
            raise ShardKVError(StatusCode.FAILED_PRECONDITION, "there is no shard map yet: await `connect()` first")
        return self._routing

    def successor(self) -> Cluster:
        """For a forked child or a new event loop: the identity, the map and the seeds, and no call ids."""
        child = Cluster(self.options, self.credentials)
        child.identity = self.identity
        child.set_seeds(self.fallback.seeds, self.fallback.is_forced)
        if self._routing:
            child.follow(self._routing.map, self._routing.epoch)
        return child

    def set_seeds(self, seeds: Mapping[str, Address], is_routed: bool) -> None:
        """The addresses that the user gave, each under a name. Any node may be behind one."""
        self.fallback = Fallback(seeds, is_forced=is_routed)
        self.identity.addresses.update(seeds)

    def follow(self, shard_map: ShardMap, epoch: int) -> None:
        """The next attempt of every call is routed by this map."""
        if self._routing:
            self._routing.follow(shard_map, epoch)
        else:
            self._routing = Routing(shard_map, epoch)
        self.last_change = object()

    def welcome(self, node: str, hello: kv_pb2.Hello) -> None:
        """Verifies a server, or raises ReplicaError. In a new run, the views and the map's epoch mean nothing."""
        if self.identity.check(node, hello) and self._routing:
            self._routing = Routing(self._routing.map, epoch=0)
            self.last_change = object()

    def learn(self, view: kv_pb2.View, *, is_call_failing: bool = False) -> None:
        """Stores a view (a shard's current replicas) that a server reported, with the replicas' addresses."""
        for member in (*view.members, *view.joining):
            address = address_of(member.address, member.port)
            if address.host and address.port and self._learned.get(member.node) != address:
                self._learned[member.node] = address
                self.last_change = object()
        if self.routing.learn(view, 4 * self.options.attempt_timeout if is_call_failing else None):
            self.last_change = object()

    def dial_failed(self, node: str, dead_address: Address | None) -> None:
        if self.fallback.failed(node, dead_address):
            self.last_change = object()

    def reached(self, node: str) -> None:
        if self.fallback.reached(node):
            self.last_change = object()

    def address(self, node: str) -> Address | None:
        """The shard map's addresses win over those that servers reported."""
        mapped = self._routing.map.nodes.get(node) if self._routing else None
        return mapped or self._learned.get(node) or self.fallback.seeds.get(node)

    def look_up(self, address: Address) -> LookUp:
        """At most one is in flight for each address."""
        look_up = self._look_ups.get(address)
        if look_up is None or look_up.outcome is not None:
            self._look_ups[address] = look_up = LookUp(address)
        return look_up

    def current_route(self, shard: int) -> Route:
        """To the shard's members, or to the seeds. It has no members if nobody owns the shard."""
        return self.fallback.route(self.routing.route(shard))

    def route(self, shard: int) -> Route:
        """Raises if nobody owns the shard."""
        route = self.current_route(shard)
        if not route.members:
            raise ShardKVError(StatusCode.UNAVAILABLE, f"shard {shard} has no node in the shard map")
        return route

    def route_of(self, key: bytes, timeout: float) -> Route:
        """For a call that begins. Raises if nobody owns the key's shard, or if the call has no time."""
        check_timeout(timeout)
        return self.route(self.routing.map.shard_of(key))

    def read_order(self, nodes: tuple[str, ...]) -> list[str]:
        """The order in which a read asks the nodes: round-robin, with those that have recently failed at the end.

        With least-cost balancing, a node gives its turn to the next one if that is much faster.
        """
        first = next(self._turn) % len(nodes)
        second = (first + 1) % len(nodes)
        prefers_faster = self.options.balancing == "least-cost"
        if prefers_faster and self.latencies.is_slower(nodes[first], nodes[second], monotonic()):
            first = second
        return self.health.order(nodes[first:] + nodes[:first])

    def all_nodes(self) -> list[str]:
        """The map's nodes, then the other seeds: all nodes may have been replaced while a blocking client was idle."""
        nodes = {} if self.fallback.is_forced else self.routing.map.nodes
        return [*nodes, *(name for name, address in self.fallback.seeds.items() if address not in nodes.values())]

    def others(self, route: Route) -> list[str]:
        """The nodes that do not answer for a shard. In need, each can tell the newest view."""
        return [node for node in self.all_nodes() if node not in route.members]

    def informants(self, shard: int) -> list[str]:
        """The nodes to ask for a view: not its primary, for which the calls wait, unless there is no other node."""
        route = self.current_route(shard)
        members = route.members[1:] if route.has_view else route.members
        nodes = [*members, *self.others(route)] or list(route.members)
        return self.health.well(nodes) or nodes


def check_timeout(timeout: float) -> None:
    if timeout <= 0:
        raise ShardKVError(StatusCode.DEADLINE_EXCEEDED, f"nothing was sent: the timeout was {timeout:g} s")
