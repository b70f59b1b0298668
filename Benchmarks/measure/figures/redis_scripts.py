"""Long Lua scripts.

One node without a disk, TLS or tokens is compared with one Valkey server. The rate limiter sums the entries of a sorted
set, as Redisson's does after a burst.

Details:

CPU time covers the server and its child processes. A run that reaches the time limit of 100 ms counts as infinitely
expensive.
"""

from __future__ import annotations

import math
import struct
from argparse import Namespace
from functools import partial
from typing import Any

import harness
from processes import cpu_seconds_with_children
from programs import MeasureError, redis_py, shardkv
from report import Report
from samples import compared, in_turns
from servers import Result
from valkeys import single_valkey

OPTIONS = {"rounds": (int, 11, 1, "runs of each"), "steps": (int, 30_000, 1000, "entries or calls of a script")}
PARTS = {
    "unpacks: a limiter's entries": """
        local permits = 0
        for _, entry in ipairs(redis.call('zrangebyscore', KEYS[1], '-inf', '+inf')) do
          permits = permits + select(2, struct.unpack('Bc0I', entry))
        end
        return permits""",
    "unpacks: one entry, again and again": """
        local entry = struct.pack('Bc0I', 16, '0123456789abcdef', 1)
        for _ = 1, ARGV[1] do struct.unpack('Bc0I', entry) end""",
    "calls: INCRBY": "for step = 1, ARGV[1] do redis.call('incrby', KEYS[2], step) end",
    "calls: HINCRBY": "for step = 1, ARGV[1] do redis.call('hincrby', KEYS[3], step % 10, 1) end",
    "ZCOUNT of the limiter's entries, a third as many": """
        for step = 1, ARGV[1] / 3 do redis.call('zcount', KEYS[1], 0, step) end""",
    "cmsgpack, a tenth as many tables": """
        for step = 1, ARGV[1] / 10 do cmsgpack.unpack(cmsgpack.pack({id = step, name = 'job', tags = {1, 2}})) end""",
    "cjson, a tenth as many tables": """
        for step = 1, ARGV[1] / 10 do cjson.decode(cjson.encode({id = step, name = 'job', tags = {1, 2}})) end""",
}


def fill(client: Any, count: int) -> None:
    for first in range(0, count, 250):
        numbers = range(first, min(first + 250, count))
        client.zadd("permits", {struct.pack("<B16sI", 16, b"%016d" % number, 1): number for number in numbers})


def has_worker(client: Any) -> bool:
    """Starts the script worker, or the one that replaces a killed one."""
    try:
        return bool(client.eval("return 1", 0))
    except redis_py().ResponseError:
        return False


def run(server: harness.Process, client: Any, script: str, steps: int) -> Result:
    harness.eventually("the server runs scripts", partial(has_worker, client))
    before = cpu_seconds_with_children(server.id)
    try:
        client.eval(script, 3, "permits", "counter", "hash", steps)
    except redis_py().ResponseError as error:
        if "exceeded the time limit" in str(error):
            return {"cpu_ms": math.inf}
        raise MeasureError(f"a script has failed: {error}") from None
    return {"cpu_ms": 1e3 * (cpu_seconds_with_children(server.id) - before)}


def measure(report: Report, options: Namespace, parts: dict[str, str]) -> None:
    bare: dict[str, Any] = {"etcd_members": 0, "disks": False, "secure": False}
    with (
        harness.Cluster(1, shard_map=[["n1"]], redis=True, program=shardkv(), **bare) as ours,
        single_valkey() as theirs,
    ):
        node = ours.nodes["n1"]
        servers = {
            "ShardKV": (node.process, redis_py().Redis(node.host, node.redis_port)),
            "Valkey": (theirs.process, redis_py().Redis("127.0.0.1", theirs.port)),
        }
        for _, client in servers.values():
            fill(client, options.steps)
        for name, script in parts.items():
            runs = {kind: partial(run, *server, script, options.steps) for kind, server in servers.items()}
            figures = compared(in_turns(options.rounds, runs), "cpu_ms", "ms")
            report.row({f"CPU of a script, {options.steps:,} steps": name, **figures})
