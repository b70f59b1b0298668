"""The Redis port by feature.

Valkey has two replicas, TLS, `appendfsync always`, and `WAIT 2` after each write command, but its messages wait for
neither. Up to 16 callers send one request each to the primary, and then read their replies. The table shows the CPU
time of the busiest server for one request. Valkey wins where the ratio is above 1.

Details:

The servers share one core, and the callers use another. CPU time includes the script workers. A sharded database is
called at all nodes, and compared with the same unsharded Valkey. Values have 100 bytes unless the row says otherwise.
"""

from __future__ import annotations

import itertools
import os
import time
from argparse import Namespace
from collections.abc import Callable, Iterator, Sequence
from contextlib import ExitStack
from functools import partial
from typing import Any, NamedTuple

import harness
from cluster import SHARDS, ReferenceCluster
from harness.callers import RedisCaller
from processes import cpu_seconds_with_children, load_core
from programs import redis_py
from report import Report
from samples import compared, in_turns
from servers import Result
from valkeys import Valkeys

OPTIONS = {"rounds": (int, 7, 1, "runs of each"), "seconds": (float, 0.15, 0.05, "of a run"), "shards": SHARDS}
PLAIN, WITH_SLACK, SHARDED, LISTED = range(4)
"""The databases."""
KEYS, LISTED_KEYS, HALF_HOUR = 32, 10_000, 1_800_000
VALUES = {"small": b"v" * 100, "session": b"v" * (4 << 10), "page": b"v" * (64 << 10), "large": b"v" * (1 << 20)}
RELEASE = "if redis.call('GET', KEYS[1]) == ARGV[1] then return redis.call('DEL', KEYS[1]) end return 0"
Command = Sequence[object]


class Feature(NamedTuple):
    commands: Callable[[int], Sequence[Command]]
    """Makes the request with a number."""
    writes: bool = False
    database: int = PLAIN
    callers: int = 16
    subscribers: int = 0


def key(kind: str, number: int) -> str:
    return f"{kind}:{number % KEYS:024}"


def get(kind: str) -> Callable[[int], Sequence[Command]]:
    return lambda number: [("GET", key(kind, number))]


def store(kind: str, count: int = 1) -> Callable[[int], Sequence[Command]]:
    return lambda number: [("SET", key(kind, number + each), VALUES[kind], "PX", HALF_HOUR) for each in range(count)]


def renew(kind: str) -> Callable[[int], Sequence[Command]]:
    return lambda number: [("GETEX", key(kind, number), "PX", HALF_HOUR)]


def get_many(number: int) -> Sequence[Command]:
    return [("MGET", *(key("small", number + each) for each in range(16)))]


def count_in_quota(number: int) -> Sequence[Command]:
    return [("MULTI",), ("INCR", key("quota", number)), ("PEXPIRE", key("quota", number), 60_000), ("EXEC",)]


def publish(_: int) -> Sequence[Command]:
    return [("PUBLISH", "news", VALUES["small"])]


PARTS = {
    "GET, 4 KiB": Feature(get("session")),
    "SET, 4 KiB": Feature(store("session"), writes=True),
    "GETEX, 4 KiB": Feature(renew("session"), writes=True),
    "GETEX, 64 KiB": Feature(renew("page"), writes=True),
    "GET, 1 MiB": Feature(get("large"), callers=4),
    "SET, 1 MiB": Feature(store("large"), writes=True, callers=4),
    "refused SET NX": Feature(lambda number: [("SET", key("small", number), "owner", "NX")], writes=True),
    "refused script": Feature(lambda number: [("EVAL", RELEASE, 1, key("small", number), "owner")], writes=True),
    "quota in MULTI": Feature(count_in_quota, writes=True),
    "HSET, 100 fields": Feature(lambda number: [("HSET", key("hash", number), number % 100, -number)], writes=True),
    "ZADD, 1,000 members": Feature(
        lambda number: [("ZADD", key("ranks", number), -number, number % 1000)], writes=True
    ),
    "MGET of 16": Feature(get_many),
    "16 pipelined SETs": Feature(store("small", 16), writes=True),
    "sharded MGET of 16": Feature(get_many, database=SHARDED),
    "sharded, 16 pipelined SETs": Feature(store("small", 16), writes=True, database=SHARDED),
    "SCAN COUNT 1000": Feature(lambda _: [("SCAN", 0, "COUNT", 1000)], database=LISTED, callers=1),
    "KEYS of 10,000": Feature(lambda _: [("KEYS", "*")], database=LISTED, callers=1),
    "PUBLISH to 1": Feature(publish, callers=1, subscribers=1),
    "PUBLISH to 100": Feature(publish, callers=1, subscribers=100),
    "GETEX with slack, 4 KiB": Feature(renew("session"), writes=True, database=WITH_SLACK),
}


def contents(database: int) -> Iterator[Command]:
    if database == LISTED:
        for first in range(0, LISTED_KEYS, 500):
            yield ("MSET", *(word for each in range(first, first + 500) for word in (f"user:{each:027}", 1)))
        return
    for number in range(KEYS):
        for kind in VALUES if database == PLAIN else ("small", "session"):
            yield from store(kind)(number)
        if database == PLAIN:
            yield ("HSET", key("hash", number), *(word for field in range(100) for word in (field, field)))
            yield ("ZADD", key("ranks", number), *(word for member in range(1000) for word in (member, member)))


class Store(NamedTuple):
    processes: Sequence[harness.Process]
    ports: Callable[[int], Sequence[int]]
    """Where the callers of a database connect."""
    token: str | None
    after_write: Sequence[Command]

    def connect(self, database: int, count: int, resources: ExitStack) -> list[Any]:
        connections = []
        for port in itertools.islice(itertools.cycle(self.ports(database)), count):
            connections.append(
                redis_py().SSLConnection(
                    host="127.0.0.1", port=port, db=database, password=self.token, ssl_cert_reqs="none", protocol=2
                )
            )
            resources.callback(connections[-1].disconnect)
            connections[-1].connect()
        return connections


def exchange(connections: Sequence[Any], requests: Sequence[Sequence[Command]]) -> None:
    """Sends a request on each connection, and then reads all replies. An error reply raises an exception."""
    for connection, commands in zip(connections, requests):
        connection.send_packed_command(connection.pack_commands(commands))
    for connection, commands in zip(connections, requests):
        for _ in commands:
            connection.read_response()


def prepare(target: Store, feature: Feature, seconds: float, resources: ExitStack) -> Callable[[], Result]:
    """Connects the callers and subscribers. Returns the function that makes one run."""
    callers = target.connect(feature.database, feature.callers, resources)
    subscribers = target.connect(feature.database, feature.subscribers, resources)
    exchange(subscribers, [[("SUBSCRIBE", "news")]] * len(subscribers))
    numbers, ending = itertools.count(), target.after_write if feature.writes else ()

    def run() -> Result:
        before = [cpu_seconds_with_children(process.id) for process in target.processes]
        end, count = time.monotonic() + seconds, 0
        while not count or time.monotonic() < end:
            exchange(callers, [[*feature.commands(next(numbers)), *ending] for _ in callers])
            for subscriber in subscribers * len(callers):
                subscriber.read_response()
            count += len(callers)
        used = [cpu_seconds_with_children(process.id) - old for process, old in zip(target.processes, before)]
        return {"cpu_us": 1e6 * max(used) / count}

    run()
    return run


def ports_of(cluster: ReferenceCluster, database: int) -> list[int]:
    if database == SHARDED:
        return [node.redis_port for node in cluster.nodes.values()]
    with RedisCaller(cluster, "n1") as sentinel:
        return [int(sentinel.ask("SENTINEL", "GET-MASTER-ADDR-BY-NAME", f"db{database}").content[1])]


def measure(report: Report, options: Namespace, parts: dict[str, Feature]) -> None:
    with ReferenceCluster(options.shards, is_pinned=True, redis=True) as ours, Valkeys("always", tls=True) as theirs:
        ours.run("redis", "slack", WITH_SLACK, "1m")
        ours.run("redis", "shard", SHARDED)
        if load_core():
            os.sched_setaffinity(0, load_core())
        assert ours.credentials
        stores = {
            "ShardKV": Store(ours.processes, partial(ports_of, ours), ours.credentials.token, []),
            "Valkey": Store(theirs.processes, lambda _: [theirs.routed.port], None, [("WAIT", 2, 0)]),
        }
        for target, database in itertools.product(stores.values(), {feature.database for feature in parts.values()}):
            with ExitStack() as resources:
                loader = target.connect(database, 1, resources)
                for command in contents(database):
                    exchange(loader, [[command, *target.after_write]])
        for name, feature in parts.items():
            with ExitStack() as resources:
                runs = {kind: prepare(target, feature, options.seconds, resources) for kind, target in stores.items()}
                results = in_turns(options.rounds, runs)
            setting = "with a slack of a minute" if feature.database == WITH_SLACK else "with the defaults"
            report.row({setting: name, **compared(results, "cpu_us", "µs")})
