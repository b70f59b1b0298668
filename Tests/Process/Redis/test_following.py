"""Continuous backups, and the procedures of docs/guides/backup-and-restore.md. With -s the tests print the output."""

from __future__ import annotations

import json
import os
import re
import shutil
import signal
import time
from collections.abc import Iterator
from datetime import UTC, datetime
from pathlib import Path

import pytest
import redis
from harness import Cluster, HarnessError, Process, SimulatedDisk, call, eventually
from imports import contents
from servers import connect
from worker import Worker


def one_node(shards: int = 4, start: bool = True) -> Cluster:
    return Cluster(1, redis=True, etcd_members=0, policy={"shards": shards, "replicas": 1}, start=start)


@pytest.fixture
def site() -> Iterator[Cluster]:
    with one_node() as started:
        yield started


def token_options(cluster: Cluster, name: str, permissions: str) -> list[object]:
    assert cluster.credentials
    (file := cluster.folder / f"{name}.token").write_text(cluster.credentials.add_token(name, permissions))
    eventually("the token works", lambda: cluster.run("status", "--token-file", file))
    return ["--token-file", file]


class Follower:
    """`shardkv backup --follow`, with the weakest token."""

    def __init__(self, cluster: Cluster, folder: Path, *options: object) -> None:
        self.cluster, self.folder = cluster, folder
        self.options = [*token_options(cluster, "follower", "backup"), *options]
        self.process = self._start()
        eventually("a full backup", self.full_backups)

    def _start(self) -> Process:
        words = ["backup", self.folder, "--follow", "--url", self.cluster.url, *self.options]
        return self.cluster.enter_context(Process(self.cluster.program, *words, environment=self.cluster.environment))

    def full_backups(self) -> list[Path]:
        return sorted(self.folder.glob("2*Z"))

    def rounds(self) -> list[Path]:
        return sorted(self.folder.glob("*.round"))

    def take_round(self) -> str:
        """Kills the command. The next one goes on from the files at once. Returns a time after its first round."""
        self.process.kill()
        before = self.rounds()[-1:]
        self.process = self._start()
        eventually("a round", lambda: self.rounds()[-1:] != before)
        time.sleep(0.05)
        return datetime.now(UTC).isoformat()


def monitored(cluster: Cluster) -> int:
    return cluster.status().get("last_backup_at_ms") or 0


def show(cluster: Cluster, *words: object) -> str:
    running = cluster.launch(*words)
    assert running.finish() == 0, running.errors
    print("$ shardkv", *words, "\n" + running.errors + running.output)
    return running.errors + running.output


def test_a_flush_a_bad_deploy_and_the_loss_of_the_site(site: Cluster, tmp_path: Path) -> None:
    folder, offsite, client = tmp_path / "backups", tmp_path / "offsite", connect(site)
    offsite.mkdir()
    client.mset({f"session:{number}": "old" for number in range(500)})
    client.hset("large", mapping={str(number): "x" * 100 for number in range(300)})
    follower = Follower(site, folder, "--every", "1000d", "--copy", f'cp -r "$BACKUP" {offsite}')
    client.mset({f"quota:{number}": 5 for number in range(200)} | {"session:1": "changed"})
    client.hdel("large", "7")
    client.delete("session:2")
    client.set("session:3", "brief", px=1)
    expected = contents(client)
    follower.take_round()

    client.flushdb()
    client.set("session:4", "new")
    follower.take_round()
    print(report := call(site.program, "log", "check", folder))
    (before_flush,) = re.findall(r"deleted right after (\S+)", report)
    with Worker(client):
        output = show(site, "restore", folder, "--at", before_flush, "--database", 0, "--if-older", "--yes")
    assert 'newer: "session:4" of database 0' in output and "1 newer keys kept" in output
    found = {key: value for key, value in contents(client).items() if not key.startswith((b"w:", b"{w}"))}
    assert found == expected | {b"session:4": (b"string", b"new", 0)}

    client.delete(*client.keys("w:*"), *client.keys("{w}*"))
    before_deploy = follower.take_round()
    client.mset({f"quota:{number}": 0 for number in range(200)})
    follower.take_round()
    undo = ("restore", folder, "--at", before_deploy, "--database", 0, "--prefix", "quota:")
    with Worker(client):
        with pytest.raises(HarnessError, match=r"nothing was changed.*newer values are overwritten"):
            site.run(*undo)
        show(site, *undo, "--dry-run")
        show(site, *undo, "--yes")
    assert set(client.mget(client.keys("quota:*"))) == {b"5"}

    client.delete("w:lock")
    expected, written_at = contents(client), time.time()
    # This round comes by itself, and the next process reports it.
    count = len(follower.rounds())
    eventually("a round is copied", lambda: len(list(offsite.glob("*.round"))) > count)
    eventually(
        "status has it",
        lambda: follower.take_round() and site.status()["last_backup_at_ms"] > written_at * 1000,
        pause=1,
    )
    assert "restorable up to" in show(site, "status")
    eventually("all is copied", lambda: (offsite / follower.rounds()[-1].name).exists())
    site.kill()
    with one_node(shards=7) as successor:
        show(successor, "restore", offsite)
        assert contents(connect(successor)) == expected


def test_a_flush_that_begins_just_before_a_round_is_undone(site: Cluster, tmp_path: Path) -> None:
    client, keys = connect(site), [str(number) for number in range(500)]
    client.mset(dict.fromkeys(keys, 1))
    follower = Follower(site, tmp_path, "--every", "1000d")
    for page in (keys[:90], keys[90:], ["absent"]):
        client.delete(*page)
        follower.take_round()
    for moment in re.findall(r"(?:right after|also restore) (\S+)", call(site.program, "log", "check", tmp_path)):
        site.run("restore", tmp_path, "--at", moment, "--if-older", "--yes")
    assert client.dbsize() == len(keys)


def test_missing_and_damaged_files_are_named(site: Cluster, tmp_path: Path) -> None:
    client, follower = connect(site), Follower(site, tmp_path, "--every", "1000d")
    times = []
    for number in range(3):
        client.set("key", str(number) * 1000)
        times.append(follower.take_round())
    follower.process.kill()

    def exported(*options: object) -> str:
        return str(json.loads(call(site.program, "export", tmp_path, *options))["value"][0])

    assert [exported("--at", each) for each in times] == ["0", "1", "2"]
    (file,) = (each for each in follower.rounds() if b"1" * 1000 in each.read_bytes())
    whole = file.read_bytes()
    limit = datetime.fromisoformat(times[0]).timestamp() * 1000
    for damaged in (whole.replace(b"1" * 1000, b"7" * 1000), whole[:-8], None):
        file.write_bytes(damaged) if damaged else file.unlink()
        for command in (["export"], ["log", "check"]):
            with pytest.raises(HarnessError, match=file.name):
                call(site.program, *command, tmp_path)
        assert exported("--allow-damage") == exported("--at", times[0]) == "0"
        follower.take_round()
        eventually("the monitored time falls", lambda: 0 < monitored(site) < limit, 30)
        file.write_bytes(whole)
        follower.take_round()
        eventually("the monitored time rises", lambda: monitored(site) > limit, 30)
        follower.process.kill()


def test_the_monitored_time_notices_damage_to_a_verified_backup(site: Cluster, tmp_path: Path) -> None:
    connect(site).set("key", "1" * 1000)
    follower = Follower(site, tmp_path, "--every", "1000d")
    eventually("status has the backup", lambda: monitored(site))
    (file,) = (each for each in follower.full_backups()[0].iterdir() if b"1" * 1000 in each.read_bytes())
    file.write_bytes(file.read_bytes().replace(b"1" * 1000, b"7" * 1000))
    eventually("status complains", lambda: site.problems("backups_behind"), 90, pause=2)
    assert file.name in follower.process.errors


def test_files_that_a_wrong_clock_has_dated_ahead_hide_nothing(tmp_path: Path) -> None:
    folder, offsite = tmp_path / "backups", tmp_path / "offsite"
    offsite.mkdir()
    with one_node(start=False) as site:
        machine = SimulatedDisk(site.nodes["n1"])
        machine.set_clock_offset(86400)
        site.start()
        site.wait_ready()
        follower = Follower(site, folder, "--every", "1000d", "--copy", f'cp -r "$BACKUP" {offsite}')
        follower.take_round()
        eventually("status has the backup", lambda: monitored(site))
        follower.process.kill()
        machine.set_clock_offset(0)
        site.stop("n1")
        site.start()
        site.wait_ready()
        site.run("redis", "shard", 0)  # This ends the first chain.
        connect(site).set("key", 1)
        follower.take_round()
        eventually("the next full backup is copied", lambda: len(list(offsite.glob("2*Z"))) == 2, 30)
        eventually("the monitored time is right", lambda: 0 < monitored(site) < time.time() * 1000, 30)
        assert json.loads(call(site.program, "export", folder))["key"] == "key"


def test_the_service_follows_shards_to_a_new_node(tmp_path: Path) -> None:
    """The old node refuses no request before it is gone, so nothing tells the service of a newer map."""
    with Cluster(1, shard_map=[["n1"]], etcd_members=0) as site:
        follower = Follower(site, tmp_path / "backups", "--every", "1000d")
        site.add_node("n2")
        site.write_map([["n1"]])
        site.start("n2")
        count = len(follower.rounds())
        eventually("two more rounds", lambda: len(follower.rounds()) > count + 1)
        follower.process.send(signal.SIGSTOP)
        site.write_map([["n2"]])
        eventually("the shard has moved", lambda: site.status()["shards"][0]["members"] == ["n2"], pause=0.5)
        site.stop("n1")
        site.run("set", "later", "1")
        follower.process.send(signal.SIGCONT)
        eventually("it is saved", lambda: "later" in call(site.program, "export", follower.folder), 60, pause=2)


def test_the_service_ends_when_its_folder_is_replaced(site: Cluster, tmp_path: Path) -> None:
    """As when a volume is mounted there. The next process uses the new folder."""
    follower = Follower(site, tmp_path / "backups")
    follower.folder.rename(tmp_path / "hidden")
    shutil.copytree(tmp_path / "hidden", follower.folder, ignore=shutil.ignore_patterns("*unfinished*"))
    assert follower.process.finish(30) == 2
    assert "was replaced" in follower.process.errors


def test_a_large_round_leaves_room_on_the_volume(site: Cluster, tmp_path: Path) -> None:
    folder, volume = tmp_path / "backups", tmp_path / "volume"
    Follower(site, folder, "--every", "1000d").process.kill()
    for number in range(19):
        connect(site).set(str(number), "x" * (1 << 19))
    volume.mkdir()
    script = f'mount -t tmpfs -o size=10m none {volume} && cp -r {folder}/2* {volume} && exec "$@"'
    words = [site.program, "backup", volume, "--follow", "--every", "1000d", "--url", site.url]
    with Process("unshare", "--mount", "sh", "-c", script, "sh", *words, environment=site.environment) as cramped:
        eventually("it complains", lambda: "warning" in cramped.errors or not cramped.is_running)
        if cramped.errors.startswith(("unshare:", "mount:")):
            pytest.skip(cramped.errors)
        assert shutil.disk_usage(f"/proc/{cramped.id}/root{volume}").free >= 1 << 20


def test_a_failing_copy_shows_and_old_backups_go_only_after_a_new_one(site: Cluster, tmp_path: Path) -> None:
    folder, offsite = tmp_path / "backups", tmp_path / "offsite"
    follower = Follower(site, folder, "--every", "10s", "--keep", 1, "--copy", f'cp -r "$BACKUP" {offsite}/.')
    first = [follower.full_backups()[0], follower.rounds()[0]]
    eventually("status complains", lambda: site.problems("backups_behind"), pause=0.5)
    site.run("backup", tmp_path / "by hand")
    assert site.problems("backups_behind")
    offsite.mkdir()
    eventually("status is content", lambda: not site.problems("backups_behind"), pause=0.5)
    eventually("old files go", lambda: not any(each.exists() for each in first))
    follower.process.kill()

    # A limit on the size of files stands for a full volume.
    kept = follower.full_backups()
    words = ["backup", folder, "--follow", "--every", "10s", "--keep", 1, "--url", site.url]
    with Process("prlimit", "--fsize=100000", site.program, *words, environment=site.environment) as cramped:
        eventually("a full backup fails", lambda: "can't write a backup" in cramped.errors)
    assert follower.full_backups() == kept
    call(site.program, "log", "check", folder)
    site.run("settings", "--backups-ended")
    assert "last backup:" in site.run("status")


def test_a_shard_that_answers_late_leaves_no_gap_in_a_new_series(tmp_path: Path) -> None:
    with Cluster(2, redis=True, etcd_members=0, policy={"shards": 4, "replicas": 1}) as cluster:
        options = token_options(cluster, "follower", "backup")
        cluster.kill("n2")
        service = cluster.launch("backup", tmp_path, "--follow", "--every", "1000d", *options)
        eventually("a round without n2", lambda: "will be retried" in service.errors)
        cluster.start("n2")
        eventually("a full backup", lambda: list(tmp_path.glob("2*Z")))
        for number in range(24):
            cluster.run("set", f"key:{number}", "new")
        known = set(tmp_path.glob("*.round"))
        eventually("two more rounds", lambda: len(set(tmp_path.glob("*.round")) - known) >= 2)
        service.kill()
        assert len(call(cluster.program, "export", tmp_path).splitlines()) == 24


def test_restarts_leave_no_gap_and_sharding_does(own: Cluster, tmp_path: Path) -> None:
    follower = Follower(own, tmp_path, "--every", "1000d")
    connect(own).mset(dict.fromkeys([*own.nodes, "stays"], 1))
    for name, end in zip(own.nodes, (own.kill, own.stop, own.stop), strict=True):
        follower.take_round()
        follower.process.send(signal.SIGSTOP)
        connect(own).delete(name)
        end(name)
        own.start(name)
        own.wait_ready()
    follower.take_round()
    assert json.loads(call(own.program, "export", tmp_path))["key"] == "stays"
    own.run("redis", "shard", 0, "--yes")
    follower.take_round()
    with pytest.raises(HarnessError, match="have a gap"):
        call(own.program, "export", tmp_path)
    assert json.loads(call(own.program, "export", tmp_path, "--allow-damage"))["key"] == "stays"


@pytest.mark.core
def test_the_advised_restore_keeps_the_newest_value(own: Cluster) -> None:
    """Only n2 has "paid", and returns after the shards have gone on from the older copy of n3."""
    keys = [f"payment:{number}" for number in range(300)]

    def write(chosen: list[str], large: list[str], value: str) -> bool:
        transaction = connect(own).pipeline().mset(dict.fromkeys(chosen, value))
        for name in large:
            transaction.hset(name, mapping={key * 5: value for key in keys})
        try:
            return bool(transaction.execute())
        except redis.RedisError:
            return False

    eventually("pending", lambda: write(keys, ["first", "second"], "pending"))
    own.stop("n3")
    eventually("paid", lambda: write(keys, ["first", "second"], "paid"))
    own.kill("n1", "n2")
    shutil.rmtree(own.nodes["n1"].data)
    own.start("n1", "n3")

    def recover() -> bool:
        own.launch("recover", "--without", "n2", "--yes").finish()
        own.launch("recover", "--without-disks", "--yes").finish()
        return write(keys[:100], ["first"], "refunded")

    eventually("the shard resumes", recover, pause=1)
    own.start("n2")
    own.wait_ready()
    advice = eventually("advice", lambda: re.search(r"shardkv restore (--\S+) /(\S+)", str(own.problems())))
    assert "101 newer keys kept" in show(own, "restore", advice[1], *Path("/").glob(advice[2]), "--yes")
    client = connect(own)
    assert client.mget(keys) == [b"refunded"] * 100 + [b"paid"] * 200
    assert (set(client.hvals("first")), set(client.hvals("second"))) == ({b"refunded"}, {b"paid"})


def test_a_restore_does_not_take_its_own_unanswered_writes_for_newer_ones(site: Cluster, tmp_path: Path) -> None:
    client = connect(site)
    for part in range(10):
        client.mset({f"{part}:{number}": number for number in range(1000)})
    site.run("backup", tmp_path)
    client.flushdb()
    running = site.launch("restore", tmp_path, "--if-older", "--yes", "--timeout", "1s")
    eventually("it writes", client.dbsize, pause=0.001)
    site.send(signal.SIGSTOP, "n1")
    time.sleep(4)
    site.send(signal.SIGCONT, "n1")
    assert running.finish() == 0, running.errors
    assert running.output == "10000 records restored, 0 newer keys kept\n"


def test_only_an_administrator_ends_the_protection_against_flushes(site: Cluster) -> None:
    cache, sessions = connect(site), connect(site, db=3)
    for client in (cache, sessions):
        client.set("key", 1)
    assert site.run("redis", "protect", 3) == "protected databases: 3\n"
    with pytest.raises(HarnessError, match="PERMISSION_DENIED"):
        site.run("redis", "protect", 3, "--off", *token_options(site, "weak", "read,write,backup"))
    for flush in (sessions.flushdb, cache.flushall):
        with pytest.raises(redis.ResponseError, match="database 3 is protected"):
            flush()
    assert cache.dbsize() == sessions.dbsize() == 1
    assert cache.flushdb()
    site.run("redis", "protect", 3, "--off")
    assert sessions.flushdb()


@pytest.mark.upgrade
@pytest.mark.skipif("SHARDKV_OLDER_BINARY" not in os.environ, reason="SHARDKV_OLDER_BINARY must name the last release")
def test_the_last_release_restores_a_backup_of_a_mixed_cluster(site: Cluster, tmp_path: Path) -> None:
    older = Path(os.environ["SHARDKV_OLDER_BINARY"])
    with Cluster(redis=True, etcd_members=0, policy={"shards": 4}, program=older) as mixed:
        mixed.stop("n1")
        mixed.program = site.program
        mixed.nodes["n1"].program = [site.program]
        mixed.start("n1")
        mixed.wait_ready()
        connect(mixed).set("key", 1)
        follower = Follower(mixed, tmp_path)
        eventually("status has the backup", lambda: mixed.status()["last_backup_at_ms"])
        eventually("there is an incremental backup", follower.rounds)
        connect(mixed).flushdb()
        mixed.program = older
        mixed.run("restore", follower.full_backups()[0])
        assert connect(mixed).get("key") == b"1"
