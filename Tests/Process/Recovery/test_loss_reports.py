"""A cluster reports each recovery that may have lost acknowledged writes, and no other."""

from __future__ import annotations

import shutil

from direct import ALL, keys_of, one_shard, read_all, restart_all, wait_settled, write_all
from harness import Cluster, eventually

KEYS = keys_of("key", 50)


def test_no_loss_is_reported_where_none_is_possible() -> None:
    """The replicas are stopped in turn, and the last one gets an empty disk. Alone it was below the minimum of members,
    so it has acknowledged nothing that n2 lacks."""
    with one_shard(etcd_members=0) as cluster:
        wait_settled(cluster)
        write_all(cluster, "n1", KEYS, b"value")
        for name in ALL:
            cluster.stop(name)
        shutil.rmtree(cluster.nodes["n3"].data)
        restart_all(cluster)
        assert read_all(cluster, "n1", KEYS) == [b"value"] * len(KEYS)
        assert cluster.problems("records_lost") == []


def test_only_recover_accepts_a_loss_and_it_shows_the_choices_first() -> None:
    """After a crash of all, n1 stays away, and n2 has a new disk. The disk of n3 may have lagged behind."""
    with Cluster(policy={"shards": 4}) as cluster:
        assert "no shard waits" in cluster.run("recover")
        cluster.kill()
        shutil.rmtree(cluster.nodes["n2"].data)
        cluster.start("n2", "n3")
        # n3 reads its log first. Until it has, the shards wait for n3 too, and the choices are others.
        eventually(
            "the shards wait only for n1",
            lambda: [problem["nodes"] for problem in cluster.problems("shards_await_absent")] == [["n1"]],
            60,
        )
        choices = cluster.run("recover")
        assert "shardkv recover --without n1\n" in choices
        assert "shardkv recover --without-disks\n" in choices
        assert "if you continue without that too: continues with the disk of n3" in choices
        cluster.run("recover", "--without", "n1", "--yes")
        assert cluster.problems("records_lost") == []
        assert "the last writes are lost if its disk lagged" in cluster.run("recover", "--without-disks", "--yes")
        eventually("status reports the loss", lambda: cluster.problems("records_lost"), 30)
        cluster.run("set", "color", "green", "--timeout", "30s")


def test_the_alert_for_a_loss_survives_a_restart() -> None:
    """A shard without disks begins empty. A monitor that looks once a minute must learn of that."""
    with one_shard(disks=False) as cluster:

        def witnesses() -> list[str]:
            return [name for name, node in cluster.nodes.items() if node.metric("emptied_shards") > 0]

        wait_settled(cluster)
        write_all(cluster, "n1", KEYS, b"value")
        cluster.kill()
        restart_all(cluster)
        for name in eventually("a node shows the loss", witnesses, 30):
            cluster.kill(name)
            cluster.start(name)
            cluster.wait_ready(90)
        eventually("a node still shows the loss", witnesses, 30)


def test_a_crash_of_all_without_disks_is_reported_until_an_operator_acknowledges_it() -> None:
    with Cluster(policy={"shards": 4}, disks=False) as cluster:
        cluster.run("set", "color", "green", "--timeout", "30s")
        assert cluster.problems("records_lost") == []
        cluster.kill()
        restart_all(cluster)
        eventually("status reports the loss", lambda: cluster.problems("records_lost"), 30)

        restart_in_turn(cluster)
        eventually("status still reports the loss", lambda: cluster.problems("records_lost"), 30)

        cluster.run("recover", "--acknowledge", "--yes")
        eventually("the report goes", lambda: not cluster.problems("records_lost"), 30)
        restart_in_turn(cluster)
        assert cluster.problems("records_lost") == []


def restart_in_turn(cluster: Cluster) -> None:
    for name in ALL:
        cluster.stop(name)
        cluster.start(name)
        cluster.wait_ready(90)
