"""Stress experiments.

These experiments cover short TTLs, a move of all shards, read-heavy and write-heavy workloads, and a hung replica. Each
runs at its base rate (1×), and with 100 times the rate and keys (100×). `shardkv stress` checks every response and
keeps up to 1,000 requests in flight. If the requested rate is not reached, the latencies reflect queueing. All
latencies are in milliseconds.

The nodes use disks, etcd, TLS and tokens like the reference cluster, but follow the map files in `shardmaps/`. The move
and the hang use four nodes with two replicas of eight shards. The other experiments use five nodes with three replicas
of ten shards. The servers, etcd and the load generator share the machine's cores.
"""

from __future__ import annotations

import json
import signal
import time
from argparse import Namespace
from collections.abc import Iterator
from functools import partial
from statistics import median

from harness import ROOT, Cluster
from processes import prefer
from programs import shardkv
from report import Report
from stress import Stress

OPTIONS = {"seconds": (int, 20, 3, "of load in each run")}
Load = dict[str, object]


def stored_map(name: str) -> list[list[str]]:
    shards = json.loads((ROOT / f"shardmaps/{name}.json").read_text())["shards"]
    return [shards[number] for number in sorted(shards, key=int)]


class MappedCluster(Cluster):
    """Nodes that follow a map of shardmaps/."""

    def __init__(self, name: str) -> None:
        self._shards = stored_map(name)
        super().__init__(len(set().union(*self._shards)), shard_map=self._shards, program=shardkv())
        for node in self.nodes.values():
            prefer(node.process.id)
        self.restart_clock()

    def move(self, name: str) -> None:
        self._shards = stored_map(name)
        self.write_map(self._shards)

    def keys(self) -> tuple[set[str], set[str]]:
        """The keys on which all replicas agree, and the keys on which they differ."""
        same: set[str] = set()
        different: set[str] = set()
        for shard, owners in enumerate(self._shards, 1):
            # A line is a record, and begins with its key.
            records = [set(self.run("contents", shard, "--node", owner).splitlines()) for owner in owners]
            same |= {record.split()[0] for record in set.intersection(*records)}
            different |= {record.split()[0] for record in set.union(*records) - set.intersection(*records)}
        return same, different

    def restart_clock(self) -> None:
        self._began, self._cpu_before = time.monotonic(), self._cpu_seconds()

    def usage(self) -> dict[str, str]:
        """The memory of all nodes, and their CPU since `restart_clock`."""
        mebibytes = sum(node.process.resident_bytes for node in self.nodes.values()) / 2**20
        cores = (self._cpu_seconds() - self._cpu_before) / (time.monotonic() - self._began)
        return {"servers' MiB": f"{mebibytes:.0f}", "servers' cores": f"{cores:.2f}"}

    def _cpu_seconds(self) -> float:
        return sum(node.process.cpu_seconds for node in self.nodes.values())


def loads(options: Namespace, gets: int, sets: int, ttl: str) -> Iterator[tuple[int, Load]]:
    """The seed gives all loads the same keys."""
    for scale in (1,) if options.quick else (1, 100):
        load = {"get_qps": gets * scale, "set_qps": sets * scale, "num_keys": 1000 * scale, "ttl": ttl, "seed": 7}
        yield scale, {**load, "duration": f"{options.seconds}s"}


def fill(cluster: MappedCluster, scale: int, load: Load) -> set[str]:
    """Sets most of the keys; returns them."""
    rate = {"get_qps": 0, "set_qps": 2500 * min(scale, 4), "duration": f"{max(1, scale // 10)}s"}
    with Stress(cluster, **{**load, **rate}):
        pass
    keys = cluster.keys()[0]
    cluster.restart_clock()
    return keys


def write(report: Report, name: str, scale: int, load: Load, stress: Stress, outcome: dict[str, str]) -> None:
    # An interval of the log that an event falls into belongs to what came of it.
    marks = [0, *(second - 0.1 for second in stress.events.values()), 1e9]
    phases = [[latency for _, latency in stress.points("get", "p50_us", *times)] for times in zip(marks, marks[1:])]
    asked = f"{load['get_qps']:,} + {load['set_qps']:,}"
    rates = {"Gets + Sets a second": asked, "reached": f"{stress.summary['qps']:,.0f}"}
    between = " → ".join(f"{median(phase):.2f}" for phase in phases if phase)
    cells = {**rates, **stress.row(), "p50 of a Get between events": between, **outcome}
    report.row({"": f"{name}, {scale}×", **cells})
    stress.draw(report, f"experiments-{name.replace(' ', '-')}-{scale}x", f"{name}, {scale}×")


def mix(name: str, gets: int, sets: int, ttl_ms: int, report: Report, options: Namespace) -> None:
    for scale, load in loads(options, gets, sets, f"{ttl_ms}ms"):
        with MappedCluster("test-5-node") as cluster:
            with Stress(cluster, **load) as stress:
                if ttl_ms < 1000 * options.seconds:
                    stress.events["first values expire"] = ttl_ms / 1000
            usage = cluster.usage()
        write(report, name, scale, load, stress, {**usage, "at the end": ""})


def move(report: Report, options: Namespace) -> None:
    for scale, load in loads(options, gets=10, sets=10, ttl="0s"):
        with MappedCluster("initial-4-node") as cluster:
            before = fill(cluster, scale, load)
            with Stress(cluster, **load) as stress:
                time.sleep(options.seconds / 2)
                stress.mark("map replaced")
                cluster.move("migrated-4-node")
                cluster.wait_ready()
                stress.mark("new owners serve")
            usage = cluster.usage()
            after, different = cluster.keys()
        found = f"{len(before - after)} of {len(before):,} keys lost, {len(different)} differ on replicas"
        write(report, "all shards move", scale, load, stress, {**usage, "at the end": found})


def hang(report: Report, options: Namespace) -> None:
    for scale, load in loads(options, gets=200, sets=50, ttl="0s"):
        with MappedCluster("initial-4-node") as cluster:
            fill(cluster, scale, load)
            with Stress(cluster, **load) as stress:
                time.sleep(options.seconds / 2)
                stress.mark("n2 hangs")
                cluster.send(signal.SIGSTOP, "n2")
            usage = cluster.usage()
            cluster.send(signal.SIGCONT, "n2")
            began = time.monotonic()
            # The others have dropped n2, so it copies its shards again.
            cluster.wait_ready()
            seconds, different = time.monotonic() - began, cluster.keys()[1]
        found = f"n2 serves {seconds:.1f} s after it resumes, {len(different)} keys differ on replicas"
        write(report, "a replica hangs", scale, load, stress, {**usage, "at the end": found})


PARTS = {
    "ttl-2s": partial(mix, "time to live 2 s", 250, 250, 2000),
    "ttl-500ms": partial(mix, "time to live 500 ms", 250, 250, 500),
    "move": move,
    "read-heavy": partial(mix, "read-heavy", 200, 10, 30_000),
    "write-heavy": partial(mix, "write-heavy", 10, 50, 30_000),
    "hang": hang,
}
