"""Latency and CPU.

The servers share one core and one disk, and the load generator uses another core. ShardKV's clients use the native
protocol. **Valkey** has a primary, two replicas and TLS. By default it waits for no replica, and fsyncs once per
second. `appendfsync always` with `WAIT 2` gives a guarantee equal to ShardKV's. **etcd** has three members, and its
leader is called without TLS, a token or a lease, which favors etcd.

- **The application** has 200 clients and 10,000 sessions of 200 bytes to 4 KiB. 60% of the calls read a session and
  renew its TTL, 20% write a session, 10% increment a counter, and 10% acquire a free lock. ShardKV's sessions use a TTL
  `slack` of 10%, an option that Valkey does not have.
- **Callers** write 200-byte sessions in a closed loop: each caller waits for its response.
- **One slow disk** adds 20 ms to each fsync of one ShardKV node, one Valkey replica or one etcd follower. `WAIT 1`
  would also hide Valkey's slow replica, but a failover might then promote that replica.

*CPU* is the sum of all three servers, without ShardKV's registry. Compare it only in closed loops. *Busiest* compares
the server that uses the most CPU, which limits a cluster on three hosts.

Details:

Valkey's AOF is never rewritten. With `appendfsync always`, each replica fsyncs before it responds to `WAIT`, whereas
`WAITAOF` would report the previous fsync.

All keys of the application have a TTL, and a client's next call releases its lock. At a fixed rate, latency is measured
from the time at which a call is due. At 2,000 calls per second on one core, no store can exceed 500 µs of CPU per call.

ShardKV's slow node may hand over its primary roles. The load generator does not follow the handover, so the slow node
then forwards the writes.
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
RATIOS = {"p50, ShardKV / it": "p50_us", "CPU, ShardKV / it": CPU, "busiest, ShardKV / it": "busiest_cpu_us"}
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
        for column, field in RATIOS.items():
            cells[column] = "" if results is ours else spread(ratios(ours, results, field))
        report.row({"load": name if results is ours else "", "servers": store, **cells})


def measure(report: Report, options: Namespace, parts: dict[str, Workload]) -> None:
    for has_slow_disk in sorted({part.has_slow_disk for part in parts.values()}):
        with Stores(options.shards, with_slow_disk(SLOW_MILLISECONDS) if has_slow_disk else ()) as stores:
            for name, part in parts.items():
                if part.has_slow_disk == has_slow_disk:
                    add_rows(report, name, stores.run(part, options))
