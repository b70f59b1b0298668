"""Valkey on three hosts that can fail, with TLS, a password and an AOF: with Sentinel, or as a Cluster."""

from __future__ import annotations

import os
import secrets
from collections.abc import Sequence
from functools import partial
from typing import Any

from disk import Disk
from harness import Network, eventually, make_certificates
from harness.redis_cluster import SLOTS
from hosts import HOSTS, Address, Store, client_options
from processes import Process
from programs import redis_py, shardkv, valkey_server

SERVER, REPLICA, SENTINEL = 6379, 6380, 26379
"""The ports, which also name the processes of a host."""
FAILURE_MILLISECONDS = 2000
"""With 1000, Sentinel also tried to replace healthy primaries."""


class ValkeyHosts(Store):
    ports: Sequence[int]

    def __init__(self, network: Network, disks: Sequence[Disk]) -> None:
        super().__init__(network, disks)
        self._processes: dict[tuple[int, int], Process] = {}
        self._addresses = [network.add_host(*self.namespaces(host)) for host in HOSTS]
        self._folder = self.folder_or_temporary(None)
        self.authority, self.token = self._folder / "ca.pem", secrets.token_hex()
        make_certificates(self._folder, "valkey@" + ",".join(self._addresses), program=shardkv())

    def processes(self, host: int) -> list[Process]:
        return [self._processes[host, port] for port in self.ports]

    def namespaces(self, host: int) -> list[str]:
        return [f"v{host + 1}"]

    def revive(self, host: int) -> None:
        for port in self.ports:
            if not self._processes[host, port].is_running:
                self._trim_logs(host, port)
                self._start(host, port)

    def _trim_logs(self, host: int, port: int) -> None:
        """A power cut can leave zeros at the end of an AOF. Valkey then starts only after an operator has cut it."""
        for log in self.disks[host].folder.glob(f"{port}/appendonlydir/*.incr.aof"):
            if (end := log.read_bytes().find(0)) >= 0:
                os.truncate(log, end)

    def _add(self, host: int, port: int, *settings: str) -> None:
        data = self.disks[host].folder / str(port)
        data.mkdir()
        lines = [f"dir {data}", f"logfile {self._folder}/{host}-{port}.log", f"requirepass {self.token}"]
        lines += ["port 0", f"tls-port {port}", "tls-replication yes", "tls-auth-clients no"]
        lines += [f"tls-cert-file {self._folder}/valkey.pem", f"tls-key-file {self._folder}/valkey.key"]
        lines += [f"tls-ca-cert-file {self.authority}"]
        if port != SENTINEL:
            lines += ['save ""', "appendonly yes", "repl-diskless-sync-delay 0", f"primaryauth {self.token}"]
        (self._folder / f"{host}-{port}.conf").write_text("\n".join([*lines, *settings, ""]))
        self._start(host, port)
        eventually("Valkey answers", partial(self._ask, host, port, "PING"))

    def _start(self, host: int, port: int) -> None:
        command = [*valkey_server(), self._folder / f"{host}-{port}.conf", *["--sentinel"] * (port == SENTINEL)]
        self._processes[host, port] = self.enter_context(Process(*self.network.on(*self.namespaces(host)), *command))

    def _ask(self, host: int, port: int, *command: object) -> Any:
        return self.ask((self._addresses[host], port), *command)

    def _follows(self, host: int, port: int) -> bool:
        state = self._ask(host, port, "INFO")
        return state.get("master_link_status") == "up" and not state["loading"]


class ValkeyWithSentinel(ValkeyHosts):
    """A primary and two replicas. Each host also has a Sentinel."""

    modes, ports = ("Sentinel",), (SERVER, SENTINEL)

    def __init__(self, network: Network, disks: Sequence[Disk]) -> None:
        super().__init__(network, disks)
        primary = f"{self._addresses[0]} {SERVER}"
        settings = [f"monitor db0 {primary} 2", f"auth-pass db0 {self.token}", "failover-timeout db0 5000"]
        settings += [f"down-after-milliseconds db0 {FAILURE_MILLISECONDS}"]
        with self.starting():
            self._add(0, SERVER)
            for host in HOSTS[1:]:
                self._add(host, SERVER, f"replicaof {primary}")
                eventually("Valkey's replica follows", partial(self._follows, host, SERVER))
            for host in HOSTS:
                self._add(host, SENTINEL, *(f"sentinel {line}" for line in settings))

    def seed(self, host: int) -> Address:
        return self._addresses[host], SENTINEL

    def read(self, keys: Sequence[str]) -> list[str | None]:
        return self._ask(self.primary(), SERVER, "MGET", *keys)

    def restart(self, host: int) -> None:
        def has_handed_over() -> bool:
            if self.primary() != host:
                return True
            self._ask(0, SENTINEL, "SENTINEL", "FAILOVER", "db0", "COORDINATED")
            return False

        def has_stopped() -> bool:
            """A server refuses to stop while it writes its first AOF."""
            self._processes[host, SERVER].terminate()
            return not self._processes[host, SERVER].is_running

        eventually("another server is the primary", has_handed_over, pause=1)
        self.settle()
        eventually("Valkey stops", has_stopped, pause=0.5)
        self.revive(host)
        self.settle()

    def is_settled(self) -> bool:
        """A Sentinel that has hung is restarted, because it would distrust its clock for 30 s."""
        primary = self.primary()
        expected = {"status": "ok", "address": f"{self._addresses[primary]}:{SERVER}", "slaves": 2, "sentinels": 3}
        for host in HOSTS:
            state = self._ask(host, SENTINEL, "INFO", "sentinel")
            if state["sentinel_tilt"]:
                self._processes[host, SENTINEL].kill()
                self.revive(host)
                return False
            if not expected.items() <= state["master0"].items():
                return False
        return all(self._follows(host, SERVER) == (host != primary) for host in HOSTS)


class ValkeyCluster(ValkeyHosts):
    """Each host has a primary, and the replica of the next host's primary."""

    modes, load_mode, ports = ("Cluster",), "Cluster", (SERVER, REPLICA)

    def __init__(self, network: Network, disks: Sequence[Disk]) -> None:
        super().__init__(network, disks)
        settings = ["cluster-enabled yes", "tls-cluster yes", f"cluster-node-timeout {FAILURE_MILLISECONDS}"]
        with self.starting():
            for host in HOSTS:
                for port in self.ports:
                    self._add(host, port, *settings, "cluster-allow-replica-migration no")
                    self._ask(host, port, "CLUSTER", "MEET", *self.seed(0))
                self._ask(host, SERVER, "CLUSTER", "ADDSLOTSRANGE", host * SLOTS // 3, (host + 1) * SLOTS // 3 - 1)
            for host in HOSTS:
                command = ["CLUSTER", "REPLICATE", self._ask(host, SERVER, "CLUSTER", "MYID")]
                eventually("the replica knows its primary", partial(self._ask, host - 1, REPLICA, *command), pause=0.3)

    def seed(self, host: int) -> Address:
        return self._addresses[host], SERVER

    def primary(self) -> int:
        return 0

    def read(self, keys: Sequence[str]) -> list[str | None]:
        with redis_py().RedisCluster(*self.seed(0), **client_options(self.authority, self.token)) as client:
            return client.mget_nonatomic(keys)

    def is_settled(self) -> bool:
        """A primary that has returned gets its slots back."""
        states = [self._ask(host, port, "CLUSTER", "INFO") for host, port in self._processes]
        is_served = all("cluster_state:ok" in state for state in states)
        return is_served and all(self._promote(host, SERVER) and self._follows(host - 1, REPLICA) for host in HOSTS)

    def _promote(self, host: int, port: int) -> bool:
        """Returns whether the server is a primary."""
        if self._follows(host, port):
            self._ask(host, port, "CLUSTER", "FAILOVER")
        return self._ask(host, port, "INFO")["role"] == "master"
