"""Three hosts that can fail, and the reference cluster on them."""

from __future__ import annotations

import os
import re
import signal
import socket
import sys
import tempfile
import time
from abc import ABC, abstractmethod
from collections.abc import Iterator, Sequence
from contextlib import AbstractContextManager, contextmanager, nullcontext
from pathlib import Path
from typing import Any

import processes
from cluster import ReferenceCluster
from disk import Disk
from harness import ROOT, TOOLS, Network, Process, call, etcd_program, eventually, fetch, install
from harness.processes import Resources
from programs import MeasureError, redis_py, shardkv

HOSTS = range(3)
Address = tuple[str, int]


def prepare() -> None:
    """Nothing can be downloaded from inside the private network."""
    if sys.hexversion < 0x030B0000:
        raise MeasureError("the clients of this step need Python 3.11 or later")
    install("ip:iproute2", "nft:nftables", "mkfs.ext4:e2fsprogs")
    for provide in (shardkv, etcd_program, redis_py):
        provide()


def client_options(authority: Path, token: str) -> dict[str, object]:
    """For redis-py."""
    return {"ssl": True, "ssl_ca_certs": str(authority), "password": token, "protocol": 2, "decode_responses": True}


def ask(address: Address, authority: Path, token: str, *command: object) -> Any:
    redis = redis_py()
    try:
        with redis.Redis(*address, retry=None, socket_timeout=30, **client_options(authority, token)) as client:
            return client.execute_command(*command)
    except redis.RedisError as error:
        raise MeasureError(f"{address[0]}: {error}") from None


class Store(Resources, ABC):
    """Servers on three hosts, which have the numbers 0 to 2."""

    modes: Sequence[str]
    """The ways in which clients reach it."""
    load_mode = "Sentinel"
    authority: Path
    token: str

    def __init__(self, network: Network, disks: Sequence[Disk]) -> None:
        super().__init__()
        self.network, self.disks = network, disks

    @abstractmethod
    def processes(self, host: int) -> list[Process]:
        """The server comes first."""

    @abstractmethod
    def namespaces(self, host: int) -> list[str]:
        """The names that the network has for the host."""

    @abstractmethod
    def seed(self, host: int) -> Address:
        """Where Sentinel or Cluster clients begin."""

    @abstractmethod
    def revive(self, host: int) -> None:
        """Starts the processes that have exited."""

    @abstractmethod
    def is_settled(self) -> bool: ...

    def settle(self) -> None:
        """Asks rarely, because the question costs the servers time too."""
        time.sleep(0.5)
        eventually("the servers have settled", self.is_settled, seconds=300, pause=0.7)

    def ask(self, address: Address, *command: object) -> Any:
        return ask(address, self.authority, self.token, *command)

    def primary(self) -> int:
        """The host of database 0's primary."""
        address, _ = self.ask(self.seed(0), "SENTINEL", "GET-MASTER-ADDR-BY-NAME", "db0")
        return [self.seed(host)[0] for host in HOSTS].index(address)

    def seeds(self, hosts: Sequence[int] = HOSTS) -> list[str]:
        return [f"{address}:{port}" for address, port in map(self.seed, hosts)]

    def endpoints(self, mode: str, hosts: Sequence[int]) -> AbstractContextManager[list[str]]:
        """The addresses for the clients of a mode, in the order of these hosts."""
        return nullcontext(self.seeds(hosts))

    def read(self, keys: Sequence[str]) -> list[str | None]:
        return self.ask(self.seed(self.primary()), "MGET", *keys)

    def send(self, number: int, host: int) -> None:
        for process in self.processes(host):
            process.send(number)

    def kill(self, *hosts: int) -> None:
        """Kills all processes of these hosts at the same moment, with their children."""
        victims = [process for host in hosts for process in self.processes(host)]
        for process in victims:
            os.killpg(process.id, signal.SIGKILL)
        for process in victims:
            process.finish()

    def connect(self, host: int, is_connected: bool) -> None:
        for name in self.namespaces(host):
            self.network.connect(name, is_connected)


def etcd_times() -> dict[str, object]:
    """The options of etcd that `shardkv setup` sets."""
    with tempfile.TemporaryDirectory() as folder:
        call(shardkv(), "setup", "create", Path(folder, "cluster"), "10.0.0.1", "10.0.0.2", "10.0.0.3")
        settings = next(Path(folder).rglob("etcd-member.conf")).read_text()
    times = re.findall(r"(?m)^ETCD_(HEARTBEAT_INTERVAL|ELECTION_TIMEOUT)=(\d+)", settings)
    return {name.lower(): value for name, value in times}


def balancer_recipe() -> str:
    """The manual's configuration of HAProxy, up to its list of servers."""
    manual = "".join(page.read_text() for page in sorted(ROOT.glob("docs/*/*.md")))
    return re.findall(r"(?s)```haproxy\n(.*?\n) +server ", manual)[0]


class ShardKVHosts(Store):
    """The reference cluster. Each host has a node and a member of etcd."""

    modes = ("native", "gRPC", "balancer", "Sentinel", "Cluster")

    def __init__(self, network: Network, disks: Sequence[Disk], shards: int, **options: object) -> None:
        """Without `disks` the nodes use the machine's. The options are those of the servers."""
        super().__init__(network, disks)
        departures = {"redis": True, "grpc": True, "network": network, "etcd_options": etcd_times(), "options": options}
        folders = [disk.folder / "data" for disk in disks]
        self.cluster = self.enter_context(ReferenceCluster(shards, data_folders=folders, **departures))
        self.authority, self.token = self.cluster.credentials.authority, self.cluster.credentials.token
        self._etcd, self._nodes = self.cluster.etcd, list(self.cluster.nodes.values())

    def processes(self, host: int) -> list[Process]:
        return [self._nodes[host].process, self._etcd.processes[self._etcd.names[host]]]

    def namespaces(self, host: int) -> list[str]:
        return [self._nodes[host].name, self._etcd.names[host]]

    def seed(self, host: int) -> Address:
        return self._nodes[host].host, self._nodes[host].redis_port

    def revive(self, host: int) -> None:
        node, member = self.namespaces(host)
        self.cluster.start(node)
        if not self._etcd.processes[member].is_running:
            self._etcd.start(member)
            processes.prefer(self._etcd.processes[member].id)

    def restart(self, host: int) -> None:
        """These are the steps of scripts/rolling-restart.sh."""
        self.cluster.run("node", "may-stop", self._nodes[host].name, "--wait", "300s")
        self.cluster.stop(self._nodes[host].name)
        self.revive(host)
        self.cluster.wait_ready()

    def is_settled(self) -> bool:
        status = self.cluster.status()
        is_placed = status["ready"] and self.cluster.is_settled(status)
        return is_placed and all(fetch(f"http://{address}/health") for address in self._etcd.addresses.values())

    def record_bytes(self) -> float:
        """The memory that the records take at one node."""
        metrics = fetch(self._nodes[0].admin_url("/metrics")).decode()
        return float(re.findall(r'shardkv_memory_part_bytes{.*"records".*} (\S+)', metrics)[0])

    def etcd_leader(self) -> int:
        return self._etcd.names.index(eventually("etcd has a leader", self._etcd.leader))

    def endpoints(self, mode: str, hosts: Sequence[int]) -> AbstractContextManager[list[str]]:
        if mode == "balancer":
            return self._balancer(hosts)
        if mode == "Cluster":
            return nullcontext([f"{self._nodes[host].host}:{self._nodes[host].redis_cluster_port}" for host in hosts])
        option = {"native": "address", "gRPC": "grpc_listen"}.get(mode, "redis_listen")
        return nullcontext([str(self._nodes[host].options[option]) for host in hosts])

    @contextmanager
    def _balancer(self, hosts: Sequence[int]) -> Iterator[list[str]]:
        """It prefers its first server, so that a fault of that one hits all its clients."""
        text = balancer_recipe().replace("/etc/haproxy/ca.pem", str(self.authority)) + "    balance first\n"
        for node in (self._nodes[host] for host in hosts):
            admin_port = str(node.options["admin_listen"]).rpartition(":")[2]
            text += f"    server {node.name} {node.host}:{node.redis_port} verifyhost {node.name} port {admin_port}\n"
        configuration = self.cluster.folder / "haproxy.cfg"
        configuration.write_text(text)
        libraries = "LD_LIBRARY_PATH=" + ":".join(map(str, TOOLS.glob("usr/lib/*-linux-gnu")))
        with processes.Process("env", libraries, TOOLS / "usr/bin/haproxy", "-n", 100, "-f", configuration):
            host, port = re.findall(r"bind (\S+):(\d+)", text)[0]
            eventually("HAProxy listens", lambda: socket.create_connection((host, int(port)))).close()
            yield [f"{host}:{port}"]
