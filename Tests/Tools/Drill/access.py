"""What a client in another process needs to reach a cluster."""

from __future__ import annotations

import ssl
from pathlib import Path
from typing import Any, NamedTuple

import redis
import redis.asyncio
from harness import Cluster, Node

from shardkv import Options

LONG_TTL_SECONDS = 24 * 3600
"""Longer than any drill."""


class Ports(NamedTuple):
    """Where one node listens."""

    node: str
    host: str
    native: int
    redis: int
    grpc_address: str = ""
    admin_address: str = ""

    @staticmethod
    def of(node: Node) -> Ports:
        addresses = (str(node.options.get(f"{port}_listen", "")) for port in ("grpc", "admin"))
        return Ports(node.name, node.host, node.port, node.redis_port, *addresses)


class Access(NamedTuple):
    url: str
    authority: Path
    token: str
    checks_name: bool = True
    """Whether the certificates must name the host that is dialled, which they do not behind a proxy."""
    is_slow: bool = False
    """Whether the servers need long timeouts, as under a sanitizer."""

    @staticmethod
    def to(cluster: Cluster) -> Access:
        assert cluster.credentials
        return Access(cluster.url, cluster.credentials.authority, cluster.credentials.token)

    @property
    def timeout(self) -> int:
        """That of a call of the load, in seconds."""
        return 20 if self.is_slow else 5

    def options(self, **options: Any) -> Options:
        tls: Path | ssl.SSLContext = self.authority
        if not self.checks_name:
            tls = ssl.create_default_context(cafile=self.authority)
            tls.check_hostname = False
        times = {"attempt_timeout": 2, "connect_timeout": 5} if self.is_slow else {}
        return Options(tls=tls, token=self.token, **(times | options))

    def batch_options(self) -> Options:
        """For large batches, which wait for a busy server and do not give up."""
        return self.options(timeout=120, attempt_timeout=5, connect_timeout=10, retry_floor=10_000)

    def redis_connection(self) -> redis.asyncio.SSLConnection:
        """It never retries a command. Set its host and its port before it connects."""
        times = {"socket_timeout": self.timeout, "socket_connect_timeout": self.timeout}
        return redis.asyncio.SSLConnection(**self._redis_security(), **times)

    def redis_client(self, ports: Ports, timeout: int = 60, **options: Any) -> redis.Redis:
        return redis.Redis(
            ports.host, ports.redis, ssl=True, socket_timeout=timeout, **self._redis_security(), **options
        )

    def _redis_security(self) -> dict[str, Any]:
        return {"ssl_ca_certs": str(self.authority), "ssl_check_hostname": self.checks_name, "password": self.token}


def connect_redis(cluster: Cluster, database: int = 0) -> redis.Redis:
    node = next(node for node in cluster.nodes.values() if node.process.is_running)
    return Access.to(cluster).redis_client(Ports.of(node), db=database)
