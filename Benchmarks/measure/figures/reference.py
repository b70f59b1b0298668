"""Latency and CPU of the reference cluster.

The reference cluster is `shardkv init` with its defaults: 256 shards with 3 replicas at the level `durable`, on three
nodes with disks, etcd, TLS and tokens. Clients use its native protocol. Valkey has TLS, an AOF that is never rewritten,
and a primary with two replicas. All files are on one disk. The servers share one core, and the load has another.

200 clients make 2,000 calls a second in all, and latency counts from the moment a call is due. 60 % are a get-and-touch
of one of 10,000 sessions of 200 B to 4 KiB, 20 % set a session, 10 % increment a counter, and 10 % take a free lock,
which the client's next call releases. All keys have a TTL. The 8 callers instead set sessions of 200 B in a closed
loop.

ShardKV replies when all replicas have a write. Valkey waits for replicas by `WAIT 2`, and for all disks by
`WAITAOF 1 2`; fsync is its `appendfsync`. The CPU of etcd's three members is listed separately, and is in no ratio.
Runs alternate, and a ratio is the median of all pairs, followed by their range.
"""

from __future__ import annotations

import time
from argparse import Namespace
from collections.abc import Callable
from contextlib import ExitStack
from functools import partial
from typing import Any

from cluster import ReferenceCluster
from report import Report
from samples import Results, in_turns, middle, ratios, spread
from servers import Result, listed
from valkeys import Valkeys

OPTIONS = {"rounds": (int, 5, 3, "runs of each"), "seconds": (float, 1.0, 0.5, "of a run")}
CPU, RATE = "server_cpu_us", 2000
SESSIONS = {"keys": 10_000, "value_bytes": "200-4096", "ttl_ms": 1_800_000}
APPLICATION = {**SESSIONS, "application": True, "connections": 200, "rate": RATE}
EIGHT_CALLERS = {**SESSIONS, "get_percent": 0, "value_bytes": 200, "connections": 8}
WAITS = {"none": "does not wait", "replicas": "waits for replicas", "disks": "waits for all disks"}
"""The generator's --wait, and its name in a row."""
PARTS = {
    "3 nodes, writes on all disks before the answer": ("durable", APPLICATION, ["disks"], "–"),
    "3 nodes, writes on the disks within a second": ("logged", APPLICATION, ["replicas", "none"], "–"),
    "3 nodes, 8 callers that write without a pause": ("durable", EIGHT_CALLERS, ["replicas"], 1.25),
}
"""ShardKV's durability level, the load, each way in which Valkey's clients wait, and the target."""


def with_etcd(cluster: ReferenceCluster, run: Callable[[], Result]) -> Result:
    """etcd takes no part in a call, so its CPU per second is divided by the calls per second."""
    members = cluster.etcd.processes.values()
    before, began = sum(member.cpu_seconds for member in members), time.monotonic()
    measured = run()
    busy = (sum(member.cpu_seconds for member in members) - before) / (time.monotonic() - began)
    return {**measured, "etcd_us": 1e6 * busy / measured["ops_per_second"]}


def beside_valkey(
    nodes: int, level: str, load: dict[str, object], waits: list[str], options: Namespace
) -> dict[str, Results]:
    """The runs of ShardKV, and then those of Valkey."""
    primaries, appendfsync = 1 if nodes == 3 else nodes, "always" if level == "durable" else "everysec"
    with ExitStack() as stack:
        ours = stack.enter_context(ReferenceCluster(nodes, options={"durability": level}))
        theirs = stack.enter_context(Valkeys(primaries, appendfsync, tls=True))
        for servers in (ours, theirs):
            servers.routed.fill(connections=4, depth=16, **SESSIONS)
        theirs.wait_for_replicas()

        def connect(servers: ReferenceCluster | Valkeys, **more: object) -> Callable[[], Result]:
            """The generator counts the CPU, because it knows when the warm-up is over."""
            window = {"seconds": options.seconds, "warmup": options.seconds / 2}
            ids = listed(process.id for process in servers.processes)
            return stack.enter_context(servers.routed.connected(pid=ids, **window, **load, **more))

        runs = {f"ShardKV, {level}": partial(with_etcd, ours, connect(ours))}
        for wait in waits:
            name = f"Valkey{' Cluster' if primaries > 1 else ''}, fsync {appendfsync}, {WAITS[wait]}"
            runs[name] = connect(theirs, wait=wait)
        return in_turns(options.rounds, runs)


def add_rows(report: Report, name: str, runs: dict[str, Results], target: object = "–") -> None:
    ours = next(iter(runs.values()))
    for store, results in runs.items():
        columns = {"calls/s": "ops_per_second", "p50, µs": "p50_us", "p99, µs": "p99_us", "CPU of a call, µs": CPU}
        cells = {column: f"{middle(results, field):,.0f}" for column, field in columns.items()}
        is_ours = results is ours
        cells["etcd, µs"] = f"{middle(ours, 'etcd_us'):,.0f}" if is_ours else ""
        cells["CPU, ShardKV / Valkey"] = "" if is_ours else spread(ratios(ours, results, CPU))
        report.row({"": name if is_ours else "", "servers": store, **cells, "target": "" if is_ours else target})


def measure(report: Report, options: Namespace, parts: dict[str, Any]) -> None:
    for name, (level, load, waits, target) in parts.items():
        add_rows(report, name, beside_valkey(3, level, load, waits, options), target)
