"""A full database harms only itself, and a database keeps the scripts that are in use."""

from __future__ import annotations

import contextlib
import hashlib
import itertools
import json
import struct
from collections.abc import Iterator

import pytest
import redis
from harness import Cluster, HarnessError, eventually, fetch
from servers import connect
from wire import Wire

RELEASE = """
if redis.call('get', KEYS[1]) ~= ARGV[1] then return 0 end
redis.call('del', KEYS[1])
redis.call('publish', KEYS[2], 'released')
return 1
"""
SHARDED = 8


@pytest.fixture(scope="module")
def small() -> Iterator[Cluster]:
    options = {"max_memory": "128MiB"}
    with Cluster(2, redis=True, etcd_members=0, policy={"shards": 4, "replicas": 2}, options=options) as started:
        started.run("redis", "shard", SHARDED)
        yield started


def fill(client: redis.Redis) -> str:
    """Writes until not even a small key is accepted, and returns the error."""
    numbers, error = itertools.count(), ""
    for size in (500_000, 16_000, 1000, 50):
        while True:
            try:
                client.mset({f"{{cache}}{next(numbers)}": bytes(size), "{cache}last": ""})
            except redis.exceptions.TryAgainError:
                continue
            except redis.exceptions.OutOfMemoryError as refusal:
                error = str(refusal)
                break
    return error


def release_a_lock(cluster: Cluster, client: redis.Redis, database: int) -> None:
    """The lock `{a}lock` must be held. Its script is new."""
    with Wire(cluster, "n2") as waiter:
        waiter.ask(f"SELECT {database}", "SUBSCRIBE {a}waiters")
        assert client.set("{a}lock", "me", xx=True, ex=600) and client.expire("{a}lock", 700)
        assert client.eval(RELEASE, 2, "{a}lock", "{a}waiters", "me") == 1
        assert waiter.read() == "[message {a}waiters released]"


@pytest.mark.parametrize("database", [1, SHARDED])
def test_a_limit_stops_only_the_new_data_of_its_database(small: Cluster, database: int) -> None:
    with connect(small, db=database) as client, connect(small, db=2) as other:
        client.set("{a}lock", "me")
        assert "2.0 MiB" in small.run("redis", "limit", database, "2MiB")
        assert f"database {database} has reached its memory limit" in fill(client)
        assert other.set("session", bytes(100_000))
        (row,) = json.loads(small.run("redis", "limit", database, "--json"))["databases"]
        assert 0.99 * 2**21 < row["bytes"] <= row["limit_bytes"] == 2**21
        assert f"database {database} has reached" in str(small.problems("database_full"))
        assert small.nodes["n1"].metric(f'database_memory_limit_bytes{{database="{database}"}}') == 2**21
        release_a_lock(small, client, database)
        small.run("redis", "limit", database, "none")
        assert client.set("more", bytes(100_000))
        client.flushdb()


def test_a_database_that_refuses_writes_is_critical_but_blocks_no_restart(small: Cluster) -> None:
    def exit_code() -> int:
        with small.launch("status") as status:
            return status.finish()

    with connect(small, db=9) as client:
        small.run("redis", "limit", 9, "1MiB")
        # Three values fit, and fill the database to only 80%.
        for number in range(3):
            client.set(str(number), bytes(280_000))
        assert not small.problems("database_full")
        with pytest.raises(redis.exceptions.OutOfMemoryError):
            client.set("3", bytes(280_000))
        assert [problem["severity"] for problem in small.problems("database_full")] == ["critical"]
        assert exit_code() == 3
        node = small.nodes["n1"]
        series = b'kind="database_full",severity="critical"'
        eventually("the metrics show it", lambda: series in fetch(node.admin_url("/metrics")))
        assert not json.loads(fetch(node.admin_url("/status.json")))["ready"]
        nodes = small.nodes.values()
        eventually("it is logged", lambda: any("database 9 has reached" in each.process.errors for each in nodes))

        small.wait_ready()
        for each in nodes:
            assert fetch(each.admin_url("/readyz")).startswith(b"ready")
            assert "may stop" in small.run("node", "may-stop", each.name)

        client.delete("0")
        assert not small.problems("database_full") and exit_code() == 0
        small.run("redis", "limit", 9, "none")
        client.flushdb()


def test_leases_are_renewed_and_released_far_above_a_lowered_limit(small: Cluster) -> None:
    leases = [f"lease {number:020}" for number in range(1000)]
    with connect(small, db=7) as client:
        client.mset({"lock": "me", "cache": bytes(500_000)})
        for first in range(0, 1000, 250):
            client.zadd("leases", {leases[number]: number for number in range(first, first + 250)})
        small.run("redis", "limit", 7, "64KiB")
        eventually(
            "both nodes know the limit",
            lambda: {node for problem in small.problems("database_full") for node in problem["nodes"]} == {"n1", "n2"},
        )
        # These move to the last page, which must be split.
        for number in range(0, 1000, 7):
            assert client.zadd("leases", {leases[number]: 5000 + number}, xx=True, ch=True) == 1
        with pytest.raises(redis.exceptions.OutOfMemoryError):
            client.zadd("leases", {"new": 1})
        # This is how python-redis-lock releases.
        assert client.pipeline().lpush("signal", 1).pexpire("signal", 1000).delete("lock").execute() == [1, True, 1]
        small.run("redis", "limit", 7, "none")
        client.flushdb()


def test_a_wrong_limit_is_refused(small: Cluster) -> None:
    for arguments, problem in (((16, "1GiB"), "0 to 15"), ((1, 512), "add a unit"), ((1, "much"), "much")):
        with pytest.raises(HarnessError, match=problem):
            small.run("redis", "limit", *arguments)


def test_a_full_node_releases_locks_and_disconnects_before_a_gap(small: Cluster) -> None:
    with connect(small, db=3) as client, connect(small, db=4) as cache, Wire(small, "n2") as subscriber:
        client.set("{a}lock", "me")
        subscriber.ask("SELECT 4", "SUBSCRIBE news")
        fill(cache)
        for number in range(200):
            cache.publish("news", f"{number} " + "x" * 50_000)
        assert small.nodes["n1"].metric("memory_limited_bytes") < 1.06 * small.nodes["n1"].metric("memory_limit_bytes")
        for number in range(200):
            if not (message := subscriber.read()).startswith("[message"):
                assert "may have missed messages" in message
                break
            assert message.startswith(f"[message news {number} ")
        release_a_lock(small, client, 3)
        cache.flushdb()
        eventually("the memory is free again", lambda: not small.problems("memory_full"))


def test_memory_is_reported_as_full_until_the_primaries_accept_writes(small: Cluster) -> None:
    """A primary learns only from its next heartbeat that a follower has free memory again."""
    with connect(small, db=4) as cache:
        for _ in range(2):
            fill(cache)
            eventually("the primary reports its follower", lambda: reports_full_follower(small))
            cache.flushdb()
            eventually("the memory is free again", lambda: not small.problems("memory_full"))
            assert cache.set("new", "value")


def reports_full_follower(cluster: Cluster) -> bool:
    return any(b"full at its last heartbeat" in fetch(node.admin_url("/readyz")) for node in cluster.nodes.values())


@pytest.mark.parametrize("database", [5, SHARDED])
def test_new_scripts_push_out_only_those_that_are_not_used(small: Cluster, database: int) -> None:
    def sha(source: str) -> str:
        return hashlib.sha1(source.encode()).hexdigest()

    charge, unused = "return redis.call('incr', KEYS[1])", "return 'unused'"
    with connect(small, db=database) as client:
        client.pipeline().eval(charge, 1, "charged").eval(unused, 1, "charged").execute()
        for order in range(2, 14):
            batch = client.pipeline()
            for number in range(50):
                batch.eval(f"return {order}, {number}", 1, "charged")
            batch.execute()
            assert client.evalsha(sha(charge), 1, "charged") == order
        assert client.script_exists(sha(charge), sha(unused)) == [True, False]
    assert len(small.run("keys", f"{{db{database}}}!s").split()) == 500


def test_a_restarted_node_still_counts_its_scripts() -> None:
    def evaluate(numbers: range) -> None:
        with connect(alone) as client:
            batch = client.pipeline()
            for number in numbers:
                batch.eval(f"return {number}", 0)
            batch.execute()

    with Cluster(1, shard_map=[["n1"]], etcd_members=0, secure=False, redis=True) as alone:
        for first in range(0, 500, 50):
            evaluate(range(first, first + 50))
        evaluate(range(1))
        alone.stop("n1")
        alone.start("n1")
        alone.wait_ready()
        evaluate(range(500, 501))
        with connect(alone) as client:
            shas = [hashlib.sha1(f"return {number}".encode()).hexdigest() for number in range(3)]
            assert client.script_exists(*shas) == [True, False, True]


def test_an_operator_learns_the_key_of_a_script_that_is_always_killed(small: Cluster) -> None:
    """The script is a limiter that first adds up its expired entries, and is far too slow for each of them."""
    script = """
    for _, entry in ipairs(redis.call('zrangebyscore', KEYS[2], '-inf', ARGV[1])) do
      for _ = 1, 1e6 do struct.unpack('Bc0I', entry) end
    end
    return redis.call('incr', KEYS[1])
    """

    def acquire() -> object:
        with contextlib.suppress(redis.exceptions.TryAgainError):
            return client.eval(script, 2, "free", "permits", 5000)
        return None

    with connect(small, db=6) as client:
        client.zadd("permits", {struct.pack("<B16sI", 16, b"%016d" % i, 1): i for i in range(500)})
        with pytest.raises(redis.ResponseError, match=r"Script killed.* if a key has grown, trim it"):
            eventually("the script gets its time", acquire)
        (problem,) = small.problems("script_fails")
        assert hashlib.sha1(script.encode()).hexdigest() in problem["summary"] and "LTRIM" in problem["remedy"]
        assert "permits" not in str(problem), "every token may read the status"
        log = small.nodes[problem["nodes"][0]].process
        eventually("the log names the script", lambda: "has exceeded the limit" in log.errors)
        assert "permits" not in log.errors
        assert "database 6: permits" in small.run("top").split("Failed scripts")[1]
        client.zremrangebyscore("permits", "-inf", 5000)
        assert eventually("the limiter works again", acquire) == 1


@pytest.mark.long
def test_a_limiter_recovers_after_a_burst(client: redis.Redis) -> None:
    """The clean-up must fit into a script's time, so this needs a release build and a machine that is not busy."""
    script = """
    local freed = 0
    for _, entry in ipairs(redis.call('zrangebyscore', KEYS[1], '-inf', '+inf')) do
      freed = freed + select(2, struct.unpack('Bc0I', entry))
    end
    redis.call('zremrangebyscore', KEYS[1], '-inf', '+inf')
    return freed
    """
    for first in range(0, 30_000, 250):
        client.zadd("used", {struct.pack("<B16sI", 16, b"%016d" % i, 1): i for i in range(first, first + 250)})
    assert client.eval(script, 1, "used") == 30_000
    assert not client.exists("used")
