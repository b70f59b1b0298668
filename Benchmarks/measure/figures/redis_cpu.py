"""The CPU cost of the Redis port.

Three nodes with the default 256 shards are compared with a Valkey primary and its two replicas. Neither side has a
write-ahead log or TLS. ShardKV replies when all replicas have a write, and Valkey before that. The CPU time is that of
all three servers and their child processes, which share one core; etcd is not counted. `valkey-benchmark` runs on
another core, with values of 32 B, and talks to the primary unless a row says otherwise. "16 × 1" means 16 clients with
one request in flight each. Runs alternate, and a ratio is the median of all pairs, followed by their range.
"""

from __future__ import annotations

from argparse import Namespace
from collections.abc import Sequence
from functools import partial
from typing import NamedTuple

import harness
from cluster import ReferenceCluster
from figures.replication import compared
from processes import Process, cores_for, cpu_seconds_with_children
from programs import MeasureError, redis_py, valkey_benchmark
from report import Report
from samples import in_turns
from servers import Result
from valkeys import Valkeys

OPTIONS = {
    "rounds": (int, 5, 1, "runs of each"),
    "requests": (int, 30_000, 1000, "of a run; pipelined runs have eight times as many"),
    "shards": (int, 256, 4, "of the cluster"),
}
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
GET, SET = "GET key:__rand_int__", f"SET key:__rand_int__ {VALUE}"


class Load(NamedTuple):
    command: str
    clients: int
    depth: int
    target: float
    aim: float
    is_at_primary: bool = True


PARTS = {
    f"{name}, {load.clients} × {load.depth}": load
    for name, load in [
        ("GET", Load(GET, 16, 1, 1.15, 0.95)),
        ("GET", Load(GET, 16, 16, 1.4, 0.9)),
        ("SET", Load(SET, 16, 1, 1.5, 1.15)),
        ("SET", Load(SET, 16, 16, 1.1, 0.8)),
        ("SET", Load(SET, 1, 64, 1.1, 0.8)),
        ("SET at another node", Load(SET, 16, 1, 2.3, 1.6, is_at_primary=False)),
        ("SET at another node", Load(SET, 16, 16, 1.7, 1.3, is_at_primary=False)),
        ("INCR and EXPIRE of one key", Load("INCR counter ; EXPIRE counter 600", 64, 1, 1.3, 1.05)),
        ("a Lua token bucket on one key", Load("EVALSHA {script} 1 bucket 1000", 64, 1, 1.6, 1.1)),
    ]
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
    options = ["-p", port, "-c", load.clients, "-P", load.depth, "-n", requests, "-r", KEYS, "-q"]
    before = sum(cpu_seconds_with_children(server.id) for server in servers)
    with Process(valkey_benchmark(), *options, "--", *load.command.split(), cores=cores_for(1)[1]) as benchmark:
        # It exits at the first error reply.
        if benchmark.finish() != 0:
            raise MeasureError(f"{load.command} failed: {benchmark.errors}{benchmark.output[-500:]}")
    if valkeys:
        valkeys.wait_for_replicas()
    return {"cpu_us": 1e6 * (sum(cpu_seconds_with_children(server.id) for server in servers) - before) / requests}


def measure(report: Report, options: Namespace, parts: dict[str, Load]) -> None:
    bare = {"disks": False, "secure": False, "policy": {"shards": options.shards}}
    with ReferenceCluster(redis=True, **bare) as ours, Valkeys() as theirs:
        ports = [node.redis_port for node in ours.nodes.values()]
        _, primary = redis_py().Sentinel([("127.0.0.1", ports[0])]).discover_master("mymaster")
        other = next(port for port in ports if port != primary)
        script = prepare(primary)
        prepare(theirs.routed.port)
        for name, template in parts.items():
            load = template._replace(command=template.command.format(script=script))
            requests = options.requests * (8 if load.depth > 1 else 1)
            runs = {
                "ShardKV": partial(run, ours.processes, primary if load.is_at_primary else other, load, requests, None),
                "Valkey": partial(run, theirs.processes, theirs.routed.port, load, requests, theirs),
            }
            cells = compared(in_turns(options.rounds, runs), "cpu_us", "µs", load.target)
            report.row({"CPU per command": name, **cells, "aim": load.aim})
