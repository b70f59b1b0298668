"""A token that is limited to a database stays in it."""

from __future__ import annotations

import pytest
from harness import Cluster, eventually
from servers import connect
from wire import Wire

from shardkv import Client, Options, ShardKVError


def add_tenant(cluster: Cluster, name: str, *prefixes: str) -> str:
    """Returns a token that all nodes know."""
    assert cluster.credentials
    token = cluster.credentials.add_token(name, "read,write", *prefixes)
    for node in cluster.nodes:
        with Wire(cluster, node) as wire:
            eventually("the token is known", lambda: wire.ask(f"AUTH {token}") == ["+OK"])  # noqa: B023
    return token


def native(cluster: Cluster, token: str) -> Client:
    assert cluster.credentials
    return Client(cluster.url, options=Options(tls=cluster.credentials.context(), token=token))


def test_a_token_writes_only_keys_that_count_for_its_database(cluster: Cluster) -> None:
    assert cluster.credentials
    token = add_tenant(cluster, "odd-keys", "{db2}:")
    with native(cluster, token) as tenant, native(cluster, cluster.credentials.token) as operator:
        for key in ("{db2}:odd", "{db2.0}:odd", "{db2.16383}:odd"):
            tenant.set(key, "v")
            tenant.delete(key)
        for key in ("{db2.7", "{db2.", "{db2.}:k", "{db2.07}:k", "{db2.16384}:k", "{db02}:k", "{db2.*}:k"):
            with pytest.raises(ShardKVError, match="PERMISSION_DENIED"):
                tenant.set(key, "v")
            operator.set(key, "v")
            assert operator.get(key) == b"v"
            operator.delete(key)
