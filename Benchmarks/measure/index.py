"""Writes docs/results/README.md and the README's chart, from the figures on the detail pages."""

from __future__ import annotations

import re

from chart import Bar, panels
from figures.reference import DEFAULT, EQUAL, SLOW_MILLISECONDS
from harness.results import PAGES, RESULTS, link, read_section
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
        named = re.search(r"(?:revision |shardkv [\d.]+(?:, |\+))((?:before )?[0-9a-f]{7,}(?:-dirty)?)", text)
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


def loss_bars() -> list[Bar]:
    """Each store's lost writes, and the kinds of fault in which it lost them."""
    found, bars = rows(read_section("failovers")), []
    for total in (row for row in found if row["fault"] == "all"):
        own = [row for row in found if row["servers"] == total["servers"] and row is not total]
        kinds = " and ".join(f"{row['fault']}s" for row in own if number(row["lost writes"]))
        caption = f"{total['lost writes']} of {total['acknowledged writes']}" + (f", all in {kinds}" if kinds else "")
        label = "Valkey, default replication" if total["servers"] == "Valkey" else total["servers"]
        bars.append(Bar(label, number(caption), caption))
    return bars


def reference_bars(load: str, columns: list[str], unit: str = "ms") -> list[Bar]:
    """A bar for each store under one load of `reference`: the sum of some columns, which are in µs."""
    labels = {EQUAL: "Valkey, fsync always and WAIT 2", DEFAULT: "Valkey, default replication"}
    bars = []
    for row in rows(read_section("reference"), f"^{load} "):
        value = sum(number(row[column] or "0") for column in columns)
        caption = f"{value / 1000:.2f} ms" if unit == "ms" else f"{value:,.0f} µs"
        bars.append(Bar(labels.get(row["servers"], row["servers"]), value, caption))
    return bars


def chart() -> str:
    faults, median = rows(read_section("failovers"), "^all ")[0]["faults"], ["p50, µs"]
    groups = {
        f"Acknowledged writes lost in {faults} kills, hangs and partitions of the primary": loss_bars(),
        "Median latency of 2,000 calls a second for sessions, counters and locks": reference_bars(
            "the application, 2,000", median
        ),
        "Median latency of a Set, with 1 caller": reference_bars("1 caller", median),
        f"The same with 8 callers, while one disk takes {SLOW_MILLISECONDS} ms for a flush": reference_bars(
            "one slow disk,", median
        ),
        "CPU time of a Set on all servers together, with 64 callers": reference_bars(
            "64 callers", ["CPU of a call, µs", "registry, µs"], unit="µs"
        ),
    }
    title = "ShardKV, Valkey and etcd, each on three nodes with disks. Shorter bars are better."
    note = "All on one machine. By default Valkey answers before a replica or a disk has the write; the others do not."
    return panels(title, groups, note)


def write() -> None:
    (RESULTS / "README.md").write_text(page())
    (RESULTS / "comparison.svg").write_text(chart())
