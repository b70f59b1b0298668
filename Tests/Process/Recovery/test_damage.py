"""Bits that flip in the files of running nodes, and a wrong clock beside a disk."""

from __future__ import annotations

from direct import ALL, attempt, keys_of, one_shard, read_all, wait_settled, write_all
from harness import SimulatedDisk, eventually, flip_bits

from shardkv.kv_pb2 import SetRequest


def test_the_scrubber_repairs_all_disks_from_memory() -> None:
    keys = keys_of("session", 50)
    with one_shard() as cluster:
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


def test_periodic_flushes_do_not_wait_by_the_wall_clock() -> None:
    """In an idle log only a periodic flush moves the mark in the file's header."""
    with one_shard(start=False) as cluster:
        node = cluster.nodes["n1"]
        # The kernel's clock is then behind that of the process, as if it had been set back during each wait.
        SimulatedDisk(node).set_clock_offset(7200)
        cluster.start()
        eventually("n1 takes writes", lambda: attempt(cluster, "n1", SetRequest(key=b"first")), 60)
        (log,) = node.data.glob("log-*")

        def is_confirmed(value: bytes) -> bool:
            with log.open("rb") as file:
                start = file.read(1 << 20)
            return 0 < start.find(value) < int.from_bytes(start[3600:3608], "little")

        for value in (b"value one", b"value two", b"value three"):
            write_all(cluster, "n1", [b"key"], value)
            eventually("the header says that it is flushed", lambda value=value: is_confirmed(value))
