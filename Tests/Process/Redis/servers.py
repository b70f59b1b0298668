"""Connections to the Redis port, and a real Redis to compare it with."""

from __future__ import annotations

import shutil
import socket
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import redis
from harness import TOOLS, Cluster, Process, eventually, free_port
from redis.backoff import NoBackoff
from redis.retry import Retry


def client_options(cluster: Cluster) -> dict[str, Any]:
    """TLS and the operator's token, if the cluster has them. No retry hides a failure."""
    options: dict[str, Any] = {"retry": Retry(NoBackoff(), 0), "socket_timeout": 60, "socket_connect_timeout": 60}
    if credentials := cluster.credentials:
        options |= {"ssl": True, "ssl_ca_certs": str(credentials.authority), "password": credentials.token}
    return options


def connect(cluster: Cluster, node: str = "n1", **options: Any) -> redis.Redis:
    return redis.Redis(cluster.nodes[node].host, cluster.nodes[node].redis_port, **client_options(cluster) | options)


def redis_program(name: str) -> str:
    """Valkey's `server` or `cli` if it is on the PATH, and otherwise that of Redis."""
    return shutil.which(f"valkey-{name}") or shutil.which(f"redis-{name}") or str(TOOLS / f"usr/bin/redis-{name}")


@contextmanager
def real_redis(folder: Path, *options: object) -> Iterator[int]:
    """Runs Valkey or Redis on 127.0.0.1, and yields its port."""
    port = free_port()

    def is_listening() -> bool:
        with socket.socket() as probe:
            return probe.connect_ex(("127.0.0.1", port)) == 0

    folder.mkdir(exist_ok=True)
    command = [redis_program("server"), "--bind", "127.0.0.1", "--port", port, "--dir", folder, "--save", ""]
    with Process(*command, *options, log=folder / "redis.log"):
        eventually("Redis listens", is_listening)
        yield port
