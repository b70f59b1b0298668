"""What the nodes' metrics have gained over some time."""

from __future__ import annotations

import re
from collections import defaultdict

from .cluster import Cluster
from .programs import fetch


class MetricGrowth:
    """Counts from its creation on, over these nodes or all. Metrics are named without `shardkv_`."""

    def __init__(self, cluster: Cluster, *nodes: str) -> None:
        self._urls = [cluster.nodes[name].admin_url("/metrics") for name in nodes or cluster.nodes]
        self._before = self._read()

    def _read(self) -> dict[tuple[str, str], float]:
        samples: dict[tuple[str, str], float] = defaultdict(float)
        for url in self._urls:
            for name, labels, value in re.findall(r"(?m)^shardkv_(\w+)({.*})? (\S+)$", fetch(url).decode()):
                samples[name, labels] += float(value)
        return samples

    def _sums(self, label: str, metric: str, selection: dict[str, str]) -> dict[str, float]:
        sums: dict[str, float] = defaultdict(float)
        for (name, text), value in self._read().items():
            labels = dict(re.findall(r'(\w+)="([^"]*)"', text))
            if name == metric and selection.items() <= labels.items():
                sums[labels.get(label, "")] += value - self._before[name, text]
        return sums

    def by(self, label: str, metric: str, **selection: str) -> dict[str, float]:
        """The growth of the series with the selected labels, for each value of `label` that has any."""
        return {value: growth for value, growth in self._sums(label, metric, selection).items() if growth > 0}

    def total(self, metric: str, **selection: str) -> float:
        return sum(self.by("", metric, **selection).values())

    def quantile(self, share: float, **selection: str) -> float:
        """Of the calls' seconds, as Prometheus' `histogram_quantile` computes it. It is 0 without a call."""
        counts = self._sums("le", "request_seconds_bucket", selection)
        rank, lower, below = share * counts.pop("+Inf", 0), 0.0, 0.0
        for bound in sorted(counts, key=float) if rank else []:
            if counts[bound] >= rank:
                return lower + (float(bound) - lower) * (rank - below) / (counts[bound] - below)
            lower, below = float(bound), counts[bound]
        return lower
