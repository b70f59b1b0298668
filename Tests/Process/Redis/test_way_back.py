"""The way back, into one Redis and into a Cluster."""

from __future__ import annotations

import shutil
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest
import redis
from harness import Cluster, HarnessError, call, eventually, free_port, make_certificates, real_redis, server_program
from harness.redis_cluster import RedisCluster, RedisSentinel
from imports import HOUR, contents
from servers import connect
from way_back import go_back


@pytest.fixture(scope="module")
def site() -> Iterator[Cluster]:
    """Database 0 is ordinary, and database 3 is sharded. Both have keys of all types."""
    with Cluster(redis=True, policy={"shards": 4}) as cluster:
        cluster.run("redis", "shard", 3)
        for database in (0, 3):
            client = connect(cluster, db=database)
            for number in range(30):
                client.set(f"session[{number}]", str(database) * 100_000, ex=HOUR)
            client.hset(b"{hash}\xff\r\n", mapping={str(number): "v" * 20 for number in range(600)})
            client.rpush("list", *range(2500))
            client.expire("list", 2 * HOUR)
            client.sadd("select", "a", "")
            client.zadd("", {"a": 0.1})
        cluster.run("backup", cluster.folder / "backup")
        yield cluster


def export(site: Cluster, target: int | str, *options: object) -> None:
    url = f"redis://127.0.0.1:{target}" if isinstance(target, int) else target
    call(server_program(), "export", site.folder / "backup", "--to", url, *options)


def test_old_keys_are_refused_wherever_the_export_would_have_replaced_them(site: Cluster, tmp_path: Path) -> None:
    with real_redis(tmp_path) as port:
        old = redis.Redis(port=port, db=5)
        old.set("session[ended]", 1)
        old.xadd("jobs", {"a": 1})
        sessions = ("--database", 3, "--into", 5, "--prefix", "session[")
        for options in ((), sessions):
            with pytest.raises(HarnessError, match=r"nothing was written: .* old keys in database 5"):
                export(site, port, *options)
        assert (list(old.info("keyspace")), old.dbsize()) == (["db5"], 2)
        old.delete("session[ended]")
        export(site, port, *sessions)
        assert (list(old.info("keyspace")), old.dbsize()) == (["db5"], 31)


def test_a_cluster_gets_each_key_at_its_master(site: Cluster) -> None:
    with RedisCluster(replicas=1) as target, redis.RedisCluster("127.0.0.1", target.port) as theirs:
        with pytest.raises(HarnessError, match=r"nothing was written: .* --database N --into 0"):
            export(site, target.port)
        # This key belongs to the second master, which is neither the first nor the one that is named.
        target.primaries[1].ask("SET", "c", 1)
        with pytest.raises(HarnessError, match=f"{target.primaries[1].port} has old keys"):
            export(site, target.port, "--database", 0)
        assert theirs.flushall()
        export(site, target.replicas[0].port, "--database", 3, "--into", 0)
        assert contents(theirs) == contents(connect(site, db=3))
        target.primaries[-1].ask("CLUSTER", "DELSLOTS", 16383)
        with pytest.raises(HarnessError, match="slots of the target have no primary"):
            export(site, target.port, "--database", 0)


def test_a_primary_that_sentinel_has_deposed_is_refused(site: Cluster) -> None:
    with RedisSentinel() as target:
        # So it keeps calling itself master, which it otherwise does for about ten seconds.
        target.primary.ask("ACL", "SETUSER", "default", "-slaveof", "-replicaof")
        target.fail_over()
        eventually("the failover ends", lambda: "in_progress" not in target.sentinel.ask("SENTINEL", "MASTERS"))
        eventually("the sentinel is back", lambda: target.replica.ask("PUBSUB", "CHANNELS"))
        with pytest.raises(HarnessError, match=r"nothing was written.* not the primary"):
            export(site, target.replica.port)
        export(site, target.sentinel.port)
        assert contents(redis.Redis(port=target.primary.port)) == contents(connect(site))


@pytest.mark.parametrize(
    ("options", "error"),
    [
        ("--maxmemory 3mb", "only a part of the keys.* OOM"),
        ("--replicaof 127.0.0.1 1 --replica-read-only no", "nothing was written.* not the primary"),
        ("--requirepass secret", "nothing was written.* REDISCLI_AUTH"),
    ],
)
def test_a_target_that_would_lack_keys_fails(site: Cluster, tmp_path: Path, options: str, error: str) -> None:
    with real_redis(tmp_path, *options.split()) as port, pytest.raises(HarnessError, match=error):
        export(site, port)


@pytest.mark.parametrize(("mebibytes", "error"), [(1, "nothing was written"), (5, "only a part of the keys")])
def test_the_export_stops_before_the_target_evicts(site: Cluster, tmp_path: Path, mebibytes: int, error: str) -> None:
    with real_redis(tmp_path, "--maxmemory-policy", "allkeys-lru") as port:
        theirs = redis.Redis(port=port)
        used = theirs.info()["used_memory"]
        theirs.config_set("maxmemory", used + (mebibytes << 20))
        with pytest.raises(HarnessError, match=f"{error}.* raise its maxmemory"):
            export(site, port)
        theirs.flushall()
        theirs.config_set("maxmemory", used + (12 << 20))
        export(site, port)
        assert theirs.info()["evicted_keys"] == 0


def test_the_export_uses_no_set_option_that_redis_6_0_lacks(site: Cluster, tmp_path: Path) -> None:
    with real_redis(tmp_path, "--slowlog-log-slower-than", 0, "--slowlog-max-len", 1000) as port:
        export(site, port, "--database", 0, "--prefix", "session[")
        commands = [entry["command"] for entry in redis.Redis(port=port).slowlog_get(1000)]
        assert sum(command.startswith(b"PEXPIREAT ") for command in commands) == 30
        assert not any(b"PXAT" in command for command in commands)


@pytest.mark.core
def test_a_target_with_tls_and_a_password_gets_all_databases(site: Cluster, tmp_path: Path) -> None:
    make_certificates(tmp_path, "old@127.0.0.1")
    ca, certificate, key, tls_port = tmp_path / "ca.pem", tmp_path / "old.pem", tmp_path / "old.key", free_port()
    tls = ("--tls-port", tls_port, "--tls-ca-cert-file", ca, "--tls-cert-file", certificate, "--tls-key-file", key)
    with real_redis(tmp_path, *tls, "--requirepass", "secret", may_be_valkey=False) as port:
        files = ("--target-ca", ca, "--target-certificate", certificate, "--target-key", key)
        export(site, f"rediss://:secret@127.0.0.1:{tls_port}", *files)
        for number in (0, 3):
            assert contents(redis.Redis(port=port, password="secret", db=number)) == contents(connect(site, db=number))


def test_an_overlooked_writer_loses_no_acknowledged_write(tmp_path: Path) -> None:
    with (
        ThreadPoolExecutor() as pool,
        real_redis(tmp_path) as port,
        Cluster(redis=True, policy={"shards": 4}, start=False) as cluster,
    ):
        assert cluster.credentials
        token = cluster.credentials.add_token("write-behind", "write", "{db0}:")
        tokens = cluster.credentials.folder / "tokens"
        cluster.nodes["n3"].options["tokens"] = own_file = shutil.copy(tokens, tmp_path / "tokens")
        cluster.start()
        cluster.wait_ready()

        def count_until_refused(node: str) -> bytes:
            client, acknowledged = connect(cluster, node, password=token), 0
            with pytest.raises(redis.exceptions.NoPermissionError):
                while True:
                    acknowledged = client.incr(node)
            return b"%d" % acknowledged

        writers = [pool.submit(count_until_refused, node) for node in cluster.nodes]
        reader, theirs = connect(cluster, password=token), redis.Redis(port=port)
        eventually("all write", lambda: all(reader.mget(*cluster.nodes)))
        with pytest.raises(HarnessError, match=r"n3 .* still has other tokens"):
            go_back(cluster, port, tmp_path)
        assert theirs.dbsize() == 0
        shutil.copy(tokens, own_file)
        go_back(cluster, port, tmp_path)
        assert theirs.mget(*cluster.nodes) == reader.mget(*cluster.nodes) == [writer.result(60) for writer in writers]
