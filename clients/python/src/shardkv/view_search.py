"""The search for a newer view of a shard, which all calls of a link share."""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Sequence

from .loops import Callback, Loop
from .retries import retry_wait


class ViewSearch:
    """Decides which node to poll for a shard's view, and when. It does no I/O itself.

    While any call waits for a shard, the search polls the nodes of `candidates(shard)` in turn, with backoff. It stops
    if there are none. `fetch_view(node, shard, done)` sends one request, and calls `done` on success or failure.
    """

    def __init__(
        self,
        loop: Loop,
        candidates: Callable[[int], Sequence[str]],
        fetch_view: Callable[[str, int, Callback], None],
    ) -> None:
        self._loop = loop
        self._candidates = candidates
        self._fetch_view = fetch_view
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
        nodes = self._candidates(shard)
        if not self._waiting[shard] or not nodes:
            self._searched.discard(shard)
            return

        def schedule_next() -> None:
            self._loop.call_later(retry_wait(None, turn), lambda: self._ask(shard, turn + 1))

        self._fetch_view(nodes[turn % len(nodes)], shard, schedule_next)
