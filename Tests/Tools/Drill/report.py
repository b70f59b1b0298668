"""The drill's report, in Markdown. `Benchmarks/measure record` reads its totals and its measurements."""

from __future__ import annotations

import os
import shlex
import sys
import textwrap
import time
import traceback
from collections import Counter
from collections.abc import Iterable, Sequence
from pathlib import Path

from drill import Drill, Figure, ShardsWaitError
from harness import ROOT, HarnessError, call, end_of_log, server_program
from harness.results import revision
from ledger import Kind

LOG_LINES = 48
"""How many lines of all nodes' logs a diagnosis has."""
ONLY_IN_UPGRADES = (Kind.STALE_READ, Kind.FAILED_CALL, Kind.FAILED_REDIS_CALL)


def has_passed(drill: Drill, failure: Exception | None) -> bool:
    return not (failure or drill.violations or drill.reported_problems)


def page(drill: Drill, failure: Exception | None) -> str:
    options, kinds = drill.options, Counter(kind for kind, _ in drill.violations)
    counts = {kind.value: kinds[kind] for kind in Kind if options.upgrade_to or kind not in ONLY_IN_UPGRADES}
    counts["losses, or replicas that differ, reported by `status`"] = len(drill.reported_problems)
    counts["steps that needed `recover`"] = int(isinstance(failure, ShardsWaitError))
    figures = [Figure(title, f"{count:,}", "0", count == 0) for title, count in counts.items()] + drill.figures
    departures = [f"`--{name} {value}`" for name in ("threads", "shards") if (value := vars(options)[name])] + [
        "`--without-disks`"
    ] * options.without_disks
    departures += ["`--no-flush`"] * options.no_flush
    departures += [f"`--max-memory {options.size >> 20}MiB`"] * options.turnover
    events = ", ".join(f"{count:,} {name}" for name, count in sorted(drill.ledger.counts.items()))
    about = f"""The disaster recovery test ran on the reference \
cluster{" with " * bool(departures)}{", ".join(departures)}. \
It loaded {drill.bulk.count:,} sessions of {drill.data_bytes / 2**20:,.0f} MiB in total, and a \
sorted set of {options.window_size:,} members that keeps changing. Then \
{options.clients} clients ran during the steps below, and the ledger recorded {events or "nothing"}. Servers, etcd \
and clients shared one machine. Violations are counted once for each key."""
    verdict = "**Passed.**" if has_passed(drill, failure) else "**Failed.**"
    heading = "# Rejoining a nearly full cluster" if options.turnover else "# Disaster recovery test"
    parts = [
        "# Upgrade and rollback" if options.upgrade_to else heading,
        textwrap.fill(f"{verdict} {about}", 120),
        *([f"A step did not end:\n```\n{failure}\n```"] if failure else []),
        _totals(drill, sum(counts.values())),
        _table(
            ["measurement", "result", "target", "verdict"],
            ([*each[:3], "met" if each.is_met else "**missed**"] for each in figures),
        ),
        _table(
            ["step, with its check", "seconds", "new violations"],
            ([title, f"{seconds:.0f}", violations] for title, seconds, violations in drill.steps),
        ),
        *([_outages(drill)] if drill.outages else []),
        "\n".join(["## Test environment", "", *(f"- {fact}" for fact in _origin(drill))]),
    ]
    return "\n\n".join(parts) + "\n"


def diagnosis(drill: Drill, failure: Exception | None) -> str:
    """Why the drill has failed. The most important lines come last."""
    logs = sorted(drill.logs.glob("n*.log"))
    parts = [*(end_of_log(log, LOG_LINES // len(logs)) for log in logs), *drill.findings]
    if failure:
        calls = [each for each in traceback.extract_tb(failure.__traceback__) if "/Drill/" in each.filename]
        parts.append(f"error: the step '{drill.current_step}' did not end")
        parts += [f"  {Path(each.filename).name}:{each.lineno}: {each.line}" for each in calls[1:]]
        parts.append(f"{type(failure).__name__}: {failure}")
    return "\n".join(parts)


def _table(header: Sequence[str], rows: Iterable[Sequence[object]]) -> str:
    return "\n".join(f"| {' | '.join(map(str, row))} |" for row in [header, ["---"] * len(header), *rows])


def _totals(drill: Drill, violations: int) -> str:
    """A measurement that exceeds a target of 0 is one more violation."""
    totals: dict[str, object] = {"MiB": f"{drill.data_bytes / 2**20:,.0f}", "steps": len(drill.steps)}
    if drill.options.upgrade_to:
        totals["from"] = call(server_program(), "--version").split()[-1]
    totals["violations"] = violations + sum(not each.is_met for each in drill.figures if each.target == "0")
    return _table(list(totals), [list(totals.values())])


def _outages(drill: Drill) -> str:
    counts = Counter((failure.cause_among(drill.outages), failure.kind) for failure in drill.ledger.failures)
    header = [
        "injected fault",
        "seconds",
        "our clients' failed calls",
        "Redis clients'",
    ]
    rows = (
        [
            outage.title,
            f"{outage.ended_at - outage.began_at:.1f}",
            f"{counts[outage, Kind.FAILED_CALL]:,}",
            f"{counts[outage, Kind.FAILED_REDIS_CALL]:,}",
        ]
        for outage in drill.outages
    )
    return _table(header, rows)


def _revision() -> str:
    """The drill is a part of CI, and must not lose its verdict to a checkout that git cannot read."""
    try:
        return revision()
    except HarnessError:
        return "unknown"


def _origin(drill: Drill) -> list[str]:
    minutes = sum(seconds for _, seconds, _ in drill.steps) / 60
    is_own_build = server_program() == (ROOT / ".build/release/shardkv").resolve()
    build = "the release build" if is_own_build else "SHARDKV_BINARY"
    command = shlex.join(["scripts/test.sh", "drill", *sys.argv[1:]])
    programs = f"{call(server_program(), '--version').strip()}, {build}"
    if newer := drill.options.upgrade_to:
        own_words = [word for word in sys.argv[1:] if not word.startswith(("--upgrade-to=", "--older-client="))]
        command = shlex.join(["scripts/test.sh", "upgrade", *own_words])
        new, old = (call(program, "--version").strip() for program in (newer, server_program()))
        programs = f"the newer program is {new}; the older program and client are those of {old}"
    return [
        f"`{command}`, {time.strftime('%Y-%m-%d')}, {minutes:.1f} minutes",
        f"{programs}; revision {_revision()}",
        f"{os.cpu_count()} cores, Linux {os.uname().release}; load average {os.getloadavg()[1]:.1f}",
    ]
