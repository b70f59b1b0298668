"""Connections to the Redis port."""

from __future__ import annotations

from typing import Any

import redis
from harness import Cluster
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


def tree_records(cluster: Cluster) -> list[str]:
    """The keys of the roots and pages of the large collections in database 0."""
    return [key.strip("'\"") for key in cluster.run("keys", "{db0}!t").split()]
