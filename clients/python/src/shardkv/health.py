"""The nodes that lately did not answer: reads ask them last."""

from __future__ import annotations

import time
from collections.abc import Callable, Iterable

AVOID_SECONDS = 2.0
PROBE_SECONDS = 0.5
"""How long the others wait for the outcome of a probe. A node that a hedged read has overtaken is avoided as long."""


class NodeHealth:
    """After a while one read may try an avoided node in its normal place; an answer ends the avoidance."""

    def __init__(self, monotonic: Callable[[], float] = time.monotonic) -> None:
        self._monotonic = monotonic
        self._avoided_until: dict[str, float] = {}
        self._answered_at: dict[str, float] = {}

    def answered(self, node: str) -> None:
        self._answered_at[node] = self._monotonic()
        if self._avoided_until:
            self._avoided_until.pop(node, None)

    def failed(self, node: str) -> None:
        self._avoided_until[node] = self._monotonic() + AVOID_SECONDS

    def was_late(self, node: str, sent_at: float) -> None:
        """A request has had no answer in time. If the node answers others, that one only waits for a commit."""
        if self._is_quiet(node, since=sent_at):
            self.failed(node)

    def was_overtaken(self, node: str, sent_at: float) -> None:
        """Another replica has answered a read that this node got first."""
        if self._is_quiet(node, since=sent_at):
            self._avoided_until[node] = max(self._avoided_until.get(node, 0.0), self._monotonic() + PROBE_SECONDS)

    def is_avoided(self, node: str) -> bool:
        return not self.well([node])

    def well(self, nodes: Iterable[str]) -> list[str]:
        """Those that are not avoided now."""
        now = self._monotonic()
        return [node for node in nodes if self._avoided_until.get(node, now) <= now]

    def order(self, members: Iterable[str]) -> list[str]:
        """The members with those to avoid at the end."""
        if not self._avoided_until:
            return list(members)
        well, avoided = [], []
        now = self._monotonic()
        for member in members:
            until = self._avoided_until.get(member)
            if until is not None and now < until:
                avoided.append(member)
                continue
            if until is not None:
                self._avoided_until[member] = now + PROBE_SECONDS
            well.append(member)
        return well + avoided

    def _is_quiet(self, node: str, since: float) -> bool:
        return self._answered_at.get(node, since) <= since
