"""Overload with little real CPU: servers that get a share of a core, and callers that arrive at a set rate."""

from __future__ import annotations

import json
import os
import re
import struct
import subprocess
import time
from collections.abc import Iterable, Mapping
from pathlib import Path

from .cluster import Cluster
from .disks import preload
from .processes import Resources
from .programs import HarnessError, call
from .valkey import redis_program

DEFAULT_TLS = {"OPENSSL_CONF": os.devnull}
"""With OpenSSL's own defaults, the host's choice of a key exchange does not matter."""
Second = dict[str, int]
"""The calls that were `offered` in one second, and the attempts that were `good`, `refused`, `timeouts` or `broken`.
`late` counts the successful responses that arrived after their timeouts."""


class SlowCores:
    """Can hold each thread of a cluster's servers to a share of a core, from their next start on."""

    def __init__(self, cluster: Cluster) -> None:
        self._file = cluster.folder / "core-share"
        self._file.write_bytes(bytes(8))
        for node in cluster.nodes.values():
            preload(node, Path(__file__).with_name("slow_core.c"))
            node.environment |= {"CORE_SHARE": str(self._file), **DEFAULT_TLS}

    def hold_to(self, share: float) -> None:
        """1 lifts the limit."""
        with self._file.open("r+b") as file:  # in place, because the servers have mapped the file
            file.write(struct.pack("<q", round(1000 * share) if share < 1 else 0))


class SlowTime:
    """Slows the clocks of all processes that have `environment`. etcd cannot follow, so use `etcd_members=0`."""

    def __init__(self, folder: Path) -> None:
        self._file, library = folder / "slow-time", folder / "slow_time.so"
        self._file.write_bytes(bytes(4096))
        call("cc", "-shared", "-fPIC", "-O1", "-o", library, Path(__file__).with_name("slow_time.c"))
        self.environment = {"LD_PRELOAD": str(library), "SLOW_TIME": str(self._file)}
        self._changes, self._since, self._factor, self._lag = 0, 0, 1, 0

    def _lag_at(self, moment: int) -> int:
        return self._lag + (moment - self._since) * (self._factor - 1) // self._factor

    def slow_by(self, factor: int) -> None:
        with self._file.open("r+b") as file:
            os.pwrite(file.fileno(), struct.pack("<q", factor), 16 * self._changes + 8)
            since = time.monotonic_ns() + 100_000_000
            os.pwrite(file.fileno(), struct.pack("<q", since), 16 * self._changes)
        self._changes, self._since, self._factor, self._lag = self._changes + 1, since, factor, self._lag_at(since)
        time.sleep(0.1)

    @property
    def wall_milliseconds(self) -> int:
        return (time.time_ns() - self._lag_at(time.monotonic_ns())) // 1_000_000


class SlowMotion:
    """Emulates a core for each thread, from the servers' next start on. etcd cannot follow, so use `etcd_members=0`.

    Each thread gets a share of a core, and the clocks slow down by the same factor. Unlike with `SlowCores` alone,
    socket buffers then fill as quickly, relative to the timeouts, as they do at full speed.
    """

    def __init__(self, cluster: Cluster) -> None:
        self._cores, self._clock = SlowCores(cluster), SlowTime(cluster.folder)
        self.environment = self._clock.environment
        """The variables with which a client follows the servers' clocks."""
        for node in cluster.nodes.values():
            libraries = f"{self.environment['LD_PRELOAD']} {node.environment['LD_PRELOAD']}"
            node.environment |= self.environment | {"LD_PRELOAD": libraries}

    def begin(self, factor: int) -> None:
        self._clock.slow_by(factor)
        self._cores.hold_to(1 / factor)


class OpenLoad(Resources):
    """Runs open_load.c, which describes the kinds of callers, against all nodes of a cluster on 127.0.0.1."""

    def __init__(self, cluster: Cluster, kind: str, connections: int, environment: Mapping[str, str] = {}) -> None:
        super().__init__()
        assert cluster.credentials
        program = cluster.folder / "open-load"
        if not program.exists():
            call("cc", "-O2", "-o", program, Path(__file__).with_name("open_load.c"), "-lssl", "-lcrypto", "-lnghttp2")
        option = {"native": "address", "grpc": "grpc_listen"}.get(kind, "redis_listen")
        ports = [str(node.options[option]).rpartition(":")[2] for node in cluster.nodes.values()]
        variables = {"SHARDKV_TOKEN": cluster.credentials.token, **DEFAULT_TLS, **environment}
        words = [str(program), kind, str(connections), *ports]
        self._process = subprocess.Popen(
            words, stdin=subprocess.PIPE, stdout=subprocess.PIPE, env=variables, text=True, start_new_session=True
        )
        self.enter_context(self._process)
        self.id = self._process.pid

    def offer(self, rate: float, seconds: int) -> list[Second]:
        """Begins so many calls a second, and goes on afterwards."""
        assert self._process.stdout
        print(round(rate), file=self._process.stdin, flush=True)
        lines = [self._process.stdout.readline() for _ in range(seconds)]
        if not all(lines):
            raise HarnessError(f"the load has exited with code {self._process.wait()}")
        return [json.loads(line) for line in lines]

    def capacity(self, callers: int, seconds: int) -> float:
        """The calls a second of so many callers that each wait for their answer."""
        return mean(self.offer(-callers, seconds + 2)[2:], "good")


def mean(seconds: list[Second], name: str) -> float:
    return sum(second[name] for second in seconds) / len(seconds)


def pipe(cluster: Cluster, node: str, commands: Iterable[bytes]) -> tuple[int, int]:
    """Sends commands by `redis-cli --pipe`. Returns the number of errors, and that of all replies."""
    assert cluster.credentials
    words = [redis_program("cli", may_be_valkey=False), "--pipe", "-p", str(cluster.nodes[node].redis_port)]
    words += ["--tls", "--cacert", str(cluster.credentials.authority)]
    variables = os.environ | {"REDISCLI_AUTH": cluster.credentials.token}
    ended = subprocess.run(words, input=b"".join(commands), capture_output=True, env=variables, check=False)
    if not (counts := re.search(rb"errors: (\d+), replies: (\d+)", ended.stdout)):
        raise HarnessError(f"redis-cli has failed: {ended.stderr[-500:].decode()}")
    return int(counts[1]), int(counts[2])
