"""Which nodes a client takes for a shard's replicas: those of the newest view that a server reported, or else its
map's.
"""

from __future__ import annotations

from dataclasses import dataclass
from time import monotonic

from . import kv_pb2
from .shard_map import ShardMap

NO_VIEW = 0
"""A write's view: any replica takes the write to the primary."""
FIRST_VIEW = 2
"""The least number of a view."""


@dataclass(frozen=True, eq=False)
class Route:
    """Where a shard's requests go. Never changed: a newer view is another route."""

    shard: int
    members: tuple[str, ...]
    """The nodes that answer for the shard, the primary first if there is a view."""
    view: int = NO_VIEW
    """The view's number; NO_VIEW = no server has told one."""
    primary_incarnation: int = 0
    """A number that changes when the primary restarts, or 0 if it is unknown."""
    is_routed: bool = False
    """The members are seeds, which take each request to the right replica."""

    @property
    def has_view(self) -> bool:
        return self.view != NO_VIEW


class Routing:
    """Of two views the one with the greater number is right, unless the servers have forgotten it. The map counts only
    where no view is known.
    """

    def __init__(self, shard_map: ShardMap, epoch: int) -> None:
        self.map = shard_map
        self.epoch = epoch
        """The shard map's version number, given or derived, or 0 if it is unknown."""
        self._views: dict[int, Route] = {}
        self._mapped: dict[int, Route] = {}
        self._disputed_since: dict[int, float] = {}
        """By shard: since when failing calls have heard only of other views than the known one."""

    @property
    def has_disputed_views(self) -> bool:
        """A known view will be given up unless a server confirms it."""
        return bool(self._disputed_since)

    def route(self, shard: int) -> Route:
        if view := self._views.get(shard):
            return view
        return self._mapped.setdefault(shard, Route(shard, self.map.members(shard)))

    def follow(self, shard_map: ShardMap, epoch: int) -> None:
        """Takes over a map. The views stay: servers go by them until they have brought about what the map wants."""
        self.map, self.epoch = shard_map, epoch
        self._mapped = {}

    def learn(self, view: kv_pb2.View, timeout: float | None = None) -> bool:
        """Takes over a view that a server reported, if it is newer than what is known. Returns whether it did.

        A failing call gives a `timeout`. An older view is then taken too, if no server has confirmed the known one for
        so many seconds: a cluster whose registry was rebuilt may have forgotten its last views.
        """
        if view.epoch < FIRST_VIEW or not view.members or not 1 <= view.shard <= self.map.num_shards:
            return False
        known = self.route(view.shard)
        members = tuple(member.node for member in view.members)
        if view.epoch == known.view and members == known.members:
            self._disputed_since.pop(view.shard, None)
            return False
        if view.epoch > known.view or self._is_forgotten(view.shard, timeout):
            self._views[view.shard] = Route(view.shard, members, view.epoch, view.members[0].incarnation)
            self._disputed_since.pop(view.shard, None)
            return True
        return False

    def _is_forgotten(self, shard: int, timeout: float | None) -> bool:
        """Notes that a server lacks the shard's known view."""
        now = monotonic()
        return timeout is not None and now >= self._disputed_since.setdefault(shard, now) + timeout
