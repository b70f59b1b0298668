"""Overload.

Half Gets and half Sets arrive at a fixed multiple of the capacity, with a timeout of 1 second and two retries.
*Goodput* counts the calls that succeed in time, and percentages are relative to the capacity. The nodes are slowed
down, so the capacities are not those of a real host. A *shared* Redis connection looks like a deep pipeline, which is
never shed, so it recovers quickly only from a short burst.

Details:

Values have 200 bytes, and each node has one event loop. The *capacity* is the throughput of callers that each wait for
their response. Goodput is measured in the second half of a burst, which lasts 6 s by default. The load then falls to
half of the capacity, and the cluster has *recovered* when 90% of the calls succeed for three seconds in a row.

The native and gRPC ports are measured in *slow motion*, which emulates a core for each thread: threads get a fifth of a
core, and the clocks of nodes and callers run five times slower. Rates and times are by those clocks, the registry is a
directory, and the callers have a core of their own. 3,000 callers determine the capacity anew before each burst,
because a machine's speed drifts. Each Set has a request id, and on a fast machine these fill their memory for some
seconds in every ten. Writes are then refused while the nodes are half idle, so only seconds without a refusal count
for the capacity. The Redis port is measured on *slowed* nodes, whose threads get a share of a core in real time. In
both cases, a pause replaces fsync.

Calls share 30 connections. A Redis pool has up to 200 with one call each, and drops the calls that find none free. A
shared Redis connection has 500 callers for the capacity. Its batches grow with the backlog, so its goodput can exceed
that capacity.

A gRPC caller resets a stream at its timeout, so *answered late* misses most of the work that is wasted on that port.
It also sends its oldest calls first, so a node reaches the calls that can succeed only by refusing all others of that
connection. At six times the capacity, goodput therefore varies more than the machine's speed does during the burst.
"""

from __future__ import annotations

import math
import os
import time
from argparse import Namespace
from collections.abc import Callable
from functools import partial

from cluster import SHARDS, ReferenceCluster, SlowCluster
from harness import install
from harness.callers import CALLERS, RedisCaller
from harness.floods import command
from harness.metrics import MetricGrowth
from harness.overload import OpenLoad, SlowMotion, mean, pipe
from processes import load_core, prefer
from programs import MeasureError
from report import Report

OPTIONS = {
    "seconds": (int, 6, 2, "of each burst"),
    "percent": (int, 10, 30, "of a core for each thread of a slowed node"),
    "commands": (int, 1_000_000, 10_000, "that redis-cli sends"),
    "shards": SHARDS,
}
POOL_SIZE, CALM_SECONDS, LONGEST_RECOVERY_SECONDS = 200, 3, 15
SLOW_MOTION_FACTOR, CAPACITY_CALLERS = 5, 3000


class SlowMotionCluster(ReferenceCluster):
    def __init__(self, shards: int) -> None:
        super().__init__(shards, is_pinned=True, grpc=True, etcd_members=0, options={"threads": 1})

    def prepare(self) -> None:
        self.motion = SlowMotion(self)


def recovery_seconds(load: OpenLoad, rate: float) -> str:
    calm = 0
    for elapsed in range(1, LONGEST_RECOVERY_SECONDS + CALM_SECONDS + 1):
        (second,) = load.offer(rate, 1)
        calm = calm + 1 if second["good"] > 0.9 * second["offered"] else 0
        if calm == CALM_SECONDS:
            return str(elapsed - CALM_SECONDS)
    return f"over {LONGEST_RECOVERY_SECONDS}"


def bursts(port: str, load: OpenLoad, find_capacity: Callable[[], float], report: Report, options: Namespace) -> None:
    for factor in (2, 4, 6):
        if not (capacity := find_capacity()):
            raise MeasureError(f"no call has succeeded ({port}); use an idle machine, or raise --percent")
        burst = load.offer(factor * capacity, options.seconds)[options.seconds // 2 :]
        row = {"port": port, "capacity": f"{capacity:,.0f}", "offered": f"{factor} times"}
        counts = {"goodput": "good", "refused": "refused", "timed out": "timeouts", "answered late": "late"}
        row |= {f"{column}, %": f"{100 * mean(burst, count) / capacity:.0f}" for column, count in counts.items()}
        report.row({**row, "recovery, s": recovery_seconds(load, capacity / 2)})


def capacity_without_refusals(load: OpenLoad) -> float:
    load.offer(-CAPACITY_CALLERS, 1)
    counted = []
    for _ in range(LONGEST_RECOVERY_SECONDS):
        counted += [second for second in load.offer(-CAPACITY_CALLERS, 1) if not second["refused"]]
        if len(counted) == 2:
            return mean(counted, "good")
    raise MeasureError("the nodes keep refusing callers that wait for their responses")


def goodput_in_slow_motion(port: str, report: Report, options: Namespace) -> None:
    with SlowMotionCluster(options.shards) as cluster:
        cluster.motion.begin(SLOW_MOTION_FACTOR)
        with OpenLoad(cluster, port.lower(), 30, cluster.motion.environment) as load:
            prefer(load.id)
            os.sched_setaffinity(load.id, load_core() or os.sched_getaffinity(0))
            bursts(port, load, partial(capacity_without_refusals, load), report, options)


def redis_goodput(kind: str, cluster: SlowCluster, report: Report, options: Namespace) -> None:
    is_pool = kind == "pool"
    with OpenLoad(cluster, kind, POOL_SIZE if is_pool else 30) as load:
        prefer(load.id)
        # The connections are opened at full speed, and those of a pool not all at once.
        for count in range(50, POOL_SIZE + 1, 50) if is_pool else [50]:
            load.offer(-count, 1)
        cluster.cores.hold_to(options.percent / 100)
        capacity = load.capacity(POOL_SIZE if is_pool else 500, min(4, options.seconds))
        bursts(f"Redis, {kind}", load, lambda: capacity, report, options)


def deep_pipeline(cluster: SlowCluster, report: Report, options: Namespace) -> None:
    install("redis-cli:redis-tools")
    commands = [command("SET", f"piped:{number}", number) for number in range(options.commands)]
    cluster.cores.hold_to(options.percent / 100)
    growth, began = MetricGrowth(cluster), time.monotonic()
    errors, replies = pipe(cluster, "n1", commands)
    row = {"SETs": f"{len(commands):,}", "seconds": f"{time.monotonic() - began:.0f}"}
    row["errors"] = f"{errors + len(commands) - replies:,}"
    report.text(f"`redis-cli --pipe` on slowed nodes, with {options.percent}% of a core for each thread:")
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
    def add_rows(state: str, count: int, before_each: Callable[[], object] = lambda: None) -> None:
        for port in CALLERS:
            report.row({"state": state, **compare(cluster, port, count, before_each)})

    report.text("Each pair has a client's figure, then that of the metrics. Their factor is 1 if they are within 1 ms.")
    add_rows("calm", 100 * options.seconds)
    with RedisCaller(cluster, "n1") as busy:
        script = busy.slow_script(cluster, "totals")
        busy.send("PING")

        def begin_script() -> None:
            busy.answer()
            busy.send(*script)
            time.sleep(0.003)

        add_rows("behind a slow script", 20 * options.seconds, begin_script)
    cluster.kill("n2", "n3")
    add_rows("two nodes down", math.ceil(options.seconds / 3))


def on_slow_cluster(part: Callable[..., None], report: Report, options: Namespace) -> None:
    # With one loop, every call waits behind a slow script, and a node's share of a core is the same on any host.
    with SlowCluster(options.shards, loops=1) as cluster:
        part(cluster, report, options)


PARTS = {
    **{port: partial(goodput_in_slow_motion, port) for port in ("native", "gRPC")},
    **{f"Redis {kind}": partial(on_slow_cluster, partial(redis_goodput, kind)) for kind in ("pool", "shared")},
    "pipe": partial(on_slow_cluster, deep_pipeline),
    "metrics": partial(on_slow_cluster, metrics),
}
