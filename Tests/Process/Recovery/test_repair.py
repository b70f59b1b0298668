"""A repair harms neither the healthy nodes nor the last copy."""

from __future__ import annotations

import itertools
import re
import shutil
import signal
import time

import pytest
from direct import (
    Connection,
    attempt,
    keys_of,
    members_at,
    one_shard,
    read_all,
    wait_for_members,
    wait_settled,
    write_all,
)
from harness import call, eventually

from shardkv import kv_pb2 as kv

SESSION = bytes(2000)


def test_a_node_that_returns_after_a_turnover_stops_no_write() -> None:
    """Sessions fill two thirds of the records' share. While n3 is away, others replace all of them."""
    old, new = keys_of("old", 7500), keys_of("new", 7500)
    with one_shard(options={"max_memory": "32MiB", "copy_rate": "4MiB"}) as cluster:
        wait_settled(cluster)
        write_all(cluster, "n1", old, SESSION)
        cluster.stop("n3")
        write_all(cluster, "n1", old, None)
        write_all(cluster, "n1", new, SESSION)
        # A restart removes the tombstones, as a minute would.
        cluster.stop("n2")
        cluster.stop("n1")
        cluster.start("n1", "n2")
        assert read_all(cluster, "n1", new[:1]) == [SESSION]
        wait_for_members(cluster, "n1", ["n1", "n2"])
        cluster.start("n3")
        with Connection(cluster, "n1") as connection:
            for number in itertools.count():
                connection.call(kv.SetRequest(key=b"login-%d" % (number % 1000), value=bytes(number // 1000)))
                if number % 20 == 0 and "n3" in members_at(cluster, "n1"):
                    break
        assert "the old records were discarded" in cluster.nodes["n3"].process.errors
        assert read_all(cluster, "n3", old + new) == [None] * len(old) + [SESSION] * len(new)


@pytest.mark.parametrize("keeps_running", [False, True])
def test_a_disk_that_was_catching_up_recovers_the_shard(keeps_running: bool) -> None:
    """Only n1 and n2 have the writes. n2 restarts, and n1 loses its disk while n2 catches up."""
    keys = keys_of("key", 300)
    with one_shard() as cluster:
        wait_settled(cluster)
        cluster.stop("n3")
        write_all(cluster, "n1", keys, SESSION)
        # n1 executes a write that it cannot commit. At this rate n2 needs minutes to copy it.
        cluster.send(signal.SIGSTOP, "n2")
        assert not attempt(cluster, "n1", kv.SetRequest(key=b"in doubt", value=bytes(200_000)), 1)
        cluster.kill("n2")
        cluster.nodes["n2"].options["copy_rate"] = "1KiB"
        cluster.start("n2")
        eventually("n2 copies", lambda: cluster.nodes["n2"].metric("copy_received_bytes_total") > 0)
        # n2 flushes twice a second.
        time.sleep(1.5)
        cluster.kill("n1")
        shutil.rmtree(cluster.nodes["n1"].data)
        if not keeps_running:
            cluster.kill("n2")
            cluster.start("n2")
        cluster.start("n1", "n3")
        cluster.wait_ready(90)
        assert "loaded the copy from before the catch-up" in cluster.nodes["n2"].process.errors
        assert read_all(cluster, "n3", keys) == [SESSION] * len(keys)
        assert cluster.problems("records_lost") + cluster.problems("copy_set_aside") == []


@pytest.mark.waits
def test_a_disk_that_returns_after_a_rollback_gives_its_writes_back() -> None:
    """n3 is in maintenance when the power fails. n1 returns with a snapshot, and an operator gives n2 up."""
    keys = keys_of("order", 300)
    with one_shard() as cluster:
        wait_settled(cluster)
        write_all(cluster, "n1", [b"untouched", b"lock", *keys[:100]], b"open")
        cluster.stop("n3")
        wait_for_members(cluster, "n1", ["n1", "n2"])
        time.sleep(2)
        data, snapshot = cluster.nodes["n1"].data, cluster.folder / "snapshot"
        call("cp", "-r", "--sparse=always", data, snapshot)
        write_all(cluster, "n1", keys, b"paid")
        write_all(cluster, "n1", [b"lock"], None)
        # A commit mark reaches the disk within a second.
        time.sleep(3)
        cluster.kill("n1", "n2")
        shutil.rmtree(data)
        snapshot.rename(data)
        cluster.start("n1", "n3")
        eventually("the shard waits for n2", lambda: cluster.problems("shards_await_absent"))
        cluster.run("recover", "--without", "n2", "--yes")
        # Either node may learn the view first, and one that still counts a single member refuses writes.
        both = ["n1", "n3"]
        eventually("the shard resumes", lambda: all(sorted(members_at(cluster, name)) == both for name in both), 90)
        write_all(cluster, "n1", [b"untouched"], b"newer")
        cluster.start("n2")
        (loss,) = eventually("status reports the loss", lambda: cluster.problems("records_lost"), 60)
        assert loss["severity"] == "critical" and "restore them" in loss["remedy"]
        (notice,) = eventually("status names the saved writes", lambda: cluster.problems("copy_set_aside"), 60)
        pattern = re.search(r"shardkv restore --if-older \S*/(set-aside\S+)", notice["remedy"])
        assert pattern, notice
        saved = list(cluster.nodes["n2"].data.glob(pattern[1]))
        cluster.run("restore", "--if-older", "--yes", *saved)
        assert read_all(cluster, "n1", [b"untouched", b"lock", *keys]) == [b"newer", None] + [b"paid"] * len(keys)
        write_all(cluster, "n1", [b"lock"], b"taken again")
        overwriting = cluster.launch("restore", "--yes", *saved)
        assert overwriting.finish() == 0 and read_all(cluster, "n1", [b"lock"]) == [b"taken again"]
        assert "only a restore with --if-older applies" in overwriting.errors
        for folder in saved:
            shutil.rmtree(folder)
        cluster.run("recover", "--acknowledge", "--yes")
        cluster.wait_ready(60)
