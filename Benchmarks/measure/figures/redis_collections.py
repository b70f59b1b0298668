"""Large Redis collections and pipelined transactions.

The collections hold UUIDs. Each request to a sliding window removes the oldest entry, counts the rest, adds an entry,
and renews the TTL. In the last table, one connection pipelines 1,000 pairs of writes at a time, with and without MULTI.
There Valkey fsyncs before it replies, but has neither replicas nor TLS.

Details:

- *Memory* compares one node's allocation for records with Valkey's `used_memory`.
- *CPU* covers all three servers and their child processes, which share the machine's cores with the load generator.
- *Logged* counts all bytes that one replica passes to write system calls, including checkpoints.
"""

from __future__ import annotations

import itertools
import re
import tempfile
import time
import uuid
from argparse import Namespace
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from pathlib import Path
from typing import Any

import harness
from cluster import SHARDS, ReferenceCluster
from processes import cpu_seconds_with_children
from programs import MeasureError, redis_py
from report import Report
from samples import compared, in_turns, middle
from servers import Result
from valkeys import single_valkey

OPTIONS = {
    "rounds": (int, 5, 1, "runs of each window"),
    "requests": (int, 2000, 50, "of a run"),
    "items": (int, 100_000, 2000, "of a large collection"),
    "shards": SHARDS,
}
WINDOW_SCRIPT = """
redis.call('ZREMRANGEBYSCORE', KEYS[1], '-inf', ARGV[1])
local count = redis.call('ZCARD', KEYS[1])
redis.call('ZADD', KEYS[1], ARGV[2], ARGV[3])
redis.call('EXPIRE', KEYS[1], 3600)
return count
"""


def fill(client: Any, key: str, count: int) -> None:
    for first in range(0, count, 500):
        client.zadd(key, {str(uuid.uuid4()): number for number in range(first, min(first + 500, count))})


def written_bytes(node: harness.Node) -> int:
    """The kernel's `write_bytes` would not do: it counts whole folios of the page cache, which may be far larger."""
    return int(re.findall(r"(?m)^wchar: (\d+)", Path(f"/proc/{node.process.id}/io").read_text())[0])


def window(report: Report, cluster: ReferenceCluster, client: Any, options: Namespace) -> None:
    sizes = (options.items, 100)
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
        logged = {"logged, KiB": f"{middle(runs['large'], 'logged_kib'):.1f}"}
        report.row({f"CPU, window of {options.items:,}": name, **compared(runs, "cpu_us", "µs"), **logged})


def memory(report: Report, cluster: ReferenceCluster, client: Any, options: Namespace) -> None:
    with single_valkey() as server, redis_py().Redis(port=server.port) as valkey:
        before = valkey.info("memory")["used_memory"]
        fill(valkey, "logins", options.items)
        theirs = valkey.info("memory")["used_memory"] - before
    allocated = partial(cluster.nodes["n2"].metric, 'memory_part_bytes{part="records"}')
    before = allocated()
    fill(client, "logins", options.items)
    at_once = allocated() - before
    # Growing pages have left sparse slabs behind, which the next sweeps compact.
    time.sleep(10)
    for when, ours in (("at once", at_once), ("after 10 s", allocated() - before)):
        sizes = {"ShardKV, MiB": f"{ours / 2**20:.1f}", "Valkey, MiB": f"{theirs / 2**20:.1f}"}
        ratio = {"ShardKV / Valkey": f"{ours / theirs:.2f}"}
        report.row({f"memory, sorted set of {options.items:,}": when, **sizes, **ratio})


def pipeline(report: Report, _: ReferenceCluster, client: Any, options: Namespace) -> None:
    def run(server: Any, is_transaction: bool) -> Result:
        link, commands = server.connection_pool.get_connection(), []
        for number in range(1000):
            pair = [("SET", f"session:{number}", "x" * 200, "EX", 60), ("INCR", f"quota:{number}")]
            commands += [("MULTI",), *pair, ("EXEC",)] if is_transaction else pair
        packed, batches = [b"".join(link.pack_commands(commands))], max(1, options.requests // 100)
        start = time.perf_counter()
        for _ in range(batches):
            link.send_packed_command(packed)
            for _ in commands:
                link.read_response()
        seconds = time.perf_counter() - start
        server.connection_pool.release(link)
        return {"pairs": 1000 * batches / seconds}

    with tempfile.TemporaryDirectory() as folder:
        durable = {"dir": folder, "appendonly": "yes", "appendfsync": "always"}
        with single_valkey(durable) as peer, redis_py().Redis(port=peer.port) as valkey:
            for name, server in (("ShardKV", client), ("Valkey", valkey)):
                loads = {"MULTI": partial(run, server, True), "without": partial(run, server, False)}
                report.row({"one connection": name, **compared(in_turns(options.rounds, loads), "pairs", "pairs/s")})


PARTS = {"memory": memory, "window": window, "pipeline": pipeline}
"""Memory comes first, because it needs an empty cluster."""


def measure(report: Report, options: Namespace, parts: dict[str, Callable[..., None]]) -> None:
    with ReferenceCluster(options.shards, redis=True) as cluster:
        security = {"ssl": True, "ssl_ca_certs": str(cluster.credentials.authority)}
        connect = partial(redis_py().Redis, "127.0.0.1", password=cluster.credentials.token, **security)
        with connect(cluster.nodes["n1"].redis_port) as first:
            _, port = first.sentinel_get_master_addr_by_name("db0", return_responses=True)
        with connect(port, socket_timeout=60) as client:
            for part in parts.values():
                part(report, cluster, client, options)
