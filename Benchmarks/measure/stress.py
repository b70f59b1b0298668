"""`shardkv stress` on a cluster: a load whose answers are checked, and what happens meanwhile."""

from __future__ import annotations

import json
import signal
import tempfile
import time
from pathlib import Path
from typing import Any

import chart
from harness import Cluster, flags
from processes import prefer
from programs import MeasureError
from report import Report


class Stress:
    """A background load. Leaving the `with` waits until its duration is over."""

    def __init__(self, cluster: Cluster, **options: Any) -> None:
        """The options of `shardkv stress`. Some requests catch up after a pause, but never all at once."""
        self._log = Path(tempfile.mkdtemp(dir=cluster.folder), "latencies.tsv")
        rate = max(options.get("get_qps", 0), options.get("set_qps", 0))
        outputs = {"json": True, "latency_log": self._log}
        load = {"qps_burst": max(20, int(rate / 10)), "max_pending": 1000, **options, **outputs}
        self.began, self.events = time.time(), dict[str, float]()
        self._process = cluster.launch("stress", *flags(load))
        prefer(self._process.id)

    def __enter__(self) -> Stress:
        return self

    def __exit__(self, failure: object, *_: object) -> None:
        with self._process:
            if failure is None:
                self._process.finish()
                self._read()

    def _read(self) -> None:
        if not self._process.output:
            raise MeasureError(f"the stress tester failed: {self._process.errors}")
        self.summary = json.loads(self._process.output)
        if self.summary["wrong_responses"]:
            raise MeasureError(f"{self.summary['wrong_responses']} wrong answers: {self._process.errors[-1000:]}")
        names, *rows = [line.split("\t") for line in self._log.read_text().splitlines()]
        self.latencies = [dict(zip(names, row)) for row in rows]

    def end(self) -> None:
        """Stops the load early."""
        self._process.send(signal.SIGINT)

    def latency(self, kind: str, field: str) -> float:
        """A latency of the whole run in ms, such as the "p99" of "get"."""
        return self.summary[kind]["latency_microseconds"][field] / 1000

    def mark(self, event: str) -> None:
        """Notes when something happens."""
        self.events[event] = time.time() - self.began

    def row(self) -> dict[str, object]:
        """The cells for the failed calls and the latencies."""
        kinds = {name: self.summary[name.lower()] for name in ("Get", "Set")}
        failed = sum(kind["failed"] for kind in kinds.values())
        cells: dict[str, object] = {"failed": f"{failed:,} of {self.summary['total_requests']:,}"}
        for name, kind in kinds.items():
            latencies = kind["latency_microseconds"] or {}
            for field in ("p50", "p99", "max"):
                cells[f"{name} {field}, ms"] = f"{latencies[field] / 1000:.2f}" if latencies else ""
        return cells

    def points(self, kind: str, field: str, begin: float = 0, end: float = 1e9) -> chart.Points:
        """Latencies in ms over the seconds of the run, ten a second; those between these seconds."""
        rows = [row for row in self.latencies if row["operation"] == kind and row[field] != "-"]
        points = [(int(row["unix_ms"]) / 1000 - self.began, int(row[field]) / 1000) for row in rows]
        return [(second, latency) for second, latency in points if begin <= second < end]

    def draw(self, report: Report, name: str, title: str) -> None:
        fields = {"p99": "p99_us", "p50": "p50_us"}
        series = {
            f"{kind.title()} {each}": self.points(kind, fields[each]) for kind in ("get", "set") for each in fields
        }
        report.picture(name, title, chart.draw(f"{title}: latency, ms, over seconds", series, self.events))
