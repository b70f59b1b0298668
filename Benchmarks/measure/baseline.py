"""The rules for the baseline of instructions per request."""

from __future__ import annotations

import re
from collections.abc import Mapping

from programs import MeasureError

TOLERANCE_PERCENT = 5
"""Counts vary by about 1% between clusters, even on a busy machine. The rest allows for other system libraries."""
Counts = Mapping[str, int]


def exceeded(baseline: Counts, counts: Counts) -> list[str]:
    """The rows whose counts are too far above their baselines. A row without a baseline is among them."""
    return [row for row, count in counts.items() if 100 * count > (100 + TOLERANCE_PERCENT) * baseline.get(row, 0)]


def announcement(row: str, count: int) -> str:
    """The words that allow a rise. They name the old count, so they allow only one."""
    return f"raises the instructions of `{row}` from {count:,}"


def renewed(baseline: Counts, counts: Counts, changelog: str) -> dict[str, int]:
    """The next baseline. A count falls or stays, unless a fix in the changelog's newest release announces its rise."""
    newest_release = changelog.partition("\n## ")[2].partition("\n## ")[0]
    fixes = " ".join(newest_release.partition("\n### Fixed\n")[2].partition("\n### ")[0].split())
    risen = [row for row in exceeded(baseline, counts) if row in baseline]
    refused = [row for row in risen if not re.search(re.escape(announcement(row, baseline[row])) + r"(?!,?\d)", fixes)]
    if refused:
        lines = [f"  This {announcement(row, baseline[row])} to {counts[row]:,}." for row in refused]
        rule = "a baseline rises only for a correctness fix. Describe the fix under Fixed in CHANGELOG.md, and add:"
        raise MeasureError("\n".join([rule, *lines]))
    return {row: count if row in risen else min(count, baseline.get(row, count)) for row, count in counts.items()}
