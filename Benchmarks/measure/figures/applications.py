"""Applications in five faults.

Client libraries run through five faults of the primary's host, at half of ShardKV's capacity, with one Redis database
that fills two thirds of the cluster. A kill, a hang and a partition last 25 seconds, and a power cut hits all hosts.
The *balancer* is HAProxy. Valkey has its default asynchronous replication, and detects a failure in 2 seconds.

Each cell shows **the longest pause in seconds / failed calls / lost or undone writes**.

Details:

The kill is repeated with four event loops per node, at the same load. The values have 100 bytes. All clients use the
database at the same time, with TLS and tokens.

- A rolling restart stops and starts each server in turn. Valkey's primary first hands over to a replica.
- A kill ends the process of the database's primary.
- A hang suspends all processes on the primary's host.
- A partition cuts the primary's host off from the other hosts, but not from the clients.
- A power cut ends all processes on all hosts, and the file systems lose all data that was not fsynced. The hosts
  restart immediately, so add the boot time of your own hosts.

The kill, the hang and the partition each happen once and last `--seconds`. The results include the server's
return. Each ShardKV host also runs an etcd member, so the failing host may be the etcd leader.

The clients restart for each fault, with the failing host as their first address. ShardKV's clients use
their defaults. The Redis libraries use their default retries and the manual's timeouts: 1 second to connect and 5
seconds to read. go-redis would choose a sentinel at random, so it is given only the failing sentinel and discovers the
others. node-redis 4 has neither a read timeout nor a Sentinel mode, and
4.5 is unsafe behind a load balancer. The load balancer is HAProxy with the manual's
configuration, which adds TLS. HAProxy prefers the failing host, so the fault affects all clients behind HAProxy.

Each client sets a key, reads it back, and waits 50 ms. A client that waits for a timeout therefore has few failed
calls. Each key receives two acknowledged writes with increasing values. Two more clients compete for a redis-py lock
with a TTL of 1 second.

- A *pause* is the time between two acknowledged writes.
- A write is *lost or undone* if the key is missing or has an older value, when the client reads it or after the fault.
- A client has *recovered* if the last 4 seconds had no failed call and at least three writes that were kept.
- A client *recovers only on Valkey* if its mark († or ‡) is worse on ShardKV than on Valkey. If the case did not run on
  Valkey, any mark counts.

In addition, go-redis sends 50% GETs and 50% SETs of random keys. ShardKV's *capacity* is the
throughput of 64 callers that each wait for their response. Every store is *offered* half of that rate, and *served* is
the median rate per second over the whole run. Each node has `--memory`, and *full* is the used fraction of the memory
available for records. Hosts are network namespaces with ext4 on loop devices. All servers and clients share the
machine's cores, and the stores run one after another. The preloaded keys (*older keys*) are counted at the end.

Valkey has the same keys, TLS, a password, and the default asynchronous replication. It fsyncs the AOF every
second. The failure detection timeout is 2 seconds, instead of the default 30 seconds for Sentinel and 15 seconds for
Cluster. The Sentinel deployment has a primary and two replicas. If a power cut leaves zeros at the end of an AOF, the
benchmark truncates them, because Valkey would not start otherwise. The Cluster deployment has three primaries with one
replica each, and shows which Cluster clients keep working while a server is down.
"""

from __future__ import annotations

import re
import signal
import time
from argparse import Namespace
from collections import Counter
from collections.abc import Iterator, Mapping
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass, field
from enum import IntEnum
from secrets import token_hex
from statistics import mean, median
from typing import NamedTuple

import processes
from application_clients import LIBRARIES, commands, start
from cluster import SHARDS
from disk import Disk
from harness import Network, Process, eventually
from history import WORKING_SECONDS, History, count_second_owners
from hosts import HOSTS, ShardKVHosts, Store, prepare
from programs import MeasureError, note, valkey_server
from report import Report
from valkey_hosts import ValkeyCluster, ValkeyWithSentinel

OPTIONS = {
    "memory": (int, 256, 128, "of a node, in MiB"),
    "seconds": (float, 25, 15, "the length of a kill, a hang or a partition"),
    "shards": SHARDS,
}
LEGEND = """† The client recovered only after the server returned.
‡ The client had still not recovered {patience} seconds after the server returned."""
OURS, FOUR_LOOPS = "ShardKV", "ShardKV with four loops"
STORES = {
    OURS: lambda network, disks, options: ShardKVHosts(
        network, disks, options.shards, max_memory=f"{options.memory}MiB"
    ),
    FOUR_LOOPS: lambda network, disks, options: ShardKVHosts(
        network, disks, options.shards, max_memory=f"{options.memory}MiB", threads=4
    ),
    "Valkey with Sentinel": lambda network, disks, _: ValkeyWithSentinel(network, disks),
    "Valkey Cluster": lambda network, disks, _: ValkeyCluster(network, disks),
}
BYTES_OF_A_KEY = 163
"""In a node's memory. The page shows how full that has made it."""
PATIENCE_SECONDS = 20


# Faults. Those that keep one server away return the time at which they let it come back.


def rolling_restart(store: ShardKVHosts | ValkeyWithSentinel, victim: int, _: float) -> None:
    for host in beginning_with(victim):
        store.restart(host)


def kill(store: Store, victim: int, seconds: float) -> float:
    store.processes(victim)[0].kill()
    ended = wait(seconds)
    store.revive(victim)
    return ended


def hang(store: Store, victim: int, seconds: float) -> float:
    store.send(signal.SIGSTOP, victim)
    ended = wait(seconds)
    store.send(signal.SIGCONT, victim)
    return ended


def partition(store: Store, victim: int, seconds: float) -> float:
    network, own = store.network, store.namespaces(victim)
    for name in own:
        network.cut(name, [address for other, address in network.addresses.items() if other not in own])
    ended = wait(seconds)
    for name in own:
        network.mend(name)
    return ended


def power_cut(store: Store, *_: object) -> None:
    store.kill(*HOSTS)
    for disk in store.disks:
        disk.discard_unflushed()
    for host in HOSTS:
        store.revive(host)


def wait(seconds: float) -> float:
    time.sleep(seconds)
    return time.time()


def beginning_with(victim: int) -> list[int]:
    return sorted(HOSTS, key=lambda host: host != victim)


FAULTS = {fault.__name__.replace("_", " "): fault for fault in (rolling_restart, kill, hang, partition, power_cut)}
SOME_FAULTS = {FOUR_LOOPS: ["kill"], "Valkey Cluster": ["kill", "hang", "partition"]}
PARTS = {f"{store}: {fault}": (store, fault) for store in STORES for fault in SOME_FAULTS.get(store, FAULTS)}


# Results


class Recovery(IntEnum):
    BY_ITSELF, WITH_THE_SERVER, NEVER = range(3)


class Cell(NamedTuple):
    pause: float
    failed: int
    lost: int
    acknowledged: int
    recovery: Recovery

    def __str__(self) -> str:
        lost = f"**{self.lost:,}**" if self.lost else "0"
        return f"{self.pause:.1f} / {self.failed:,} / {lost}" + ["", " †", " ‡"][self.recovery]


Cells = dict[tuple[str, str], Cell]
"""By client and fault."""


@dataclass
class Outcome:
    """What one store has shown."""

    cells: Cells = field(default_factory=dict)
    tenures: list[tuple[float, float]] = field(default_factory=list)
    exits: list[str] = field(default_factory=list)
    missing_keys: int = 0
    rate: int = 0
    conditions: dict[str, object] = field(default_factory=dict)


def judge(history: History, began: float, returned: float | None, ended: float) -> Cell:
    if not history.works(ended):
        recovery = Recovery.NEVER
    elif returned and not history.works(returned):
        recovery = Recovery.WITH_THE_SERVER
    else:
        recovery = Recovery.BY_ITSELF
    failed = sum(at >= began for at, _ in history.failures)
    return Cell(history.longest_pause(began, ended), failed, len(history.lost), len(history.writes), recovery)


def count_worse_recoveries(ours: Cells, theirs: Cells) -> int:
    recoveries = {place: cell.recovery for place, cell in theirs.items()}
    return sum(cell.recovery > recoveries.get(place, Recovery.BY_ITSELF) for place, cell in ours.items())


# Clients


@contextmanager
def calling(store: Store, victim: int) -> Iterator[dict[str, Process]]:
    """Starts a client for each row."""
    with ExitStack() as stack:
        clients = {}
        for mode in store.modes:
            endpoints = stack.enter_context(store.endpoints(mode, beginning_with(victim)))
            database = "{db0}:" if mode in ("native", "gRPC") else ""
            for library in LIBRARIES[mode]:
                prefix = f"{database}{token_hex(4)}:"
                clients[f"{library}, {mode}"] = stack.enter_context(start(library, store, mode, prefix, *endpoints))
        yield clients


@contextmanager
def locking(store: Store, tenures: list[tuple[float, float]]) -> Iterator[None]:
    """One competitor keeps its connection, and the other connects every second."""
    lifetimes = ["inf", 1] if "Sentinel" in store.modes else []
    with ExitStack() as stack:
        lockers = [stack.enter_context(start("locks", store, seconds, *store.seeds())) for seconds in lifetimes]
        eventually("each competitor has had the lock", lambda: all(locker.output for locker in lockers))
        yield
        for locker in lockers:
            tenures += [(float(first), float(last)) for first, last in re.findall(r"(\S+) (\S+)\n", output_of(locker))]


def output_of(program: Process) -> str:
    if not program.is_running:
        raise MeasureError(f"a program has exited: {program.errors[-2000:]}")
    return program.output


def wait_until_working(clients: Mapping[str, Process]) -> float:
    """Returns the time at which all worked, or at which it gave up."""
    end = time.time() + PATIENCE_SECONDS
    while True:
        now = wait(0.5)
        if now > end or all(History(client.output).works(now) for client in clients.values() if client.is_running):
            return now


def observe(store: Store, fault: str, seconds: float, outcome: Outcome) -> bool:
    """Returns False, and injects nothing, if the primary has moved while the clients were starting."""
    store.settle()
    victim = store.primary()
    with calling(store, victim) as clients, locking(store, outcome.tenures):
        started = wait_until_working(clients)
        for name, client in clients.items():
            if not History(client.output).works(started):
                raise MeasureError(f"{name} fails before the fault: {client.output[-500:]}{client.errors[-2000:]}")
        if store.primary() != victim:
            return False
        began = time.time()
        returned = FAULTS[fault](store, victim, seconds)
        store.settle()
        time.sleep(WORKING_SECONDS)
        ended = wait_until_working(clients)
        histories = {name: History(client.output) for name, client in clients.items()}
        for name, client in clients.items():
            if not client.is_running:
                outcome.exits.append(f"{name}, exited with code {client.finish()} in the {fault}.")
                note(client.errors[-2000:])
    note(f"{fault}: {ended - began:.0f} s")
    keys = list({write.key for history in histories.values() for write in history.writes})
    stored = {key: int(value or 0) for key, value in zip(keys, store.read(keys))}
    for name, history in histories.items():
        history.compare(stored)
        cell = outcome.cells[name, fault] = judge(history, began, returned, ended)
        errors = Counter(text[:120] for at, text in history.failures if at >= began).most_common(2)
        note(f"  {name}: {cell} {errors or ''}")
        for write in sorted(history.lost)[:3]:
            note(f"    {write.key} = {write.value} after {write.time - began:.1f} s; in the end {stored[write.key]}")
    return True


# The load


class Load:
    """Runs Benchmarks/Applications/load.go."""

    def __init__(self, store: Store, keys: int) -> None:
        self._store, self._keys = store, keys

    def start(self, action: object) -> Process:
        return start("load", self._store, action, self._keys, self._store.load_mode, *self._store.seeds())

    def run(self, action: str) -> str:
        with self.start(action) as program:
            if program.finish() != 0:
                raise MeasureError(f"cannot {action} the keys: {program.errors[-2000:]}")
            return program.output

    def capacity(self) -> int:
        """Calls a second. The first two seconds are for connecting."""
        with self.start(0) as program:
            time.sleep(8.5)
            return int(mean(map(int, output_of(program).split()[2:])))


def take_through(store: Store, faults: list[str], options: Namespace, rate: int) -> Outcome:
    """The load has this `rate` of calls a second, or with 0 half of the store's capacity."""
    # docs/concepts/sizing.md gives the records' share of a node's memory.
    room = (options.memory << 20) * (7 / 8 if options.memory >= 512 else 3 / 4)
    keys = int(round(room * 2 / 3 / BYTES_OF_A_KEY, -3))
    load, outcome = Load(store, keys), Outcome()
    store.settle()
    load.run("fill")
    store.settle()
    full = f"{100 * store.record_bytes() / room:.0f}" if isinstance(store, ShardKVHosts) else "–"
    outcome.rate = rate or max(load.capacity() // 2, 1)
    outcome.conditions = {"keys": f"{keys:,}", "full, %": full, "offered, calls/s": f"{outcome.rate:,}"}
    note(str(outcome.conditions))
    with load.start(outcome.rate) as program:
        for fault in faults:
            while not observe(store, fault, options.seconds, outcome):
                note("the primary has moved, so the clients start again")
        outcome.conditions["served, calls/s"] = f"{median(map(int, output_of(program).split())):,.0f}"
    outcome.missing_keys = keys - int(load.run("count"))
    return outcome


def write(report: Report, outcomes: Mapping[str, Outcome]) -> None:
    for name, outcome in outcomes.items():
        for client in dict.fromkeys(client for client, _ in outcome.cells):
            cells = {fault: outcome.cells.get((client, fault), "–") for fault in FAULTS}
            report.row({"servers": name, "client": client, **cells})
    report.text(LEGEND.format(patience=PATIENCE_SECONDS))
    if exits := [f"- On {name}, {text}" for name, outcome in outcomes.items() for text in outcome.exits]:
        report.text("\n".join(exits))
    ours = (OURS, FOUR_LOOPS)
    theirs = {place: cell for name in outcomes if name not in ours for place, cell in outcomes[name].cells.items()}
    for name, outcome in outcomes.items():
        totals = {
            "acknowledged writes": f"{sum(cell.acknowledged for cell in outcome.cells.values()):,}",
            "lost or undone": f"{sum(cell.lost for cell in outcome.cells.values()):,}",
            "older keys lost": f"{outcome.missing_keys:,}",
            "locks acquired": f"{len(outcome.tenures):,}" if outcome.tenures else "–",
            "with two owners": count_second_owners(outcome.tenures) if outcome.tenures else "–",
            "recover only on Valkey": count_worse_recoveries(outcome.cells, theirs) if name in ours else "–",
        }
        report.row({"servers": name, **totals})
    for name, outcome in outcomes.items():
        report.row({"servers": name, **outcome.conditions})


def measure(report: Report, options: Namespace, parts: Mapping[str, tuple[str, str]]) -> None:
    processes.niceness = 0
    prepare()
    valkey_server()
    commands()
    outcomes, rate = {}, 0
    for name in dict.fromkeys(name for name, _ in parts.values()):
        note(name)
        with ExitStack() as stack:
            disks = [stack.enter_context(Disk()) for _ in HOSTS]
            store = stack.enter_context(STORES[name](stack.enter_context(Network()), disks, options))
            faults = [fault for own, fault in parts.values() if own == name]
            outcomes[name] = take_through(store, faults, options, rate)
        rate = outcomes[name].rate
    write(report, outcomes)
