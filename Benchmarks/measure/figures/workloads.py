"""Latency and CPU of the reference cluster, beside Valkey and etcd.

The reference cluster is `shardkv init` with its defaults: 256 shards with 3 replicas, on three
nodes with disks, etcd, TLS and tokens. Clients use its native protocol. Valkey has TLS, an AOF that is never rewritten,
and a primary with two replicas. Its equal guarantee is `appendfsync always` with `WAIT 2`, because such a replica
flushes before it answers; `WAITAOF` would report the previous flush. By default it waits for no replica, and flushes
once a second. etcd has three members. Calls go to its leader, without TLS, a token or a lease, which favours it. All
files are on one disk. The servers share one core, and the load has another.

The *application* has 200 clients. 60 % of its calls are a get-and-touch of one of 10,000 sessions of 200 B to 4 KiB,
20 % set a session, 10 % increment a counter, and 10 % take a free lock, which the client's next call releases. All keys
have a TTL, and ShardKV's sessions a slack of a tenth, which Valkey does not offer. At a fixed rate, latency counts from
the moment a call is due. CPU is compared only in closed loops: at 2,000 calls a second on one core, no store can show
more than 500 µs. *Callers* set sessions of 200 B in a closed loop.

A slow disk adds 20 ms to each flush of one node of ShardKV, of one replica of Valkey, or of one follower of etcd.
`WAIT 1` would hide that replica too, but a failover might then promote it. ShardKV's slow node may hand over its
primary roles. The load does not follow them, so that node then forwards its writes. The CPU of ShardKV's registry is
listed separately, and is in no ratio. Runs alternate, and a ratio is the median of all pairs, followed by their range.
"""

from __future__ import annotations

import time
from argparse import Namespace
from collections.abc import Callable, Mapping, Sequence
from contextlib import ExitStack
from functools import partial
from typing import NamedTuple

from cluster import SHARDS, ReferenceCluster
from etcd import etcd
from harness import Process
from processes import load_core, with_slow_disk
from programs import VERSIONS
from report import Report
from samples import Results, in_turns, middle, ratios, spread
from servers import Result, Server, listed
from valkeys import Valkeys

OPTIONS = {"rounds": (int, 5, 2, "runs of each"), "seconds": (float, 1.0, 0.3, "of a run"), "shards": SHARDS}
CPU, SLOW_MILLISECONDS = "server_cpu_us", 20
SESSIONS = {"keys": 10_000, "value_bytes": "200-4096", "ttl_ms": 1_800_000, "slack_ms": 180_000}
APPLICATION = {**SESSIONS, "application": True, "connections": 200}
AT_A_RATE = {**APPLICATION, "rate": 2000}
SETS = {**SESSIONS, "get_percent": 0, "value_bytes": 200}
OURS, WITHOUT_SLACK, ETCD = "ShardKV", "ShardKV without a slack", "etcd"
EQUAL, DEFAULT = "Valkey, fsync always, WAIT 2", "Valkey, fsync everysec, no WAIT"
PEERS = [OURS, EQUAL, ETCD, DEFAULT]


class Workload(NamedTuple):
    load: Mapping[str, object]
    stores: Sequence[str]
    has_slow_disk: bool = False


PARTS = {
    "the application, 2,000 calls a second": Workload(AT_A_RATE, [OURS, WITHOUT_SLACK, EQUAL, DEFAULT]),
    "the application, closed loop": Workload(APPLICATION, [OURS, WITHOUT_SLACK]),
    "1 caller": Workload({**SETS, "connections": 1}, PEERS),
    "8 callers": Workload({**SETS, "connections": 8}, PEERS),
    "64 callers": Workload({**SETS, "connections": 64}, PEERS),
    "one slow disk, 8 callers": Workload({**SETS, "connections": 8, "view": 0}, PEERS, has_slow_disk=True),
}


def with_registry(cluster: ReferenceCluster, run: Callable[[], Result]) -> Result:
    """The registry takes no part in a call, so its CPU per second is divided by the calls per second."""
    members = cluster.etcd.processes.values()
    before, began = sum(member.cpu_seconds for member in members), time.monotonic()
    measured = run()
    busy = (sum(member.cpu_seconds for member in members) - before) / (time.monotonic() - began)
    return {**measured, "registry_us": 1e6 * busy / measured["ops_per_second"]}


class Store(NamedTuple):
    label: str
    server: Server
    """Where a load goes."""
    processes: Sequence[Process]
    cluster: ReferenceCluster | None = None


class Stores(ExitStack):
    """Starts each store when it is first needed. One server of each runs under the command `wrapper`."""

    def __init__(self, shards: int, wrapper: Sequence[object]) -> None:
        super().__init__()
        self._shards, self._wrapper = shards, wrapper
        self._started: dict[str, Store] = {}

    def _start(self, name: str) -> Store:
        """The load without a slack has a cluster of its own, because it would take the slack from the sessions."""
        if name in (OURS, WITHOUT_SLACK):
            ours = self.enter_context(ReferenceCluster(self._shards, is_pinned=True, wrapper=self._wrapper))
            return Store(name, ours.routed(), ours.processes, ours)
        if name == ETCD:
            members, port = self.enter_context(etcd(self._wrapper))
            label = VERSIONS["etcd"].replace(" Version:", "")
            return Store(label, Server(members[0], "etcd", port, load_core()), members)
        appendfsync = "always" if name == EQUAL else "everysec"
        theirs = self.enter_context(Valkeys(appendfsync, tls=True, wrapper=self._wrapper))
        return Store(name, theirs.routed, theirs.processes)

    def run(self, part: Workload, options: Namespace) -> dict[str, Results]:
        """The runs of each store. The generator counts the CPU, because it knows when the warm-up is over."""
        for name in part.stores:
            if name not in self._started:
                self._started[name] = self._start(name)
        runs = {}
        with ExitStack() as loads:
            for name in part.stores:
                label, server, processes, cluster = self._started[name]
                load = {**part.load, "seconds": options.seconds, "warmup": options.seconds / 2}
                load |= {"wait": "replicas"} if name == EQUAL else {}
                load |= {"slack_ms": 0} if name == WITHOUT_SLACK else {}
                if "application" in load:
                    server.fill(connections=4, depth=16, **SESSIONS)
                run = loads.enter_context(server.connected(pid=listed(each.id for each in processes), **load))
                runs[label] = partial(with_registry, cluster, run) if cluster else run
            return in_turns(options.rounds, runs)


def add_rows(report: Report, name: str, runs: dict[str, Results]) -> None:
    ours = runs[OURS]
    for store, results in runs.items():
        columns = {"calls/s": "ops_per_second", "p50, µs": "p50_us", "p99, µs": "p99_us", "CPU of a call, µs": CPU}
        cells = {column: f"{middle(results, field):,.0f}" for column, field in columns.items()}
        cells["registry, µs"] = f"{middle(results, 'registry_us'):,.0f}" if "registry_us" in results[0] else ""
        for column, field in ("p50, ShardKV / it", "p50_us"), ("CPU, ShardKV / it", CPU):
            cells[column] = "" if results is ours else spread(ratios(ours, results, field))
        report.row({"load": name if results is ours else "", "servers": store, **cells})


def measure(report: Report, options: Namespace, parts: dict[str, Workload]) -> None:
    for has_slow_disk in sorted({part.has_slow_disk for part in parts.values()}):
        with Stores(options.shards, with_slow_disk(SLOW_MILLISECONDS) if has_slow_disk else ()) as stores:
            for name, part in parts.items():
                if part.has_slow_disk == has_slow_disk:
                    add_rows(report, name, stores.run(part, options))
