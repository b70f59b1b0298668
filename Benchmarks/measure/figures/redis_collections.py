"""The cost of large Redis collections.

The reference cluster has fewer shards here. Members are UUIDs. A request to a sliding window drops the oldest entry,
counts the rest, adds one, and renews the expiry. Its CPU time is that of all three servers and their child processes.
The logged bytes are all that one replica passes to the system's write calls, including checkpoints.
Runs alternate, and a ratio is the median of all pairs, followed by their range. Memory is what one node allocates for
records, beside Valkey's `used_memory`. A trim is timed at the client, and includes the commit. Instructions are counted
at one node without a disk, with 16 commands in flight.
"""

from __future__ import annotations

import itertools
import re
import socket
import time
import uuid
from argparse import Namespace
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from functools import partial
from pathlib import Path
from typing import Any

import harness
from figures.instructions import DEPTH, counted_cluster
from figures.replication import compared
from harness.floods import command
from processes import cpu_seconds_with_children
from programs import MeasureError, redis_py, shardkv
from report import Report
from samples import in_turns, middle
from servers import Result, serving

OPTIONS = {
    "rounds": (int, 5, 1, "runs of each window"),
    "requests": (int, 2000, 200, "of a run"),
    "items": (int, 100_000, 10_000, "of a large collection; the trims take ten times as many"),
    "shards": (int, 16, 4, "of the cluster"),
}
WINDOW_SCRIPT = """
redis.call('ZREMRANGEBYSCORE', KEYS[1], '-inf', ARGV[1])
local count = redis.call('ZCARD', KEYS[1])
redis.call('ZADD', KEYS[1], ARGV[2], ARGV[3])
redis.call('EXPIRE', KEYS[1], 3600)
return count
"""
SMALL_COMMANDS = {
    "GET": ["GET string"],
    "SET": ["SET string " + "v" * 32],
    "HGET of 10 fields": ["HGET hash 5"],
    "HSET of 10 fields": ["HSET hash 5 value"],
    "HGETALL of 10 fields": ["HGETALL hash"],
    "SADD and SREM of 10 members": ["SADD set new", "SREM set new"],
    "RPUSH and LPOP of 10 elements": ["RPUSH list 1", "LPOP list"],
    "ZADD and ZREMRANGEBYSCORE of 100 members": ["ZADD zset -1 new", "ZREMRANGEBYSCORE zset -inf -1"],
}


@contextmanager
def primary(options: Namespace) -> Iterator[tuple[harness.Cluster, Any]]:
    """The cluster, and a client of the primary of database 0."""
    with harness.Cluster(redis=True, policy={"shards": options.shards}, program=shardkv()) as cluster:
        assert cluster.credentials
        security = {"ssl": True, "ssl_ca_certs": str(cluster.credentials.authority)}
        connect = partial(redis_py().Redis, "127.0.0.1", password=cluster.credentials.token, **security)
        with connect(cluster.nodes["n1"].redis_port) as first:
            _, port = first.sentinel_get_master_addr_by_name("db0", return_responses=True)
        with connect(port, socket_timeout=60) as client:
            yield cluster, client


def fill(client: Any, key: str, count: int, kind: str = "sorted set") -> None:
    for first in range(0, count, 500):
        items = {str(uuid.uuid4()): number for number in range(first, min(first + 500, count))}
        client.zadd(key, items) if kind == "sorted set" else client.rpush(key, *items)


def written_bytes(node: harness.Node) -> int:
    """The kernel's `write_bytes` would not do: it counts whole folios of the page cache, which may be far larger."""
    return int(re.findall(r"(?m)^wchar: (\d+)", Path(f"/proc/{node.process.id}/io").read_text())[0])


def window(report: Report, options: Namespace) -> None:
    sizes = (options.items, 100)
    with primary(options) as (cluster, client):
        script, clocks = client.script_load(WINDOW_SCRIPT), {size: itertools.count(size) for size in sizes}

        def request(size: int, is_script: bool, _: int) -> None:
            key, now, member = f"window:{size}", next(clocks[size]), str(uuid.uuid4())
            if is_script:
                count = client.evalsha(script, 1, key, now - size, now, member)
            else:
                batch = client.pipeline().zremrangebyscore(key, "-inf", now - size).zcard(key)
                count = batch.zadd(key, {member: now}).expire(key, 3600).execute()[1]
            if abs(count - size) > 64:
                raise MeasureError(f"a window of {size} has {count} entries")

        own_port = client.get_connection_kwargs()["port"]
        replica = next(node for node in cluster.nodes.values() if node.redis_port != own_port)

        def totals() -> tuple[float, int]:
            seconds = sum(cpu_seconds_with_children(node.process.id) for node in cluster.nodes.values())
            return seconds, written_bytes(replica)

        def run(size: int, is_script: bool, clients: int) -> Result:
            before = totals()
            with ThreadPoolExecutor(clients) as threads:
                list(threads.map(partial(request, size, is_script), range(options.requests)))
            seconds, logged = ((new - old) / options.requests for new, old in zip(totals(), before))
            return {"cpu_us": 1e6 * seconds, "logged_kib": logged / 1024}

        for size in sizes:
            fill(client, f"window:{size}", size)
        for is_script, clients in itertools.product((False, True), (1, 16)):
            loads = {name: partial(run, size, is_script, clients) for name, size in zip(("large", "100"), sizes)}
            runs = in_turns(options.rounds, loads)
            name = f"{'script' if is_script else 'transaction'}, {clients} × 1"
            logged = {"logged, KiB; target 24": f"{middle(runs['large'], 'logged_kib'):.1f}"}
            report.row({f"CPU, window of {options.items:,}": name, **compared(runs, "cpu_us", "µs", 2), **logged})


def memory(report: Report, options: Namespace) -> None:
    with serving("valkey") as server, redis_py().Redis(port=server.port) as valkey:
        before = valkey.info("memory")["used_memory"]
        fill(valkey, "logins", options.items)
        theirs = valkey.info("memory")["used_memory"] - before
    with primary(options) as (cluster, client):
        allocated = partial(cluster.nodes["n2"].metric, 'memory_part_bytes{part="records"}')
        before = allocated()
        fill(client, "logins", options.items)
        at_once = allocated() - before
        # Growing pages have left sparse slabs behind, which the next sweeps compact.
        time.sleep(10)
        for when, ours in (("at once", at_once), ("after 10 s", allocated() - before)):
            sizes = {"ShardKV, MiB": f"{ours / 2**20:.1f}", "Valkey, MiB": f"{theirs / 2**20:.1f}"}
            ratio = {"ShardKV / Valkey": f"{ours / theirs:.2f}", "target": 1.5}
            report.row({f"memory, sorted set of {options.items:,}": when, **sizes, **ratio})


def all_views(cluster: harness.Cluster) -> set[tuple[int, object]]:
    return {(replica["shard"], replica["view"]) for node in cluster.status()["nodes"] for replica in node["shards"]}


def trims(report: Report, options: Namespace) -> None:
    count = 10 * options.items
    with primary(options) as (cluster, client):
        records = partial(cluster.nodes["n2"].metric, "keys")
        for kind, trim in (("list", "LTRIM large {} -1"), ("sorted set", "ZREMRANGEBYRANK large 0 {}")):
            fill(client, "large", count, kind)
            views = all_views(cluster)
            # The first trim leaves half of the items, and the second leaves a handful.
            for removed in (count // 2, count // 2 - 10):
                before, began = records(), time.monotonic()
                client.execute_command(*trim.format(removed).split())
                took = time.monotonic() - began
                most = 0.9 * before if removed == count // 2 else 20
                harness.eventually("the pages are freed", lambda most=most: records() <= most, pause=0.1)
                times = {"ms": f"{1000 * took:.1f}", "freeing, s": f"{time.monotonic() - began:.1f}"}
                changes = len(all_views(cluster) - views)
                report.row({"trim": f"{removed:,} items of a {kind}", **times, "changed views": changes})
            client.delete("large")
            harness.eventually("no record is left", lambda: records() == 0)


def instructions(report: Report, options: Namespace) -> None:
    port = harness.free_port()

    def send(commands: list[str], requests: int) -> None:
        batch = b"".join(command(*each.split()) for each in commands * (DEPTH // len(commands)))
        with socket.create_connection(("127.0.0.1", port)) as connection:
            for _ in range(requests // DEPTH):
                connection.sendall(batch + command("EXISTS", "a", "a", "a"))
                replies = b""
                while not replies.endswith(b":3\r\n"):
                    replies += connection.recv(1 << 16)
                if b"\n-" in replies:
                    raise MeasureError(f"{commands} failed: {replies!r}")

    with counted_cluster(["n1"], shards=1, redis_listen={"n1": f"127.0.0.1:{port}"}) as counter:
        with redis_py().Redis(port=port, protocol=2) as client:
            ten = {str(number): number for number in range(10)}
            client.pipeline().mset({"a": 1, "string": "v" * 32}).hset("hash", mapping=ten).sadd("set", *ten).execute()
            client.rpush("list", *ten)
            fill(client, "zset", 100)
        for name, commands in SMALL_COMMANDS.items():
            count = counter.per_request(partial(send, commands), 4 * options.requests)["n1"]
            report.row({"small values": name, "instructions": count})


PARTS = {"window": window, "memory": memory, "trims": trims, "instructions": instructions}
