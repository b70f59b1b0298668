"""Writes docs/results/README.md and the README's chart, from the detail pages."""

from __future__ import annotations

from chart import Bar, panels
from figures.workloads import DEFAULT, EQUAL, OURS, WITHOUT_SLACK
from harness.results import RESULTS, link, read_section
from report import table
from tables import Row, number, rows
from targets import LONG_RUNS, MEASURED, Target

MET, MISSED = "met", "**missed**"
PAGE = """# Results

| Page | What it measures |
| --- | --- |
| [Comparison](comparison.md) | Latency, CPU and memory, beside Valkey and etcd |
| [Failures](failures.md) | Pauses, failed calls and lost writes in faults, disasters and upgrades |
| [Capacity](capacity.md) | Memory, restarts, disk writes, overload, repair, instructions and backups |
| [Correctness](correctness.md) | Simulation, chaos, fuzzing, sanitizers and Redis compatibility |
| [Stress experiments](experiments.md) | Short TTLs, mixed loads, a move of all shards and a hung replica |

Unless a page says otherwise, measurements use the *reference cluster*: three nodes with disks, etcd, TLS and tokens,
and the defaults of `shardkv init`. All servers and clients share one machine with two cores, so ratios are more
reliable than absolute times. Runs alternate, and each ratio is the median of all pairs of runs, with the range in
brackets. Ignore differences within that range.

Each section gives its command, whose `--help` has the rest of the method. Each page ends with its hardware and
revisions. [Benchmarks](../../Benchmarks/README.md) explains how to measure again.

## Targets

ShardKV meets {met} of {count} [targets](../../Benchmarks/measure/targets.py). This table has the main ones, and every
one that is not met. If a measurement covers several cases, it shows the worst. The sections on
[recoveries](failures.md#recoveries), [backups](capacity.md#moves) and [planted bugs](correctness.md#planted-bugs)
have further targets, of which some are missed.

{targets}
"""


def evaluate(target: Target, text: str) -> list[str]:
    """The worst value in a section's text, the target, and the verdict."""
    sign, worst = ("≥", min) if target.is_minimum else ("≤", max)
    limit = f"{sign} {target.limit:,g}" if target.limit else "0"
    found = [row for row in rows(text, target.row) if row.get(target.column)]
    if not found:
        return ["–", limit, "not yet measured"]
    value = worst(number(row[target.column]) for row in found)
    is_met = value >= target.limit if target.is_minimum else value <= target.limit
    return [f"{value:,g}", limit, MET if is_met else MISSED]


def verdicts() -> list[tuple[Target, Row]]:
    found = []
    for section, targets in (MEASURED | LONG_RUNS).items():
        text = read_section(section).text
        for target in targets:
            cells = [f"[{target.name}]({link(section)})", *evaluate(target, text)]
            found.append((target, dict(zip(["Measurement", "Result", "Target", "Verdict"], cells))))
    return found


def all_targets() -> str:
    return table([row for _, row in verdicts()])


def page() -> str:
    found = verdicts()
    shown = [row for target, row in found if target.is_headline or row["Verdict"] != MET]
    return PAGE.format(met=sum(row["Verdict"] == MET for _, row in found), count=len(found), targets=table(shown))


def loss_bars(text: str) -> list[Bar]:
    """The lost writes of each store that has met all faults."""
    found, bars = rows(text), []
    for total in (row for row in found if "lost or undone" in row):
        own = [row for row in found if row["servers"] == total["servers"] and "client" in row]
        if any("–" in row.values() for row in own):
            continue
        caption = f"{total['lost or undone']} of {total['acknowledged writes']}"
        label = OURS if total["servers"] == OURS else "Valkey, default replication"
        bars.append(Bar(label, number(caption), caption))
    return bars


def workload_bars(load: str, columns: list[str], unit: str = "ms") -> list[Bar]:
    """A bar for each store under one load of `workloads`: the sum of some columns, which are in µs.

    A slack is not the default, so ShardKV's bar is that of the run without one.
    """
    labels = {WITHOUT_SLACK: OURS, DEFAULT: "Valkey, default replication", EQUAL: "Valkey, fsync always and WAIT 2"}
    found, bars = {row["servers"]: row for row in rows(read_section("workloads").text, f"^{load} ")}, []
    if WITHOUT_SLACK in found:
        del found[OURS]
    for store in sorted(found, key=lambda store: (store not in (OURS, WITHOUT_SLACK), store != DEFAULT)):
        value = sum(number(found[store][column] or "0") for column in columns)
        caption = f"{value / 1000:.2f} ms" if unit == "ms" else f"{value:,.0f} µs"
        bars.append(Bar(labels.get(store, store), value, caption))
    return bars


def get_bars() -> list[Bar]:
    found = rows(read_section("redis-saturated").text, "^GET ")
    values = {store: number(row[f"{store}, µs"]) for row in found for store in ("ShardKV", "Valkey")}
    return [Bar(store, value, f"{value:.1f} µs") for store, value in values.items()]


def chart() -> str:
    losses, median = loss_bars(read_section("applications").text), ["p50, µs"]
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
    (RESULTS / "README.md").write_text(page())
    (RESULTS / "comparison.svg").write_text(chart())
