"""The replicating client: a write also goes to the followers, whose receipts may arrive before the primary's answer.

The followers are the members of the shard's view other than its primary.
"""

from __future__ import annotations

import contextlib
from time import monotonic

from . import kv_pb2
from .connection import Answer, Waiter
from .frames import Method
from .links import Link
from .replica_errors import ReplicaError, decoded
from .routing import Route


class Receipts:
    """Sends copies of one write, and collects their answers. A follower never executes a copy, so nothing but a
    receipt says anything about the write.
    """

    def __init__(self, link: Link, route: Route, method: Method, write: bytes, timeout: float, waiter: Waiter) -> None:
        self._link, self._route = link, route
        self._followers = list(route.members[1:])
        self._receipts: list[kv_pb2.Receipt] = []
        self._pending: dict[str, Answer] = {}
        if link.cluster.health.well(self._followers) != self._followers:
            self._refresh_view()
            return
        copy = kv_pb2.ReplicateRequest(shard=route.shard, write_method=method, write=write).SerializeToString()
        self._pending = {node: link.start(node, Method.REPLICATE, copy, timeout, waiter) for node in self._followers}

    def result(self) -> kv_pb2.WriteResponse | None:
        """The write's result, if all followers have sent equal receipts for the route's view."""
        for node in [node for node, answer in self._pending.items() if answer.outcome is not None]:
            self._take(node, self._pending.pop(node))
        if self._receipts and self._receipts.count(self._receipts[0]) == len(self._followers):
            with contextlib.suppress(ReplicaError):
                return decoded(kv_pb2.WriteResponse, self._receipts[0].response)
        return None

    def close(self) -> None:
        for answer in self._pending.values():
            answer.cancel()

    def _take(self, node: str, answer: Answer) -> None:
        try:
            receipt = decoded(kv_pb2.Receipt, answer.payload())
        except ReplicaError as error:
            self._link.failed(node, error)
            return
        if receipt.view > self._route.view:
            self._refresh_view()
        if receipt.view == self._route.view and receipt.version:
            self._receipts.append(receipt)

    def _refresh_view(self) -> None:
        """The primary accepts a write with any view, so its answer would not reveal a newer one."""
        link, shard, now = self._link, self._route.shard, monotonic()
        if now < link.cluster.refresh_view_at.get(shard, 0.0):
            return
        options = link.cluster.options
        link.cluster.refresh_view_at[shard] = now + options.attempt_timeout
        primary, request = self._route.members[0], kv_pb2.GetViewRequest(shard=shard).SerializeToString()
        link.ask(
            primary, Method.GET_VIEW, request, options.timeout, lambda view: link.learn(decoded(kv_pb2.View, view))
        )
