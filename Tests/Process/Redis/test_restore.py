"""Repairs after a loss, lost deletes, the choice of the backup, and the amount of reading."""

from __future__ import annotations

import json
import os
import random
import re
import shlex
import shutil
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest
import redis
from harness import Cluster, HarnessError, call, eventually
from imports import contents
from servers import connect
from test_following import Follower, monitored, one_node, show, token_options

GUIDE = Path(__file__).parents[3] / "docs/guides/backup-and-restore.md"
LARGE_HASH = {str(number): "x" * 100 for number in range(200)}


def named(output: str, label: str, database: int = 0) -> set[bytes]:
    """The keys that a restore has listed with this label."""
    return {key.encode() for key in re.findall(rf'^(?:{label}): "(.*)" of database {database}$', output, re.M)}


def accept_loss(cluster: Cluster) -> None:
    def has_resumed() -> bool:
        cluster.launch("recover", "--without-disks", "--yes").finish()
        shards = {shard for problem in cluster.problems("records_lost") for shard in problem["shards"]}
        return len(shards) == 4 and cluster.launch("status", "--wait-ready", 1).finish() == 0

    eventually("all shards resume", has_resumed, 120, pause=0.5)


def change_randomly(client: redis.Redis, generator: random.Random, count: int) -> set[bytes]:
    """Writes, renews or deletes `count` of 120 keys, and returns them. Each key always has the same type."""
    numbers = generator.sample(range(120), count)
    for number in numbers:
        key, value, choice = (f"key:{number}", str(generator.random()), generator.random())
        if choice < 0.35:
            client.delete(key)
            continue
        if choice < 0.45:
            pass  # Only the TTL is renewed.
        elif number < 12:
            client.hset(key, mapping={"7": value} if client.exists(key) else LARGE_HASH)
            if choice < 0.8:
                continue
        elif number < 24:
            client.rpush(key, value)
        elif number < 36:
            client.zadd(key, {value: choice})
        elif number < 48:
            client.sadd(key, value)
        else:
            client.set(key, value)
        client.expire(key, 3600 * generator.randint(2, 50))
    return {b"key:%d" % number for number in numbers}


@pytest.mark.parametrize("seed", [1, *(pytest.param(seed, marks=pytest.mark.long) for seed in range(2, 9))])
def test_the_advised_restore_repairs_a_random_history(own: Cluster, tmp_path: Path, seed: int) -> None:
    """n3 misses changes before and after the full backup. Then the other two nodes lose their disks."""
    generator = random.Random(seed)
    own.run("redis", "shard", 1)

    def change(count: int) -> list[set[bytes]]:
        return [change_randomly(connect(own, db=database), generator, count) for database in (0, 1)]

    def state() -> list[dict[bytes, object]]:
        return [contents(connect(own, db=database)) for database in (0, 1)]

    change(120)
    follower = Follower(own, tmp_path / "the site's backups", "--every", "1000d")
    eventually("status has the backup", lambda: monitored(own))
    follower.process.kill()
    own.stop("n3")
    lost = change(50)
    # The series starts again, so no file has tombstones for those changes.
    shutil.rmtree(follower.folder)
    follower.take_round()
    eventually("a new full backup", follower.full_backups)
    for _ in range(generator.randint(1, 3)):
        lost = [earlier | more for earlier, more in zip(lost, change(30), strict=True)]
        follower.take_round()
    backed_up = state()
    own.kill("n1", "n2")
    for name in ("n1", "n2"):
        shutil.rmtree(own.nodes[name].data)
    own.start()
    accept_loss(own)
    touched = change(30)
    follower.take_round()
    follower.process.kill()
    if seed % 2:
        own.run("backup", follower.folder, "--keep", 8)
    damaged = state()

    (advice,) = set(re.findall(r"run shardkv (restore .*) on the host", own.problems("records_lost")[0]["remedy"]))
    status = own.launch("status")
    status.finish()
    assert advice in status.output
    command = shlex.split(advice)
    with pytest.raises(HarnessError, match=r"nothing was changed.*this repair"):
        own.run(*command)
    forecast = show(own, *command, "--dry-run")
    assert state() == damaged
    output = show(own, *command, "--yes")

    for database, restored in enumerate(state()):
        later = {key: value for key, value in damaged[database].items() if key in touched[database]}
        recreated = restored.keys() - damaged[database].keys()
        # A later delete may have found no key, or may look like the expiry of the value that the loss had left.
        gone = touched[database] - later.keys() - recreated
        assert restored == {key: value for key, value in backed_up[database].items() if key not in gone} | later
        assert recreated <= lost[database]
        deleted = damaged[database].keys() - restored.keys()
        assert deleted and deleted == named(output, "deleted", database) == named(forecast, "would delete", database)
        assert named(output, "newer", database) <= touched[database]
        assert recreated == named(output, "recreated", database) == named(forecast, "would recreate", database)
        assert not named(output, "undecided", database)

    assert "are restored" in own.problems("records_lost")[0]["remedy"]
    for database in (0, 1):
        connect(own, db=database).flushdb()
    assert "already repaired" in show(own, *command)
    assert state() == [{}, {}]


@pytest.fixture(scope="module")
def rolled_back() -> Iterator[Cluster]:
    """A node whose disk was rolled back, so that each database has lost the deletes of a:gone and b:gone.

    The backups `good` and `stale` and the data directory `disk` in its folder are from before the rollback.
    Database 4 was sharded only then. Each test changes a database of its own.
    """
    with one_node() as site:
        data = site.nodes["n1"].data
        for database in range(6):
            connect(site, db=database).mset({"a:gone": 1, "b:gone": 1, "stays": 1})
        token_options(site, "weak", "write")
        site.run("set", "native", 1)
        site.run("redis", "shard", 1, "--yes")
        site.stop("n1")
        shutil.copytree(data, site.folder / "snapshot")
        site.start()
        site.wait_ready()
        site.run("redis", "shard", 4, "--yes")
        for database in range(6):
            connect(site, db=database).delete("a:gone", "b:gone")
        site.run("delete", "native")
        site.run("backup", site.folder / "good")
        site.run("backup", site.folder / "stale", "--stale")
        site.stop("n1")
        data.rename(site.folder / "disk")
        (site.folder / "snapshot").rename(data)
        site.start()
        accept_loss(site)
        yield site


def restore(site: Cluster, source: str | Path, *options: object) -> str:
    return show(site, "restore", site.folder / source, "--if-older", "--yes", *options)


def test_only_selected_keys_are_deleted(rolled_back: Cluster) -> None:
    for database in (0, 1):
        assert "1 keys deleted" in restore(rolled_back, "good", "--database", database, "--prefix", "a:")
        assert set(connect(rolled_back, db=database).keys()) == {b"b:gone", b"stays"}
    assert 'deleted: "native"' in restore(rolled_back, "good", "--prefix", "nat")
    with pytest.raises(HarnessError, match="no key matches"):
        rolled_back.run("restore", rolled_back.folder / "good", "--if-older", "--yes", "--prefix", "nat")


def test_absence_from_an_untrusted_backup_deletes_nothing(rolled_back: Cluster, tmp_path: Path) -> None:
    client, gone = connect(rolled_back, db=2), {b"a:gone", b"b:gone"}
    with one_node() as other:
        connect(other, db=2).set("stays", 2)
        other.run("backup", tmp_path / "foreign")
    shutil.copytree(rolled_back.folder / "good", tmp_path / "damaged")
    for file in (tmp_path / "damaged").glob("log-*"):
        file.write_bytes(file.read_bytes().replace(b"{db2}:stays", b"{db2}:wrong"))
    assert named(restore(rolled_back, "stale", "--database", 2), "undecided|newer", 2) == gone
    assert named(restore(rolled_back, tmp_path / "foreign", "--database", 2), "newer", 2) >= gone
    assert "would delete" not in restore(rolled_back, tmp_path / "damaged", "--allow-damage", "--dry-run")
    restore(rolled_back, "good", "--database", 0, "--into", 2)
    assert client.dbsize() == 3
    # A data directory has tombstones, which prove the deletes.
    assert named(restore(rolled_back, "disk", "--database", 2), "deleted", 2) == gone
    assert client.keys() == [b"stays"]


def test_a_protected_database_keeps_and_names_its_keys(rolled_back: Cluster) -> None:
    rolled_back.run("redis", "protect", 3)
    command = ("restore", rolled_back.folder / "disk", "--if-older", "--yes", "--database", 3)
    incomplete = rolled_back.launch(*command, "--token-file", rolled_back.folder / "weak.token")
    assert incomplete.finish() == 2
    output = incomplete.errors
    assert named(output, "protected", 3) == {b"a:gone", b"b:gone"}
    assert connect(rolled_back, db=3).dbsize() == 3
    (advice,) = re.findall(r"run shardkv (.*), repeat this command", output)
    # A repair knows which deletes were lost, so it applies them all the same.
    restore(rolled_back, "good", "--database", 3, "--prefix", "a:", "--token-file", rolled_back.folder / "weak.token")
    assert connect(rolled_back, db=3).dbsize() == 2
    rolled_back.run(*advice.split())
    restore(rolled_back, "disk", "--database", 3)
    assert connect(rolled_back, db=3).keys() == [b"stays"]


def test_a_rollback_keeps_the_layout_and_strands_the_old_keys(rolled_back: Cluster) -> None:
    restore(rolled_back, "good", "--database", 4)
    assert connect(rolled_back, db=4).keys() == [b"stays"]
    assert sorted(rolled_back.run("redis", "stranded", 4).splitlines()) == ["a:gone 1", "b:gone 1", "stays 1"]


def test_a_backup_with_another_layout_deletes_nothing(rolled_back: Cluster) -> None:
    rolled_back.run("redis", "shard", 5, "--yes")
    assert named(restore(rolled_back, "good", "--database", 5), "newer", 5) == {b"a:gone", b"b:gone"}
    restore(rolled_back, "disk", "--database", 5)
    assert connect(rolled_back, db=5).dbsize() == 3


def test_the_choice_of_a_backup_and_of_the_files_to_download(tmp_path: Path) -> None:
    folder = tmp_path / "offsite"
    with one_node() as site:
        follower = Follower(site, folder, "--every", "1000d")
        connect(site).set("key", "good")
        follower.take_round()
        follower.process.kill()
        connect(site).set("key", "doubtful")
        site.run("backup", folder, "--keep", 8, "--stale")
    (doubtful,) = folder.glob("*-doubtful")

    def exported(*words: object) -> str:
        return str(json.loads(call(site.program, "export", *words))["value"])

    assert (exported(folder), exported(doubtful)) == ("good", "doubtful")
    warning = subprocess.run([site.program, "export", folder], capture_output=True, text=True).stderr
    assert exported(folder, "--at", *re.findall(r"--at (\S+) selects it", warning)) == "doubtful"
    warning = subprocess.run([site.program, "export", doubtful], capture_output=True, text=True).stderr
    assert "may lack acknowledged writes" in warning

    needed = {each.name for each in folder.glob("2*")} - {doubtful.name}
    shutil.copytree(follower.full_backups()[0], folder / "2020-01-01T00-00-00Z")
    (folder / "2020-01-01T00-00-10.000Z.round").touch()
    (script,) = re.findall(r"```sh\n( *rclone lsf .*?)```", GUIDE.read_text(), re.S)
    rclone = """rclone() {
        if [ $1 = lsf ]; then find offsite -type f -printf '%P\\n'
        else mkdir download && tar -C offsite -cT "$PWD/$3" | tar -C download -x; fi
    }\n"""
    subprocess.run(["bash", "-ec", rclone + script], cwd=tmp_path, check=True)
    download = tmp_path / "download"
    assert {each.name for each in download.iterdir()} <= needed
    assert exported(download) == "good"

    with pytest.raises(HarnessError, match="more than a minute beyond") as refusal:
        exported(download, "--at", "2099-01-01T00:00:00Z")
    assert exported(download, "--at", *re.findall(r"use --at (\S+Z)", str(refusal.value))) == "good"


def test_collections_beyond_the_memory_limit_use_a_temporary_file(tmp_path: Path) -> None:
    expected = {str(key): [f"{key}.{item}".ljust(20_000, "x") for item in range(10)] for key in range(180)}
    with one_node() as site:
        client = connect(site)
        for key, items in expected.items():
            client.rpush(key, *items)
        site.run("backup", tmp_path / "backup")
    temporary = tmp_path / "temporary"

    def export() -> str:
        return call(site.program, "export", tmp_path / "backup", environment={"TMPDIR": str(temporary)})

    with pytest.raises(HarnessError, match="set TMPDIR"):
        export()
    temporary.mkdir()
    lines = map(json.loads, export().splitlines())
    assert {line["key"]: [item["value"] for item in line["items"]] for line in lines} == expected
    assert not any(temporary.iterdir())


@pytest.mark.long
def test_the_number_of_passes_does_not_grow_with_the_data(tmp_path: Path) -> None:
    passes = []
    with one_node() as site:
        client = connect(site)
        for thousands in (range(1000), range(1000, 3010)):
            for number in thousands:
                client.mset({f"{number}:{index}": 1 for index in range(1000)})
            follower = Follower(site, tmp_path / str(thousands.stop), "--every", "1000d")
            client.set("one", "change")
            follower.take_round()
            follower.process.kill()
            with subprocess.Popen([site.program, "export", follower.folder], stdout=subprocess.PIPE) as export:
                assert export.stdout and sum(1 for _ in export.stdout) == 1000 * thousands.stop + 1
                os.waitid(os.P_PID, export.pid, os.WEXITED | os.WNOWAIT)
                read_bytes = int(Path(f"/proc/{export.pid}/io").read_text().split()[1])
            passes.append(read_bytes / sum(each.stat().st_size for each in follower.folder.rglob("*")))
    assert passes[1] < passes[0] + 2.5


def test_a_restore_of_a_quarantined_copy_names_the_keys_that_it_lacks(own: Cluster, tmp_path: Path) -> None:
    sessions = {b"session:%d" % number for number in range(50)}
    connect(own).set("first", 1)
    connect(own).mset(dict.fromkeys(sessions, 1))
    own.stop("n3")
    connect(own).delete(*sessions)
    own.kill("n1", "n2")
    data = own.nodes["n2"].data
    shutil.move(data, tmp_path / "away")
    shutil.rmtree(own.nodes["n1"].data)
    own.start()
    accept_loss(own)
    own.stop("n2")
    shutil.rmtree(data)
    shutil.move(tmp_path / "away", data)
    own.start("n2")
    own.wait_ready(90)
    eventually("n2 quarantines its copy", lambda: list(data.glob("set-aside-*")))

    restore = own.launch("restore", "--if-older", "--yes", *data.glob("set-aside-*"))
    restore.finish()
    assert named(restore.errors + restore.output, "undecided") == sessions
