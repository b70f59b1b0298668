"""The rules for the baseline of instructions per request."""

from __future__ import annotations

from collections.abc import Mapping

from programs import MeasureError

TOLERANCE_PERCENT = 5
"""Counts vary by about 1% between clusters, even on a busy machine. The rest allows for other system libraries."""
Counts = Mapping[str, int]
Rises = Mapping[tuple[str, int], str]
RISES: Rises = {}
"""The correctness fixes that have raised a baseline, by its row and its old count. So each allows only one rise."""


def exceeded(baseline: Counts, counts: Counts) -> list[str]:
    """The rows whose counts are too far above their baselines. A row without a baseline is among them."""
    return [row for row, count in counts.items() if 100 * count > (100 + TOLERANCE_PERCENT) * baseline.get(row, 0)]


def renewed(baseline: Counts, counts: Counts, rises: Rises = RISES) -> dict[str, int]:
    """The next baseline. A count falls or stays, unless `rises` gives a reason."""
    risen = [row for row in exceeded(baseline, counts) if row in baseline]
    if refused := [row for row in risen if not rises.get((row, baseline[row]))]:
        lines = [f'  ("{row}", {baseline[row]:_}): the reason for a rise to {counts[row]:,}' for row in refused]
        rule = "a baseline rises only for a correctness fix. Add it to RISES in Benchmarks/measure/baseline.py:"
        raise MeasureError("\n".join([rule, *lines]))
    return {row: count if row in risen else min(count, baseline.get(row, count)) for row, count in counts.items()}
