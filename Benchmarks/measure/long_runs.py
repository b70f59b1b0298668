"""Keeps one row of docs/results for each long test. A new run replaces that row, whatever its outcome.

A test's `--result` is Markdown. Its totals are the table that has the column "violations".
"""

from __future__ import annotations

import shlex
from collections.abc import Sequence
from pathlib import Path
from typing import NamedTuple

from harness.results import RESULTS, Section, read_section, revision, save_section
from report import machine, table
from tables import Row, number, rows


class LongRun(NamedTuple):
    section: str
    work: tuple[str, ...]
    """The columns of the totals that show how much was tested."""


RANDOM_TESTS, RECOVERIES = "random-tests", "recoveries"
RECORDED = {
    "simulation": LongRun(RANDOM_TESTS, ("histories", "operations", "faults")),
    "chaos": LongRun(RANDOM_TESTS, ("operations", "faults")),
    "fuzz": LongRun(RANDOM_TESTS, ("answers",)),
    "fuzz-address-sanitizer": LongRun(RANDOM_TESTS, ("answers",)),
    "address-sanitizer": LongRun(RANDOM_TESTS, ("failovers",)),
    "thread-sanitizer": LongRun(RANDOM_TESTS, ("failovers",)),
    "drill": LongRun(RECOVERIES, ("MiB", "steps")),
    "turnover": LongRun(RECOVERIES, ("steps",)),
    "upgrade": LongRun(RECOVERIES, ("MiB", "steps")),
}


def summary(test: str, arguments: Sequence[str], result: str, has_passed: bool) -> Row:
    """The test's row. A failed run has at least one violation, even if it ended before it could count them."""
    totals = next((row for row in rows(result) if "violations" in row), {})
    row = {"test": test, "`scripts/test.sh`": f"`{shlex.join(arguments)}`"}
    if RECORDED[test].section == RANDOM_TESTS:
        is_chosen = any(word.partition("=")[0] == "--seed" for word in arguments)
        row["seeds"] = f"{totals['seeds']}, {'chosen' if is_chosen else 'new'}" if "seeds" in totals else "–"
    row["revision"] = revision() + (f", from {totals['from']}" if "from" in totals else "")
    row["work"] = ", ".join(f"{number(totals[name]):,.0f} {name}" for name in RECORDED[test].work) if totals else "–"
    row["violations"] = f"{max(number(totals.get('violations', '0')), not has_passed):,.0f}"
    return row


def save_run(test: str, arguments: Sequence[str], result: str, has_passed: bool, folder: Path = RESULTS) -> None:
    """Replaces the test's row and its measurements, and keeps the text above the section's tables."""
    name = RECORDED[test].section
    text = read_section(name, folder).text
    saved = [row for row in rows(text) if row["test"] != test]
    saved.append(summary(test, arguments, result, has_passed))
    saved += [{"test": test, **row} for row in rows(result) if row.get("target", "0") != "0"]
    saved.sort(key=lambda row: list(RECORDED).index(row["test"]))
    tables = [table([row for row in saved if column in row]) for column in ("violations", "target")]
    parts = [text.partition("\n|")[0].strip(), *filter(None, tables)]
    save_section(name, Section("\n\n".join(parts), [machine()]), folder)
