"""Real servers with gRPC ports, on free ports of this machine."""

from __future__ import annotations

import json
import os
import signal
import socket
import subprocess
import tempfile
import time
from pathlib import Path

PROGRAM = os.environ["SHARDKV_BINARY"]
MAKE_CERTIFICATES = Path(__file__).parents[3] / "scripts/make-certificates.sh"


def free_ports(count: int) -> list[int]:
    sockets = [socket.create_server(("127.0.0.1", 0)) for _ in range(count)]
    ports = [each.getsockname()[1] for each in sockets]
    for each in sockets:
        each.close()
    return ports


def wait_for_listener(port: int) -> None:
    end = time.monotonic() + 60
    while True:
        try:
            socket.create_connection(("127.0.0.1", port)).close()
            return
        except ConnectionRefusedError:
            if time.monotonic() > end:
                raise
            time.sleep(0.02)


class Cluster:
    """A server for each node; `shards` says which nodes have shard 1, 2, … The `idle` nodes have none."""

    def __init__(self, shards: list[list[str]], idle: tuple[str, ...] = ()) -> None:
        nodes = sorted({node for members in shards for node in members} | set(idle))
        ports = free_ports(3 * len(nodes))
        ports, grpc_ports, admin_ports = ports[0::3], ports[1::3], ports[2::3]
        self.admins = {node: f"127.0.0.1:{port}" for node, port in zip(nodes, admin_ports, strict=True)}
        self._directory = tempfile.TemporaryDirectory()
        self.map = Path(self._directory.name, "map.json")
        addresses = {node: {"address": "127.0.0.1", "port": port} for node, port in zip(nodes, ports, strict=True)}
        members = {str(number): names for number, names in enumerate(shards, 1)}
        self.map.write_text(json.dumps({"numShards": len(shards), "nodes": addresses, "shards": members}))
        self.targets = {node: f"127.0.0.1:{port}" for node, port in zip(nodes, grpc_ports, strict=True)}
        self._environment = os.environ | {"XDG_STATE_HOME": self._directory.name}
        self._prepare(nodes)
        self.servers = {node: self._start(node) for node in nodes}
        self.shardkv("status", "--wait-ready", "60")
        # A cluster is ready without its idle nodes.
        for port in grpc_ports:
            wait_for_listener(port)

    def _prepare(self, nodes: list[str]) -> None:
        """Makes what the servers need."""

    def _options(self, node: str) -> list[str]:
        """What else a server is started with."""
        return []

    def _start(self, node: str) -> subprocess.Popen[bytes]:
        options = ["--node", node, "--grpc-listen", self.targets[node], "--admin-listen", self.admins[node]]
        line = [PROGRAM, "server", "--shardmap", str(self.map), *options, *self._options(node)]
        with Path(self._directory.name, node + ".log").open("wb") as log:
            return subprocess.Popen(line, env=self._environment, stderr=log)

    def shardkv(self, command: str, *arguments: str) -> str:
        line = [PROGRAM, command, *arguments, "--shardmap", str(self.map)]
        return subprocess.run(line, env=self._environment, check=True, capture_output=True, text=True).stdout

    def close(self) -> None:
        for server in self.servers.values():
            server.send_signal(signal.SIGKILL)
            server.wait()
        self._directory.cleanup()


class SecureCluster(Cluster):
    """Speaks TLS, and wants a token or a certificate: `web` has one that may read."""

    def _prepare(self, nodes: list[str]) -> None:
        self.certificates = Path(self._directory.name, "certificates")
        names = [f"{node}@127.0.0.1" for node in nodes]
        subprocess.run([MAKE_CERTIFICATES, self.certificates, *names, "web"], check=True, capture_output=True)
        self._tokens = Path(self._directory.name, "tokens")
        self.tokens = {name: self._make_token(name) for name in ("read", "write", "read,write", "administer")}
        with self._tokens.open("a") as tokens:
            tokens.write("web read certificate\n")
        self._environment |= {"SHARDKV_TLS_CA": str(self.certificates / "ca.pem")}
        self._environment |= {"SHARDKV_TOKEN": self.tokens["read,write"]}

    def revoke(self, name: str) -> None:
        lines = self._tokens.read_text().splitlines(keepends=True)
        self._tokens.write_text("".join(line for line in lines if not line.startswith(name + " ")))

    def _make_token(self, permissions: str) -> str:
        line = [PROGRAM, "token", permissions.replace(",", "-"), "--allow", permissions, "--file", self._tokens]
        return subprocess.run(line, check=True, capture_output=True, text=True).stdout.strip()

    def _options(self, node: str) -> list[str]:
        files = {"certificate": f"{node}.pem", "key": f"{node}.key", "ca": "ca.pem"}
        tls = [f"--tls-{option}={self.certificates / name}" for option, name in files.items()]
        return [f"--tokens={self._tokens}", *tls]
