"""Which Sets a replicating client sends to all replicas at once."""

from __future__ import annotations

import logging
import threading
from time import monotonic

from . import kv_pb2

logger = logging.getLogger("shardkv")

PROBE_SECONDS = 10.0
"""The time between two offers to a durable cluster."""


class ReplicatedSets:
    """A durable write waits for the disks, which only the primary can do. When a replica declines a Set because the
    cluster's level is durable, later Sets go straight to the primary. One is offered now and then, because the level
    may have been lowered.
    """

    def __init__(self) -> None:
        self._next_probe_at: float | None = None
        """When to offer a Set to all replicas again, or None if the cluster is not known to be durable."""
        self._reported = threading.Lock()
        """Acquired by the only report, and never released."""

    def applies_to(self, request: kv_pb2.SetRequest) -> bool:
        """Whether the Set would be offered now. Only the primary can evaluate a condition or return an old value."""
        if request.HasField("condition") or request.with_old_value or request.keep_ttl:
            return False
        if request.durability == kv_pb2.DURABILITY_DURABLE:
            self._report_once()
            return False
        probe_at = self._next_probe_at
        return request.durability != kv_pb2.DURABILITY_UNSPECIFIED or probe_at is None or monotonic() >= probe_at

    def admit(self, request: kv_pb2.SetRequest) -> bool:
        """The same for a Set that begins, which may be the next probe."""
        if not self.applies_to(request):
            return False
        if request.durability == kv_pb2.DURABILITY_UNSPECIFIED and self._next_probe_at is not None:
            self._next_probe_at = monotonic() + PROBE_SECONDS
        return True

    def learn(self, durability: int, response: kv_pb2.ReplicateSetResponse) -> None:
        """Learns the cluster's level from a replica's answer to a Set of this level."""
        if response.durable:
            self._next_probe_at = monotonic() + PROBE_SECONDS
            self._report_once()
        elif response.taken and durability == kv_pb2.DURABILITY_UNSPECIFIED:
            self._next_probe_at = None

    def _report_once(self) -> None:
        if self._reported.acquire(blocking=False):
            logger.warning("durable Sets go through the primary, so replicating them saves no round trip")
