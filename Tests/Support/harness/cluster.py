"""A cluster of real servers."""

from __future__ import annotations

import json
import os
import re
import signal
import subprocess
import time
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from .credentials import Credentials
from .etcd import Etcd
from .logs import end_of, end_of_log
from .network import Network
from .processes import WAIT_LIMIT_SECONDS, Process, Resources, flags, free_port
from .programs import HarnessError, call, fetch, server_program
from .stacks import await_backtrace, describe_threads

ShardMap = Sequence[Sequence[str]]
"""The nodes of shard 1, of shard 2, and so on."""


def in_a_ring(nodes: int, shards: int, replicas: int = 3) -> list[list[str]]:
    return [[f"n{(shard + place) % nodes + 1}" for place in range(replicas)] for shard in range(shards)]


@dataclass
class Node:
    """One node of a cluster. A change of its fields takes effect at its next start."""

    name: str
    host: str
    port: int
    folder: Path
    program: Sequence[object]
    """The command that runs `shardkv`."""
    options: dict[str, object] = field(default_factory=dict)
    environment: dict[str, str] = field(default_factory=dict)
    zone: str | None = None
    """Its zone in a map file."""
    latest: Process | None = None
    """The process of its latest start, which may have exited."""

    @property
    def address(self) -> str:
        return f"{self.host}:{self.port}"

    @property
    def grpc_port(self) -> int:
        return int(str(self.options["grpc_listen"]).rpartition(":")[2])

    @property
    def redis_port(self) -> int:
        return int(str(self.options["redis_listen"]).rpartition(":")[2])

    @property
    def redis_cluster_port(self) -> int:
        return int(self.environment["SHARDKV_REDIS_CLUSTER_LISTEN"].rpartition(":")[2])

    @property
    def data(self) -> Path:
        return self.folder / "data"

    @property
    def process(self) -> Process:
        if self.latest is None:
            raise HarnessError(f"{self.name} was never started")
        return self.latest

    def admin_url(self, path: str = "/") -> str:
        return f"http://{self.options['admin_listen']}{path}"

    def metric(self, name: str) -> float:
        """The sum of the samples of shardkv_NAME."""
        samples = re.findall(rf"(?m)^shardkv_{name}(?:{{.*}})? (\S+)", fetch(self.admin_url("/metrics")).decode())
        if not samples:
            raise HarnessError(f"{self.name} has no metric shardkv_{name}")
        return sum(map(float, samples))


class Cluster(Resources):
    """Nodes n1, n2, … They are killed by `close()`, or when the `with` ends.

    Without arguments this is the reference cluster: `shardkv init` with its defaults, and three nodes with disks, admin
    ports, TLS and tokens, beside three members of etcd. All of them run on 127.0.0.1.
    """

    def __init__(
        self,
        nodes: int = 3,
        *,
        shard_map: ShardMap | None = None,
        hash_tags: bool = False,
        policy: Mapping[str, object] | None = None,
        zones: Mapping[str, str] | None = None,
        etcd_members: int = 3,
        etcd_options: Mapping[str, object] | None = None,
        disks: bool = True,
        secure: bool = True,
        admin: bool = True,
        grpc: bool = False,
        redis: bool = False,
        options: Mapping[str, object] | None = None,
        network: Network | None = None,
        program: Path | None = None,
        cores: Sequence[int] = (),
        folder: Path | None = None,
        start: bool = True,
    ) -> None:
        """Returns when the cluster is ready.

        shard_map: the servers follow a map file, with `hash_tags` or without, instead of planning their shards.
        policy: more options of `shardkv init`.
        zones: of the nodes of a planned cluster.
        etcd_members: with 0 the registry is a directory.
        etcd_options: more options of its members.
        secure: TLS and tokens.
        admin, grpc, redis: each node listens on such a port.
        options: more options of all servers, such as {"max_memory": "1GiB"}.
        network: each node, and each member of etcd, gets a host of this network.
        program: instead of SHARDKV_BINARY.
        cores: the servers run only on these.
        folder: for all files, which then remain; by default a temporary one.
        start: with False no server runs yet, so that the caller can change `nodes` first.
        """
        super().__init__()
        self.program = program or server_program()
        self.nodes: dict[str, Node] = {}
        self._network, self._cores, self._hash_tags = network, cores, hash_tags
        self._disks = disks
        self._ports = [name for name, is_on in (("admin", admin), ("grpc", grpc), ("redis", redis)) if is_on]
        self._options = dict(options or {})
        self._expected: set[str] = set()
        """The nodes that were started, and not killed or stopped since."""
        with self.starting():
            self.folder = self.folder_or_temporary(folder)
            self.map = self.folder / "map.json"
            """The map file. A planned cluster has none."""
            self.environment = {"XDG_STATE_HOME": str(self.folder / "state")}
            """The variables that a command needs for this cluster."""
            self._is_planned = shard_map is None
            self.etcd = self.credentials = None
            if etcd_members:
                etcd = Etcd(etcd_members, folder=self.folder, network=network, options=etcd_options)
                self.etcd = self.enter_context(etcd)
            self._registry = self.etcd.url if self.etcd else self.folder / "registry"
            if secure:
                self.credentials = Credentials(self.folder / "credentials", self.program)
                self.environment["SHARDKV_TLS_CA"] = str(self.credentials.authority)
                self.environment["SHARDKV_TOKEN"] = self.credentials.token
            for number in range(nodes):
                self.add_node(f"n{number + 1}")
            for name, zone in (zones or {}).items():
                self.nodes[name].options["zone"] = zone
            if shard_map is None:
                call(self.program, "init", *flags({"registry": self._registry, "nodes": nodes, **(policy or {})}))
            else:
                self.write_map(shard_map)
            if start:
                self.start()
                self.wait_ready()

    # Nodes

    def add_node(self, name: str) -> Node:
        """Prepares a node without starting it."""
        host = self._network.add_host(name) if self._network else "127.0.0.1"
        node = self.nodes[name] = Node(name, host, free_port(), self.folder / name, [self.program])
        node.folder.mkdir()
        node.options = {"node": name, **({"address": node.address} if self._is_planned else {"shardmap": self.map})}
        # Servers that follow a map file find their directory by themselves, and so do the commands.
        if self._is_planned or self.etcd:
            node.options["registry"] = self._registry
        if self._disks:
            node.options["data_dir"] = node.data
        elif self.etcd:
            node.options["durability"] = "memory"
        if self.credentials:
            node.options |= self.credentials.add_node(name, host)
        elif self._network:
            node.options["insecure"] = True
        node.options |= {f"{port}_listen": f"{host}:{free_port()}" for port in self._ports}
        if "redis" in self._ports:
            node.environment["SHARDKV_REDIS_CLUSTER_LISTEN"] = f"{host}:{free_port()}"
        node.options |= self._options
        return node

    def start(self, *names: str) -> None:
        """Starts these nodes, or all, and does not wait for them."""
        for name in names or self.nodes:
            node = self.nodes[name]
            command = [*(self._network.on(name) if self._network else []), *node.program, "server"]
            variables = {"XDG_STATE_HOME": self.environment["XDG_STATE_HOME"], **node.environment}
            log = self.folder / f"{name}.log"
            process = Process(*command, *flags(node.options), log=log, environment=variables, cores=self._cores)
            node.latest = self.enter_context(process)
            self.callback(await_backtrace, process)
            self._expected.add(name)

    def send(self, number: int, *names: str) -> None:
        """Sends a signal to these nodes, or to all."""
        for name in names or self.nodes:
            self.nodes[name].process.send(number)

    def kill(self, *names: str) -> None:
        """Kills these nodes, or all, at the same moment."""
        self.send(signal.SIGKILL, *names)
        for name in names or self.nodes:
            self.nodes[name].process.finish()
            self._expected.discard(name)

    def stop(self, name: str) -> None:
        """Stops a node as an operator does: it hands its shards over, and must exit with code 0."""
        self.nodes[name].process.terminate()
        self.wait_for_exit(name)

    def wait_for_exit(self, name: str, codes: Sequence[int] = (0,)) -> None:
        process = self.nodes[name].process
        self._expected.discard(name)
        if (code := process.finish()) not in codes:
            raise HarnessError(f"{name} exited with code {code}: {end_of(process.errors, 20)}")

    def check_running(self) -> None:
        """Fails if a node has exited that was neither killed nor stopped."""
        for name in self._expected.copy():
            if not (process := self.nodes[name].process).is_running:
                raise HarnessError(f"{name} exited with code {process.finish()}: {end_of(process.errors, 20)}")

    def write_map(self, shards: ShardMap, ports: Mapping[str, int] | None = None, name: str = "map") -> Path:
        """Replaces the map file atomically. Another `name` makes a file for clients, which may have other ports."""
        nodes: dict[str, dict[str, object]] = {}
        for node in self.nodes.values():
            nodes[node.name] = {"address": node.host, "port": ports[node.name] if ports else node.port}
            nodes[node.name] |= {"zone": node.zone} if node.zone else {}
        members = {str(number): list(names) for number, names in enumerate(shards, 1)}
        document = {"numShards": len(shards), "nodes": nodes, "shards": members}
        new = self.folder / f"{name}.new"
        new.write_text(json.dumps(document | ({"hashTags": True} if self._hash_tags else {})))
        return new.replace(self.folder / f"{name}.json")

    # Commands

    @property
    def url(self) -> str:
        return "shardkv://" + ",".join(node.address for node in self.nodes.values())

    def _command(self, *words: object) -> list[object]:
        return [self.program, *words, *(["--url", self.url] if self._is_planned else ["--shardmap", self.map])]

    def run(self, *words: object, given: str = "") -> str:
        """Runs a `shardkv` command against this cluster. It must succeed. Returns its output."""
        return call(*self._command(*words), given=given, environment=self.environment, timeout=1800)

    def launch(self, *words: object) -> Process:
        """Starts a `shardkv` command against this cluster in the background."""
        return self.enter_context(Process(*self._command(*words), environment=self.environment))

    def status(self) -> Any:
        """The document that `shardkv status --json` prints, whether the cluster is ready or not."""
        command = [str(word) for word in self._command("status", "--json")]
        ended = subprocess.run(command, capture_output=True, text=True, env=os.environ | self.environment, timeout=120)
        if not ended.stdout:
            raise HarnessError(f"status has failed: {ended.stderr}")
        return json.loads(ended.stdout)

    def problems(self, kind: str | None = None) -> list[Any]:
        return [problem for problem in self.status()["problems"] if kind in (None, problem["kind"])]

    def wait_ready(self, seconds: int = WAIT_LIMIT_SECONDS) -> None:
        """Waits until each shard is served by all its nodes. A timeout reports the cluster's status and logs."""
        with self.launch("status", "--wait-ready", seconds) as status:
            while status.is_running:
                self.check_running()
                time.sleep(0.02)
            if status.finish() != 0:
                report = f"the cluster is not ready after {seconds} s: {status.output}{status.errors}"
                for name in re.findall(r"(\S+): (?:UNAVAILABLE|DEADLINE_EXCEEDED)", status.errors):
                    if name in self._expected:
                        report += f"{name} {describe_threads(self.nodes[name].process)}\n"
                raise HarnessError(report + "\n".join(map(end_of_log, sorted(self.folder.glob("*.log")))))
