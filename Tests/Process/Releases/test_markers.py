"""The markers that release 0.5.0 reads. A rolling upgrade from that release and the rollback depend on them."""

from __future__ import annotations

import json
from base64 import b64decode, b64encode
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
from harness import Cluster, call, server_program
from release import ask_etcd, exchange

from shardkv import admin_pb2 as admin
from shardkv.frames import Frame, FrameType, Method


@pytest.fixture(scope="module")
def cluster() -> Iterator[Cluster]:
    with Cluster(1, policy={"shards": 1, "replicas": 1}, etcd_members=1) as shared:
        yield shared


def registry_value(cluster: Cluster, key: str) -> Any:
    assert cluster.etcd
    (entry,) = ask_etcd(cluster.etcd, "range", {"key": b64encode(f"shardkv/{key}".encode()).decode()})["kvs"]
    return json.loads(b64decode(entry["value"]))


def test_a_registration_has_recent_redis_commands(cluster: Cluster) -> None:
    """Otherwise 0.5.0 forwards no Redis command to the node, and cannot restart beside it."""
    assert registry_value(cluster, "node/n1")["recentRedisCommands"] is True


def test_the_status_has_serves_changes(cluster: Cluster) -> None:
    """Otherwise 0.5.0 refuses `redis protect` and `redis shard`."""
    request = Frame(FrameType.REQUEST, code=Method.GET_STATUS, request_id=1)
    (response,) = exchange(cluster, [request.encode()])
    assert response.code == 0
    assert admin.GetStatusResponse.FromString(response.payload).serves_changes


def test_the_settings_have_the_formats_of_each_node(cluster: Cluster) -> None:
    """Otherwise 0.5.0 refuses changes of the settings."""
    (capacity,) = registry_value(cluster, "settings")["nodes"]
    assert (capacity["oldestFormat"], capacity["newestFormat"]) == (6, 6)


def test_a_backup_schedule_is_marked_as_continuous(tmp_path: Path) -> None:
    """Otherwise 0.5.0 refuses `setup install`, and so the rollback."""
    folder = tmp_path / "cluster"
    call(server_program(), "setup", "create", folder, "127.0.0.1", "127.0.0.2", "127.0.0.3")
    call(server_program(), "setup", "backups", folder)
    (inventory,) = folder.rglob("inventory.json")
    assert json.loads(inventory.read_text())["backups"]["isContinuous"] is True

    # The schedules of 0.3.0 lack the marker. Any command that writes the inventory adds it.
    inventory.write_text(inventory.read_text().replace("isContinuous", "unknown"))
    call(server_program(), "setup", "add", folder, "127.0.0.4")
    assert json.loads(inventory.read_text())["backups"]["isContinuous"] is True
