"""Bits that flip in the files of running nodes."""

from __future__ import annotations

from direct import ALL, keys_of, one_shard, read_all, wait_settled, write_all
from harness import eventually, flip_bits


def test_the_scrubber_repairs_all_disks_from_memory() -> None:
    keys = keys_of("session", 50)
    with one_shard("durable") as cluster:
        wait_settled(cluster)
        write_all(cluster, "n1", keys, b"precious")
        for node in cluster.nodes.values():
            eventually(f"the disk of {node.name} has a value", lambda node=node: flip_bits(node, b"precious"))

        def repaired() -> list[str]:
            notices = (each for each in cluster.problems("disk_damaged") if each["severity"] == "notice")
            return sorted(name for notice in notices for name in notice["nodes"])

        eventually("all nodes have rewritten their files", lambda: repaired() == ALL, 90, pause=1)
        assert [node.metric("log_damage_total") for node in cluster.nodes.values()] == [1, 1, 1]
        cluster.kill()
        cluster.start()
        assert read_all(cluster, "n1", keys) == [b"precious"] * len(keys)
        assert not cluster.problems("disk_damaged")
