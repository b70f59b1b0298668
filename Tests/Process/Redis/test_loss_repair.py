"""A repair changes only what a loss has changed (docs/guides/backup-and-restore.md#repair), in any order of steps."""

from __future__ import annotations

import json
import os
import shutil
import signal
import time
from collections.abc import Iterator
from pathlib import Path

import pytest
import redis
from harness import Cluster, HarnessError, SimulatedDisk, call, eventually
from servers import connect
from test_following import Follower, monitored, one_node, show, token_options
from test_restore import LARGE_HASH, accept_loss, named

OLDER_BINARY = os.environ.get("SHARDKV_OLDER_BINARY")


@pytest.fixture
def site() -> Iterator[Cluster]:
    with one_node() as started:
        yield started


def take_snapshot(site: Cluster) -> None:
    """Copies the only node's disk. The restart leaves a gap in the incremental backups."""
    site.stop("n1")
    shutil.rmtree(site.folder / "snapshot", ignore_errors=True)
    shutil.copytree(site.nodes["n1"].data, site.folder / "snapshot")
    site.start()
    site.wait_ready()


def roll_back(site: Cluster) -> None:
    site.stop("n1")
    shutil.rmtree(site.nodes["n1"].data)
    shutil.copytree(site.folder / "snapshot", site.nodes["n1"].data)
    site.start()
    accept_loss(site)


def repair(site: Cluster, source: Path, *options: object, code: int = 0) -> str:
    command = site.launch("restore", source, "--if-older", "--yes", *options)
    assert command.finish() == code, command.errors
    return command.errors + command.output


def lose_two_disks(cluster: Cluster) -> None:
    cluster.kill("n1", "n2")
    for name in ("n1", "n2"):
        shutil.rmtree(cluster.nodes[name].data)
    cluster.start()
    accept_loss(cluster)


def test_only_lost_changes_return_after_an_acknowledgment_and_a_gap(own: Cluster, tmp_path: Path) -> None:
    client = connect(own)
    client.mset(dict.fromkeys(["ended", "ended in the range", "changed and ended", "rewritten"], "old"))
    client.hset("large", mapping=LARGE_HASH)
    follower = Follower(own, tmp_path, "--every", "1000d")
    eventually("status has the backup", lambda: monitored(own))
    follower.process.kill()
    client.hset("large", "1", "in the gap")
    own.kill()
    own.start()
    own.wait_ready()
    follower.take_round()
    client = connect(own)
    client.set("renewed", "session", px=10_000)
    follower.take_round()
    own.stop("n3")
    eventually("a write without n3", lambda: client.expire("renewed", 3600))
    client.mset(dict.fromkeys(["payment", "changed and ended", "rewritten"], "lost"))
    client.hset("large", "2", "lost")
    client.delete("ended in the range")
    large = client.hgetall("large")
    follower.take_round()
    follower.process.kill()
    lose_two_disks(own)
    client = connect(own)
    eventually("the old lifetime ends", lambda: not client.exists("renewed"))
    client.delete("ended", "changed and ended")
    client.set("rewritten", "later")
    assert "you can still restore" in show(own, "recover", "--acknowledge", "--yes")
    own.run("backup", tmp_path, "--keep", 8)

    output = repair(own, tmp_path)
    assert "the last backed-up change in the lost range was made before 20" in output
    assert set(client.keys()) == {b"payment", b"rewritten", b"renewed", b"large"}
    assert client.mget("payment", "rewritten", "renewed") == [b"lost", b"later", b"session"]
    assert client.hgetall("large") == large
    assert named(output, "recreated") == {b"payment", b"renewed"}
    assert named(output, "newer") == {b"rewritten", b"changed and ended"}


def test_a_time_restores_what_an_unnoticed_rollback_has_lost(site: Cluster, tmp_path: Path) -> None:
    """The registry has recorded nothing since the snapshot, and no other disk has the later writes."""
    client, data = connect(site), site.nodes["n1"].data
    client.mset(dict.fromkeys(["ended", "changed", "rewritten"], "old"))
    follower = Follower(site, tmp_path, "--every", "1000d")
    site.send(signal.SIGSTOP, "n1")
    call("cp", "-r", "--sparse=always", data, site.folder / "snapshot")
    site.send(signal.SIGCONT, "n1")
    client.mset(dict.fromkeys(["payment", "changed", "rewritten"], "lost"))
    client.delete("ended")
    before_rollback = follower.take_round()
    follower.process.kill()
    site.kill()
    shutil.rmtree(data)
    (site.folder / "snapshot").rename(data)
    site.start()
    site.wait_ready()
    client = connect(site)
    client.set("rewritten", "later")
    site.run("backup", tmp_path, "--keep", 8)
    assert named(repair(site, tmp_path, "--at", before_rollback), "newer") == {b"rewritten"}
    assert client.mget("ended", "payment", "changed", "rewritten") == [None, b"lost", b"lost", b"later"]


def test_a_hole_stops_the_repair_until_the_operator_accepts_it(site: Cluster, tmp_path: Path) -> None:
    take_snapshot(site)
    follower = Follower(site, tmp_path / "series", "--every", "1000d")
    for key in ("first", "second", "third"):
        connect(site).set(key, 1)
        follower.take_round()
    follower.process.kill()
    shutil.copytree(follower.folder, damaged := tmp_path / "damaged")
    (damaged / follower.rounds()[-2].name).unlink()
    roll_back(site)
    assert "have a hole in the lost range" in repair(site, damaged, code=2)
    assert connect(site).dbsize() == 0
    assert named(repair(site, damaged, "--allow-damage", "--dry-run"), "would recreate") == {b"first", b"third"}
    repair(site, follower.folder)
    assert connect(site).dbsize() == 3


def test_backups_that_end_before_the_loss_restore_nothing(site: Cluster, tmp_path: Path) -> None:
    connect(site).set("ended", 1)
    site.run("backup", tmp_path / "early")
    take_snapshot(site)
    connect(site).set("payment", 1)
    site.run("backup", tmp_path / "late")
    roll_back(site)
    connect(site).delete("ended")
    assert "end before the lost range" in repair(site, tmp_path / "early", code=2)
    assert connect(site).dbsize() == 0
    assert "is no backup of this cluster" in repair(site, tmp_path / "late", site.folder / "snapshot", code=2)
    repair(site, tmp_path / "early", tmp_path / "late")
    assert connect(site).keys() == [b"payment"]


def test_later_backups_continue_a_repair_and_ended_sessions_stay_ended(site: Cluster, tmp_path: Path) -> None:
    connect(site).set("session", 1, ex=3600)
    take_snapshot(site)
    client = connect(site)
    client.expire("session", 7200)
    client.set("lock", "old holder", ex=3600)
    client.mset({"balance": 1, "restored and ended": 1})
    follower = Follower(site, tmp_path, "--every", "1000d")
    client.mset({"balance": 2, "payment": 1})
    follower.take_round()
    follower.process.kill()
    roll_back(site)
    client = connect(site)
    client.set("lock", "new holder", nx=True, ex=30)
    assert client.delete("session", "lock") == 2
    assert named(repair(site, follower.full_backups()[0]), "newer") == {b"session", b"lock"}
    assert client.delete("restored and ended") == 1
    output = repair(site, tmp_path)
    assert named(output, "recreated") == {b"payment"} and b"balance" in named(output, "newer")
    assert set(client.keys()) == {b"balance", b"payment"}
    assert "already repaired" in repair(site, tmp_path)


def test_a_database_that_was_sharded_in_a_gap_is_repaired(site: Cluster, tmp_path: Path) -> None:
    connect(site, db=1).mset({"ended": 1, "balance": 1})
    follower = Follower(site, tmp_path, "--every", "1000d")
    follower.process.kill()
    site.run("redis", "shard", 1, "--yes")
    site.stop("n1")
    site.start()
    site.wait_ready()
    follower.take_round()
    follower.take_round()
    site.send(signal.SIGSTOP, "n1")
    shutil.copytree(site.nodes["n1"].data, site.folder / "snapshot")
    site.send(signal.SIGCONT, "n1")
    client = connect(site, db=1)
    lost = {b"balance": b"2"} | {b"payment:%d" % number: b"1" for number in range(20)}
    for key, value in lost.items():
        client.set(key, value)
    client.delete("ended")
    follower.take_round()
    follower.process.kill()
    site.stop("n1")
    site.start()
    site.wait_ready()
    roll_back(site)
    repair(site, tmp_path)
    client = connect(site, db=1)
    assert {key: client.get(key) for key in client.scan_iter()} == lost


def test_a_disk_with_lost_writes_adds_them_until_they_are_repaired(site: Cluster, tmp_path: Path) -> None:
    def copy_disk(name: str) -> Path:
        site.stop("n1")
        shutil.copytree(site.nodes["n1"].data, tmp_path / name)
        site.start()
        site.launch("status", "--wait-ready", 10).finish()
        return tmp_path / name

    def exported(*sources: Path) -> set[str]:
        return {json.loads(line)["key"] for line in call(site.program, "export", *sources).splitlines()}

    connect(site, db=1).set("kept", 1)
    take_snapshot(site)
    site.run("redis", "shard", 1, "--yes")
    connect(site, db=1).set("payment", 1)
    old = copy_disk("old")
    site.run("backup", tmp_path / "backup")
    roll_back(site)
    site.run("recover", "--acknowledge", "--yes")
    assert exported(old, copy_disk("resumed")) == {"kept", "payment"}
    repair(site, tmp_path / "backup")
    assert connect(site, db=1).delete("payment") == 1
    assert exported(old, copy_disk("repaired")) == {"kept"}


def test_one_repair_covers_two_losses(site: Cluster, tmp_path: Path) -> None:
    connect(site).mset({"ended first": 1, "ended second": 1})
    for loss in ("first", "second"):
        take_snapshot(site)
        connect(site).set(loss, 1)
        connect(site).delete(f"ended {loss}")
        site.run("backup", tmp_path, "--keep", 1)
        roll_back(site)
    site.run("backup", tmp_path, "--keep", 1)
    repair(site, tmp_path)
    assert set(connect(site).keys()) == {b"first", b"second"}


def test_versions_that_a_wrong_clock_has_repeated_are_refused(tmp_path: Path) -> None:
    """The registry and the disk return to a snapshot, from before views that the clock is now behind."""
    with one_node(start=False) as site:
        machine = SimulatedDisk(site.nodes["n1"])
        site.start()
        site.wait_ready()
        registry = Path(str(site.nodes["n1"].options["registry"]))
        site.stop("n1")
        for place in (registry, site.nodes["n1"].data):
            shutil.copytree(place, tmp_path / f"old-{place.name}")
        machine.set_clock_offset(3600)
        site.start()
        site.wait_ready()
        connect(site).set("payment", 1)
        site.run("backup", tmp_path / "backup")
        site.stop("n1")
        for place in (registry, site.nodes["n1"].data):
            shutil.rmtree(place)
            shutil.copytree(tmp_path / f"old-{place.name}", place)
        shutil.rmtree(site.nodes["n1"].data)
        machine.set_clock_offset(0)
        site.start()
        accept_loss(site)
        connect(site).set("later", 1)
        assert "clocks were wrong" in repair(site, tmp_path / "backup", code=2)
        site.run("recover", "--acknowledge", "--yes")
        # This restore raises the cluster's versions above those of the backup.
        site.run("restore", tmp_path / "backup", "--if-absent", "--yes")
        assert "clocks were wrong" in repair(site, tmp_path / "backup", code=2)
        assert set(connect(site).keys()) == {b"payment", b"later"}


def test_of_several_sources_the_most_advanced_copy_counts(own: Cluster, site: Cluster, tmp_path: Path) -> None:
    connect(own).mset({"ended": 1, "kept": 1})
    own.run("redis", "protect", 0)
    own.run("backup", tmp_path / "monday")
    own.stop("n3")
    eventually("a delete without n3", lambda: connect(own).delete("ended") or not connect(own).exists("ended"))
    own.run("backup", tmp_path / "tuesday")
    own.run("backup", tmp_path / "stale", "--stale")
    own.stop("n1")

    def restored(*sources: Path) -> tuple[set[bytes], str]:
        site.run("redis", "protect", 0, "--off")
        connect(site).flushdb()
        output = show(site, "restore", *sources)
        return set(connect(site).keys()), output

    for sources in ((tmp_path / "tuesday", tmp_path / "monday"), (own.nodes["n3"].data, tmp_path / "tuesday")):
        keys, output = restored(*sources)
        assert keys == {b"kept"} and "merged by key" not in output
    keys, output = restored(own.nodes["n3"].data, own.nodes["n1"].data)
    assert keys == {b"kept"} and "runs shardkv redis protect 0" in output
    assert "stale, so their records are merged by key" in restored(tmp_path / "monday", tmp_path / "stale")[1]


def test_an_empty_database_gets_its_layout_limit_and_protection(site: Cluster, tmp_path: Path) -> None:
    site.run("redis", "shard", 1)
    site.run("redis", "limit", 1, "2MiB")
    site.run("redis", "slack", 1, "1m")
    for database in (1, 2):
        connect(site, db=database).set("key", 1)
    with connect(site).pubsub() as subscriber:
        subscriber.subscribe("news")
        connect(site).publish("news", "a secret message")
        follower = Follower(site, tmp_path, "--every", "1000d")
    assert not any(b"a secret message" in file.read_bytes() for file in follower.full_backups()[0].iterdir())
    for database in (1, 2):
        site.run("redis", "protect", database)
    follower.take_round()
    follower.process.kill()
    with one_node() as new:
        connect(new, db=2).set("own", 1)
        output = show(new, "restore", tmp_path, "--yes")
        assert "to use those of the backup, run shardkv redis protect 2" in output
        assert json.loads(new.run("redis", "limit", 1, "--json"))["databases"][0]["limit_bytes"] == 2 << 20
        assert json.loads(new.run("redis", "slack", "--json"))["databases"] == [{"database": 1, "slack_ms": 60_000}]
        assert new.run("get", "{db1}!layout").strip() == "sharded"
        with pytest.raises(redis.ResponseError, match="protected"):
            connect(new, db=1).flushdb()
        assert connect(new, db=2).flushdb()
        weak = show(new, "restore", tmp_path, "--database", 2, "--yes", *token_options(new, "weak", "write"))
        assert "with the permission administer, run shardkv redis protect 2" in weak
        assert connect(new, db=2).get("key") == b"1"


def test_a_mistake_is_found_among_locks_and_undone_with_both_values_shown(site: Cluster, tmp_path: Path) -> None:
    client = connect(site)
    client.mset({f"session:{number}": "old" for number in range(60)})
    client.hset("cart", mapping=LARGE_HASH)
    follower = Follower(site, tmp_path, "--every", "1000d")
    for number in range(4):
        locks = [f"lock:{number}:{order}" for order in range(200)]
        client.mset(dict.fromkeys(locks, 1))
        client.delete(*locks)
        if number == 2:
            client.delete(*(f"session:{user}" for user in range(30)))
        follower.take_round()
    (line,) = (line for line in call(site.program, "log", "check", tmp_path).splitlines() if "were deleted" in line)
    client.set("session:1", "new\x1b")
    client.hset("cart", "7", "changed")
    output = show(site, "restore", tmp_path, "--at", line.split()[-1], "--if-older", "--list-newer", "--yes")
    assert 'newer: "session:1" of database 0\n  backup: "old"\n  cluster: "new\\x1b"\n' in output
    assert output.count("(hash of 200)") == 2 and "\n    7 changed\n" in output
    assert len(client.keys("session:*")) == 60


@pytest.mark.upgrade
@pytest.mark.skipif(not OLDER_BINARY, reason="SHARDKV_OLDER_BINARY must name the last release")
def test_a_loss_that_the_last_release_has_recorded(site: Cluster, tmp_path: Path) -> None:
    with Cluster(redis=True, etcd_members=0, policy={"shards": 4}, program=Path(str(OLDER_BINARY))) as old:
        old.run("redis", "shard", 1)
        for database in (0, 1):
            for key in ("ended", "ended later"):
                connect(old, db=database).set(key, 1)
        follower = Follower(old, tmp_path, "--every", "1000d")
        old.stop("n3")
        time.sleep(2)
        for database in (0, 1):
            connect(old, db=database).hset("large", mapping=LARGE_HASH)
            connect(old, db=database).delete("ended")
        follower.take_round()
        follower.process.kill()
        lose_two_disks(old)
        old.run("recover", "--acknowledge", "--yes")
        old.program = site.program
        for name, node in old.nodes.items():
            with pytest.raises(HarnessError, match="Finish the upgrade"):
                old.run("restore", tmp_path, "--if-older", "--yes")
            old.stop(name)
            node.program = [site.program]
            old.start(name)
            old.wait_ready()
        for database in (0, 1):
            connect(old, db=database).delete("ended later")
        repair(old, tmp_path)
        for database in (0, 1):
            assert connect(old, db=database).keys() == [b"large"] and connect(old, db=database).hlen("large") == 200
