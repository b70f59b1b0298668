"""The pauses of Valkey.

A primary and two replicas have TLS and an AOF. Replication is asynchronous, so a failover may
[lose writes](comparison.md#failovers). Each host also has a Sentinel with `down-after-milliseconds 1000`; the default
is 30 s. The client is the one of ShardKV's Redis port. An old primary that returns is demoted at once, which is sooner
than Sentinel would do it. A Sentinel that has hung is restarted, because it would distrust its clock for 30 s.
"""

from __future__ import annotations

from argparse import Namespace
from pathlib import Path

from harness import Network, Process, eventually
from pause_meter import (
    FAULTS,
    HOSTS,
    ROUNDS,
    Clients,
    Fault,
    Meter,
    Store,
    ask,
    master_of,
    neighbour,
    prepare,
    restart,
    role,
    self_signed,
)
from processes import prefer
from programs import valkey_server
from report import Report

OPTIONS = {"rounds": ROUNDS}
PARTS = {name: fault for name, fault in FAULTS.items() if fault.inject is not restart}
MEASURES_SHARDKV = False
SERVER, SENTINEL = 6379, 26379
"""The ports, which also name the two processes of a host."""


class Valkeys(Store):
    def __init__(self, network: Network) -> None:
        super().__init__()
        self.network = network
        self._processes: dict[tuple[int, int], Process] = {}
        with self.starting():
            self._folder = self.folder_or_temporary(None)
            self._addresses = [network.add_host(*self.namespaces(host)) for host in HOSTS]
            self._certificate, key = self_signed(self._folder, self._addresses)
            for host in HOSTS:
                self._configure(host, key)
                self._start(host, SERVER)
            eventually("Valkey's replicas are online", lambda: self._has_replicas(0))
            for host in HOSTS:
                self._start(host, SENTINEL)
            self.settle()

    def processes(self, host: int) -> list[Process]:
        return [self._processes[host, port] for port in (SERVER, SENTINEL)]

    def namespaces(self, host: int) -> list[str]:
        return [f"v{host + 1}"]

    def revive(self, host: int) -> None:
        for port in (SERVER, SENTINEL):
            if not self._processes[host, port].is_running:
                self._start(host, port)

    def leader(self) -> int:
        return self._addresses.index(master_of(0, (self._addresses[0], SENTINEL), self._certificate)[0])

    def clients(self, victim: int) -> Clients:
        sentinel = (self._addresses[neighbour(victim)], SENTINEL)
        settings = {"client": "redis", "sentinel": sentinel, "authority": self._certificate}
        return {f"Valkey, {role(victim == self.leader())}": settings}

    def is_settled(self) -> bool:
        leader = self.leader()
        states = [self._ask(host, SENTINEL, "INFO sentinel") for host in HOSTS]
        if not all(f"status=ok,address={self._addresses[leader]}:{SERVER},slaves=2,sentinels=3" in s for s in states):
            return False
        for host in set(HOSTS) - {leader}:
            self._ask(host, SERVER, f"REPLICAOF {self._addresses[leader]} {SERVER}", "CONFIG REWRITE")
        distrustful = [host for host in HOSTS if "sentinel_tilt:1" in states[host]]
        for host in distrustful:
            self._processes[host, SENTINEL].kill()
            self.revive(host)
        return not distrustful and self._has_replicas(leader)

    def _configure(self, host: int, key: Path) -> None:
        folder, primary = self._folder / str(host), f"{self._addresses[0]} {SERVER}"
        folder.mkdir()
        common = [f"dir {folder}", "port 0", "protected-mode no", "tls-replication yes", "tls-auth-clients no"]
        common += [f"tls-ca-cert-file {self._certificate}", f"tls-cert-file {self._certificate}", f"tls-key-file {key}"]
        server = ['save ""', "appendonly yes", "repl-diskless-sync-delay 0"] + [f"replicaof {primary}"] * (host > 0)
        sentinel = [f"monitor db0 {primary} 2", "down-after-milliseconds db0 1000", "failover-timeout db0 2000"]
        for port, lines in ((SERVER, server), (SENTINEL, [f"sentinel {line}" for line in sentinel])):
            (folder / f"{port}.conf").write_text("\n".join([*common, f"tls-port {port}", *lines, ""]))

    def _start(self, host: int, port: int) -> None:
        command = [*valkey_server(), self._folder / f"{host}/{port}.conf", *["--sentinel"] * (port == SENTINEL)]
        process = Process(*self.network.on(*self.namespaces(host)), *command)
        self._processes[host, port] = self.enter_context(process)
        prefer(process.id)

    def _ask(self, host: int, port: int, *commands: str) -> str:
        return ask((self._addresses[host], port), self._certificate, *commands)

    def _has_replicas(self, leader: int) -> bool:
        return self._ask(leader, SERVER, "INFO replication").count("state=online") == 2


def measure(report: Report, options: Namespace, parts: dict[str, Fault]) -> None:
    prepare()
    valkey_server()
    meter = Meter()
    with Network() as network, Valkeys(network) as valkeys:
        meter.suffer(valkeys, parts, options.rounds)
    meter.write(report)
