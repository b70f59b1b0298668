"""Short TTLs, mixed loads, a move and a hang.

To repeat an experiment by hand, start a cluster with its shard map and a new data directory. Then run `shardkv stress`
with its options in another terminal. For example:

```sh
scripts/run-cluster.sh shardmaps/test-5-node.json --release --data-dir /tmp/experiment
.build/bin/shardkv stress --shardmap shardmaps/test-5-node.json --duration 20s --get-qps 250 --set-qps 250 --ttl 2s
```

The measured nodes also use etcd, TLS and tokens, and the move and the hang begin with most keys set. Each experiment
runs at its base rate with 1,000 keys (1×), and with 100 times the rate and keys (100×), with
`--seed 7 --max-pending 1000`. Every response is checked. If the requested rate is not reached, the latencies reflect
queueing.
"""

from __future__ import annotations

import json
import signal
import time
from argparse import Namespace
from collections.abc import Callable, Iterator, Mapping
from statistics import median
from typing import NamedTuple

from harness import ROOT, Cluster
from processes import prefer
from programs import note, shardkv
from report import Report
from stress import Stress

OPTIONS = {"seconds": (int, 20, 3, "of load in each run")}
MIGRATED_MAP = "migrated-4-node"
Load = dict[str, object]


class Experiment(NamedTuple):
    name: str
    run: Callable[[Experiment, Report, Namespace], None]
    shard_map: str
    gets: int
    sets: int
    ttl_ms: int = 0
    halfway: str = ""
    """What a reader does in the middle of the run, to repeat the experiment."""
    has_chart: bool = True

    def recipe(self) -> dict[str, str]:
        ttl = f"{self.ttl_ms}ms" if self.ttl_ms else "none"
        return {
            "experiment": self.name,
            "shard map": f"[{self.shard_map}.json](../../shardmaps/{self.shard_map}.json)",
            "options": f"`--get-qps {self.gets} --set-qps {self.sets} --ttl {ttl}`",
            "halfway": self.halfway,
        }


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


def loads(experiment: Experiment, options: Namespace) -> Iterator[tuple[int, Load]]:
    """The seed gives all loads the same keys."""
    for scale in (1,) if options.quick else (1, 100):
        rates = {"get_qps": experiment.gets * scale, "set_qps": experiment.sets * scale}
        keys = {"num_keys": 1000 * scale, "ttl": f"{experiment.ttl_ms}ms", "seed": 7}
        yield scale, {**rates, **keys, "duration": f"{options.seconds}s"}


def fill(cluster: MappedCluster, scale: int, load: Load) -> set[str]:
    """Sets most of the keys; returns them."""
    rate = {"get_qps": 0, "set_qps": 2500 * min(scale, 4), "duration": f"{max(1, scale // 10)}s"}
    with Stress(cluster, **{**load, **rate}):
        pass
    keys = cluster.keys()[0]
    cluster.restart_clock()
    return keys


def write(report: Report, experiment: Experiment, scale: int, stress: Stress, outcome: dict[str, str]) -> None:
    """Adds the run's row. Its chart replaces that of a lower rate."""
    # An interval of the log that an event falls into belongs to what came of it.
    marks = [0, *(second - 0.1 for second in stress.events.values()), 1e9]
    phases = [[latency for _, latency in stress.points("get", "p50_us", *times)] for times in zip(marks, marks[1:])]
    between = " → ".join(f"{median(phase):.2f}" for phase in phases if phase)
    cells = {"calls/s": f"{stress.summary['qps']:,.0f}", **stress.row(), "p50 of a Get between events": between}
    title = f"{experiment.name}, {scale}×"
    report.row({"": title, **cells, **outcome})
    if experiment.has_chart:
        stress.draw(report, f"experiments-{experiment.name.replace(' ', '-')}", title)


def mix(experiment: Experiment, report: Report, options: Namespace) -> None:
    for scale, load in loads(experiment, options):
        with MappedCluster(experiment.shard_map) as cluster:
            with Stress(cluster, **load) as stress:
                if experiment.ttl_ms < 1000 * options.seconds:
                    stress.events["first values expire"] = experiment.ttl_ms / 1000
            usage = cluster.usage()
        write(report, experiment, scale, stress, {**usage, "at the end": ""})


def move(experiment: Experiment, report: Report, options: Namespace) -> None:
    for scale, load in loads(experiment, options):
        with MappedCluster(experiment.shard_map) as cluster:
            before = fill(cluster, scale, load)
            with Stress(cluster, **load) as stress:
                time.sleep(options.seconds / 2)
                stress.mark("map replaced")
                cluster.move(MIGRATED_MAP)
                cluster.wait_ready()
                stress.mark("new owners serve")
            usage = cluster.usage()
            after, different = cluster.keys()
        found = f"{len(before - after)} of {len(before):,} keys lost, {len(different)} differ on replicas"
        write(report, experiment, scale, stress, {**usage, "at the end": found})


def hang(experiment: Experiment, report: Report, options: Namespace) -> None:
    for scale, load in loads(experiment, options):
        with MappedCluster(experiment.shard_map) as cluster:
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
        write(report, experiment, scale, stress, {**usage, "at the end": found})


PARTS = {
    "ttl-2s": Experiment("time to live 2 s", mix, "test-5-node", 250, 250, ttl_ms=2000),
    "ttl-500ms": Experiment("time to live 500 ms", mix, "test-5-node", 250, 250, ttl_ms=500, has_chart=False),
    "move": Experiment(
        "all shards move", move, "initial-4-node", 10, 10, halfway=f"copy `{MIGRATED_MAP}.json` over the map"
    ),
    "read-heavy": Experiment("read-heavy", mix, "test-5-node", 200, 10, ttl_ms=30_000),
    "write-heavy": Experiment("write-heavy", mix, "test-5-node", 10, 50, ttl_ms=30_000, has_chart=False),
    "hang": Experiment("a replica hangs", hang, "initial-4-node", 200, 50, halfway="send SIGSTOP to n2"),
}


def measure(report: Report, options: Namespace, parts: Mapping[str, Experiment]) -> None:
    for experiment in parts.values():
        report.row(experiment.recipe())
    for name, experiment in parts.items():
        note(name)
        experiment.run(experiment, report, options)
