"""One redis-py program through failovers, on ShardKV and on Valkey with Sentinel.

The reference cluster (disks, etcd, TLS and tokens) runs beside a Valkey primary with two replicas and three Sentinels.
Each server has its own network namespace. Valkey has an AOF, no TLS, and `down-after-milliseconds 2000`. Its
replication is asynchronous, as by default. A second Valkey has `min-replicas-to-write 1` and `min-replicas-max-lag 1`,
so a primary that is cut off soon refuses writes. With a timeout of 1000 ms, Sentinel also tried to replace healthy
primaries, so about a second of its pause is our setting.

All primaries suffer the same fault at the same time: a kill, a hang, or a partition from all other servers while the
clients still reach them. A fault lasts until all stores have a new primary, and at least for `--seconds`, which is 5 by
default. Valkey's old primary is then demoted at once, which is sooner than Sentinel would do it.

The program has two threads that write new keys, and two that compete for redis-py's lock with a TTL of 1 s. One thread
of each pair keeps its connection, and the other reconnects every second, like a new worker. Timeouts are 1 s, and no
command is retried. A pause is the longest time during a fault for which a writer got no acknowledgement.
"""

from __future__ import annotations

import json
import sys
import time
from argparse import Namespace
from collections.abc import Iterator, Sequence
from contextlib import ExitStack
from functools import partial
from itertools import cycle, islice
from statistics import median
from typing import Any, NamedTuple

from cluster import SHARDS, ReferenceCluster
from figures.faults import hang, kill, partition
from harness import ROOT, Network, Process, etcd_program, eventually, flags, install
from harness.processes import Resources
from processes import load_core, prefer
from programs import MeasureError, note, redis_py, redis_py_folder, shardkv, valkey_server
from report import Report
from servers import Result, result

OPTIONS = {
    "faults": (int, 9, 3, "in all; the kinds take turns"),
    "seconds": (float, 5, 5, "the minimum length of a fault"),
    "shards": SHARDS,
}
PORT = 6379


class ShardKV(ReferenceCluster):
    """The reference cluster. Its nodes answer as Sentinels."""

    label = "ShardKV"

    def __init__(self, network: Network, shards: int) -> None:
        super().__init__(shards, redis=True, network=network)
        self.sentinels = [(node.host, node.redis_port) for node in self.nodes.values()]
        self.client_options = {"ssl": True, "ssl_ca_certs": str(self.credentials.authority)}
        self.client_options["password"] = self.credentials.token

    def rejoin(self, name: str, primary: str) -> None:
        """A node rejoins by itself."""

    def is_settled(self) -> bool:
        self.wait_ready()
        return super().is_settled()


class Valkey(Resources):
    """A primary, two replicas and three Sentinels, with the methods of `ShardKV` that a fault needs."""

    def __init__(self, network: Network, needs_replica: bool) -> None:
        super().__init__()
        self.label = "Valkey, min-replicas-to-write" if needs_replica else "Valkey"
        self._options = {"min_replicas_to_write": 1, "min_replicas_max_lag": 1} if needs_replica else {}
        prefix = "m" if needs_replica else ""
        self._network, self._processes, self.client_options = network, {}, {}
        with self.starting():
            self._folder = self.folder_or_temporary(None)
            self._hosts = {prefix + name: network.add_host(prefix + name) for name in ("v1", "v2", "v3")}
            self._primary, self.sentinels = f"{prefix}v1", []
            for name in self._hosts:
                self.start(name)
                self.rejoin(name, self._primary)
            eventually("Valkey's replicas are online", self._has_replicas)
            for name in (f"{prefix}s{number}" for number in (1, 2, 3)):
                self.sentinels.append((network.add_host(name), PORT))
                configuration = self._folder / f"{name}.conf"
                configuration.write_text(
                    f"sentinel monitor mymaster {self._hosts[self._primary]} {PORT} 2\n"
                    "sentinel down-after-milliseconds mymaster 2000\nsentinel failover-timeout mymaster 3000\n"
                )
                self._run(name, configuration, "--sentinel")

    def _run(self, name: str, *words: object) -> None:
        (self._folder / name).mkdir(exist_ok=True)
        options = {"port": PORT, "bind": self._network.addresses[name], "protected_mode": "no"}
        options |= {"dir": self._folder / name, "logfile": self._folder / f"{name}.log"}
        process = Process(*self._network.on(name), *valkey_server(), *words, *flags(options))
        self._processes[name] = self.enter_context(process)
        prefer(process.id)

    def start(self, name: str) -> None:
        self._run(name, *flags({"appendonly": "yes", "save": "", "repl_diskless_sync_delay": 0, **self._options}))

    def kill(self, name: str) -> None:
        self._processes[name].kill()

    def send(self, number: int, name: str) -> None:
        self._processes[name].send(number)

    def rejoin(self, name: str, primary: str) -> None:
        """Demotes a server as Sentinel does."""
        self._primary, address = primary, (self._hosts[name], PORT)
        if name != primary:
            eventually(
                f"{name} follows {primary}", partial(ask, self, address, "REPLICAOF", self._hosts[primary], PORT)
            )
            ask(self, address, "CLIENT", "KILL", "TYPE", "normal")

    def _has_replicas(self) -> bool:
        return str(ask(self, (self._hosts[self._primary], PORT), "INFO", "replication")).count("online") == 2

    def is_settled(self) -> bool:
        """Each Sentinel must see two healthy replicas, and the two other Sentinels."""
        states = [
            peer[peer.index("flags") + 1].split(",")
            for sentinel in self.sentinels
            for peers in ("REPLICAS", "SENTINELS")
            for peer in ask(self, sentinel, "SENTINEL", peers, "mymaster")
        ]
        healthy = [state for state in states if "s_down" not in state and "disconnected" not in state]
        return len(healthy) == 4 * len(self.sentinels) and self._has_replicas()


def ask(store: ShardKV | Valkey, address: tuple[str, int], *command: object) -> Any:
    redis = redis_py()
    try:
        with redis.Redis(*address, protocol=2, decode_responses=True, retry=None, **store.client_options) as client:
            return client.execute_command(*command)
    except redis.RedisError as error:
        raise MeasureError(f"{address[0]}: {error}") from None


def primary_of(store: ShardKV | Valkey, network: Network, other_than: str = "") -> str:
    """Waits until the healthy Sentinels agree on a primary, and returns its host's name."""
    names = {address: name for name, address in network.addresses.items()}
    sentinels = [sentinel for sentinel in store.sentinels if names[sentinel[0]] != other_than]

    def agreed() -> str | None:
        replies = [ask(store, sentinel, "SENTINEL", "GET-MASTER-ADDR-BY-NAME", "mymaster") for sentinel in sentinels]
        named = {reply and names[reply[0]] for reply in replies}
        return named.pop() if len(named) == 1 and other_than not in named else None

    return eventually("the Sentinels agree on a primary", agreed, pause=0.2)


PARTS = {fault.__name__: fault for fault in (kill, hang, partition)}


class Period(NamedTuple):
    """A fault, with the calm second before it and the recovery after it."""

    kind: str
    start: float
    end: float


def second_owners(tenures: Sequence[Sequence[float]]) -> Iterator[float]:
    """The times at which a client acquired the lock while another one owned it."""
    owned_until = 0.0
    for start, end in sorted(tenures):
        if start < owned_until:
            yield start
        owned_until = max(owned_until, end)


def longest_pause(times: Sequence[float], period: Period) -> float:
    moments = [period.start, *(at for at in times if period.start <= at < period.end), period.end]
    return max(later - earlier for earlier, later in zip(moments, moments[1:]))


def summary(observed: Result, periods: Sequence[Period]) -> dict[str, object]:
    events = {
        "acknowledged writes": [at for writer in observed["acknowledged"] for at in writer],
        "lost writes": observed["lost"],
        "locks acquired": [start for start, _ in observed["tenures"]],
        "with two owners": list(second_owners(observed["tenures"])),
    }
    cells: dict[str, object] = {"faults": len(periods)}
    for name, times in events.items():
        cells[name] = f"{sum(period.start <= at < period.end for at in times for period in periods):,}"
    pauses = [max(longest_pause(writer, period) for writer in observed["acknowledged"]) for period in periods]
    return cells | {"median pause, s": f"{median(pauses):.1f}", "longest pause, s": f"{max(pauses):.1f}"}


def settle(stores: Sequence[ShardKV | Valkey]) -> None:
    for store in stores:
        eventually(f"{store.label} has all its replicas", store.is_settled, pause=0.3)


def fail_over(stores: Sequence[ShardKV | Valkey], network: Network, kind: str, seconds: float) -> None:
    time.sleep(1)
    old = {store: primary_of(store, network) for store in stores}
    with ExitStack() as faults:
        for store in stores:
            faults.enter_context(PARTS[kind](store, old[store], network))
        time.sleep(seconds)
        new = {store: primary_of(store, network, other_than=old[store]) for store in stores}
    for store in stores:
        store.rejoin(old[store], new[store])
    settle(stores)


def application(store: ShardKV | Valkey) -> Process:
    settings = json.dumps({"sentinels": store.sentinels, "options": store.client_options})
    command = [sys.executable, ROOT / "Benchmarks/measure/sentinel_client.py", settings]
    process = Process(*command, environment={"PYTHONPATH": str(redis_py_folder())}, cores=load_core())
    prefer(process.id)
    return process


def measure(report: Report, options: Namespace, parts: dict[str, object]) -> None:
    # Nothing can be downloaded from inside the private network.
    install("ip:iproute2", "nft:nftables")
    for fetch in (shardkv, etcd_program, valkey_server, redis_py):
        fetch()
    with (
        Network() as network,
        Valkey(network, needs_replica=False) as theirs,
        Valkey(network, needs_replica=True) as guarded,
        ShardKV(network, options.shards) as ours,
        ExitStack() as stack,
    ):
        stores, programs, periods = [ours, theirs, guarded], {}, []
        settle(stores)
        start = time.monotonic()
        for store in stores:
            programs[store.label] = stack.enter_context(application(store))
        eventually("the programs have started", lambda: all(program.errors for program in programs.values()))
        for kind in islice(cycle(parts), options.faults):
            for program in programs.values():
                if not program.is_running:
                    raise MeasureError(f"the program has exited: {program.errors}")
            note(f"fault {len(periods) + 1}: {kind}")
            fail_over(stores, network, kind, options.seconds)
            periods.append(Period(kind, start, time.monotonic()))
            start = periods[-1].end
        for program in programs.values():
            program.terminate()
        observed = {name: result(program) for name, program in programs.items()}
    for kind in [*dict.fromkeys(period.kind for period in periods), "all"]:
        chosen = [period for period in periods if kind in ("all", period.kind)]
        for name in observed:
            report.row({"fault": kind, "servers": name, **summary(observed[name], chosen)})
