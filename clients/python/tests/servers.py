"""Clusters of real servers; SHARDKV_BINARY names the program."""

from __future__ import annotations

import contextlib
import json
import os
import signal
import socket
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest

BINARY = os.environ.get("SHARDKV_BINARY")


class RealCluster:
    """Server processes on free ports of the loopback, and the map's file."""

    def __init__(self, folder: Path, nodes: int) -> None:
        assert BINARY
        self.path = folder / "map.json"
        self._folder = folder
        self.environment = os.environ | {"XDG_STATE_HOME": str(folder / "state")}
        """The servers keep what they share in there."""
        self.options: dict[str, list[str]] = {}
        """Of each node's server."""
        self._reservations = [reserved_port() for _ in range(nodes)]
        self.ports: list[int] = [each.getsockname()[1] for each in self._reservations]
        self.url = "shardkv://" + ",".join(f"127.0.0.1:{port}" for port in self.ports)
        self.names = [f"n{number}" for number in range(1, nodes + 1)]
        self._servers: dict[str, subprocess.Popen[bytes]] = {}

    def write_map(self, *shards: list[str]) -> None:
        nodes = {
            name: {"address": "127.0.0.1", "port": port} for name, port in zip(self.names, self.ports, strict=True)
        }
        document = {
            "numShards": len(shards),
            "hashTags": True,
            "nodes": nodes,
            "shards": {str(number): members for number, members in enumerate(shards, 1)},
        }
        replacement = self._folder / "next.json"
        replacement.write_text(json.dumps(document))
        replacement.replace(self.path)

    def start(self, *names: str) -> None:
        for name in names or self.names:
            with (self._folder / f"{name}.log").open("ab") as log:
                command = [str(BINARY), "server", "--shardmap", str(self.path), "--node", name]
                command += self.options.get(name, [])
                self._servers[name] = subprocess.Popen(command, stdout=log, stderr=log, env=self.environment)
        self.wait_ready()

    def wait_ready(self) -> None:
        command = [str(BINARY), "status", "--shardmap", str(self.path), "--wait-ready", "60"]
        subprocess.run(command, check=True, stdout=subprocess.DEVNULL, env=self.environment)

    def kill(self, name: str) -> None:
        server = self._servers.pop(name)
        server.kill()
        server.wait()

    def stop(self) -> None:
        for name in list(self._servers):
            self.kill(name)
        for each in self._reservations:
            each.close()

    def hang(self, name: str) -> None:
        self._servers[name].send_signal(signal.SIGSTOP)

    def shell(self, program: list[str], lines: bytes, *options: str) -> bytes:
        command = [*program, "shell", "--timeout", "60s", "--shardmap", str(self.path), *options]
        return subprocess.run(command, input=lines, capture_output=True, timeout=240, env=self.environment).stdout


def reserved_port() -> socket.socket:
    """While it is open, the system gives its port to nobody else. A server can listen there, also after a restart."""
    reservation = socket.socket()
    reservation.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
    reservation.bind(("127.0.0.1", 0))
    return reservation


@contextlib.contextmanager
def three_servers(folder: Path) -> Iterator[RealCluster]:
    """With four shards on all of them."""
    if not BINARY:
        pytest.skip("SHARDKV_BINARY does not name the server's program")
    cluster = RealCluster(folder, 3)
    cluster.write_map(*[cluster.names] * 4)
    try:
        cluster.start()
        yield cluster
    finally:
        cluster.stop()
