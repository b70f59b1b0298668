"""How a node treats peers of release 0.3.0. The tests imitate such a peer by editing its registration in etcd."""

from __future__ import annotations

import json
import signal
from base64 import b64decode, b64encode
from collections.abc import Iterator
from typing import Any

import pytest
import redis
from harness import Cluster, eventually, fetch
from servers import connect


@pytest.fixture
def pair() -> Iterator[Cluster]:
    """Two nodes with TLS and tokens. n1 is running and hosts the only shard. n2 has never been started."""
    with Cluster(2, shard_map=[["n1"]], redis=True, etcd_members=1, start=False) as cluster:
        start(cluster, "n1")
        eventually("n1 accepts writes", lambda: accepts_writes(cluster, "n1"))
        yield cluster


def call_etcd(cluster: Cluster, method: str, **fields: str) -> Any:
    assert cluster.etcd
    body = json.dumps({name: b64encode(text.encode()).decode() for name, text in fields.items()})
    return json.loads(fetch(f"http://{cluster.etcd.addresses['e1']}/v3/kv/{method}", body.encode(), timeout=30))


def read_entry(cluster: Cluster, key: str) -> tuple[Any, int]:
    """Returns the value and the revision of a registry entry, or (None, 0) if it does not exist."""
    entries = call_etcd(cluster, "range", key=f"shardkv/{key}").get("kvs")
    return (json.loads(b64decode(entries[0]["value"])), int(entries[0]["mod_revision"])) if entries else (None, 0)


def mark_as_old(cluster: Cluster, name: str, **changes: object) -> None:
    """Removes the field that 0.3.0 does not write. The incarnation is preserved, so running nodes ignore the edit."""
    registration, revision = read_entry(cluster, f"node/{name}")
    del registration["recentRedisCommands"]
    registration |= {"incarnation": revision, **changes}
    call_etcd(cluster, "put", key=f"shardkv/node/{name}", value=json.dumps(registration))


def start(cluster: Cluster, name: str) -> None:
    """Starts a node, and waits until it has registered."""
    key = f"node/{name}"
    before = read_entry(cluster, key)
    cluster.start(name)
    process = cluster.nodes[name].process
    eventually(f"{name} registers", lambda: read_entry(cluster, key) != before or not process.is_running)
    cluster.check_running()


def write_error(cluster: Cluster, name: str) -> str:
    """Sends a Redis SET to the node. Returns the error, or an empty string if the command succeeds."""
    try:
        with connect(cluster, name) as client:
            client.set("probe", 1)
    except redis.RedisError as error:
        return f"{type(error).__name__}: {error}"
    return ""


def accepts_writes(cluster: Cluster, name: str) -> bool:
    return not write_error(cluster, name)


def test_a_node_refuses_to_start_until_the_old_node_is_dead(pair: Cluster) -> None:
    def registry_keys() -> list[str]:
        return [entry["key"] for entry in call_etcd(pair, "range", key="shardkv/", range_end="shardkv0")["kvs"]]

    mark_as_old(pair, "n1")
    before = registry_keys(), read_entry(pair, "settings")
    pair.start("n2")
    pair.wait_for_exit("n2", codes=(2,))
    assert "0.3.0 or older is running on n1: upgrade all nodes" in pair.nodes["n2"].process.errors
    assert (registry_keys(), read_entry(pair, "settings")) == before
    assert not pair.nodes["n2"].data.exists()

    pair.kill("n1")
    start(pair, "n2")


def test_another_process_at_an_old_address_does_not_prevent_a_start(pair: Cluster) -> None:
    mark_as_old(pair, "n1", process=1)
    start(pair, "n2")


def test_a_removed_node_does_not_prevent_a_start(pair: Cluster) -> None:
    start(pair, "n2")
    mark_as_old(pair, "n2")
    removed = pair.nodes.pop("n2")
    pair.write_map([["n1"]])
    pair.nodes["n2"] = removed
    eventually("n2 has left the map", lambda: "n2" not in read_entry(pair, "map")[0]["nodes"])
    pair.kill("n1")
    start(pair, "n1")


def test_a_node_that_does_not_answer_does_not_prevent_a_start(pair: Cluster) -> None:
    mark_as_old(pair, "n1")
    pair.send(signal.SIGSTOP, "n1")
    start(pair, "n2")
    pair.send(signal.SIGCONT, "n1")
