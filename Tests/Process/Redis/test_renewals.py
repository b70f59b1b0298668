"""Commands that change nothing make no entry, and a renewal replicates neither its reply nor, with slack, itself."""

from __future__ import annotations

import json
import secrets
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest
import redis
from harness import Cluster, HarnessError, eventually
from servers import connect, primary_first

RELEASE = "if redis.call('GET', KEYS[1]) == ARGV[1] then return redis.call('DEL', KEYS[1]) end return 0"


def entries_of(client: redis.Redis, action: Callable[[], object]) -> int:
    """The entries of the client's shard during 100 calls of `action`. A few may come from its housekeeping."""

    def position() -> int:
        client.incr("position")
        return int(client.execute_command("KEYVERSION", "position"))

    before = position()
    for _ in range(100):
        action()
    return position() - before - 1


def test_a_command_that_changes_nothing_makes_no_entry(own: Cluster) -> None:
    connect(own).set("lock", "holder")
    for node in own.nodes:
        client = connect(own, node)

        def be_refused(client: redis.Redis = client) -> None:
            assert client.set("lock", "other", nx=True, px=1000) is None
            assert client.expire("absent", 5) is False
            assert client.eval(RELEASE, 1, "lock", "other") == 0

        assert entries_of(client, be_refused) < 10


def test_a_database_with_slack_skips_renewals(own: Cluster) -> None:
    assert own.run("redis", "slack", 1, "1m").split() == ["database", "slack", "1", "60s"]
    assert json.loads(own.run("redis", "slack", "--json")) == {"databases": [{"database": 1, "slack_ms": 60_000}]}
    slack, exact = connect(own, db=1), connect(own, db=2)
    for client in slack, exact:
        client.set("session", "data", ex=1800)
    eventually("the slack is in force", lambda: slack.expire("session", 1800) and slack.ttl("session") > 1800)
    assert entries_of(slack, lambda: slack.getex("session", ex=1800)) < 10
    assert 1800 <= slack.ttl("session") <= 1860
    assert entries_of(exact, lambda: exact.getex("session", ex=1800)) >= 100
    assert exact.ttl("session") <= 1800
    assert slack.expire("session", 60) and slack.ttl("session") <= 60
    assert own.run("redis", "slack", 1, "none").split()[-1] == "none"
    assert json.loads(own.run("redis", "slack", "--json")) == {"databases": []}


def test_a_restore_adds_no_slack(own: Cluster, tmp_path: Path) -> None:
    client = connect(own)
    client.hset("large", mapping=dict.fromkeys(range(5000), "value"))
    client.expire("large", 1000)
    own.run("redis", "slack", 0, "1h")
    own.run("backup", tmp_path / "backup")
    client.delete("large")
    own.run("restore", tmp_path / "backup", "--yes")
    assert client.hlen("large") == 5000
    assert 0 < client.ttl("large") <= 1000


@pytest.mark.parametrize(
    ("words", "cause"), [("16 1m", "0 to 15"), ("1 25h", "1s to 24h"), ("1 5ms", "1s to 24h"), ("1 soon", "soon")]
)
def test_a_wrong_slack_is_refused(cluster: Cluster, words: str, cause: str) -> None:
    with pytest.raises(HarnessError, match=cause):
        cluster.run("redis", "slack", *words.split())


def test_forwarded_renewals_get_their_replies_through_a_failover(own: Cluster) -> None:
    session = secrets.token_hex(2048).encode()
    primary, follower, _ = primary_first(own)
    observer = connect(own, follower)
    observer.set("session", session)

    def renew(number: int) -> None:
        client = connect(own, follower)
        for count in range(1, 301):
            transaction = client.pipeline().getex("session", ex=1800).incr(f"count{number}")
            assert transaction.execute() == [session, count]

    with ThreadPoolExecutor(8) as pool:
        callers = [pool.submit(renew, number) for number in range(8)]
        eventually("the callers run", lambda: observer.exists("count7"))
        own.kill(primary)
        for caller in callers:
            caller.result()
