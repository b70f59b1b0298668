"""The targets that docs/results/README.md lists, by the section of docs/results that has their figures."""

from __future__ import annotations

import re
from typing import NamedTuple

from figures.redis_cpu import PARTS as REDIS_LOADS


class Target(NamedTuple):
    name: str
    row: str
    """A regular expression that selects table rows."""
    column: str
    limit: float
    place: int = 0
    """Which of the cell's numbers counts."""
    is_minimum: bool = False


RATIO, FAILED = "ShardKV / Valkey", "failed or in doubt, target 0"
TARGETS = {
    "failovers": [
        Target("Acknowledged writes lost in failovers", "^all .*ShardKV", "lost writes", 0),
        Target("Locks with two owners", "^all .*ShardKV", "with two owners", 0),
    ],
    "reference": [
        Target("CPU of durable Sets by 8 callers / Valkey's", "^8 callers.*always", "CPU, ShardKV / it", 1.25),
        Target("Median latency of a lone Set / the best peer's", "^1 caller.*(always|etcd)", "p50, ShardKV / it", 1.1),
        Target("CPU of the application with / without a slack", "closed loop.*without", "CPU, ShardKV / it", 0.7),
        Target("Its median latency with / without a slack", "calls a second.*without", "p50, ShardKV / it", 0.3),
    ],
    "redis-cpu": [
        Target(f"Redis port, CPU / Valkey's: {name}", f"^{re.escape(name)} ", RATIO, load.target)
        for name, load in REDIS_LOADS.items()
    ],
    "redis-collections": [
        Target("CPU of a sliding window of 100,000 / of 100", "", "large / 100", 2),
        Target("Its logged bytes, KiB", "", "logged, KiB; target 24", 24),
        Target("Memory of a sorted set of 100,000 UUIDs / Valkey's", "", RATIO, 1.5),
    ],
    "replication": [
        Target("CPU of a Set / Valkey's, 1 × 1", "^1 × 1 ", RATIO, 1.4),
        Target("CPU of a Set / Valkey's, 16 × 1", "^16 × 1 ", RATIO, 1.1),
        Target("CPU of a Set / Valkey's, 16 × 16", "^16 × 16 ", RATIO, 1),
        Target("CPU of a Set of 64 KiB / Valkey's", "64 KiB", RATIO, 1.6),
        Target("CPU with hot keys / with uniform keys", "", "Zipf / uniform", 1.1),
        Target("CPU of a Set, `logged` / `memory`", "", "logged / memory", 1.4),
        Target("Throughput, `durable` / `logged`", "", "durable / logged", 0.6, is_minimum=True),
        Target("Latency between zones, replicating / ordinary client", "^5 ms", "replicating / primary", 0.85),
        Target("Replicated writes that end on receipts, %", "^5 ms", "ended on receipts, %", 90, is_minimum=True),
        Target("CPU of a write, gRPC / native protocol", "", "CPU, gRPC / own protocol, target 2.5", 2.5),
    ],
    "nodes": [
        Target("An idle node of three, % of a core", "^3 ", "an idle node, % of a core", 1),
        Target("An idle node of nine, % of a core", "^9 ", "an idle node, % of a core", 1.2),
        Target("Transactions at etcd when a host dies and returns", "", "transactions at etcd", 60),
    ],
    "calls": [
        Target("CPU of a hot counter / Valkey's", "", RATIO, 1.5),
        Target("Failed increments during failovers", "", "failed calls", 0),
        Target("Longest wait for a contended lock, s", "", "longest wait, s", 0.5),
        Target("Requests per turn at that lock", "", "requests for each turn", 5),
        Target("CPU of a Set with / without 10,000 idle watchers", "", "watched / not watched", 1.05),
        Target("Wrong keys in a watcher's copy", "", "different in the copy", 0),
        Target("Python client, CPU of a Get / redis-py's", r"^Get \|", "ShardKV / redis-py", 1.2),
        Target("Python client, CPU for 100 keys / redis-py's", "100 keys", "ShardKV / redis-py", 8),
    ],
    "copies": [
        Target("Time to catch up after a pause, s", "", "a member again after, s; target 3", 3),
        Target("Data copied for that, %", "", "copied, %; target 1", 1),
    ],
    "requests": [
        Target("CPU of one node / Valkey's, 16 × 1", "^valkey", "P=1", 0.95),
        Target("CPU of one node / Valkey's, 16 × 16", "^valkey", "P=16", 0.7),
        Target("CPU of one node / Valkey's, 16 × 64", "^valkey", "P=64", 0.55),
        Target("CPU of one node / an echo server's, 16 × 1", "^echo", "P=1", 1.1),
    ],
    "overload": [
        Target("Overload by one token: shards that dropped a node", "", "shards that dropped a running node", 0),
        Target("Failed calls of another token", "", "light: failed", 0),
        Target("Its p99 beside an overload by writes, ms", "^(Sets of [^,]*|Redis SETs), whole", "light: p99, ms", 100),
        Target("Its pause when a node dies, ms", "dies", "light: longest, ms", 5000),
        Target("Writes done / capacity, %", "^(Sets|Redis)(?!.*dies)", "done / capacity, %", 70, is_minimum=True),
    ],
    "isolation": [Target("p99 of Gets with / without expensive neighbours", "", "with / without, target 2", 2)],
    "tls": [Target("CPU of a Get with TLS / an echo server's", "^P=1 .*echo", "ShardKV / it, both with TLS", 1.15)],
    "grpc": [Target("CPU of a Get over gRPC, µs", "^16 ", "ShardKV, µs", 10)],
    "memory": [
        Target("Bytes for a key of 16 B with a value of 32 B", "keys, values of 32 B", "ours", 95),
        Target("Overhead for values of 1 to 100 KB, %", r"values of \d+,\d+ B", "ours", 15, place=1),
    ],
    "expiry": [
        Target("CPU of a Set with / without a TTL of 10 minutes", "^10 minutes", "ratio", 1.05),
        Target("CPU of a Set with / without a TTL of 2 seconds", "^2 seconds", "ratio", 1.05),
        Target("p99.9 during / before a mass expiry", "", "p99.9 during / before", 1),
        Target("Time until its memory is free, s", "", "memory is free after, s", 10),
        Target("Idle CPU with 10 million expiring keys, % of a core", "", "% of a core", 2),
    ],
    "storage": [Target("Longest step of maintenance, µs", "", "longest_us", 1000)],
    "durability": [
        Target("CPU of a Set on one node, `logged` / `memory`", "^P=16", "logged / memory", 1.35),
        Target("Throughput of one node, `durable` / `logged`", "^4,096", "durable / logged", 0.9, is_minimum=True),
        Target("CPU of a restart, s per GB", "^ours", "CPU s per GB", 5),
        Target("Longest slice of a checkpoint, ms", "", "longest, CPU", 1),
        Target("Write amplification", "", "per byte of keys and values", 2.5),
    ],
    "client": [
        Target("Swift client, CPU of a Get with 64 callers, µs", r"replicas: 1 \| 64 \| get", "CPU µs", 3),
        Target("Swift client, CPU of a Get with 256 callers, µs", r"replicas: 1 \| 256 \| get", "CPU µs", 2),
        Target("Instructions of a Get with / without hedging", "^hedged", "times", 1.1),
    ],
    "protection": [
        Target("Goodput at threefold overload, %", "^least cost", "answers, of the capacity", 80, is_minimum=True),
        Target("Attempts per call", "least cost", "attempts a call", 1.1),
    ],
    "grpc-faults": [
        Target(f"Longest pause of {language} stubs when a node fails, s", r"^n\d", language, 5)
        for language in ("Python", "Go", "C")
    ],
    "faults": [
        Target("Calls that failed or ended in doubt", "", FAILED, 0),
        Target("Longest Set after a crash on one machine, ms", r"^killed \(one machine\)", "Set", 500, place=2),
        Target("Longest Set after a crash, with etcd, ms", "^killed,", "Set", 500, place=2),
        Target("Longest Get after a crash, with etcd, ms", "^killed,", "Get", 100, place=2),
        Target("Longest Set during a hang, ms", "^hangs,", "Set", 1500, place=2),
        Target("Longest Get during a hang, ms", "^hangs,", "Get", 300, place=2),
        Target("Longest Set during a hang, 1,000 shards, ms", r"^hangs \(1,000", "Set", 3000, place=2),
        Target("Longest Get during a hang, 1,000 shards, ms", r"^hangs \(1,000", "Get", 600, place=2),
        Target("Startup of 5,000 shards, s", "", "5,000 shards are ready after", 30),
    ],
    "registry": [
        Target("Failed calls when etcd's members die too", "", FAILED, 0),
        Target("Idle traffic from etcd, B/s", "", "bytes a second from etcd to an idle node, target 2,000", 2000),
    ],
    "stability": [Target("False failovers in an hour on a busy machine", "", "new views", 0)],
    "events": [Target("Failed calls while nodes restart, join and leave", "", "failed", 0)],
    "moves": [
        Target("Failed calls while shards move", "", "failed", 0),
        Target("p99 of Gets during / before a large move", "", "p99 of Gets, during / before", 1.5),
    ],
    "placement": [Target("Shards lost with one host or zone", "", "shards that one host or zone takes away", 0)],
    "experiments": [Target("Failed calls", "", "failed", 0)],
    "drill": [
        Target("Lost writes", "^(lost writes|undone reads)", "result", 0),
        Target("Torn transactions, shared locks and doubled increments", "^(torn|locks|increments)", "result", 0),
        Target("Steps that needed `recover`", "^steps", "result", 0),
        Target("Data written or copied by a full restart, %", "bytes written", "result", 10, place=-1),
        Target("Memory after / before that restart", "memory", "result", 1.1, place=-1),
    ],
    "simulation": [Target("Violations in the latest recorded run", "", "violations", 0)],
    "chaos": [Target("Violations in the latest recorded run", "", "violations", 0)],
}
