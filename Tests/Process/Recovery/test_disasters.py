"""The cluster outlives its registry, and versions never go backwards. The clusters have few shards."""

from __future__ import annotations

import json
import shutil
import socket
import time
from pathlib import Path

import pytest
from direct import ALL, wait_until_listening
from harness import Cluster, HarnessError, eventually

from shardkv import Client, Options

SHARDS = {"shards": 6}


def client_of(cluster: Cluster) -> Client:
    assert cluster.credentials
    options = Options(tls=cluster.credentials.authority, token=cluster.credentials.token, timeout=30)
    return Client(cluster.url, options=options)


def fencing_token(cluster: Cluster) -> int:
    with client_of(cluster) as client, client.lock("report", wait=30, ttl=60) as lock:
        return lock.token


def restart(cluster: Cluster, name: str) -> None:
    cluster.stop(name)
    cluster.start(name)
    cluster.wait_ready(90)


def wait_for_advice(cluster: Cluster) -> None:
    def is_advised() -> bool:
        return any("has lost" in each["summary"] for each in cluster.problems("registry_fails"))

    eventually("status reports the lost writes", is_advised, 60, pause=0.5)
    assert "shardkv registry rebuild" in cluster.problems("registry_fails")[0]["remedy"]


def test_a_cluster_outlives_its_registry() -> None:
    """etcd, here with one member, comes back from a snapshot that is older than the restart of a node."""
    with Cluster(policy=SHARDS, etcd_members=1) as cluster, client_of(cluster) as client:
        assert cluster.etcd
        with pytest.raises(HarnessError, match="is healthy"):
            cluster.run("registry", "rebuild", "--yes")
        cluster.etcd.take_snapshot()
        restart(cluster, "n3")
        client.set("order", "paid")
        cluster.etcd.lose_data(restores_snapshot=True)
        wait_for_advice(cluster)
        with pytest.raises(HarnessError, match="add --yes"):
            cluster.run("registry", "rebuild")
        cluster.run("registry", "rebuild", "--yes")
        assert cluster.problems("registry_fails") == []
        cluster.kill("n2")
        assert client.get("order") == b"paid"
        client.set("order", "shipped")


@pytest.mark.waits
@pytest.mark.parametrize("delay", [0, 0.33, 0.67])
def test_a_waiting_node_is_not_left_out_of_its_own_rebuild(delay: float) -> None:
    """The nodes wait for the silent n1 in half of each second. The delays move the rebuild into that half."""
    with Cluster(policy=SHARDS, etcd_members=1) as cluster:
        assert cluster.etcd
        cluster.etcd.take_snapshot()
        restart(cluster, "n3")
        cluster.run("set", "order", "paid")
        cluster.kill()
        cluster.etcd.lose_data(restores_snapshot=True)
        with socket.create_server((cluster.nodes["n1"].host, cluster.nodes["n1"].port)):
            cluster.start("n2", "n3")
            wait_until_listening(cluster, "n2", "n3")
            time.sleep(delay)
            cluster.run("registry", "rebuild", "--without", "n1", "--yes")
            assert cluster.run("get", "order", "--timeout", "60s").strip() == "paid"
            cluster.run("set", "order", "shipped", "--timeout", "60s")


@pytest.mark.long
@pytest.mark.parametrize("etcd_members", [0, 1])
def test_the_disks_are_enough_and_a_node_that_was_left_out_joins_anew(etcd_members: int) -> None:
    with Cluster(policy=SHARDS, etcd_members=etcd_members) as cluster:
        cluster.run("settings", "--max-value-bytes", "1MiB")
        cluster.run("set", "order", "paid")
        settings, token = cluster.run("settings"), fencing_token(cluster)
        cluster.kill()
        if cluster.etcd:
            cluster.etcd.lose_data()
        else:
            shutil.rmtree(cluster.folder / "registry")
        cluster.start("n2", "n3")
        wait_until_listening(cluster, "n2", "n3")
        wait_for_advice(cluster)
        with pytest.raises(HarnessError, match="add --without n1"):
            cluster.run("registry", "rebuild", "--yes")
        assert "powered off" in cluster.run("registry", "rebuild", "--without", "n1", "--yes")
        assert cluster.run("get", "order", "--timeout", "60s").strip() == "paid"
        assert cluster.run("settings") == settings

        cluster.start("n1")
        cluster.wait_for_exit("n1", codes=[2])
        assert "rebuilt without n1" in cluster.nodes["n1"].process.errors
        cluster.nodes["n1"].data.rename(cluster.folder / "old")
        cluster.start("n1")
        cluster.wait_ready(90)
        assert fencing_token(cluster) > token
        assert cluster.problems("records_lost") == []
        restart(cluster, "n2")


def test_a_series_of_backups_outlives_a_loss(tmp_path: Path) -> None:
    """The schedule goes on after the only node has lost its disk."""
    series, archived = tmp_path / "series", tmp_path / "archived"
    with Cluster(1, policy=SHARDS | {"replicas": 1}, etcd_members=0) as cluster:

        def back_up(*options: str) -> Path:
            return Path(json.loads(cluster.run("backup", series, "--keep", 1, "--json", *options))["directory"])

        cluster.run("set", "order", "paid")
        # Neither a link to an archived backup, nor a stranger's folder, belongs to the series.
        link, foreign = back_up(), series / "unfinished"
        link.symlink_to(link.rename(archived))
        foreign.mkdir()
        with pytest.raises(HarnessError, match="was not copied"):
            back_up("--copy", 'mkdir "$BACKUP/checksums"; false | cat; true')
        good = back_up()
        back_up("--stale")
        recorded = eventually("status has a backup", lambda: cluster.status()["last_backup_at_ms"])

        cluster.kill()
        shutil.rmtree(cluster.nodes["n1"].data)
        cluster.start()
        eventually("the shards go on", lambda: cluster.run("recover", "--without-disks", "--yes"), 60, pause=0.5)
        cluster.wait_ready(90)
        back_up()
        doubtful = back_up()
        assert doubtful.name.endswith("-doubtful")
        assert set(series.iterdir()) == {link, foreign, good, doubtful}
        assert cluster.status()["last_backup_at_ms"] == recorded
        assert "1 records" in cluster.run("restore", archived, "--dry-run")

        cluster.run("restore", good)
        cluster.run("recover", "--acknowledge", "--yes")
        assert {back_up(), link, foreign} == set(series.iterdir())


def test_fencing_tokens_grow_in_a_standby(tmp_path: Path) -> None:
    """The standby is older than the site, which has changed its views after the backup. Neither has etcd."""
    with Cluster(1, policy=SHARDS | {"replicas": 1}, etcd_members=0) as standby:
        with Cluster(policy=SHARDS, etcd_members=0) as site:
            site.run("set", "session", "open")
            site.run("backup", tmp_path / "backup")
            restart(site, "n1")
            last = fencing_token(site)
        standby.run("restore", tmp_path / "backup")
        assert fencing_token(standby) > last


@pytest.mark.long
@pytest.mark.parametrize("has_etcd", [True, False])
def test_snapshots_of_all_disks(has_etcd: bool) -> None:
    """With etcd's disk nothing shows what has happened, but versions grow. Without it the shards wait."""
    with Cluster(policy=SHARDS, etcd_members=1) as cluster:
        assert cluster.etcd
        cluster.kill()
        cluster.etcd.take_snapshot()
        for node in cluster.nodes.values():
            shutil.copytree(node.data, node.folder / "snapshot")
        cluster.start()
        cluster.wait_ready(90)
        for name in ALL:
            restart(cluster, name)
        last = fencing_token(cluster)
        cluster.kill()
        if has_etcd:
            cluster.etcd.lose_data(restores_snapshot=True)
        for node in cluster.nodes.values():
            shutil.rmtree(node.data)
            (node.folder / "snapshot").rename(node.data)
        cluster.start()
        if not has_etcd:
            wait_until_listening(cluster, *ALL)
            eventually("the shards wait", lambda: cluster.problems("disks_missing"), 60)
            assert "older than the registry expects" in cluster.problems("disk_damaged")[0]["summary"]
            cluster.run("recover", "--without-disks", "--yes")
        cluster.wait_ready(90)
        assert fencing_token(cluster) > last
