"""Which shards are reached through the seeds, the addresses that the user gave. No I/O."""

from __future__ import annotations

import itertools
from collections.abc import Mapping
from time import monotonic

from .routing import Route
from .shard_map import Address

PROBE_SECONDS = 1.0
"""While requests are routed, one unreachable node is dialled this often."""


class Fallback:
    """If no member of a shard is reachable at its own address, any node behind a seed routes the shard's requests.

    One reachable member suffices for the direct route: it answers reads, and takes writes to the primary. So an
    ordinary failover never comes here.
    """

    def __init__(self, seeds: Mapping[str, Address], is_forced: bool) -> None:
        self.seeds, self.is_forced = seeds, is_forced
        self._unreachable: dict[str, Address | None] = {}
        """By node or seed: its address, or None if somebody else answers there."""
        self._routes: dict[int, Route] = {}
        self._is_in_use = False
        self._probe_at = 0.0
        self._turn = itertools.count()

    def is_unreachable(self, name: str) -> bool:
        return name in self._unreachable

    def failed(self, name: str, dead_address: Address | None) -> bool:
        """A new connection has failed, or is late. Returns whether routes may have changed."""
        if not self.seeds:
            return False
        is_new = name not in self._unreachable
        self._unreachable[name] = dead_address
        return is_new

    def reached(self, name: str) -> bool:
        """Returns whether routes may have changed."""
        return self._unreachable.pop(name, False) is not False

    def route(self, direct: Route) -> Route:
        """The route to use in place of `direct`. It stays the same object until it changes."""
        if not self.is_forced and not (self._unreachable and all(map(self.is_unreachable, direct.members))):
            return direct
        dead = [self._unreachable.get(node) for node in direct.members]
        seeds = tuple(sorted((name for name in self.seeds if self.seeds[name] not in dead), key=self.is_unreachable))
        if not seeds or not (direct.members or self.is_forced):
            return direct
        self._is_in_use = True
        route = self._routes.get(direct.shard)
        if route is None or route.members != seeds:
            self._routes[direct.shard] = route = Route(direct.shard, seeds, is_routed=True)
        return route

    def due_probe(self) -> str | None:
        """The unreachable node or seed to try now, if any."""
        if not self._is_in_use or monotonic() < self._probe_at or not (names := list(self._unreachable)):
            return None
        self._is_in_use, self._probe_at = False, monotonic() + PROBE_SECONDS
        return names[next(self._turn) % len(names)]
