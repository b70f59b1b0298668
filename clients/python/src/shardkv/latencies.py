"""How fast each node has recently answered reads, so that reads can avoid a slow replica. No I/O."""

from __future__ import annotations

import math

DECAY_SECONDS = 0.25
"""The time after which 37 % of a sample remains. An avoided node's latency decays, so it is soon tried again."""
NOISE_SECONDS = 0.001
"""Smaller differences may come from the caller's own threads and tasks."""


class Latencies:
    """Keeps an average for each node that rises at once and falls slowly (a peak EWMA). Times are in seconds."""

    def __init__(self) -> None:
        self._peaks: dict[str, tuple[float, float]] = {}
        """By node: the average, and the monotonic time of its last sample."""

    def observe(self, node: str, latency: float, now: float) -> None:
        peak, updated_at = self._peaks.get(node, (0.0, now))
        weight = math.exp(min(0.0, updated_at - now) / DECAY_SECONDS)
        decayed = peak * weight
        self._peaks[node] = latency if latency >= decayed else decayed + latency * (1 - weight), now

    def is_slower(self, node: str, other: str, now: float) -> bool:
        """Whether `node` takes over twice as long as `other`, beyond the noise."""
        latency = self._latency(node, now)
        return latency > NOISE_SECONDS and latency > 2 * self._latency(other, now) + NOISE_SECONDS

    def _latency(self, node: str, now: float) -> float:
        peak, updated_at = self._peaks.get(node, (0.0, now))
        return peak * math.exp(min(0.0, updated_at - now) / DECAY_SECONDS)
