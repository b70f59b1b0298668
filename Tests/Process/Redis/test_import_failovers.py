"""`shardkv redis import` from sources with several servers: "switched" means complete."""

from __future__ import annotations

import signal
from collections.abc import Iterator
from typing import Any

import pytest
import redis
from harness import Cluster, call, eventually, redis_program
from harness.redis_cluster import RedisCluster, RedisSentinel, RedisServer
from imports import HOUR, Import, dry_run
from servers import connect


def client_of(source: RedisServer | RedisCluster) -> Any:
    return (redis.RedisCluster if isinstance(source, RedisCluster) else redis.Redis)("127.0.0.1", source.port)


def store_sessions(source: RedisServer | RedisCluster, first: int, end: int) -> None:
    pipeline = client_of(source).pipeline(transaction=False)
    for number in range(first, end):
        pipeline.set(f"session:{number}", number, ex=HOUR)
    pipeline.execute()


def sessions(target: Cluster) -> list[int]:
    client = connect(target)
    return sorted(map(int, client.mget(client.keys("session:*"))))


def ready(target: Cluster, source: int | str) -> Import:
    running = Import(target, source)
    running.wait_for("ready")
    return running


def restart_import(target: Cluster, port: int) -> None:
    """Checks that a new import leaves the earlier copy alone, then discards that copy and imports again."""
    client = connect(target)
    count = client.dbsize()
    assert "has keys" in Import(target, port).failure()
    assert client.dbsize() == count
    client.flushdb()
    ready(target, port).switch()


def wait_until_replicated(primary: RedisServer, replica: RedisServer) -> None:
    goal = client_of(primary).info()["master_repl_offset"]
    eventually("the replica has all writes", lambda: client_of(replica).info()["slave_repl_offset"] >= goal)


@pytest.fixture
def pair() -> Iterator[tuple[RedisServer, RedisServer]]:
    """A primary with 100 sessions, and its replica."""
    with RedisServer() as primary, RedisServer("--replicaof", "127.0.0.1", primary.port) as replica:
        replica.wait_for_primary()
        store_sessions(primary, 0, 100)
        wait_until_replicated(primary, replica)
        yield primary, replica


@pytest.mark.parametrize("given", ["sentinel", "primary"])
def test_a_failover_by_sentinel_is_followed(target: Cluster, given: str) -> None:
    with RedisSentinel() as old:
        store_sessions(old.primary, 0, 500)
        running = ready(target, getattr(old, given).port)
        wait_until_replicated(old.primary, old.replica)
        old.fail_over()
        store_sessions(old.primary, 500, 600)
        running.switch()
        assert sessions(target) == list(range(600))
        assert not running.messages("missing_command")
        assert '["mymaster"]' in Import(target, old.sentinel.port, "--sentinel-master", "other").failure()


def test_the_other_sentinels_are_asked_while_the_given_one_hangs(target: Cluster) -> None:
    with RedisSentinel(sentinels=3) as old:
        store_sessions(old.primary, 0, 100)
        running = ready(target, old.sentinel.port)
        wait_until_replicated(old.primary, old.replica)
        hanging, old.sentinel = old.sentinels[:2]
        hanging.process.send(signal.SIGSTOP)
        old.fail_over()
        store_sessions(old.primary, 100, 200)
        running.switch()
        hanging.kill()
        assert sessions(target) == list(range(200))


def test_a_promotion_that_the_sentinels_do_not_know_of_blocks_the_switch(target: Cluster) -> None:
    with RedisSentinel() as old:
        running = ready(target, old.sentinel.port)
        old.replica.ask("REPLICAOF", "NO", "ONE")
        # Otherwise the sentinel would undo the promotion after some seconds.
        old.replica.ask("ACL", "SETUSER", "default", "-slaveof", "-replicaof")
        store_sessions(old.replica, 0, 100)
        running.ask_to_switch()
        assert "are primaries" in running.wait_for("switch_refused")
        running.process.kill()


def test_an_import_that_begins_at_a_deposed_primary_finds_the_new_one(target: Cluster) -> None:
    with RedisSentinel() as old:
        old.fail_over()
        store_sessions(old.primary, 0, 100)
        eventually("the failover ends", lambda: "in_progress" not in old.sentinel.ask("SENTINEL", "MASTERS"))
        eventually("the sentinel is back", lambda: old.replica.ask("PUBSUB", "CHANNELS"))
        ready(target, old.replica.port).switch()
        assert sessions(target) == list(range(100))


def test_a_primary_is_doubted_if_its_sentinels_cannot_be_asked(target: Cluster) -> None:
    with RedisSentinel() as old:
        store_sessions(old.primary, 0, 100)
        old.sentinel.ask("ACL", "SETUSER", "default", ">own")
        old.replica.kill()
        assert "may no longer be the primary" in Import(target, old.primary.port).failure()
        ready(target, f"redis://:own@127.0.0.1:{old.sentinel.port}").switch()
        assert sessions(target) == list(range(100))


def test_two_primaries_block_the_switch(target: Cluster, pair: tuple[RedisServer, RedisServer]) -> None:
    primary, replica = pair
    running = ready(target, primary.port)
    wait_until_replicated(primary, replica)
    replica.ask("REPLICAOF", "NO", "ONE")
    store_sessions(replica, 100, 200)
    running.ask_to_switch()
    assert "are primaries" in running.wait_for("switch_refused")
    primary.ask("REPLICAOF", "127.0.0.1", replica.port)
    running.wait_for("ready", 2)
    running.switch()
    assert sessions(target) == list(range(200))


def test_the_copy_outlives_the_promotion_of_a_lagging_replica(
    target: Cluster, pair: tuple[RedisServer, RedisServer]
) -> None:
    primary, replica = pair
    running = ready(target, primary.port)
    replica.ask("CONFIG", "SET", "masteruser", "nobody", "masterauth", "wrong")
    primary.ask("CLIENT", "KILL", "TYPE", "replica")
    store_sessions(primary, 100, 200)
    eventually("the sessions arrive", lambda: len(sessions(target)) == 200)
    primary.kill()
    replica.ask("REPLICAOF", "NO", "ONE")
    assert "lacks the last writes" in running.failure()
    assert sessions(target) == list(range(200))
    restart_import(target, replica.port)
    assert sessions(target) == list(range(100))


def test_a_cluster_is_followed_through_a_failover_and_a_moved_slot(target: Cluster) -> None:
    with RedisCluster(replicas=1) as old:
        store_sessions(old, 0, 300)
        client_of(old).mset({"{b}moved": 1, "{b}late": 2, "{b}ended": 3})
        running = ready(target, old.primaries[0].port)
        wait_until_replicated(old.primaries[0], old.replicas[0])
        running.process.send(signal.SIGSTOP)
        old.fail_over()
        store_sessions(old, 300, 400)
        client_of(old).delete(*(f"session:{number}" for number in range(50)))
        running.process.send(signal.SIGCONT)
        running.wait_for("ready", 2)

        giver, taker, third = old.primaries
        slot = giver.ask("CLUSTER", "KEYSLOT", "b")
        taker.ask("CLUSTER", "SETSLOT", slot, "IMPORTING", giver.ask("CLUSTER", "MYID"))
        giver.ask("CLUSTER", "SETSLOT", slot, "MIGRATING", taker.ask("CLUSTER", "MYID"))
        giver.ask("MIGRATE", "127.0.0.1", taker.port, "{b}moved", 0, 60_000)
        running.ask_to_switch()
        assert f"slot {slot} is moving" in running.wait_for("switch_refused")
        assert connect(target).get("{b}moved") == b"1"
        giver.ask("MIGRATE", "127.0.0.1", taker.port, "{b}late", 0, 60_000)
        giver.ask("MIGRATE", "127.0.0.1", taker.port, "{b}ended", 0, 60_000)
        running.process.send(signal.SIGSTOP)
        for server in (taker, giver, third):
            server.ask("CLUSTER", "SETSLOT", slot, "NODE", taker.ask("CLUSTER", "MYID"))
        taker.ask("SET", "{b}late", 3)
        taker.ask("DEL", "{b}ended")
        running.process.send(signal.SIGCONT)
        eventually("the slot is followed", lambda: connect(target).get("{b}late") == b"3")
        running.switch()
        assert sessions(target) == list(range(50, 400))
        assert connect(target).mget("{b}moved", "{b}ended") == [b"1", None]
        assert not running.messages("missing_command")


def test_a_deletion_just_before_a_resharding_is_no_loss(target: Cluster) -> None:
    with RedisCluster() as old:
        giver, taker, _ = old.primaries
        # These keys are in slot 0.
        giver.ask("MSET", "{3560}kept", 1, "{3560}ended", 2)
        running = ready(target, old.port)
        running.process.send(signal.SIGSTOP)
        giver.ask("DEL", "{3560}ended")
        ends = ("--cluster-from", giver.ask("CLUSTER", "MYID"), "--cluster-to", taker.ask("CLUSTER", "MYID"))
        giver.ask("--cluster", "reshard", f"127.0.0.1:{old.port}", *ends, "--cluster-slots", 3, "--cluster-yes")
        assert taker.ask("DBSIZE") == "1"
        running.process.send(signal.SIGCONT)
        running.switch()
        assert connect(target).keys() == [b"{3560}kept"]


@pytest.mark.parametrize("is_half_moved", [False, True])
def test_the_copy_outlives_a_slot_that_moves_without_its_keys(target: Cluster, is_half_moved: bool) -> None:
    with RedisCluster() as old:
        giver, taker, _ = old.primaries
        giver.ask("MSET", "{b}first", 1, "{b}second", 2)
        taker.ask("SET", "c", 3)
        running = ready(target, old.port)
        slot = giver.ask("CLUSTER", "KEYSLOT", "b")
        taker.ask("CLUSTER", "SETSLOT", slot, "IMPORTING", giver.ask("CLUSTER", "MYID"))
        if is_half_moved:
            giver.ask("MIGRATE", "127.0.0.1", taker.port, "{b}first", 0, 60_000)
        taker.ask("CLUSTER", "SETSLOT", slot, "NODE", taker.ask("CLUSTER", "MYID"))
        eventually("the old owner drops its keys", lambda: giver.ask("DBSIZE") == "0")
        running.ask_to_switch()
        assert f"without {2 - is_half_moved} of their keys" in running.failure()
        assert connect(target).dbsize() == 3
        restart_import(target, old.port)
        assert connect(target).dbsize() == 1 + is_half_moved


def test_a_key_that_an_abandoned_move_has_stranded_stops_the_import(target: Cluster) -> None:
    with RedisCluster() as old:
        giver, taker, _ = old.primaries
        giver.ask("SET", "{b}stranded", 1, "EX", HOUR)
        running = Import(target, old.port, "--compare-first")
        running.wait_for("ready")
        running.process.send(signal.SIGSTOP)
        slot = giver.ask("CLUSTER", "KEYSLOT", "b")
        taker.ask("CLUSTER", "SETSLOT", slot, "IMPORTING", giver.ask("CLUSTER", "MYID"))
        giver.ask("MIGRATE", "127.0.0.1", taker.port, "{b}stranded", 0, 60_000)
        taker.ask("CLUSTER", "SETSLOT", slot, "STABLE")
        running.process.send(signal.SIGCONT)
        running.ask_to_switch()
        assert "in another node's slot" in running.failure()
        repair = ("--cluster", "fix", f"127.0.0.1:{old.port}", "--cluster-search-multiple-owners")
        call(redis_program("cli"), *repair)
        connect(target).flushdb()
        ready(target, old.port).switch()
        assert connect(target).get("{b}stranded") == b"1"


def test_the_copy_outlives_a_node_of_a_cluster_that_restarts_empty(target: Cluster) -> None:
    with RedisCluster() as old:
        store_sessions(old, 0, 300)
        running = ready(target, old.port)
        old.primaries[1].kill()
        old.primaries[1].start()
        assert "the source has restarted" in running.failure()
        assert sessions(target) == list(range(300))
        restart_import(target, old.primaries[0].port)
        assert len(sessions(target)) == sum(int(server.ask("DBSIZE")) for server in old.primaries)


def test_the_dumps_of_a_cluster(target: Cluster) -> None:
    with RedisCluster() as old:
        store_sessions(old, 0, 300)
        for server in old.primaries:
            server.ask("SAVE")
        dumps = [server.folder / "dump.rdb" for server in old.primaries]
        for some in (dumps[:1], dumps[1:2], dumps[::2]):
            assert "no key in the slots" in dry_run(*some, exit_code=1)
        running = Import(target, *dumps)
        running.succeed()
        assert not running.messages("warning")
        assert all(str(dump) in running.wait_for("switched") for dump in dumps)
        assert sessions(target) == list(range(300))
