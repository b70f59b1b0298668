"""CPU cost of the Redis port under `valkey-benchmark`.

The reference cluster is compared with a Valkey primary with two replicas. Both run without disks, TLS or tokens.
ShardKV replies after all replicas have a write, whereas Valkey does not wait. CPU time covers all three servers and
their child processes, which share one core, and excludes etcd.

`valkey-benchmark` runs on another core, connects to the primary, and uses 32-byte values. "16 × 1" means 16 clients
with one request in flight each. Runs alternate, and each ratio is the median of all pairs of runs, with the range in
brackets.

These rows do not compare like with like. The writes have different guarantees, which favors Valkey. The light load of
GETs favors ShardKV: see the [results under full load](#redis-saturated).
"""

from __future__ import annotations

from argparse import Namespace
from collections.abc import Sequence
from functools import partial
from typing import NamedTuple

import harness
from cluster import SHARDS, ReferenceCluster
from processes import Process, cpu_seconds_with_children, load_core
from programs import MeasureError, redis_py, valkey_benchmark
from report import Report
from samples import compared, in_turns
from servers import Result
from valkeys import Valkeys

OPTIONS = {"rounds": (int, 11, 1, "runs of each"), "requests": (int, 30_000, 1000, "of a run"), "shards": SHARDS}
TOKEN_BUCKET = """
local time = redis.call('TIME')
local now = time[1] + time[2] / 1e6
local bucket = redis.call('HMGET', KEYS[1], 'tokens', 'at')
local rate = tonumber(ARGV[1])
local tokens = math.min(rate, (tonumber(bucket[1]) or rate) + (now - (tonumber(bucket[2]) or now)) * rate)
local taken = tokens >= 1 and 1 or 0
redis.call('HSET', KEYS[1], 'tokens', tokens - taken, 'at', now)
redis.call('PEXPIRE', KEYS[1], 60000)
return taken
"""
KEYS, VALUE = 10_000, "v" * 32


class Load(NamedTuple):
    command: str
    clients: int


PARTS = {
    "GET, 16 × 1": Load("GET key:__rand_int__", 16),
    "SET, 16 × 1": Load(f"SET key:__rand_int__ {VALUE}", 16),
    "a Lua token bucket on one key, 64 × 1": Load("EVALSHA {script} 1 bucket 1000", 64),
}


def prepare(port: int) -> str:
    """Writes the keys that the loads read, and returns the digest of the loaded script."""
    with redis_py().Redis("127.0.0.1", port) as client:
        for first in range(0, KEYS, 50):
            client.mset({f"key:{number:012}": VALUE for number in range(first, first + 50)})
        script = client.script_load(TOKEN_BUCKET)
        client.evalsha(script, 1, "bucket", 1000)
        return script


def run(servers: Sequence[harness.Process], port: int, load: Load, requests: int, valkeys: Valkeys | None) -> Result:
    """Valkey's CPU time includes the work of its replicas after the last reply."""
    options = ["-p", port, "-c", load.clients, "-n", requests, "-r", KEYS, "-q"]
    before = sum(cpu_seconds_with_children(server.id) for server in servers)
    with Process(valkey_benchmark(), *options, "--", *load.command.split(), cores=load_core()) as benchmark:
        # It exits at the first error reply.
        if benchmark.finish() != 0:
            raise MeasureError(f"{load.command} failed: {benchmark.errors}{benchmark.output[-500:]}")
    if valkeys:
        valkeys.wait_for_replicas()
    return {"cpu_us": 1e6 * (sum(cpu_seconds_with_children(server.id) for server in servers) - before) / requests}


def measure(report: Report, options: Namespace, parts: dict[str, Load]) -> None:
    bare = {"disks": False, "secure": False}
    with ReferenceCluster(options.shards, is_pinned=True, redis=True, **bare) as ours, Valkeys() as theirs:
        _, primary = redis_py().Sentinel([("127.0.0.1", ours.nodes["n1"].redis_port)]).discover_master("mymaster")
        script = prepare(primary)
        prepare(theirs.routed.port)
        for name, template in parts.items():
            load = template._replace(command=template.command.format(script=script))
            runs = {
                "ShardKV": partial(run, ours.processes, primary, load, options.requests, None),
                "Valkey": partial(run, theirs.processes, theirs.routed.port, load, options.requests, theirs),
            }
            report.row({"CPU per command": name, **compared(in_turns(options.rounds, runs), "cpu_us", "µs")})
