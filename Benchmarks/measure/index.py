"""Writes docs/results/README.md and the README's chart, from the detail pages."""

from __future__ import annotations

import re

from chart import Bar, panels
from figures.workloads import DEFAULT, EQUAL, OURS, WITHOUT_SLACK
from harness.results import RESULTS, link, read_section
from report import markdown
from tables import number, rows
from targets import LONG_RUNS, MEASURED, Target

COLUMNS = ["Measurement", "Result", "Target", "Verdict", "Date", "Revision"]
PAGE = """# Results

This page compares each measurement with its target, including the targets that ShardKV misses.
`python3 Benchmarks/measure all` runs the [benchmarks](../../Benchmarks/README.md) and generates this page.

- Unless a page says otherwise, measurements use the *reference cluster*: three nodes with disks, etcd, TLS and tokens.
- All servers and clients share one machine with two cores, so ratios are more reliable than absolute times.
- If a measurement covers several cases, the table shows the worst case.
- Each result applies only to the revision in its row.

## Benchmarks

{measured}

## Long-running tests

[Testing](../internals/testing.md) explains how to run these tests.

{long_runs}

The pages on [disaster recovery](drill.md), [repair](repair.md), [backups](moves.md) and
[planted bugs](simulation.md#planted-bugs) report further targets, including missed ones.

## Other results

- [Release tier](release.md): which of its steps have passed for 0.5.0.
- [Redis compatibility](redis.md): tested libraries, random commands and third-party test suites.
- [Migration, backups and sharding](moves.md): duration and effect on clients.
- [Rejoining a nearly full cluster](turnover.md): a node returns after all sessions have been replaced.
- [Disk write volume](capacity.md#disk-writes) at three request rates.
- [Container and dashboard tests](tests.md).
- [Design studies](design-studies.md): one-time measurements that support design decisions.

For earlier runs and retired targets, including missed ones, see `docs/results` in commits 7e050190 and 413b309a.
"""


def evaluate(target: Target, text: str) -> list[str]:
    """The worst value in a section's text, the target, the verdict, the date and the revision."""
    sign, worst = ("≥", min) if target.is_minimum else ("≤", max)
    limit = f"{sign} {target.limit:,g}" if target.limit else "0"
    found = [row for row in rows(text, target.row) if row.get(target.column)]
    if not found:
        return ["–", limit, "not yet measured", "–", "–"]
    revision = found[-1].get("revision")
    value = worst(number(row[target.column]) for row in found if row.get("revision") == revision)
    if not revision:
        named = re.search(r"shardkv [\d.]+(?:, |\+|; the checkout was at )([0-9a-f]{7,}(?:[-.]dirty)?)", text)
        revision = named[1] if named else "not recorded"
    date = re.search(r"(?m)^- `.*`, (\d{4}-\d\d-\d\d)", text)
    is_met = value >= target.limit if target.is_minimum else value <= target.limit
    return [f"{value:,g}", limit, "met" if is_met else "**missed**", date[1] if date else "–", revision]


def table(targets: dict[str, list[Target]]) -> str:
    lines = [COLUMNS, ["---"] * len(COLUMNS)]
    for section in targets:
        text = read_section(section)
        lines += [[f"[{target.name}]({link(section)})", *evaluate(target, text)] for target in targets[section]]
    return "\n".join(map(markdown, lines))


def loss_bars(text: str) -> list[Bar]:
    """The lost writes of each store that has met all faults."""
    found, bars = rows(text), []
    for total in (row for row in found if "lost or undone" in row):
        own = [row for row in found if row["servers"] == total["servers"] and "client" in row]
        if any("–" in row.values() for row in own):
            continue
        caption = f"{total['lost or undone']} of {total['acknowledged writes']}"
        bars.append(Bar(total["servers"], number(caption), caption))
    return bars


def workload_bars(load: str, columns: list[str], unit: str = "ms") -> list[Bar]:
    """A bar for each store under one load of `workloads`: the sum of some columns, which are in µs.

    A slack is not the default, so ShardKV's bar is that of the run without one.
    """
    labels = {WITHOUT_SLACK: OURS, DEFAULT: "Valkey, default replication", EQUAL: "Valkey, fsync always and WAIT 2"}
    found, bars = {row["servers"]: row for row in rows(read_section("workloads"), f"^{load} ")}, []
    if WITHOUT_SLACK in found:
        del found[OURS]
    for store in sorted(found, key=lambda store: (store not in (OURS, WITHOUT_SLACK), store != DEFAULT)):
        value = sum(number(found[store][column] or "0") for column in columns)
        caption = f"{value / 1000:.2f} ms" if unit == "ms" else f"{value:,.0f} µs"
        bars.append(Bar(labels.get(store, store), value, caption))
    return bars


def get_bars() -> list[Bar]:
    found = rows(read_section("redis-saturated"), "^GET ")
    values = {store: number(row[f"{store}, µs"]) for row in found for store in ("ShardKV", "Valkey")}
    return [Bar(store, value, f"{value:.1f} µs") for store, value in values.items()]


def chart() -> str:
    losses, median = loss_bars(read_section("applications")), ["p50, µs"]
    groups = {
        "Acknowledged writes lost in a restart, a kill, a hang, a partition and a power cut": losses,
        "Median latency of 2,000 calls a second for sessions, counters and locks": workload_bars(
            "the application, 2,000", median
        ),
        "Median latency of a Set, with 1 caller": workload_bars("1 caller", median),
        "CPU time of a Set on all servers together, with 64 callers": workload_bars(
            "64 callers", ["CPU of a call, µs", "registry, µs"], unit="µs"
        ),
        "CPU time of a Redis GET, with 64 callers": get_bars(),
    }
    title = "ShardKV, Valkey and etcd, each on three nodes with disks. Shorter bars are better."
    notes = [
        "All on one machine. ShardKV has its default settings. By default, Valkey replies before a replica or a disk",
        "has the write. With fsync always and WAIT 2, it waits for both, as ShardKV and etcd do.",
    ]
    return panels(title, groups, notes)


def write() -> None:
    page = PAGE.format(measured=table(MEASURED), long_runs=table(LONG_RUNS))
    (RESULTS / "README.md").write_text(page)
    (RESULTS / "comparison.svg").write_text(chart())
