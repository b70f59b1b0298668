"""The storage engine's longest maintenance steps, without a server.

CPU time of the thread. Half of the keys are due at once. Nothing interrupts a step.
"""

from __future__ import annotations

import json
from argparse import Namespace

from harness import ROOT, call
from harness.results import revision
from programs import VERSIONS, swift_program
from report import Report

PARTS = {f"keys-{count}": count for count in (10_000, 100_000, 1_000_000, 10_000_000)}


def measure(report: Report, options: Namespace, parts: dict[str, int]) -> None:
    counts = list(parts.values())[: 1 if options.quick else None]
    program = swift_program("storage-benchmark", ROOT / "Benchmarks/Storage")
    VERSIONS["ShardKV"] = f"revision {revision()}"
    for line in call(program, *counts).splitlines():
        report.row({name: value for name, value in json.loads(line).items() if name != "benchmark"})
