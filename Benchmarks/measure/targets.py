"""The targets that `measure index` checks, by the section of docs/results that has their figures."""

from __future__ import annotations

from typing import NamedTuple


class Target(NamedTuple):
    """The most that a figure may be, or the least."""

    name: str
    row: str
    """A regular expression that selects table rows."""
    column: str
    limit: float
    is_minimum: bool = False
    is_headline: bool = False
    """Whether docs/results/README.md shows the target even if it is met."""


RATIO, MEDIAN = "ShardKV / Valkey", "p50, ShardKV / it"
BUSIEST, EIGHT_CALLERS = "busiest, ShardKV / it", "^8 callers.*always"
IDLE = "an idle node, % of a core"
SILENCE, STALL = "^a host vanishes", "^a host stalls"
ETCD_LEADER = "^the host of etcd's leader"
FAILURES = f"{SILENCE}|{ETCD_LEADER}"
SHEDDING = "^(native|gRPC)"
ELSEWHERE = ".*(native|follower)"
"""The clients of `pauses` that can read at a healthy node."""

MEASURED = {
    "applications": [
        Target("Applications: lost or undone writes", "^ShardKV", "lost or undone", 0, is_headline=True),
        Target("Applications: older keys lost", "^ShardKV", "older keys lost", 0),
        Target("Applications: locks with two owners", "^ShardKV", "with two owners", 0, is_headline=True),
        Target("Applications: clients that recover only on Valkey", "^ShardKV", "recover only on Valkey", 0),
    ],
    "workloads": [
        Target(
            "CPU of the busiest server per durable Set with 8 callers, relative to Valkey", EIGHT_CALLERS, BUSIEST, 1
        ),
        Target("Median latency with TTL slack, relative to exact TTLs", "calls a second.*without", MEDIAN, 0.3),
    ],
    "features": [
        Target("CPU of a refused lock, relative to durable Valkey", "^refused SET", RATIO, 1.6),
        Target("CPU of a session's renewal with slack, relative to durable Valkey", "^GETEX with slack", RATIO, 0.5),
    ],
    "redis-saturated": [
        Target("Redis port CPU under full load, relative to Valkey: GET", "^GET", RATIO, 1.3, is_headline=True),
        Target("Redis port CPU of the busiest server, relative to durable Valkey: SET", "^SET", RATIO, 0.9),
    ],
    "redis-scripts": [
        Target("CPU of a script that unpacks 30,000 entries, relative to Valkey", "^unpacks", RATIO, 2),
        Target("CPU of a script that makes 30,000 calls, relative to Valkey", "^calls", RATIO, 3),
    ],
    "redis-collections": [
        Target("CPU of a sliding window of 100,000 entries, relative to 100 entries", "", "large / 100", 2),
        Target("Data logged per sliding window request, KiB", "", "logged, KiB", 24),
        Target("Memory of a sorted set of 100,000 UUIDs, relative to Valkey", "", RATIO, 1.5),
    ],
    "pauses": [
        Target("Longest Set when a host loses power, ms", SILENCE, "Set", 1300, is_headline=True),
        Target("Longest Set when the etcd leader's host loses power, ms", ETCD_LEADER, "Set", 1800),
        Target(
            "Longest Get of an unchanged key when a host loses power, ms",
            f"({FAILURES}){ELSEWHERE}",
            "resting Get",
            150,
        ),
        Target("Longest Set in stalls of 200 ms, ms", STALL, "Set", 300),
        Target("Longest Get of an unchanged key in stalls of 200 ms, ms", STALL + ELSEWHERE, "resting Get", 100),
        Target("Longest Set when a node returns or is added, ms", "^(the server returns|a node is added)", "Set", 150),
        Target("Longest Set in a checkpoint or a backup, ms", "^a (checkpoint|backup)", "Set", 100),
        Target("Failed calls during host failures, stalls and maintenance", "", "failed", 0),
    ],
    "strain": [
        Target("Healthy nodes dropped under CPU starvation", "^measured", "nodes dropped", 0),
        Target("Failed calls under CPU starvation", "^measured", "failed", 0),
    ],
    "overload": [
        Target("Native and gRPC goodput at twice the capacity, %", f"{SHEDDING}.* 2 times", "goodput, %", 70, True),
        Target(
            "Native and gRPC goodput at four times the capacity, %", f"{SHEDDING}.* 4 times", "goodput, %", 60, True
        ),
        Target("Native and gRPC goodput at six times the capacity, %", f"{SHEDDING}.* 6 times", "goodput, %", 50, True),
        Target("Native and gRPC recovery time after overload, s", SHEDDING, "recovery, s", 8),
        Target("Errors in a million piped commands on slowed nodes", r"^\d", "errors", 0),
        Target("Errors that the metrics miscount", "", "miscounted", 0),
        Target("Ratio between p99 latency in the metrics and at the client", "", "factor", 2),
    ],
    "repair": [
        Target("Repair time at 1.5 times the capacity, relative to an idle cluster", "^1", "overloaded / idle", 4),
        Target("Repair time with four event loops, relative to an idle cluster", "^4", "overloaded / idle", 4),
    ],
    "data": [
        Target("Memory per 16-byte key with a 32-byte value, bytes", "", "ShardKV, bytes for a key", 95),
        Target("Time to catch up after a pause, s", "", "a member again after, s", 3),
    ],
    "loading": [Target("CPU to load the data at a restart, relative to Valkey", "", RATIO, 1)],
    "nodes": [
        Target("Idle CPU per node, % of a core: a guard against regressions", "", IDLE, 3),
        Target("etcd transactions when a host fails and returns", "", "transactions at etcd", 60),
    ],
    "disk-writes": [],
    "experiments": [Target("Failed calls in the stress experiments", "", "failed", 0)],
    "instructions": [
        Target(f"Instructions: {request} at the {node}", f"^{request}, {node} ", "instructions", limit)
        for request, node, limit in [
            ("GET", "primary", 11_000),
            ("SET", "primary", 19_000),
            ("lone SET", "primary", 56_000),
            ("lone SET", "follower", 23_500),
            ("SET via a follower", "follower", 30_000),
            ("quota", "primary", 29_000),
            ("lock", "primary", 66_000),
            ("bucket", "primary", 57_000),
            ("native Get", "primary", 5_000),
            ("native Set", "primary", 19_000),
        ]
    ],
}
"""The steps of `measure all`, in their order. Each is a command, and a module of figures/ with PARTS by name."""

LONG_RUNS = {
    "recoveries": [
        Target("Violations in disaster recovery", "^(drill|turnover)", "violations", 0, is_headline=True),
        Target("Violations in an upgrade and a rollback", "^upgrade", "violations", 0, is_headline=True),
    ],
    "random-tests": [
        Target("Violations in the simulation", "^simulation", "violations", 0),
        Target("Violations in the chaos test", "^chaos", "violations", 0),
        Target("Violations in fuzzing and with sanitizers", r"^(fuzz|\w+-sanitizer)", "violations", 0),
    ],
}
