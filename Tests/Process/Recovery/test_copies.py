"""The copy of a large Redis database always ends. The long tests use the reference cluster, and print their figures:

scripts/test.sh recovery -k test_copies -rP

The short ones run side by side, so they have four shards, and one member of etcd.
"""

from __future__ import annotations

import contextlib
import itertools
import json
import shutil
import signal
import threading
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

import pytest
import redis
from direct import becomes, call, members_at, shard_at, wait_until_listening
from harness import Cluster, SimulatedDisk, eventually
from redis.backoff import NoBackoff
from redis.retry import Retry

from shardkv import Client, Options, ShardKVError
from shardkv import admin_pb2 as admin

SMALL: dict[str, Any] = {"policy": {"shards": 4}, "etcd_members": 1}


def connect(cluster: Cluster, name: str, seconds: float = 60) -> redis.Redis:
    assert cluster.credentials
    tls: dict[str, Any] = {"ssl": True, "ssl_ca_certs": str(cluster.credentials.authority)}
    node, token = cluster.nodes[name], cluster.credentials.token
    return redis.Redis(
        node.host, node.redis_port, password=token, socket_timeout=seconds, retry=Retry(NoBackoff(), 0), **tls
    )


def key(number: int) -> bytes:
    return b"idempotency:%036d" % number


def store(client: redis.Redis, numbers: range, value: bytes, seconds: Callable[[int], int] = lambda _: 86_400) -> None:
    """Sets the keys with one pipeline, which is encoded by hand because redis-py would take most of the time."""
    form = b"*4\r\n$5\r\nSETEX\r\n$48\r\n%b\r\n$%d\r\n%d\r\n$%d\r\n%b\r\n"
    commands = b"".join(form % (key(n), len(str(seconds(n))), seconds(n), len(value), value) for n in numbers)

    def send() -> bool:
        connection = client.connection_pool.get_connection()
        try:
            connection.send_packed_command([commands])
            return all(connection.read_response() == b"OK" for _ in numbers)
        except redis.exceptions.TryAgainError:
            connection.disconnect()
            return False
        finally:
            client.connection_pool.release(connection)

    eventually("the keys are stored", send, 120)


def shard_of_database(cluster: Cluster) -> int:
    return int(json.loads(cluster.run("explain", "--json", "{db0}:"))["shard"])


def stall(cluster: Cluster, name: str, seconds: float) -> None:
    cluster.send(signal.SIGSTOP, name)
    time.sleep(seconds)
    cluster.send(signal.SIGCONT, name)


def expect_equal_replicas(cluster: Cluster, shard: int) -> None:
    cluster.wait_ready(300)
    eventually("the replicas are equal", lambda: len({shard_at(cluster, n, shard).digest for n in cluster.nodes}) == 1)


@contextlib.contextmanager
def repeating(body: Callable[[int], object], pause: float) -> Iterator[None]:
    """Calls `body` with 0, 1, 2, … in another thread."""
    stop = threading.Event()
    with ThreadPoolExecutor() as pool:
        rounds = itertools.takewhile(lambda _: not stop.wait(pause), itertools.count())
        running = pool.submit(lambda: [body(number) for number in rounds])
        try:
            yield
        finally:
            stop.set()
        running.result()


@contextlib.contextmanager
def writing(cluster: Cluster, count: int, value: bytes, pause: float) -> Iterator[list[ShardKVError]]:
    """Replaces and deletes the database's keys with the Python client. Yields the failed calls."""
    assert cluster.credentials
    failures: list[ShardKVError] = []

    def write(number: int) -> None:
        name = b"{db0}:" + key(7919 * number % count)
        try:
            client.set(name, value, ttl=86_400) if number % 4 else client.delete(name)
        except ShardKVError as error:
            failures.append(error)

    options = Options(tls=cluster.credentials.context(), token=cluster.credentials.token)
    with Client(cluster.url, options=options) as client, repeating(write, pause):
        yield failures


@pytest.mark.parametrize(
    ("mebibytes", "departures"), [(32, SMALL), pytest.param(700, {}, marks=pytest.mark.long)], ids=["small", "large"]
)
def test_a_power_cut_needs_no_spare_memory(mebibytes: int, departures: dict[str, Any]) -> None:
    """Values of one byte fill 90 % of the memory, and a tenth of them expire. One disk is some deletes ahead."""

    def fullness(name: str) -> float:
        status = call(cluster, name, admin.GetStatusRequest(), 30)
        return float(status.memory_bytes / status.memory_limit_bytes)

    def lifetime(number: int) -> int:
        return 86_400 if number % 10 else 5 + number // 10 % (mebibytes // 2)

    with Cluster(redis=True, options={"max_memory": f"{mebibytes}MiB"}, start=False, **departures) as cluster:
        disks = {name: SimulatedDisk(node) for name, node in cluster.nodes.items()}
        cluster.start()
        cluster.wait_ready()
        shard, count = shard_of_database(cluster), 0
        client = connect(cluster, members_at(cluster, "n1", shard)[0])
        while fullness("n1") < 0.9:
            for _ in range(mebibytes // 32):
                store(client, range(count, count + 2000), b"1", lifetime)
                count += 2000
        cluster.wait_ready()
        primary, *followers = members_at(cluster, "n1", shard)
        for name in followers:
            disks[name].set_flush_delay(20)
        with contextlib.suppress(redis.RedisError):
            connect(cluster, primary, 1.5).delete(*map(key, range(12_000)))
        for name in (*followers, primary):
            cluster.kill(name)
        for disk in disks.values():
            disk.discard_unflushed()
            disk.set_flush_delay(0)

        began = time.monotonic()
        cluster.start()
        wait_until_listening(cluster, *cluster.nodes)
        cluster.run("set", "{db0}:probe", "1", "--timeout", "120s")
        serving = time.monotonic() - began
        expect_equal_replicas(cluster, shard)
        lasting = [key(number) for number in range(12_001, count, 10 * (1 + count // 100_000))]
        assert set(connect(cluster, "n1").mget(lasting)) == {b"1"}
        statuses = [Path(f"/proc/{node.process.id}/status").read_text() for node in cluster.nodes.values()]
        peak = max(int(status.split("VmHWM:")[1].split()[0]) for status in statuses) >> 10
        print(f"{count} keys: it serves after {serving:.0f} s, with at most {peak} MiB for a limit of {mebibytes}")


@pytest.mark.parametrize(
    ("mebibytes", "options", "departures"),
    [
        (12, {"copy_rate": "1MiB", "max_value_bytes": "64KiB"}, SMALL),
        pytest.param(1024, {"copy_rate": "32MiB"}, {}, marks=pytest.mark.long),
    ],
    ids=["small", "large"],
)
def test_a_copy_outlasts_stalls_and_its_source(
    mebibytes: int, options: dict[str, str], departures: dict[str, Any]
) -> None:
    """The node stalls for 2 s after each quarter of the data. After the second stall its source is killed."""
    value = bytes(1024 - len(b"{db0}:" + key(0)))
    count = mebibytes << 10

    def received() -> float:
        return cluster.nodes["n3"].metric("copy_received_bytes_total") / (mebibytes << 20)

    def is_member() -> bool:
        return shard_at(cluster, "n3", shard).state == admin.SHARD_STATE_SERVING

    with Cluster(redis=True, options=options, **departures) as cluster:
        shard, client = shard_of_database(cluster), connect(cluster, "n1")
        for first in range(0, count, 1024):
            store(client, range(first, first + 1024), value)
        cluster.kill("n3")
        shutil.rmtree(cluster.nodes["n3"].data)
        cluster.start("n3")
        with writing(cluster, count, value, pause=1 / mebibytes):
            for quarter in range(1, 7):
                eventually("it copies", lambda: received() > quarter / 4 or is_member(), 200, pause=0.2)  # noqa: B023
                if quarter > 3 and becomes(is_member, 2):
                    break
                source = shard_at(cluster, "n3", shard).source
                stall(cluster, "n3", 2)
                if quarter == 2 and source:
                    cluster.kill(source)
                    cluster.start(source)
        print(f"n3 has received {received():.2f} times the data")
        assert received() < 1.3
        expect_equal_replicas(cluster, shard)


@pytest.mark.long
def test_a_stuttering_node_leaves_room_for_another_failure() -> None:
    """n3 stalls for 0.6 s every 4 s. After 40 s, n2 is killed."""
    samples: list[bool] = []

    def sample(_: int) -> None:
        samples.append(any(len(each.members) < 3 for each in call(cluster, "n1", admin.GetStatusRequest(), 10).shards))

    with Cluster(redis=True) as cluster, writing(cluster, 10_000, b"1", pause=0.005) as failures:
        with repeating(lambda _: stall(cluster, "n3", 0.6), 3.4):
            with repeating(sample, 0.2):
                time.sleep(40)
            cluster.kill("n2")
            time.sleep(10)
        print(f"a shard lacked a member {sum(samples) / len(samples):.0%} of the time; {len(failures)} failed calls")
        assert not failures
