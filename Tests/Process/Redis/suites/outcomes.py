"""A pytest plugin for redis-py's tests. It prints the same lines as driver.tcl, and skips for the same reasons."""

from __future__ import annotations

import os
import re
from fnmatch import fnmatchcase
from typing import Any

import pytest
from redis.exceptions import ResponseError

MISSING = os.environ["MISSING_COMMANDS"].split()
EXCLUDED = os.environ["EXCLUDED_CASES"].splitlines()
needed: list[str] = []


def note_missing_command(error: ResponseError, *arguments: Any, **options: Any) -> None:
    """Sees every error reply, also one that a test catches."""
    found = re.match("unknown (sub)?command '(.*?)'", str(arguments[0]) if arguments else "")
    # Every connection offers MAINT_NOTIFICATIONS, which Redis 7.0 refuses too.
    if found and found[2] != "MAINT_NOTIFICATIONS" and (found[1] or found[2].upper() in MISSING):
        needed.append(f"{'the subcommand ' if found[1] else ''}{found[2].upper()}")
    super(ResponseError, error).__init__(*arguments, **options)


ResponseError.__init__ = note_missing_command


def pytest_runtest_setup(item: pytest.Item) -> None:
    needed.clear()
    name = item.nodeid.removeprefix("tests/").replace(".py::", ": ")
    if any(fnmatchcase(name, pattern) for pattern in EXCLUDED):
        pytest.skip("excluded")


def pytest_runtest_logreport(report: pytest.TestReport) -> None:
    if (report.passed and report.when != "call") or (needed and report.when == "teardown"):
        return
    outcome, detail = report.outcome, report.longreprtext[-300:]
    if needed:
        outcome, detail = "skipped", f"the port lacks {needed[0]}"
    elif report.skipped:
        reason = report.longrepr[2].removeprefix("Skipped: ") if isinstance(report.longrepr, tuple) else "xfail"
        outcome, detail = ("excluded", "") if reason == "excluded" else ("skipped", f"the suite's own mark: {reason}")
    print("\nCASE", outcome, report.nodeid.partition("::")[2], " ".join(detail.split()), sep="\t", flush=True)
