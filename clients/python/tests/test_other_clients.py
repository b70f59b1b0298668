"""What one client writes, each other one reads: Python, Swift's shell, and C, on a real server."""

from __future__ import annotations

import random
import subprocess
from collections.abc import Iterator
from pathlib import Path
from typing import Protocol

import pytest
from fakes import patient
from harness import Cluster, require_tool
from servers import BINARY, small_cluster
from test_real_cluster import EVERY_BYTE

from shardkv import Client
from shardkv.quoting import quoted

pytestmark = pytest.mark.skipif(not BINARY, reason="SHARDKV_BINARY does not name the server's program")
C_CLIENT = Path(__file__).parents[2] / "c"
# The shell quotes each of these, so a reply is one line that is known in advance.
VALUES = [b"", b"OK", EVERY_BYTE, random.Random(1).randbytes(1 << 20)]


class Store(Protocol):
    def write(self, key: bytes, value: bytes) -> None: ...

    def holds(self, key: bytes, value: bytes) -> bool: ...


class InPython:
    def __init__(self, cluster: Cluster) -> None:
        self._path = cluster.map

    def write(self, key: bytes, value: bytes) -> None:
        with Client(self._path, options=patient()) as client:
            client.set(key, value, timeout=60)

    def holds(self, key: bytes, value: bytes) -> bool:
        with Client(self._path, options=patient()) as client:
            return client.get(key, timeout=60) == value


class InSwift:
    def __init__(self, cluster: Cluster) -> None:
        self._command = [str(BINARY), "shell", "--timeout", "60s", "--shardmap", str(cluster.map)]

    def write(self, key: bytes, value: bytes) -> None:
        assert self._reply(b"set %s %s\n" % (quoted(key), quoted(value))) == b"OK\n"

    def holds(self, key: bytes, value: bytes) -> bool:
        return self._reply(b"get %s\n" % quoted(key)) == quoted(value) + b"\n"

    def _reply(self, line: bytes) -> bytes:
        return subprocess.run(self._command, input=line, check=True, capture_output=True, timeout=120).stdout


class InC:
    def __init__(self, cluster: Cluster, program: Path, folder: Path) -> None:
        self._command = ["env", f"SHARDKV_URL={cluster.url}", str(program)]
        self._key = folder / "key"

    def write(self, key: bytes, value: bytes) -> None:
        self._run("set", key, value)

    def holds(self, key: bytes, value: bytes) -> bool:
        return self._run("get", key) == value

    def _run(self, action: str, key: bytes, value: bytes = b"") -> bytes:
        self._key.write_bytes(key)
        command = [*self._command, action, str(self._key)]
        return subprocess.run(command, input=value, check=True, capture_output=True, timeout=120).stdout


@pytest.fixture
def stores(tmp_path: Path) -> Iterator[dict[str, Store]]:
    """The three clients of a cluster of one server."""
    build = tmp_path / "c"
    subprocess.run(
        [require_tool("make"), "-C", C_CLIENT, "--silent", f"BUILD={build}", "CFLAGS=-O0", str(build / "bytes")],
        check=True,
    )
    with small_cluster(tmp_path, nodes=1) as cluster:
        yield {"python": InPython(cluster), "swift": InSwift(cluster), "c": InC(cluster, build / "bytes", tmp_path)}


@pytest.mark.core
def test_a_value_of_each_client_reads_back_through_each_other_one(stores: dict[str, Store]) -> None:
    for writer, store in stores.items():
        for number, value in enumerate(VALUES):
            key = EVERY_BYTE + writer.encode() + bytes([number])
            store.write(key, value)
            readers = [reader for reader, other in stores.items() if not other.holds(key, value)]
            assert readers == [], f"{len(value)} bytes that {writer} wrote"
