"""Overload, and what the metrics show.

Calls arrive at a set rate, whatever the cluster does: half Gets and half Sets of 200 B. Each attempt has 1 s, and a
failed one is retried twice. The *capacity* is what 500 callers get that each wait for their answer. *Goodput* is the
calls that succeed in time, in the second half of a burst. The load then falls to half of the capacity, and the cluster
has *recovered* when nine tenths of the calls succeed for three seconds in a row.

Calls share 30 connections. A Redis pool has up to 200 with one call each, and loses the calls that find none free. A
shared Redis connection looks like a deep pipeline, which the port never refuses. On *slowed* nodes each thread gets a
share of a core, and a flush is a pause of 1 ms. At full speed the capacity is that of 5,000 callers, and the load
competes with the nodes for the cores.
"""

from __future__ import annotations

import math
import time
from argparse import Namespace
from collections.abc import Callable, Mapping
from functools import partial

from cluster import SHARDS, ReferenceCluster
from harness import install
from harness.callers import CALLERS, RedisCaller
from harness.floods import command
from harness.metrics import MetricGrowth
from harness.overload import OpenLoad, SlowCores, mean, pipe
from processes import prefer
from programs import MeasureError, note
from report import Report

OPTIONS = {
    "seconds": (int, 10, 2, "of each burst"),
    "percent": (int, 10, 30, "of a core for each thread of a slowed node"),
    "commands": (int, 1_000_000, 10_000, "that redis-cli sends"),
    "shards": SHARDS,
}
KINDS = {"native": "native", "gRPC": "grpc", "Redis, a pool": "pool", "Redis, shared": "shared"}
POOL_SIZE, CALM_SECONDS, LONGEST_RECOVERY_SECONDS = 200, 3, 15


class SlowCluster(ReferenceCluster):
    def __init__(self, shards: int) -> None:
        # With one loop, every call waits behind a slow script, and a node's share of a core is the same on any host.
        super().__init__(shards, grpc=True, redis=True, options={"threads": 1})

    def start(self, *names: str) -> None:
        self.cores = SlowCores(self)
        super().start(*names)


def recovery_seconds(load: OpenLoad, rate: float) -> str:
    calm = 0
    for elapsed in range(1, LONGEST_RECOVERY_SECONDS + CALM_SECONDS + 1):
        (second,) = load.offer(rate, 1)
        calm = calm + 1 if second["good"] > 0.9 * second["offered"] else 0
        if calm == CALM_SECONDS:
            return str(elapsed - CALM_SECONDS)
    return f"over {LONGEST_RECOVERY_SECONDS}"


def goodput(name: str, is_slowed: bool, cluster: SlowCluster, report: Report, options: Namespace) -> None:
    is_pool = KINDS[name] == "pool"
    callers = POOL_SIZE if is_pool else 500 if is_slowed else 5000
    with OpenLoad(cluster, KINDS[name], POOL_SIZE if is_pool else 30) as load:
        prefer(load.id)
        # The connections are opened at full speed, and those of a pool not all at once.
        for count in range(50, POOL_SIZE + 1, 50) if is_pool else [50]:
            load.offer(-count, 1)
        cluster.cores.hold_to(options.percent / 100 if is_slowed else 1)
        if not (capacity := load.capacity(callers, min(4, options.seconds))):
            raise MeasureError(f"no call has succeeded ({name}); raise --percent")
        for factor in (0.5, 1, 2, 4) if is_slowed else (2, 4):
            seconds = options.seconds if factor > 1 else min(3, options.seconds)
            burst = load.offer(factor * capacity, seconds)[seconds // 2 :]
            row = {"port": name, "nodes": "slowed" if is_slowed else "full speed", "capacity": f"{capacity:,.0f}"}
            row["offered"] = f"{factor:g} times"
            for column, count in (("goodput", "good"), ("refused", "refused"), ("timed out", "timeouts")):
                row[f"{column}, %"] = f"{100 * mean(burst, count) / capacity:.0f}"
            report.row({**row, "recovery, s": recovery_seconds(load, capacity / 2) if factor > 1 else ""})


def deep_pipeline(cluster: SlowCluster, report: Report, options: Namespace) -> None:
    install("redis-cli:redis-tools")
    commands = [command("SET", f"piped:{number}", number) for number in range(options.commands)]
    cluster.cores.hold_to(options.percent / 100)
    growth, began = MetricGrowth(cluster), time.monotonic()
    errors, replies = pipe(cluster, "n1", commands)
    row = {"SETs": f"{len(commands):,}", "seconds": f"{time.monotonic() - began:.0f}"}
    row["errors"] = f"{errors + len(commands) - replies:,}"
    report.text("`redis-cli --pipe` on slowed nodes:")
    report.row({**row, "p99 in the metrics, ms": f"{1000 * growth.quantile(0.99, method='SET'):,.0f}"})


def compare(cluster: SlowCluster, port: str, count: int, before_each: Callable[[], object]) -> dict[str, object]:
    """Sends so many Sets to n1, one at a time."""
    with CALLERS[port](cluster, "n1") as caller:
        growth, times, errors = MetricGrowth(cluster, "n1"), [], 0
        for number in range(count):
            before_each()
            began = time.monotonic()
            errors += caller.set(f"order:{number}", "paid", seconds=1).code != "OK"
            times.append(time.monotonic() - began)
    calls = {"port": port, "method": caller.SET}
    own, shown = sorted(times)[math.ceil(0.99 * count) - 1], growth.quantile(0.99, **calls)
    counted = round(growth.total("request_errors_total", **calls))
    if not shown:
        raise MeasureError(f"the metrics have no calls with {calls}")
    return {
        "port": port,
        "Sets": count,
        "errors": f"{errors}, {counted}",
        "miscounted": abs(errors - counted),
        "p99, ms": f"{1000 * own:,.1f}, {1000 * shown:,.1f}",
        "factor": f"{1 if abs(own - shown) <= 0.001 else max(own / shown, shown / own):.1f}",
    }


def metrics(cluster: SlowCluster, report: Report, options: Namespace) -> None:
    """It kills two nodes, so it is the last part."""

    def add_rows(state: str, count: int, before_each: Callable[[], object] = lambda: None) -> None:
        for port in CALLERS:
            report.row({"state": state, **compare(cluster, port, count, before_each)})

    report.text("What a client saw, and then what the metrics show. The factor is 1 if the two are within 1 ms.")
    add_rows("calm", 100 * options.seconds)
    with RedisCaller(cluster, "n1") as busy:
        script = busy.slow_script(cluster, "totals")
        busy.send("PING")

        def begin_script() -> None:
            busy.answer()
            busy.send(*script)
            time.sleep(0.003)

        add_rows("behind a slow script", 10 * options.seconds, begin_script)
    cluster.kill("n2", "n3")
    add_rows("two nodes down", math.ceil(options.seconds / 3))


PARTS = {
    **{f"slowed {name}": partial(goodput, name, True) for name in KINDS},
    **{f"full-speed {name}": partial(goodput, name, False) for name in ("native", "gRPC")},
    "pipe": deep_pipeline,
    "metrics": metrics,
}


def measure(report: Report, options: Namespace, parts: Mapping[str, Callable[..., None]]) -> None:
    report.text(f"A slowed thread has {options.percent} % of a core. A node has one loop. % means of the capacity.")
    with SlowCluster(options.shards) as cluster:
        for name, part in parts.items():
            note(name)
            cluster.cores.hold_to(1)
            cluster.settle()
            part(cluster, report, options)
