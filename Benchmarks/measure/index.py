"""Writes docs/results/README.md and the README's chart, from the figures on the detail pages."""

from __future__ import annotations

import re

from chart import Bar, panels
from harness.results import PAGES, RESULTS, link, read_section
from programs import MeasureError
from report import markdown
from tables import number, rows
from targets import TARGETS, Target

COLUMNS = ["figure", "measured", "target", "verdict", "revision"]
INTRODUCTION = """# Results

This page lists each figure that has a target, with the revision at which it was last measured. A figure says nothing
about later revisions. All servers and their clients shared one machine with two cores, so ratios are more reliable than
absolute times. If a figure covers several cases, it shows the worst. "16 × 1" means 16 clients with one request in
flight each. `python3 Benchmarks/measure index` writes this page; [Benchmarks](../../Benchmarks/README.md) explains the
method.
"""


def evaluate(target: Target, text: str) -> tuple[str, str, str]:
    """The worst value in a section's text, whether it meets the target, and its revision."""
    found = [row for row in rows(text, target.row) if row.get(target.column)]
    if not found:
        return "–", "not measured", "–"
    revision = found[-1].get("revision")
    values = [number(row[target.column], target.place) for row in found if row.get("revision") == revision]
    value = min(values) if target.is_minimum else max(values)
    is_met = value >= target.limit if target.is_minimum else value <= target.limit
    if not revision:
        named = re.search(r"(?:revision|shardkv [\d.]+,) ((?:before )?[0-9a-f]{7,}(?:-dirty)?)", text)
        revision = named[1] if named else "not recorded"
    return f"{value:,g}", "met" if is_met else "**missed**", revision


def page() -> str:
    lines = [INTRODUCTION]
    for name, (title, sections) in PAGES.items():
        table = []
        for section in sections:
            text = read_section(section)
            for target in TARGETS.get(section, []):
                value, verdict, revision = evaluate(target, text)
                limit = f"{'≥' if target.is_minimum else '≤'} {target.limit:,g}" if target.limit else "0"
                table.append([f"[{target.name}]({link(section)})", value, limit, verdict, revision])
            # A section can also state its own verdicts, in a table with the index's columns.
            stated = [list(row.values()) for row in rows(text) if list(row) == COLUMNS]
            table += [[f"[{figure}]({link(section)})", *cells] for figure, *cells in stated]
        lines.append(f"## [{title}]({name}.md)\n")
        if table:
            lines += [*map(markdown, [COLUMNS, ["---"] * len(COLUMNS), *table]), ""]
        else:
            lines.append("See the page for its results.\n")
    return "\n".join(lines)


def chart() -> str:
    """The panel of lost writes is left out until they have been measured."""
    setups = {
        "ShardKV, default: waits for 3 disks": "all disks before.*ShardKV",
        "Valkey with AOF: waits for no replica": "within a second.*does not wait",
        "ShardKV, told not to wait for disks": "within a second.*ShardKV",
        "Valkey, told to wait for 3 disks": "all disks before.*Valkey",
    }
    median, tail, cpu, lost = [], [], [], []
    for label, pattern in setups.items():
        found = rows(read_section("reference"), pattern)
        if not found:
            raise MeasureError("the chart needs all parts of the command `reference`; save it without --only")
        for bars, columns in ((median, ["p50, µs"]), (tail, ["p99, µs"]), (cpu, ["CPU of a call, µs", "etcd, µs"])):
            value = sum(number(found[0][column] or "0") for column in columns) / 1000
            bars.append(Bar(label, value, f"{value:.2f} ms"))
    faults = ""
    for row, label in zip(rows(read_section("failovers"), "^all "), setups):
        faults, writes = row["faults"], f"{row['lost writes']} of {row['acknowledged writes']}"
        lost.append(Bar(label, number(writes), writes))
    groups = {
        f"Acknowledged writes lost in {faults} crashes, hangs and partitions of the primary": lost,
        "Latency of a typical call (median)": median,
        "Latency of a slow call (99th percentile)": tail,
        "CPU time per call, on all servers together (ShardKV's includes etcd)": cpu,
    }
    title = "ShardKV and Valkey, each on three nodes with disks. Shorter bars are better."
    note = "Latency and CPU: 2,000 calls a second for sessions, counters and locks, with TLS, all on one machine."
    return panels(title, {heading: bars for heading, bars in groups.items() if bars}, note)


def write() -> None:
    (RESULTS / "README.md").write_text(page())
    (RESULTS / "comparison.svg").write_text(chart())
