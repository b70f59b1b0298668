"""A light token beside one that overloads the reference cluster.

The light token makes 50 Sets and 50 Gets a second with `shardkv stress`. The other one sends without a pause, on 300
connections to all nodes, so it always has more than ten times as many requests under way as the cluster answers in a
second, or is held back by TCP. Redis connections wait for each pipeline. The capacity is the best of three closed loops
with the same writes. A node counts as dropped if the metrics show a shard without one of its replicas.
Holding each node to a third of a core takes a control group, and so root.
"""

from __future__ import annotations

import contextlib
import json
import os
import time
from argparse import Namespace
from collections.abc import Iterator
from pathlib import Path

from harness import Cluster, Process, eventually
from harness.floods import SCAN, SET, Flood, Handshakes, command, field, request
from processes import prefer
from programs import shardkv
from report import Report

from .slow_disk import is_settled

OPTIONS = {"seconds": (int, 10, 4, "of a run")}
CONNECTIONS = 300
WARM_UP_SECONDS = 1
"""Rates leave out this time, in which the buffers fill. The light token's latencies include it."""


def sets(value_bytes: int, count: int) -> list[bytes]:
    fields = field(2, b"v" * value_bytes) + field(3, 1_800_000)
    return [request(SET, field(1, b"heavy:%d" % number) + fields) for number in range(count)]


BUSY_SCRIPT = "local sum = 0 for i = 1, 1e6 do sum = sum + i % 7 end return 1"
LOADS = {
    "Sets of 200 B": sets(200, 512),
    "Sets of 4 KiB": sets(4096, 64),
    "Redis SETs": [command("SET", f"heavy:{number}", "v" * 200, "EX", 1800) for number in range(128)],
    "scripts": [command("EVAL", BUSY_SCRIPT, 0)] * 10,
    "endless scripts": [command("EVAL_RO", "while true do end", 0)],
    "scans": [request(SCAN, field(1, b"heavy:"))] * 64,
    "5,000 handshakes": [],
    "Sets of 200 B, and n3 dies": sets(200, 512),
}
PARTS = {f"{load}, {cpu}": (load, cpu) for cpu in ("whole cores", "a third of a core") for load in LOADS}


@contextlib.contextmanager
def third_of_a_core(process: int) -> Iterator[None]:
    is_unified = Path("/sys/fs/cgroup/cgroup.controllers").exists()
    group = Path("/sys/fs/cgroup" if is_unified else "/sys/fs/cgroup/cpu", f"shardkv-{process}")
    group.mkdir()
    try:
        limits = {"cpu.max": "33333 100000", "cpu.weight": "10000"}
        for name, value in (limits if is_unified else {"cpu.cfs_quota_us": "33333", "cpu.shares": "102400"}).items():
            (group / name).write_text(value)
        children = [task.read_text() for task in Path(f"/proc/{process}/task").glob("*/children")]
        for member in [str(process), *" ".join(children).split()]:
            (group / "cgroup.procs").write_text(member)
        yield
    finally:
        for member in (group / "cgroup.procs").read_text().split():
            with contextlib.suppress(ProcessLookupError):
                (group.parent / "cgroup.procs").write_text(member)
        group.rmdir()


def capacity(cluster: Cluster, token: str, batch: list[bytes]) -> float:
    def rate(connections: int) -> float:
        with Flood(cluster, token, batch, connections) as flood:
            time.sleep(WARM_UP_SECONDS)
            before = flood.succeeded
            time.sleep(2)
            return (flood.succeeded - before) / 2

    return max(rate(connections) for connections in (3, 9, 30))


def counts(load: Flood | Handshakes) -> tuple[int, int]:
    return (load.succeeded, load.failed) if isinstance(load, Flood) else (0, 0)


def run(cluster: Cluster, load: str, seconds: int) -> dict[str, object]:
    assert cluster.credentials
    batch, tokens, is_fatal = LOADS[load], cluster.credentials.tokens, "dies" in load
    most = capacity(cluster, tokens["heavy"], batch) if "set" in load.lower() and not is_fatal else None
    summary, lacking = cluster.folder / "summary.json", 0.0
    light = ["stress", "--get-qps", 50, "--set-qps", 50, "--value-bytes", 200, "--ttl", "30m", "--timeout", "10s"]
    light += ["--duration", f"{seconds + 3}s", "--json", summary, "--url", cluster.url]
    if batch:
        heavy = Flood(cluster, tokens["heavy"], batch, CONNECTIONS, waits=batch[0].startswith(b"*"))
    else:
        heavy = Handshakes(cluster, "n1", cluster.nodes["n1"].port, 5000)
    environment = cluster.environment | {"SHARDKV_TOKEN": tokens["light"]}
    with Process(cluster.program, *light, environment=environment) as stress:
        prefer(stress.id)
        time.sleep(1.5)
        with heavy:
            time.sleep(WARM_UP_SECONDS)
            began, before = time.monotonic(), counts(heavy)
            if is_fatal:
                cluster.kill("n3")
            while stress.is_running and time.monotonic() < began + seconds:
                lacking = max(lacking, cluster.nodes["n1"].metric("under_replicated_shards"))
                time.sleep(0.3)
            done, refused = ((end - start) / (time.monotonic() - began) for start, end in zip(before, counts(heavy)))
        stress.finish()
    if is_fatal:
        lacking = sum(not {"n1", "n2"} <= set(shard["members"]) for shard in cluster.status()["shards"])
        cluster.start("n3")
    calls = [json.loads(summary.read_text())[kind] for kind in ("get", "set")]
    return {
        "shards that dropped a running node": int(lacking),
        "light: failed": sum(each["failed"] for each in calls),
        "light: p99, ms": f"{max(each['latency_microseconds']['p99'] for each in calls) / 1000:,.0f}",
        "light: longest, ms": f"{max(each['latency_microseconds']['max'] for each in calls) / 1000:,.0f}",
        "heavy: done a second": f"{done:,.0f}",
        "refused a second": f"{refused:,.0f}",
        "done / capacity, %": f"{100 * done / most:.0f}" if most else "",
    }


def measure(report: Report, options: Namespace, parts: dict[str, tuple[str, str]]) -> None:
    with Cluster(program=shardkv(), redis=True, start=False) as cluster:
        # The floods run in this process. Its priority is that of the user's whole session, so it must not last.
        cluster.callback(prefer, os.getpid(), 0)
        prefer(os.getpid())
        assert cluster.credentials
        for name in ("light", "heavy"):
            cluster.credentials.add_token(name, "read,write")
        cluster.start()
        for name, (load, cpu) in parts.items():
            cluster.wait_ready()
            eventually("the planned primaries lead their shards", lambda: is_settled(cluster), 120, pause=1)
            with contextlib.ExitStack() as limits:
                for node in cluster.nodes.values():
                    prefer(node.process.id)
                    if cpu != "whole cores":
                        limits.enter_context(third_of_a_core(node.process.id))
                report.row({"overload": name, **run(cluster, load, options.seconds)})
