"""Default settings lose no data, guess no cluster, leak nothing, and raise no false alarm."""

from __future__ import annotations

import subprocess
from pathlib import Path

import pytest
from direct import one_shard
from harness import Cluster, HarnessError, call, eventually, fetch


@pytest.mark.parametrize("shard_map", [None, [["n1"]]])
def test_a_new_cluster_with_etcd_is_in_memory_only_on_request(shard_map: list[list[str]] | None) -> None:
    policy = {"shards": 1}
    with one_shard(nodes=1, shard_map=shard_map, policy=policy, disks=False, start=False) as cluster:
        node = cluster.nodes["n1"]
        del node.options["durability"]
        cluster.start()
        cluster.wait_for_exit("n1", [2])
        assert "n1 needs --data-dir DIR" in node.process.errors and "--durability memory" in node.process.errors
        node.options["durability"] = "memory"
        cluster.start()
        cluster.wait_ready()
        assert "has no backups" not in cluster.run("status")
        # The cluster keeps its level.
        cluster.stop("n1")
        del node.options["durability"]
        cluster.start()
        assert "memory" in eventually("it runs again", lambda: cluster.run("settings"))


def test_init_can_choose_memory_for_all_servers() -> None:
    with Cluster(1, policy={"shards": 1, "durability": "memory"}, etcd_members=1, disks=False, start=False) as cluster:
        del cluster.nodes["n1"].options["durability"]
        cluster.start()
        cluster.wait_ready()


def test_two_clusters_in_the_environment_are_refused_unless_an_option_chooses() -> None:
    with one_shard(nodes=1, shard_map=[["n1"]]) as cluster:
        assert cluster.etcd
        both = {"SHARDKV_URL": "shardkv://127.0.0.1:1", "SHARDKV_SHARDMAP": str(cluster.map)}
        for words in (["set", "color", "red"], ["status"], ["stress"], ["settings"], ["backup", cluster.folder / "b"]):
            with pytest.raises(HarnessError, match="SHARDKV_URL and SHARDKV_SHARDMAP are both set"):
                call(cluster.program, *words, environment=both)
        call(cluster.program, "set", "color", "green", "--url", cluster.url, "--timeout", "60s", environment=both)
        assert call(cluster.program, "get", "color", "--shardmap", cluster.map, environment=both) == "green"
        assert "durable" in call(cluster.program, "settings", "--registry", cluster.etcd.url, environment=both)
        assert call(cluster.program, "get", "color", environment=both | {"SHARDKV_URL": cluster.url}) == "green"


def test_status_asks_for_backups_and_an_export_is_private(tmp_path: Path) -> None:
    with one_shard(nodes=1, shard_map=[["n1"]]) as cluster:
        cluster.run("set", "session", "secret", "--timeout", "60s")
        assert "\nhas no backups" in cluster.run("status")
        cluster.run("backup", tmp_path / "backup")
        eventually("the backup is recorded", lambda: "has no backups" not in cluster.run("status"))
    file = tmp_path / "export"
    with file.open("w") as output:
        file.chmod(0o644)
        subprocess.run([str(cluster.program), "export", str(tmp_path / "backup")], stdout=output, check=True)
    assert "session" in file.read_text() and file.stat().st_mode & 0o777 == 0o600


@pytest.mark.parametrize("disks", [True, False])
def test_only_a_crash_counts_for_the_crash_loop_alert(disks: bool) -> None:
    def follows_crash() -> bool:
        cluster.wait_ready()
        metrics = fetch(cluster.nodes["n1"].admin_url("/metrics")).decode().splitlines()
        (value,) = (line.split()[1] for line in metrics if line.startswith("shardkv_since_crash_seconds "))
        return value != "+Inf"

    with one_shard(disks=disks) as cluster:
        assert not follows_crash()
        for crashes in (False, True, False):
            if crashes:
                cluster.kill("n1")
            else:
                cluster.stop("n1")
            cluster.start("n1")
            assert follows_crash() == crashes
