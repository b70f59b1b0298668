"""Patterns, key events, subscribers that fall behind, and the turns of BLPOP."""

from __future__ import annotations

import contextlib
import signal
import socket
import time
from collections.abc import Iterator

import pytest
import redis
from harness import Cluster, eventually
from servers import client_options, connect
from test_discovery import primary_first
from wire import Wire


@pytest.fixture(scope="module", params=["ordinary", "sharded"])
def database(request: pytest.FixtureRequest, cluster: Cluster) -> int:
    if request.param == "ordinary":
        return 2
    cluster.run("redis", "shard", 9)
    return 9


@pytest.fixture
def client(cluster: Cluster, database: int) -> Iterator[redis.Redis]:
    with connect(cluster, db=database, decode_responses=True) as connected:
        connected.flushdb()
        yield connected


def read(wire: Wire, count: int) -> list[str]:
    return [wire.read() for _ in range(count)]


def channel_of(message: str) -> str:
    return message.split()[2]


def test_patterns(cluster: Cluster, client: redis.Redis, database: int) -> None:
    with Wire(cluster, "n2") as wire:
        replies = wire.ask(f"SELECT {database}", "PSUBSCRIBE created:*[0-9]", "SUBSCRIBE created:1")
        assert replies[1:] == ["[psubscribe created:*[0-9] :1]", "[subscribe created:1 :2]"]
        client.set("created:2", "a key")
        for channel in ("created:x", "other:1", "created:1"):
            client.publish(channel, "m")
        assert sorted(read(wire, 2)) == ["[message created:1 m]", "[pmessage created:*[0-9] created:1 m]"]
        pipeline = client.pipeline(transaction=False)
        for number in range(60):
            pipeline.publish(f"created:1{number % 6}", number)
        pipeline.execute()
        expected = [f"[pmessage created:*[0-9] created:1{number % 6} {number}]" for number in range(60)]
        assert sorted(read(wire, 60), key=channel_of) == sorted(expected, key=channel_of)
        replies = wire.ask("PUNSUBSCRIBE", "PUNSUBSCRIBE", "UNSUBSCRIBE")
        assert replies == ["[punsubscribe created:*[0-9] :1]", "[punsubscribe $-1 :1]", "[unsubscribe created:1 :0]"]


def test_a_burst_beyond_the_journal_comes_in_order(cluster: Cluster, client: redis.Redis, database: int) -> None:
    with Wire(cluster, "n2") as wire:
        wire.ask(f"SELECT {database}", "PSUBSCRIBE bur?t")
        transaction = client.pipeline()
        for number in range(5000):
            transaction.publish("burst", number)
        transaction.execute()
        client.publish("burst", 5000)
        assert read(wire, 5001) == [f"[pmessage bur?t burst {number}]" for number in range(5001)]


def test_the_events_of_spring_session(cluster: Cluster, client: redis.Redis, database: int) -> None:
    assert set(client.config_get("notify-keyspace-events")["notify-keyspace-events"]) >= set("AE")
    event, space = f"__keyevent@{database}__", f"__keyspace@{database}__"
    with Wire(cluster, "n1") as deleted, Wire(cluster, "n2") as expired, Wire(cluster, "n3") as one:
        deleted.ask(f"SUBSCRIBE {event}:del")
        expired.ask("PSUBSCRIBE __keyevent@*__:expired")
        one.ask(f"SUBSCRIBE {space}:b")
        client.pipeline(transaction=False).set("a", 1).set("a", 2).delete("none", "a").set("a", 3).execute()
        client.set("bb", 1)
        client.delete("bb")
        client.publish("c", "no key")
        # Nobody reads this key again.
        client.set("b", 1, px=50)
        assert f"[pmessage __keyevent@*__:expired {event}:expired b]" in iter(expired.read, "")
        client.set("b", 1)
        client.delete("b")
        assert read(one, 5) == [f"[message {space}:b {name}]" for name in ("set", "expire", "expired", "set", "del")]
        heard = set()
        while not heard >= {"b]", "bb]"}:
            heard.add(deleted.read().split()[2])
        assert heard == {"a]", "b]", "bb]"}


def test_a_wide_pattern_gets_the_events_that_were_turned_on(cluster: Cluster) -> None:
    with Wire(cluster) as before, Wire(cluster) as after, connect(cluster, db=5) as client:
        before.ask("SELECT 5", "PSUBSCRIBE *")
        assert client.config_set("notify-keyspace-events", "Eg")
        after.ask("PSUBSCRIBE *5*")
        client.set("a", 1)
        client.delete("a")
        assert "[pmessage *5* __keyevent@5__:del a]" in iter(after.read, "")
        client.publish("news", "m")
        assert before.read() == "[pmessage * news m]"
        assert client.config_set("notify-keyspace-events", "")


def test_every_key_of_a_large_deletion_is_reported(cluster: Cluster, client: redis.Redis, database: int) -> None:
    keys = [f"{{many}}{number}" for number in range(5000)]
    client.mset(dict.fromkeys(keys, 1))
    with Wire(cluster, "n2") as wire:
        wire.ask(f"SUBSCRIBE __keyevent@{database}__:del")
        client.delete(*keys)
        assert read(wire, len(keys)) == [f"[message __keyevent@{database}__:del {key}]" for key in keys]


def test_a_token_hears_only_of_its_prefix(cluster: Cluster, client: redis.Redis, database: int) -> None:
    assert cluster.credentials
    token = cluster.credentials.add_token(f"listener{database}", "read", f"{{db{database}}}:cart:")
    with Wire(cluster, "n3") as wire:
        eventually("the token is known", lambda: wire.ask(f"AUTH {token}") == ["+OK"])
        refused = ["SUBSCRIBE cart", "PSUBSCRIBE news*", "SUBSCRIBE __keyevent@0__:del", "BLPOP cart 1"]
        refused.append(f"SUBSCRIBE __keyspace@{database}__:secret")
        assert wire.ask(f"SELECT {database}", *refused) == ["+OK"] + ["-NOPERM"] * len(refused)
        wire.ask("PSUBSCRIBE *", "PSUBSCRIBE __keyevent@*:del")
        for name in ("{cart:1}secret", "cart:1"):
            client.publish(name, "m")
            client.set(name, 1)
            client.delete(name)
        expected = ["[pmessage * cart:1 m]", f"[pmessage __keyevent@*:del __keyevent@{database}__:del cart:1]"]
        assert sorted(read(wire, 2)) == expected


def test_only_the_events_that_the_port_lacks_are_refused(cluster: Cluster) -> None:
    with Wire(cluster) as wire:
        for command in (
            "SUBSCRIBE __keyevent@0__:new",
            "PSUBSCRIBE __keyevent@*__:keymiss",
            "CONFIG SET notify-keyspace-events KEAn",
        ):
            wire.send(command)
            assert "does not support the events 'new' and 'keymiss'" in wire.read(), command
        assert wire.ask("SUBSCRIBE __keyevent@0__:evicted") == ["[subscribe __keyevent@0__:evicted :1]"]


def test_a_push_wakes_few_waiters(cluster: Cluster, client: redis.Redis, database: int) -> None:
    def count_runs() -> float:
        return sum(node.metric('internal_requests_total{method="Run"}') for node in cluster.nodes.values())

    observers = [connect(cluster, node) for node in cluster.nodes]
    with contextlib.ExitStack() as stack:
        waiters = [stack.enter_context(Wire(cluster, node)) for node in cluster.nodes for _ in range(20)]
        for waiter in waiters:
            waiter.ask(f"SELECT {database}")
            waiter.send("BLPOP turns 0")

        def wait_until_blocked(count: int) -> None:
            eventually("they wait", lambda: sum(each.info("clients")["blocked_clients"] for each in observers) == count)

        wait_until_blocked(60)
        before = count_runs()
        for left in range(59, 49, -1):
            client.rpush("turns", "item")
            wait_until_blocked(left)
        # Waking everybody would take over 550 Runs. A waiter also sends one whenever a poll has been idle.
        assert 0 < count_runs() - before < 300
        client.rpush("turns", *["item"] * 50)
        assert {waiter.read() for waiter in waiters} == {"[turns item]"}


def test_a_node_without_a_replica() -> None:
    with Cluster(2, redis=True, policy={"shards": 4, "replicas": 1}) as cluster, contextlib.ExitStack() as stack:
        _, port = connect(cluster).sentinel_get_master_addr_by_name("db0", return_responses=True)
        primary, other = sorted(cluster.nodes, key=lambda name: cluster.nodes[name].redis_port != port)
        client = connect(cluster, primary)
        news, events, *waiters = (stack.enter_context(Wire(cluster, other)) for _ in range(100))
        news.ask("PSUBSCRIBE news*")
        events.ask("SUBSCRIBE __keyevent@0__:expired")
        # The primary still has the relayed watches of these waiters when they have given up.
        for waiter in waiters:
            waiter.send("BLPOP q 1")
        assert {waiter.read() for waiter in waiters} == {"*-1"}
        waiters[0].send("BLPOP q 0")
        transaction = client.pipeline().set("login", 1, px=50).set("kept", 1)
        for number in range(5000):
            transaction.publish("news", number)
        transaction.execute()
        assert read(news, 5000) == [f"[pmessage news* news {number}]" for number in range(5000)]
        assert events.read() == "[message __keyevent@0__:expired login]"
        assert connect(cluster, other).info("keyspace")["db0"]["keys"] == 1
        client.rpush("q", "item")
        assert waiters[0].read() == "[q item]"


def test_a_slow_subscriber_is_disconnected_before_a_gap(cluster: Cluster) -> None:
    with Wire(cluster) as wire, connect(cluster) as client:
        wire.socket.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 64 << 10)
        wire.ask("SUBSCRIBE slow")
        for number in range(300):
            client.publish("slow", f"{number} {'x' * 100_000}")
        # The subscriber keeps reading, but too slowly: the first messages expire, while later ones still come.
        received = []
        while (message := wire.read()).startswith("[message"):
            received.append(int(message.split()[2]))
            client.publish("slow", f"{299 + len(received)} short")
            time.sleep(0.2 if len(received) < 110 else 0)
            assert received == list(range(len(received)))
            assert len(received) < 300, "the sockets have buffered all messages"
        assert "may have missed messages" in message


def test_subscribers_and_cluster_clients_see_a_failover(own: Cluster) -> None:
    primary, other, _ = primary_first(own)
    client = connect(own, other)
    dead = f"{own.nodes[primary].host}:{own.nodes[primary].redis_cluster_port}"
    seed = redis.Redis(own.nodes[other].host, own.nodes[other].redis_cluster_port, **client_options(own))
    epoch = int(seed.execute_command("CLUSTER INFO")["cluster_current_epoch"])
    with Wire(own, other) as sentinel, Wire(own, other) as news, Wire(own, other) as events:
        sentinel.ask("PSUBSCRIBE *")
        news.ask("PSUBSCRIBE news*")
        events.ask("SUBSCRIBE __keyevent@0__:expired")
        for number in range(40):
            if number == 20:
                own.send(signal.SIGSTOP, primary)
            client.publish(f"news{number % 2}", number)
        assert read(news, 40) == [f"[pmessage news* news{number % 2} {number}]" for number in range(40)]
        assert any(line.startswith("[pmessage * +switch-master mymaster ") for line in iter(sentinel.read, ""))
        # A write that precedes the watch at the new primary is a gap.
        client.set("login", 1, px=2000)
        event = events.read()
        assert event == "[message __keyevent@0__:expired login]" or "may have missed messages" in event
    with seed:
        eventually("the node is listed as failed", lambda: not seed.execute_command("CLUSTER NODES")[dead]["connected"])
        node = seed.execute_command("CLUSTER NODES")[dead]
        assert int(seed.execute_command("CLUSTER INFO")["cluster_current_epoch"]) > epoch
    assert (node["flags"], node["slots"], node["connected"]) == ("master,fail", [], False)
    assert client.info("replication")["connected_slaves"] == 1


def test_a_connection_has_a_limited_number_of_subscriptions() -> None:
    policy = {"shards": 2, "replicas": 1}
    with Cluster(1, redis=True, etcd_members=0, policy=policy) as single, Wire(single) as wire:
        wire.send(" ".join(["SUBSCRIBE", *map(str, range(20_001))]), "UNSUBSCRIBE")
        assert "may have at most 20000 subscriptions" in read(wire, 20_001)[-1]
        assert read(wire, 20_000)[-1].endswith(" :0]")
        assert wire.ask("SUBSCRIBE news") == ["[subscribe news :1]"]
