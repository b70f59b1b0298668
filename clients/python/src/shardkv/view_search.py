"""The search for a newer view of a shard, which all calls of a link share."""

from __future__ import annotations

from collections import Counter
from typing import TYPE_CHECKING

from . import kv_pb2
from .frames import Method
from .replica_errors import decoded
from .retries import retry_wait

if TYPE_CHECKING:
    from .links import Link


class ViewSearch:
    """Asks one node after the other, now and then, for as long as any call waits."""

    def __init__(self, link: Link) -> None:
        self._link = link
        self._waiting: Counter[int] = Counter()
        self._searched: set[int] = set()

    def join(self, shard: int) -> None:
        """A call waits from now on, until `leave`."""
        self._waiting[shard] += 1
        if shard not in self._searched:
            self._searched.add(shard)
            self._ask(shard, 0)

    def leave(self, shard: int) -> None:
        self._waiting[shard] -= 1

    def _ask(self, shard: int, turn: int) -> None:
        link = self._link
        nodes = link.cluster.informants(shard)
        if not self._waiting[shard] or not nodes or link.connections.is_closed:
            self._searched.discard(shard)
            return
        link.ask(
            nodes[turn % len(nodes)],
            Method.GET_VIEW,
            kv_pb2.GetViewRequest(shard=shard).SerializeToString(),
            link.cluster.options.attempt_timeout,
            lambda payload: link.learn(decoded(kv_pb2.View, payload), is_call_failing=True),
            lambda: link.loop.call_later(retry_wait(None, turn), lambda: self._ask(shard, turn + 1)),
        )
