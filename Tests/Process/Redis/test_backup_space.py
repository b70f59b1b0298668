"""Backups on volumes that are too small for their history (docs/guides/backup-and-restore.md#disk-space)."""

from __future__ import annotations

import contextlib
import ctypes
import fcntl
import json
import os
import random
import re
import shutil
import signal
import time
from collections.abc import Iterator
from datetime import UTC, datetime
from pathlib import Path

import pytest
from harness import Cluster, HarnessError, Process, call, eventually
from servers import connect

MIB = 1 << 20
SESSIONS = 30
SESSION_BYTES = 100_000
IN_ATTRIB = 4


def one_node(start: bool = True) -> Cluster:
    return Cluster(1, redis=True, etcd_members=0, policy={"shards": 2, "replicas": 1}, start=start)


@pytest.fixture
def site() -> Iterator[Cluster]:
    with one_node() as started:
        yield started


def small_volume(cluster: Cluster, mebibytes: int) -> Path:
    (place := cluster.folder / f"volume-{mebibytes}").mkdir()
    script = f"mount -t tmpfs -o size={mebibytes}m tmpfs {place} && echo mounted && exec sleep 3600"
    owner = cluster.enter_context(Process("unshare", "--map-root-user", "--mount", "sh", "-c", script))
    eventually("the volume is mounted", lambda: "mounted" in owner.output)
    return Path(f"/proc/{owner.id}/root{place}")


def renew_sessions(cluster: Cluster, generation: int) -> None:
    with connect(cluster) as client:
        for user in range(SESSIONS):
            client.set(f"session:{user}", str(generation).ljust(SESSION_BYTES), ex=3600)


def restorable_generation(cluster: Cluster, folder: Path, *options: object) -> int:
    """Fails unless the backups contain all sessions, in the same generation."""
    lines = call(cluster.program, "export", folder, *options).splitlines()
    assert len(lines) == SESSIONS
    (generation,) = {int(json.loads(line)["value"].strip()) for line in lines}
    return generation


def full_backups(folder: Path) -> list[Path]:
    return sorted(path for path in folder.glob("2*") if path.suffix != ".round")


def back_up(cluster: Cluster, folder: Path, *options: object, code: int = 0) -> str:
    """Adds a backup to a series, and returns the command's standard error."""
    command = cluster.launch("backup", folder, "--keep", 100, *options)
    assert command.finish() == code, command.errors
    return command.errors


def follow(cluster: Cluster, folder: Path, *options: object) -> Process:
    return cluster.launch("backup", folder, "--follow", "--every", "1000d", *options)


@contextlib.contextmanager
def killed_on_deletion(process: Process, file: Path) -> Iterator[None]:
    """Makes the kernel send SIGKILL during the system call that deletes the file."""
    libc = ctypes.CDLL(None)
    watcher = libc.inotify_init()
    try:
        fcntl.fcntl(watcher, fcntl.F_SETOWN, process.id)
        fcntl.fcntl(watcher, fcntl.F_SETSIG, signal.SIGKILL)
        fcntl.fcntl(watcher, fcntl.F_SETFL, os.O_ASYNC)
        libc.inotify_add_watch(watcher, bytes(file), IN_ATTRIB)
        yield
    finally:
        os.close(watcher)


def follow_briefly(cluster: Cluster, folder: Path, *options: object, fatal: Path | None = None) -> tuple[bool, str]:
    """Runs the service until it has added a backup, or deletes `fatal`. Returns whether it added one, and its log."""
    before = set(folder.glob("2*"))
    with (
        follow(cluster, folder, *options) as service,
        killed_on_deletion(service, fatal) if fatal else contextlib.nullcontext(),
    ):
        eventually("a backup", lambda: set(folder.glob("2*")) - before or not service.is_running, pause=0.01)
        service.kill()
        assert service.finish() == -signal.SIGKILL, service.errors
        return bool(set(folder.glob("2*")) - before), service.errors


def start_series(cluster: Cluster, folder: Path) -> None:
    renew_sessions(cluster, 0)
    with follow(cluster, folder):
        eventually("the status has a window", lambda: cluster.status()["first_backup_at_ms"], pause=0.2)
    assert not cluster.problems("recovery_window_short")


@pytest.mark.parametrize("volumes", [3, pytest.param(10, marks=pytest.mark.long)])
def test_newest_state_stays_restorable_with_kills_during_pruning(site: Cluster, volumes: int) -> None:
    """Writes a multiple of the volume's size."""
    folder, choices, kills, log = small_volume(site, 20), random.Random(1), 0, ""
    start_series(site, folder)
    first_start = site.status()["first_backup_at_ms"]
    for generation in range(1, volumes * 20 * MIB // (SESSIONS * SESSION_BYTES) + 2):
        renew_sessions(site, generation)
        oldest_files = [*sorted(full_backups(folder)[0].iterdir()), *sorted(folder.glob("*.round"))[:3]]
        is_saved, errors = follow_briefly(site, folder, "--copy", "false", fatal=choices.choice(oldest_files))
        log += errors
        if not is_saved:
            kills += 1
            assert restorable_generation(site, folder) == generation - 1
            follow_briefly(site, folder)
        assert restorable_generation(site, folder) == generation
        assert shutil.disk_usage(folder).free >= 2 * MIB
    assert kills >= volumes // 3
    assert "which was not yet copied off site" in log and "which were not yet copied off site" in log
    call(site.program, "log", "check", folder)
    with follow(site, folder):
        eventually("the window has moved", lambda: (site.status()["first_backup_at_ms"] or 0) > first_start, pause=0.2)
        eventually("the status warns", lambda: site.problems("recovery_window_short"), pause=0.2)
    assert "recovery window: back to" in site.run("status")
    site.run("settings", "--backups-ended")
    eventually("the warning ends", lambda: not site.problems("recovery_window_short"), pause=0.2)


@pytest.mark.long
def test_running_service_recovers_from_a_volume_that_was_too_small(site: Cluster) -> None:
    folder = small_volume(site, 20)
    start_series(site, folder)
    (first,) = full_backups(folder)
    (folder / "other").write_bytes(bytes(13 * MIB))
    service = follow(site, folder)
    eventually("it says how much it needs", lambda: "two full backups: its volume needs about" in service.errors)
    assert restorable_generation(site, folder) == 0
    (folder / "other").unlink()
    for generation in range(1, 9):
        renew_sessions(site, generation)
        connect(site).set("session:0", marker := f"saved {generation}")
        export = (site.program, "export", folder, "--database", 0, "--prefix", "session:0")
        eventually("the write is saved", lambda marker=marker, export=export: marker in call(*export), pause=2)
    assert not first.exists()


@pytest.mark.long
def test_reservation_grows_with_the_data(site: Cluster) -> None:
    folder = small_volume(site, 13)
    follow(site, folder)
    eventually("a backup of the empty cluster", lambda: full_backups(folder))
    for generation in range(5):
        renew_sessions(site, generation)
        connect(site).set("marker", marker := f"saved {generation}")
        export = (site.program, "export", folder, "--database", 0, "--prefix", "marker")
        eventually("the write is saved", lambda marker=marker, export=export: marker in call(*export), pause=2)


@pytest.mark.long
def test_full_backups_resume_after_the_data_has_shrunk(site: Cluster) -> None:
    folder = small_volume(site, 20)
    start_series(site, folder)
    (first,) = full_backups(folder)
    client, keys = connect(site), [f"large:{number}" for number in range(130)]
    for key in keys:
        client.set(key, bytes(SESSION_BYTES))
    service = site.launch("backup", folder, "--follow", "--every", "10s")
    eventually("a full backup fails", lambda: "no room for two full backups" in service.errors)
    time.sleep(25)  # Incremental backups get two chances to take the space.
    client.delete(*keys)
    eventually("a new full backup", lambda: full_backups(folder) != [first])


def test_backups_after_a_loss_keep_the_last_good_chain(site: Cluster) -> None:
    folder = small_volume(site, 26)
    start_series(site, folder)
    renew_sessions(site, 1)
    follow_briefly(site, folder)
    before_loss = datetime.now(UTC).isoformat()
    site.kill()
    shutil.rmtree(site.nodes["n1"].data)
    site.start()
    eventually("the shards resume", lambda: site.run("recover", "--without-disks", "--yes"), pause=0.5)
    site.wait_ready()
    back_up(site, folder)
    first_doubtful = full_backups(folder)[-1]
    for generation in range(2, 14):
        renew_sessions(site, generation)
        follow_briefly(site, folder)
    assert first_doubtful.name.endswith("-doubtful") and not first_doubtful.exists()
    assert restorable_generation(site, folder, "--at", before_loss) == 1
    site.run("restore", folder, "--if-older", "--dry-run")
    back_up(site, new_host := site.folder / "new-backup-host")
    with pytest.raises(HarnessError, match="no good backup from before the loss: restore from the off-site copy"):
        site.run("restore", new_host, "--if-older", "--dry-run")


@pytest.mark.parametrize(("mebibytes", "is_kept"), [(9, False), (20, True)])
def test_good_backups_resume_after_an_unrepaired_loss(site: Cluster, mebibytes: int, is_kept: bool) -> None:
    folder = small_volume(site, mebibytes)
    renew_sessions(site, 0)
    back_up(site, folder)
    (before_loss,) = full_backups(folder)
    site.kill()
    shutil.rmtree(site.nodes["n1"].data)
    site.start()
    eventually("the shards resume", lambda: site.run("recover", "--without-disks", "--yes"), pause=0.5)
    site.wait_ready()
    renew_sessions(site, 1)
    back_up(site, folder)
    acknowledgment = site.launch("recover", "--acknowledge", "--yes")
    assert acknowledgment.finish() == 0
    assert ("gives up the chain" in acknowledgment.errors) != is_kept
    for generation in range(2, 7):
        renew_sessions(site, generation)
        back_up(site, folder)
        assert restorable_generation(site, folder) == generation
    assert before_loss.exists() == is_kept
    assert not list(folder.glob("*-doubtful"))


def test_newest_good_backup_is_copied_first(site: Cluster, tmp_path: Path) -> None:
    folder, copied = tmp_path / "series", tmp_path / "offsite" / "names"
    copy = ("--copy", f'test -f "$BACKUP" || echo "$BACKUP_NAME" >>{copied}')
    with follow(site, folder, *copy) as service:
        eventually("a copy fails", lambda: "was not copied" in service.errors)
    back_up(site, folder)
    back_up(site, folder, "--stale")
    copied.parent.mkdir()
    copied.touch()
    follow(site, folder, *copy)
    eventually("all are copied", lambda: len(copied.read_text().split()) == 3)
    oldest, newest, doubtful = (backup.name for backup in full_backups(folder))
    assert copied.read_text().split() == [newest, oldest, doubtful]


def test_series_prunes_only_its_own_verified_backups(site: Cluster) -> None:
    folder = small_volume(site, 12)
    with one_node() as other:
        back_up(other, folder)
    (foreign,) = full_backups(folder)
    (unreadable := folder / "2001-01-01T00-00-00.000Z.round").touch()
    (folder / "2001-01-01T00-00-10.000Z.round").touch()
    renew_sessions(site, 0)
    back_up(site, folder, "--copy", "false", code=2)
    log = "".join(back_up(site, folder, "--copy", "true") for _ in range(4))
    assert log.count("for lack of space") >= 2 and log.count("not yet copied off site") == 1
    eventually("the status warns", lambda: site.problems("recovery_window_short"), pause=0.2)

    kept = full_backups(folder)
    assert kept[0] == foreign and len(kept) > 2 and unreadable.exists()
    for backup in kept[2:]:
        largest = max(backup.iterdir(), key=lambda file: file.stat().st_size)
        largest.write_bytes(largest.read_bytes().replace(b" " * 100, b"!" * 100, 1))
    assert "has no room" in back_up(site, folder, code=2)
    assert full_backups(folder) == kept


def test_advised_volume_size_fits_two_full_backups(site: Cluster) -> None:
    folder = small_volume(site, 6)
    renew_sessions(site, 0)
    assert "no room for two full backups" in back_up(site, folder)
    (needed,) = re.findall(r"needs about (\d+) MiB", back_up(site, folder, code=2))
    assert restorable_generation(site, folder) == 0
    larger = small_volume(site, int(needed))
    for _ in range(3):
        assert "no room" not in back_up(site, larger)


def test_advised_volume_size_accounts_for_growth(site: Cluster) -> None:
    folder = small_volume(site, 3)
    back_up(site, folder)
    renew_sessions(site, 0)
    (needed,) = re.findall(r"needs about (\d+) MiB", back_up(site, folder, code=2))
    larger = small_volume(site, int(needed))
    for _ in range(3):
        assert "no room" not in back_up(site, larger)


def test_backups_leave_the_space_that_a_node_needs() -> None:
    with one_node(start=False) as site:
        volume = small_volume(site, 600)
        (volume / "node").mkdir()
        site.nodes["n1"].data.symlink_to(volume / "node")
        site.start()
        site.wait_ready()
        renew_sessions(site, 0)
        back_up(site, volume / "series")
        with (volume / "other").open("wb") as file:
            os.posix_fallocate(file.fileno(), 0, shutil.disk_usage(volume).free - 300 * MIB)
        assert "reserved for the node" in back_up(site, volume / "series", code=2)
        assert "reserved for the node" in back_up(site, volume, code=2)
        with pytest.raises(HarnessError, match="reserved for the node"):
            site.run("backup", volume / "single")


def test_service_waits_for_its_cluster_and_exits_if_it_is_replaced(site: Cluster, tmp_path: Path) -> None:
    renew_sessions(site, 0)
    site.kill()
    service = follow(site, tmp_path, "--give-up-after", "1ms")
    eventually("the service waits", lambda: "waiting for the cluster" in service.errors)
    site.start()
    eventually("the service has connected", lambda: "backing up cluster" in service.errors)
    eventually("a full backup", lambda: full_backups(tmp_path))
    site.kill()
    shutil.rmtree(site.nodes["n1"].data)
    registry = site.folder / "new-registry"
    call(site.program, "init", "--registry", registry, "--nodes", 1, "--replicas", 1, "--shards", 2)
    site.nodes["n1"].options["registry"] = registry
    site.start()
    assert service.finish(120) == 2
    assert "was replaced by another cluster" in service.errors
    site.wait_ready()
    restarted = follow(site, tmp_path)
    assert restarted.finish(120) == 2 and "was replaced by another cluster" in restarted.errors
    eventually("the status reports it", lambda: site.problems("backups_behind"), pause=0.2)
    assert restorable_generation(site, tmp_path) == 0

    (old,) = full_backups(tmp_path)
    site.run("backup", tmp_path, "--keep", 1)
    follow(site, tmp_path)
    eventually("the backups continue", lambda: not site.problems("backups_behind"), pause=0.2)
    assert restorable_generation(site, old) == 0


def test_service_exits_if_the_new_cluster_has_other_credentials(site: Cluster, tmp_path: Path) -> None:
    service = follow(site, tmp_path)
    eventually("a full backup", lambda: full_backups(tmp_path))
    site.kill()
    with one_node(start=False) as successor:
        successor.nodes["n1"].options["address"] = site.nodes["n1"].options["address"]
        successor.start()
        assert service.finish(120) == 2
    assert "was replaced, or its credentials have changed" in service.errors


def test_word_that_looks_like_a_subcommand_is_refused(
    site: Cluster, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.chdir(tmp_path)
    for word in ("list", "verify", "status"):
        with pytest.raises(HarnessError, match=f"has no subcommand '{word}'"):
            site.run("backup", word)
    assert not list(tmp_path.iterdir())
    for name in ("./list", "monday"):
        site.run("backup", name)
        assert (tmp_path / name / "manifest").exists()
