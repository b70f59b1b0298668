"""The state of a drill, and the actions of which its steps are made."""

from __future__ import annotations

import contextlib
import shutil
import socket
import time
from argparse import Namespace
from collections.abc import Iterable, Sequence
from itertools import count
from pathlib import Path
from time import monotonic
from typing import NamedTuple

import window
from access import Access, connect_redis
from bulk import Bulk
from harness import ROOT, Cluster, HarnessError, Node, Process, SimulatedDisk, eventually
from ledger import Kind, Ledger, Outage, Violation
from load import Load, check_contents

from shardkv import BatchError, Client, ShardKVError, ShardMap

SAMPLE_STRIDE = 16
"""After each step one bulk key in so many is read. Nothing rewrites them, so the last check finds any other loss."""
LOGS = ROOT / ".build/drill"
FATAL_PROBLEMS = ("records_lost", "replicas_differ")


class ShardsWaitError(HarnessError):
    """The shards did not go on by themselves. An operator would have to run `shardkv recover`."""


class Figure(NamedTuple):
    title: str
    result: str
    target: str
    is_met: bool


class RecoveryPoint(NamedTuple):
    """The backups before `latest` must have all writes that were acknowledged before `earliest`.

    Both are in seconds since 1970.
    """

    earliest: float
    latest: float


class Drill:
    cluster: Cluster
    load: Load
    load_alone_seconds: float
    """How long one node took to read its disk while the machine was otherwise idle."""
    backup_began_at: float
    follower: Process

    def __init__(self, options: Namespace, backups: Path) -> None:
        self.options, self.backup, self.series = options, backups / "single", backups / "series"
        self.bulk, self.ledger = Bulk(options.size // 16 if options.turnover else options.size), Ledger()
        self.batch_count = 0
        """How many batches of sessions the turnover's database has."""
        self.data_bytes = 0
        self.calls_per_second: float = options.rate
        self.violations: dict[tuple[Kind, bytes], Violation] = {}
        """The first one of each kind for each key."""
        self.reported_problems: list[str] = []
        self.figures: list[Figure] = []
        self.steps: list[tuple[str, float, int]] = []
        """The title, the seconds and the number of new violations of each finished step."""
        self.current_step = ""
        self.findings: list[str] = []
        """The first violations and reported problems of each step."""
        self.logs = LOGS
        """The folder that gets the logs of the latest cluster when that ends."""
        self.disks: dict[str, SimulatedDisk] = {}
        self.outages: list[Outage] = []
        """Those of an upgrade, in which no other call may fail."""
        self.recovery_points: list[RecoveryPoint] = []
        """One from just before each power cut of an upgrade."""
        self._samples = count()
        self._loads = count()

    def new_cluster(self, name: str, shards: int | None = None, program: Path | None = None) -> Cluster:
        """The reference cluster, with the departures that the command line asks for."""
        options = {"threads": self.options.threads} if self.options.threads else {}
        if self.options.turnover:
            options["max_memory"] = self.options.size
        shards = shards or self.options.shards
        policy = {"shards": shards} if shards else None
        self.logs = LOGS / name
        shutil.rmtree(self.logs, ignore_errors=True)
        disks = not self.options.without_disks
        cluster = Cluster(options=options, policy=policy, redis=True, disks=disks, program=program, start=False)
        with cluster.starting():
            cluster.callback(_keep_logs, cluster, self.logs)
            if self.options.no_flush:
                for node in cluster.nodes.values():
                    node.environment["CHAOS_NO_FLUSH"] = "1"
            if self.options.upgrade_to:
                self.disks = {name: SimulatedDisk(node) for name, node in cluster.nodes.items()}
            cluster.start()
            cluster.wait_ready()
        return cluster

    def start_load(self, libraries: Sequence[Path]) -> None:
        """Starts new clients, which are paused, and end with the cluster. Each library gets an equal share of them."""
        first = next(self._loads) * self.options.clients
        numbers = range(first, first + self.options.clients)
        load = Load(Access.to(self.cluster), numbers, self.calls_per_second, libraries, bool(self.options.upgrade_to))
        self.load = self.cluster.enter_context(load)

    def run_load(self) -> None:
        """Lets the clients work for a moment."""
        time.sleep(self.options.seconds)

    def measured(self, title: str, result: str, target: str, is_met: bool) -> None:
        self.figures.append(Figure(title, result, target, is_met))

    # Faults

    def cut_power(self) -> None:
        """Kills all nodes and all members of etcd, and discards the bytes that the nodes have not flushed."""
        assert self.cluster.etcd
        self.cluster.kill()
        self.cluster.etcd.kill(*self.cluster.etcd.names)
        for name in self.cluster.nodes:
            self.disks[name].discard_unflushed()

    def scrap(self, *names: str) -> None:
        """Forgets nodes that have ended for good, and frees their disks."""
        for name in names:
            node = self.cluster.nodes.pop(name)
            if name in self.disks:
                self.disks.pop(name).replace()
            elif not self.options.without_disks:
                shutil.rmtree(node.data)

    def power_on(self, *names: str) -> None:
        """As in the manual, the host of node nX also runs the member eX of etcd."""
        assert self.cluster.etcd
        self.cluster.etcd.start(*(name.replace("n", "e") for name in names))
        self.cluster.start(*names)

    # Waiting

    def wait_ready(self) -> None:
        self.wait_until_shards_take_writes()
        self.cluster.wait_ready(self.options.wait_seconds)

    def wait_until_shards_take_writes(self) -> None:
        """Writes a key of each shard until that succeeds."""
        access, end = Access.to(self.cluster), monotonic() + self.options.wait_seconds
        with Client(access.url, options=access.options(timeout=1, retry_floor=10_000)) as client:
            shard_map = eventually("a node answers", lambda: _connect(client), self.options.wait_seconds)
            candidates = (b"probe:%d" % number for number in range(40 * shard_map.num_shards))
            keys = list({shard_map.shard_of(key): key for key in candidates}.values())
            assert len(keys) == shard_map.num_shards
            while True:
                try:
                    return client.set_many(dict.fromkeys(keys, b""), ttl=60)
                except BatchError as error:
                    keys = list(error.failures)
                self.cluster.check_running()
                if monotonic() > end:
                    problems = "; ".join(problem["summary"] for problem in self.cluster.problems())
                    raise ShardsWaitError(f"{len(keys)} shards take no writes; status says: {problems[:1500]}")
                time.sleep(0.1)

    def wait_for_problem(self, kind: str, node: str) -> None:
        def is_reported() -> bool:
            return any(node in problem["nodes"] for problem in self.cluster.problems(kind))

        eventually(f"status reports {kind} of {node}", is_reported, self.options.wait_seconds, pause=0.5)

    def wait_until_loaded(self, node: Node) -> float:
        """A server opens its port when it has read its disk. Returns that time."""
        address = (node.host, node.port)
        eventually(f"{node.name} listens", lambda: socket.create_connection(address), self.options.wait_seconds).close()
        return monotonic()

    # Checks

    def check(self, cluster: Cluster, *, as_of: float | None = None, is_complete: bool = False) -> None:
        """Compares a cluster with the ledger; the load must be paused.

        The cluster must have all that was acknowledged before `as_of`, which is now by default.
        """
        access = Access.to(cluster)
        self.note(self.ledger.check_history())
        if self.options.upgrade_to:
            self.note(self.ledger.check_lookups())
            self.note(self.ledger.check_failures(self.outages))
        self.note(check_contents(self.ledger, access, as_of))
        with connect_redis(cluster) as port:
            self.note(window.check(port, self.options.window_size))
        sample = () if is_complete else (next(self._samples) % SAMPLE_STRIDE, SAMPLE_STRIDE)
        self.note(self.bulk.check(access, *sample))
        for problem in cluster.problems():
            if problem["kind"] in FATAL_PROBLEMS and problem["summary"] not in self.reported_problems:
                self.reported_problems.append(problem["summary"])

    def note(self, violations: Iterable[Violation]) -> None:
        for violation in violations:
            self.violations.setdefault((violation.kind, violation.key), violation)


def _keep_logs(cluster: Cluster, folder: Path) -> None:
    folder.mkdir(parents=True)
    for log in cluster.folder.glob("*.log"):
        shutil.copy(log, folder)


def _connect(client: Client) -> ShardMap | None:
    with contextlib.suppress(ShardKVError):
        return client.connect()
    return None
