"""What a client in another process needs to reach a cluster."""

from __future__ import annotations

from pathlib import Path
from typing import Any, NamedTuple

import redis
import redis.asyncio
from harness import Cluster

from shardkv import Options

LONG_TTL_SECONDS = 24 * 3600
"""Longer than any drill."""


class Ports(NamedTuple):
    """Where one node listens."""

    node: str
    host: str
    native: int
    redis: int


class Access(NamedTuple):
    url: str
    authority: Path
    token: str

    @staticmethod
    def to(cluster: Cluster) -> Access:
        assert cluster.credentials
        return Access(cluster.url, cluster.credentials.authority, cluster.credentials.token)

    def options(self, **options: Any) -> Options:
        return Options(tls=self.authority, token=self.token, **options)

    def batch_options(self) -> Options:
        """For large batches, which wait for a busy server and do not give up."""
        return self.options(timeout=120, attempt_timeout=5, connect_timeout=10, retry_floor=10_000)

    def redis_connection(self) -> redis.asyncio.SSLConnection:
        """It never retries a command. Set its host and its port before it connects."""
        return redis.asyncio.SSLConnection(
            ssl_ca_certs=str(self.authority), password=self.token, socket_timeout=5, socket_connect_timeout=5
        )


def connect_redis(cluster: Cluster, database: int = 0) -> redis.Redis:
    access, node = Access.to(cluster), next(node for node in cluster.nodes.values() if node.process.is_running)
    security = {"ssl": True, "ssl_ca_certs": str(access.authority), "password": access.token}
    return redis.Redis(node.host, node.redis_port, db=database, socket_timeout=60, **security)
