"""The ways out of full disks that docs/repair.md describes. Each node has a small file system of its own."""

from __future__ import annotations

import contextlib
import os
from pathlib import Path

import pytest
from direct import keys_of
from harness import Cluster, Process, eventually

from shardkv import Client, Options, ShardKVError

VALUE = bytes(1_000_000)


def client_of(cluster: Cluster) -> Client:
    return Client(cluster.url, options=Options(timeout=60))


def new_cluster(*, start: bool) -> Cluster:
    """These tests run side by side, and move much data."""
    return Cluster(policy={"shards": 2}, etcd_members=1, secure=False, start=start)


def start_on_small_disks(cluster: Cluster) -> list[Path]:
    """Returns the paths by which this process reaches the disks. They outlast the servers."""
    disks = []
    for node in cluster.nodes.values():
        node.data.mkdir()
        script = f"mount -t tmpfs -o size=600m tmpfs {node.data} && echo mounted && exec sleep 3600"
        owner = cluster.enter_context(Process("unshare", "--map-root-user", "--mount", "sh", "-c", script))
        eventually("the disk is mounted", lambda owner=owner: "mounted" in owner.output)
        node.program = ["nsenter", f"--target={owner.id}", "--user", "--mount", "--preserve-credentials", *node.program]
        disks.append(Path(f"/proc/{owner.id}/root{node.data}"))
    cluster.start()
    cluster.wait_ready()
    return disks


def take_all_room(disks: list[Path]) -> None:
    for disk in disks:
        with (disk / "other").open("ab", buffering=0) as file, contextlib.suppress(OSError):
            while os.statvfs(disk).f_bavail > 0:
                file.write(VALUE)


def severities(cluster: Cluster) -> set[str]:
    return {problem["severity"] for problem in cluster.problems("disk_fills")}


def test_deletes_lead_out_of_disks_that_the_records_have_filled() -> None:
    with new_cluster(start=False) as cluster:
        start_on_small_disks(cluster)
        keys = keys_of("large", 400)
        with client_of(cluster) as client:
            written = keys[:60]
            for key in written:
                client.set(key, VALUE)
            assert severities(cluster) == set()
            for key in keys[60:75]:
                client.set(key, VALUE)
                written.append(key)
            eventually("status warns", lambda: severities(cluster) == {"warning"}, pause=0.5)

            with pytest.raises(ShardKVError, match="nearly full: delete keys"):
                for key in keys[75:]:
                    client.set(key, VALUE)
                    written.append(key)
            cluster.kill()
            cluster.start()
            kept, deleted = written[:20], written[20:]
            for key in deleted:
                client.delete(key)
            eventually("the disks have room", lambda: not severities(cluster), pause=0.5)
            cluster.wait_ready()
            client.set("later", VALUE)

            cluster.kill()
            cluster.start()
            cluster.wait_ready()
            assert [key for key in keys if client.get(key) == VALUE] == kept
            assert client.get("later") == VALUE
            assert cluster.problems("records_lost") == []


def test_nodes_restart_on_disks_that_another_program_keeps_full() -> None:
    with new_cluster(start=False) as cluster:
        disks = start_on_small_disks(cluster)
        values = dict.fromkeys(keys_of("key", 50), b"value")
        with client_of(cluster) as client:
            client.set_many(values)
        for _ in range(5):
            cluster.kill()
            take_all_room(disks)
            cluster.start()
            eventually("all report their disks", lambda: len(cluster.problems("disk_fails")) == 3, pause=0.5)
            cluster.check_running()

        # If the room never comes back, the disks are the backup.
        cluster.kill()
        with new_cluster(start=True) as other, client_of(other) as client:
            other.run("restore", *disks)
            assert client.get_many(values) == values

        cluster.start()
        eventually("all report their disks", lambda: len(cluster.problems("disk_fails")) == 3, pause=0.5)
        for disk in disks:
            (disk / "other").unlink()
        cluster.wait_ready()
        with client_of(cluster) as client:
            assert client.get_many(values) == values
            client.set("later", "value")
        assert cluster.problems("records_lost") == []
