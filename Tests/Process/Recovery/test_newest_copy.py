"""When a shard has lost all its members, it goes on with the newest copy, and that is one moment of its history."""

from __future__ import annotations

import re
import resource
import signal
import time
from pathlib import Path

import pytest
from direct import (
    ALL,
    Connection,
    attempt,
    becomes,
    call,
    keys_of,
    members_at,
    one_shard,
    read_all,
    restart_all,
    shard_at,
    transaction,
    wait_for_members,
    wait_settled,
    write_all,
)
from harness import Network

from shardkv import kv_pb2 as kv


def test_a_cleanly_stopped_replica_loses_no_write() -> None:
    """Two replicas crash. The third is stopped a moment later, and has every write on its disk."""
    with one_shard() as cluster:
        # Three rounds, because a flush may fall between the writes and the crash. All must pass.
        for turn in range(3):
            wait_settled(cluster)
            sessions, orders = keys_of(f"session-{turn}", 100), keys_of(f"order-{turn}", 100)
            write_all(cluster, "n1", sessions, b"open")
            time.sleep(1.2)
            write_all(cluster, "n1", orders, b"paid")
            write_all(cluster, "n1", sessions, None)
            cluster.kill("n1", "n2")
            time.sleep(0.5)
            cluster.stop("n3")
            restart_all(cluster)
            assert read_all(cluster, "n1", orders) == [b"paid"] * 100
            assert read_all(cluster, "n1", sessions) == [None] * 100


def test_a_late_copy_costs_no_write() -> None:
    """Two replicas crash, and one is stopped. If the two go on, it returns only after their tombstones have gone."""
    with one_shard() as cluster:
        wait_settled(cluster)
        orders = keys_of("order", 100)
        write_all(cluster, "n1", orders, b"paid")
        cluster.kill("n1", "n2")
        cluster.stop("n3")
        cluster.start("n1", "n2")
        if becomes(lambda: attempt(cluster, "n1", kv.SetRequest(key=b"other", value=b"value")), 10):
            write_all(cluster, "n1", [b"other"], None)
            becomes(lambda: not any(shard_at(cluster, name).tombstones for name in ("n1", "n2")), 68)
        cluster.start("n3")
        cluster.wait_ready(90)
        time.sleep(2)
        assert read_all(cluster, "n1", orders) == [b"paid"] * 100


def test_an_older_disk_does_not_outrank_newer_copies() -> None:
    """The disk of n3 takes no more bytes. n1 and n2 are paused, and n3 drops them if it is still a member. Then n3
    crashes and restarts. Two replicas live, and have every write."""
    with one_shard() as cluster:
        wait_settled(cluster)
        time.sleep(1)
        resource.prlimit(cluster.nodes["n3"].process.id, resource.RLIMIT_FSIZE, (4096, 4096))
        keys = keys_of("key", 50)
        cluster.run("shell", "--timeout", "30s", given="".join(f"set {key.decode()} value\n" for key in keys))
        time.sleep(2)
        cluster.send(signal.SIGSTOP, "n1", "n2")
        becomes(lambda: members_at(cluster, "n3") == ["n3"], 10)
        cluster.kill("n3")
        cluster.send(signal.SIGCONT, "n1", "n2")
        time.sleep(1)
        cluster.start("n3")
        cluster.wait_ready(90)
        assert read_all(cluster, "n1", keys) == [b"value"] * 50


def test_older_copies_tear_no_transaction(network: Network) -> None:
    """The primary n1 is cut off during a transfer from a to b, which is never committed. n2 and n3 commit one from b
    to c. Then n3 is cut off too, n2 restarts empty, and the network heals. n3 has every acknowledged write."""

    def isolate(name: str) -> None:
        network.cut(name, [address for host, address in network.addresses.items() if host != name])

    def transfer(source: bytes, target: bytes, amount: int) -> kv.TransactRequest:
        return transaction(
            kv.IncrementRequest(key=source, amount=-amount), kv.IncrementRequest(key=target, amount=amount)
        )

    accounts = [b"a", b"b", b"c"]
    with one_shard(disks=False, network=network, start=False) as cluster:
        for count, name in enumerate(ALL, 1):
            cluster.start(name)
            wait_for_members(cluster, "n1", ALL[:count])
        wait_settled(cluster)
        write_all(cluster, "n1", accounts, b"100")
        isolate("n1")
        assert not attempt(cluster, "n1", transfer(b"a", b"b", 30), seconds=0.3)
        wait_for_members(cluster, "n2", ["n2", "n3"])
        time.sleep(0.5)
        call(cluster, "n2", transfer(b"b", b"c", 5), seconds=20)
        assert read_all(cluster, "n3", accounts) == [b"100", b"95", b"105"]
        isolate("n3")
        becomes(lambda: members_at(cluster, "n2") == ["n2"], 10)
        cluster.kill("n2")
        cluster.start("n2")
        network.mend("n1")
        network.mend("n3")
        cluster.wait_ready(90)
        assert read_all(cluster, "n3", accounts) == [b"100", b"95", b"105"]


DEPOSITS = 120


@pytest.mark.parametrize("turn", range(4))  # a flush may have ended exactly at the cut
def test_a_transaction_is_whole_after_a_crash_with_two_threads(turn: int) -> None:
    """Two clients make deposits: one transaction adds 1 to the balance and records the request's key. All replicas
    lose the last quarter of their log. The balance must equal the number of request keys."""
    requests = keys_of("request", DEPOSITS)
    with one_shard(options={"threads": 2}, etcd_members=0) as cluster:
        wait_settled(cluster)
        with Connection(cluster, "n1") as first, Connection(cluster, "n1") as second:
            for number, key in enumerate(requests):
                steps = kv.IncrementRequest(key=b"balance", amount=1), kv.SetRequest(key=key, value=b"r" * 200)
                (first, second)[number % 2].call(transaction(*steps))
        time.sleep(2)
        cluster.kill()
        for node in cluster.nodes.values():
            erase_last_quarter(node.data)
        restart_all(cluster)
        balance, *recorded = read_all(cluster, "n1", [b"balance", *requests])
        assert int(balance or 0) == sum(value is not None for value in recorded)


def erase_last_quarter(directory: Path) -> None:
    """Leaves the log as it was when three quarters of the deposits had been written."""
    log = max(directory.glob("log-*"), key=lambda file: int(file.name.removeprefix("log-")))
    with log.open("r+b") as file:
        data = file.read(4 << 20)
        places = [found.start() for found in re.finditer(b"request-", data)]
        assert len(places) == DEPOSITS
        file.seek(end := places[DEPOSITS * 3 // 4] // 512 * 512)
        file.write(bytes(len(data) - end))
        # The flush mark in the header (docs/internals/write-ahead-log.md) would show that the rest had been flushed,
        # and is damaged.
        file.seek(3584)
        file.write(bytes(64))
