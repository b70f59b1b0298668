"""Recovery from full disks, as in docs/guides/troubleshooting.md. Each node has a small file system of its own."""

from __future__ import annotations

import contextlib
import os
import shutil
from pathlib import Path

import pytest
from direct import keys_of, restart_all, settled_members, three_ports
from harness import Cluster, Process, eventually
from harness.callers import RedisCaller

from shardkv import Client, Options, ShardKVError

VALUE = bytes(1_000_000)


def client_of(cluster: Cluster) -> Client:
    return Client(cluster.url, options=Options(timeout=60))


def new_cluster(*, start: bool) -> Cluster:
    """These tests run side by side, and move much data."""
    return Cluster(policy={"shards": 2}, etcd_members=1, secure=False, start=start)


def start_on_small_disks(cluster: Cluster) -> list[Path]:
    """Returns the paths by which this process reaches the disks. They outlast the servers."""
    disks = []
    for node in cluster.nodes.values():
        node.data.mkdir()
        script = f"mount -t tmpfs -o size=600m tmpfs {node.data} && echo mounted && exec sleep 3600"
        owner = cluster.enter_context(Process("unshare", "--map-root-user", "--mount", "sh", "-c", script))
        eventually("the disk is mounted", lambda owner=owner: "mounted" in owner.output)
        node.program = ["nsenter", f"--target={owner.id}", "--user", "--mount", "--preserve-credentials", *node.program]
        disks.append(Path(f"/proc/{owner.id}/root{node.data}"))
    cluster.start()
    cluster.wait_ready()
    return disks


def take_all_room(disks: list[Path]) -> None:
    for disk in disks:
        with (disk / "other").open("ab", buffering=0) as file, contextlib.suppress(OSError):
            while os.statvfs(disk).f_bavail > 0:
                file.write(VALUE)


def severities(cluster: Cluster) -> set[str]:
    return {problem["severity"] for problem in cluster.problems("disk_fills")}


def test_deletes_lead_out_of_disks_that_the_records_have_filled() -> None:
    with new_cluster(start=False) as cluster:
        start_on_small_disks(cluster)
        keys = keys_of("large", 400)
        with client_of(cluster) as client:
            written = keys[:60]
            for key in written:
                client.set(key, VALUE)
            assert severities(cluster) == set()
            for key in keys[60:75]:
                client.set(key, VALUE)
                written.append(key)
            eventually("status warns", lambda: severities(cluster) == {"warning"}, pause=0.5)

            with pytest.raises(ShardKVError, match="nearly full: delete keys"):
                for key in keys[75:]:
                    client.set(key, VALUE)
                    written.append(key)
            cluster.kill()
            cluster.start()
            kept, deleted = written[:20], written[20:]
            for key in deleted:
                client.delete(key)
            eventually("the disks have room", lambda: not severities(cluster), pause=0.5)
            cluster.wait_ready()
            client.set("later", VALUE)

            cluster.kill()
            cluster.start()
            cluster.wait_ready()
            assert [key for key in keys if client.get(key) == VALUE] == kept
            assert client.get("later") == VALUE
            assert cluster.problems("records_lost") == []


def test_nodes_restart_on_disks_that_another_program_keeps_full() -> None:
    with new_cluster(start=False) as cluster:
        disks = start_on_small_disks(cluster)
        values = dict.fromkeys(keys_of("key", 50), b"value")
        with client_of(cluster) as client:
            client.set_many(values)
        for _ in range(5):
            cluster.kill()
            take_all_room(disks)
            cluster.start()
            eventually("all report their disks", lambda: len(cluster.problems("disk_fails")) == 3, pause=0.5)
            cluster.check_running()

        # If the room never comes back, the disks are the backup.
        cluster.kill()
        with new_cluster(start=True) as other, client_of(other) as client:
            other.run("restore", *disks)
            assert client.get_many(values) == values

        cluster.start()
        eventually("all report their disks", lambda: len(cluster.problems("disk_fails")) == 3, pause=0.5)
        for disk in disks:
            (disk / "other").unlink()
        cluster.wait_ready()
        with client_of(cluster) as client:
            assert client.get_many(values) == values
            client.set("later", "value")
        assert cluster.problems("records_lost") == []


def test_nearly_full_disks_admit_the_releases_of_locks() -> None:
    delete, publish = "redis.call('del', KEYS[1])", "redis.call('publish', 'waiters', string.rep('released', 20))"
    publish_much = "redis.call('publish', 'others', string.rep('x', 20000))"
    readers = [word for number in range(150) for word in (f"{number:040}", 1)]
    scripts = {
        "long script": f"{delete} --[[{'comment ' * 1000}]]",
        "publishes": f"{delete} {publish}",
        "signals": f"redis.call('lpush', KEYS[2], 1) redis.call('pexpire', KEYS[2], 60000) {delete}",
        "signals and publishes": f"{delete} redis.call('set', 'woken', 1, 'EX', 60) {publish_much}",
    }
    with three_ports(start=False) as cluster:
        disks = start_on_small_disks(cluster)
        follower = settled_members(cluster)[1]
        with RedisCaller(cluster, follower) as client, RedisCaller(cluster, follower) as waiter:
            for key in (*scripts, "transaction"):
                assert client.ask("SET", key, "me", "EX", 600).code == "OK"
            assert client.ask("HSET", "reentrant", "me", 2, *readers).code == "OK"
            assert client.ask("ZADD", "leases", 1, "me", *readers[:40][::-1]).code == "OK"
            assert client.set("session", "a" * 500).code == "OK"
            assert waiter.ask("SUBSCRIBE", "waiters").code == "OK"
            for disk in disks:
                with (disk / "other").open("wb") as file:
                    os.posix_fallocate(file.fileno(), 0, shutil.disk_usage(disk).free - (32 << 20))
            eventually("new data is refused", lambda: client.ask("APPEND", "probe", "x").code == "OOM", pause=0.2)

            for key, script in scripts.items():
                assert client.ask("SET", key, "me", "XX", "EX", 700).content == "OK"
                assert client.ask("EVAL", f"{script} return 1", 2, key, "signal").content == 1
            assert waiter.answer().content == [b"message", b"waiters", b"released" * 20]
            for words in (["MULTI"], ["DEL", "transaction"], ["PUBLISH", "waiters", "released"]):
                client.ask(*words)
            assert client.ask("EXEC").content == [1, 1]
            sha = client.ask("SCRIPT", "LOAD", "return redis.call('hincrby', KEYS[1], 'me', -1)").content.decode()
            assert client.ask("EVALSHA", sha, 1, "reentrant").content == 1
            assert client.ask("HINCRBY", "reentrant", "me", -1).content == 0
            assert client.ask("ZADD", "leases", "XX", "CH", 2, "me").content == 1

            for words in (
                ["SET", "new", "me", "EX", 600],
                ["SET", "session", "b" * 500],
                ["HSET", "reentrant", "me", 7],
                ["EVAL", publish_much, 0],
                ["PUBLISH", "waiters", "b" * 2000],
                ["EVAL", f"{publish} redis.call('set', KEYS[1], 'me')", 1, "new"],
            ):
                assert "are nearly full" in str(client.ask(*words).content), words

        cluster.kill()
        for disk in disks:
            (disk / "other").unlink()
        restart_all(cluster)
        with RedisCaller(cluster, follower) as client:
            assert client.ask("EXISTS", *scripts, "transaction", "new").content == 0
            assert client.get("session").content == b"a" * 500
