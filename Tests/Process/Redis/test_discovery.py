"""Sentinel clients, and what a connection sees when nodes fail."""

from __future__ import annotations

import signal
import time
from concurrent.futures import ThreadPoolExecutor

import pytest
import redis
from harness import Cluster, HarnessError, eventually
from servers import connect, primary_first, sentinel
from wire import Wire


@pytest.mark.parametrize("protocol", [2, 3])
def test_sentinel_clients(cluster: Cluster, client: redis.Redis, protocol: int) -> None:
    sentinels = sentinel(cluster, protocol=protocol)
    assert sentinels.master_for("mymaster").set("a", 1)
    assert sentinels.discover_slaves("db0") == []
    assert sentinels.slave_for("db0").get("a") == b"1"
    assert sentinels.master_for("db1").get("a") == b"1", "the master's name selects no database"
    assert sentinels.master_for("db1", db=1).get("a") is None
    assert len({sentinels.discover_master(f"db{number}") for number in range(16)}) > 1


def test_the_port_needs_hash_tags() -> None:
    with pytest.raises(HarnessError, match="hashTags"):
        Cluster(1, shard_map=[["n1"], ["n1"]], redis=True, etcd_members=0, secure=False, disks=False)


def test_a_new_master_is_announced_only_when_a_former_one_has_failed(own: Cluster) -> None:
    """go-redis abandons its commands at an announcement, and a working node would still forward them."""
    primary = primary_first(own)[0]
    own.stop(primary)
    eventually("another node leads", lambda: primary_first(own)[0] != primary)
    deputy = primary_first(own)[0]
    (third,) = own.nodes.keys() - {primary, deputy}
    old, new = (f"{own.nodes[name].host} {own.nodes[name].redis_port}" for name in (deputy, primary))
    with Wire(own, third) as switches, Wire(own, third) as asker:
        switches.ask("SUBSCRIBE +switch-master")
        own.start(primary)
        eventually("the handover", lambda: asker.ask("SENTINEL get-master-addr-by-name db0") == [f"[{new}]"])
        time.sleep(1)
        assert "pong" in switches.ask("PING")[0]
        own.send(signal.SIGSTOP, deputy)
        assert any(line.startswith(f"[message +switch-master db0 {old} ") for line in iter(switches.read, ""))


def test_the_failover_of_another_node_is_a_pause(own: Cluster) -> None:
    primary, other, _ = primary_first(own)
    client = connect(own, other)
    keys = {b"key%d" % number for number in range(300)}
    client.mset(dict.fromkeys(keys, 1))
    cursor, scanned = client.scan(0, "key*")
    with Wire(own, other) as switches, Wire(own, other) as subscriber, Wire(own, other) as waiter:
        old = switches.ask("SENTINEL get-master-addr-by-name shop", "SUBSCRIBE +switch-master")[0][1:-1]
        subscriber.ask("SUBSCRIBE news")
        waiter.send("BLPOP q 0")
        for number in range(1, 41):
            if number == 20:
                own.send(signal.SIGSTOP, primary)
            assert client.pipeline().incr("count").publish("news", number).execute()[0] == number
        assert [subscriber.read() for _ in range(40)] == [f"[message news {number}]" for number in range(1, 41)]
        client.rpush("q", "a")
        assert waiter.read() == "[q a]"
        new = waiter.ask("SENTINEL get-master-addr-by-name shop")[0][1:-1]
        assert f"[message +switch-master shop {old} {new}]" in iter(switches.read, "")
    while cursor:
        cursor, page = client.scan(cursor, "key*")
        scanned += page
    assert set(scanned) == keys


def test_a_write_in_doubt_fails_the_commands_behind_it(own: Cluster) -> None:
    primary, other, third = primary_first(own)
    with Wire(own, other) as wire:
        assert wire.ask("SET a 0") == ["+OK"]
        assert own.etcd
        frozen = [own.nodes[primary].process, own.nodes[third].process, *own.etcd.processes.values()]
        for process in frozen:
            process.send(signal.SIGSTOP)
        replies = wire.ask("SET a 1", "GET a", "PING", "SET b 1", "MULTI", "SET b 2", "EXEC")
        assert replies == ["-INDETERMINATE", "-TRYAGAIN", "+PONG", "-TRYAGAIN", "+OK", "+QUEUED", "-TRYAGAIN"]
    # A node that is cut off closes each connection with its failure.
    with Wire(own, other) as wire:
        wire.send("GET a")
        reply = wire.read()
        assert reply.startswith("-TRYAGAIN")
        assert "write" not in reply
    for process in frozen:
        process.send(signal.SIGCONT)
    own.wait_ready()
    assert connect(own, other).get("b") is None


def test_a_drain_answers_all_that_it_has_executed(own: Cluster) -> None:
    primary, other, _ = primary_first(own)

    def count() -> int:
        client, acknowledged = connect(own, primary), 0
        try:
            while True:
                acknowledged = client.incr("count")
        except redis.ConnectionError:
            return acknowledged

    with ThreadPoolExecutor() as pool, Wire(own, primary) as waiter, connect(own, other) as client:
        waiter.send("BLPOP q 0")
        counting = pool.submit(count)
        eventually("the client counts", lambda: client.get("count"))
        own.stop(primary)
        assert counting.result() == int(client.get("count"))
        assert waiter.read() == ""


def test_a_drain_closes_an_idle_connection_with_its_next_reply(own: Cluster) -> None:
    with ThreadPoolExecutor() as pool, Wire(own, "n1") as subscriber, Wire(own, "n1") as idle:
        # A former Sentinel subscriber must not make the node close its connections early.
        subscriber.ask("SUBSCRIBE news", "SUBSCRIBE +switch-master", "UNSUBSCRIBE +switch-master")
        stopping = pool.submit(own.stop, "n1")
        assert subscriber.read() == ""
        for command, reply in ("PING", "+PONG"), ("MULTI", "+OK"), ("INCR count", "+QUEUED"), ("EXEC", "[:1]"):
            assert idle.ask(command) == [reply]
        idle.socket.suppress_ragged_eofs = False  # TLS ends too
        idle.socket.setblocking(False)
        assert idle.socket.recv(1) == b""
        stopping.result()
