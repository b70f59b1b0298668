"""Connections to the Redis port."""

from __future__ import annotations

from typing import Any

import redis
from harness import Cluster
from harness.callers import NativeCaller
from redis.backoff import NoBackoff
from redis.retry import Retry

from shardkv import kv_pb2


def client_options(cluster: Cluster) -> dict[str, Any]:
    """TLS and the operator's token, if the cluster has them. No retry hides a failure."""
    options: dict[str, Any] = {"retry": Retry(NoBackoff(), 0), "socket_timeout": 60, "socket_connect_timeout": 60}
    if credentials := cluster.credentials:
        options |= {"ssl": True, "ssl_ca_certs": str(credentials.authority), "password": credentials.token}
    return options


def connect(cluster: Cluster, node: str = "n1", **options: Any) -> redis.Redis:
    return redis.Redis(cluster.nodes[node].host, cluster.nodes[node].redis_port, **client_options(cluster) | options)


def sentinel(cluster: Cluster, **options: object) -> redis.Sentinel:
    options |= client_options(cluster)
    addresses = [(node.host, node.redis_port) for node in cluster.nodes.values()]
    return redis.Sentinel(addresses, min_other_sentinels=1, sentinel_kwargs=options, **options)


def primary_first(cluster: Cluster) -> list[str]:
    _, port = sentinel(cluster).discover_master("db0")
    return sorted(cluster.nodes, key=lambda name: cluster.nodes[name].redis_port != port)


def records(cluster: Cluster, prefix: str) -> list[str]:
    """The keys of the records with a prefix, in whichever layout their database has."""
    return [key for key in cluster.run("keys", "{db").split() if key.strip("'\"").startswith(prefix)]


def transact(cluster: Cluster, key: str, value: str, token: str = "operator", any_layout: bool = True) -> str:
    """Sets one record in a transaction, and returns the status."""
    with NativeCaller(cluster, "n1", token) as caller:
        write = kv_pb2.TransactRequest.Operation(set=kv_pb2.SetRequest(key=key.encode(), value=value.encode()))
        request = kv_pb2.TransactRequest(then=[write], any_layout=any_layout)
        caller.send_call("Transact", request.SerializeToString(), 60)
        return caller.answer().code


def plant(cluster: Cluster, values: dict[str, str]) -> None:
    """Writes records whatever the layout of their database is, as a node of 0.5.0 lets any client do."""
    for key, value in values.items():
        assert transact(cluster, key, value) == "OK"


def tree_records(cluster: Cluster) -> list[str]:
    """The keys of the roots and pages of the large collections in database 0."""
    return [key.strip("'\"") for key in cluster.run("keys", "{db0}!t").split()]
