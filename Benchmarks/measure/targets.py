"""The targets that docs/results/README.md lists, by the section of docs/results that has their figures."""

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


RATIO, CPU, MEDIAN = "ShardKV / Valkey", "CPU, ShardKV / it", "p50, ShardKV / it"
SILENCE, STALL = "^a host vanishes", "^a host stalls"
ETCD_LEADER = "^the host of etcd's leader"
FAILURES = f"{SILENCE}|{ETCD_LEADER}"
SHEDDING = "^(native|gRPC)"
ELSEWHERE = ".*(native|follower)"
"""The clients of `pauses` that can read at a healthy node."""

MEASURED = {
    "applications": [
        Target("Applications: lost or undone writes", "^ShardKV", "lost or undone", 0),
        Target("Applications: older keys lost", "^ShardKV", "older keys lost", 0),
        Target("Applications: locks with two owners", "^ShardKV", "with two owners", 0),
        Target("Applications: clients that recover only on Valkey", "^ShardKV", "recover only on Valkey", 0),
    ],
    "workloads": [
        Target("CPU of durable Sets by 8 callers / Valkey's", "^8 callers.*always", CPU, 1.25),
        Target("Median latency of a lone Set / the best peer's", "^1 caller.*(always|etcd)", MEDIAN, 1.1),
        Target("CPU of the application with / without a slack", "closed loop.*without", CPU, 0.7),
        Target("Its median latency with / without a slack", "calls a second.*without", MEDIAN, 0.3),
    ],
    "redis-cpu": [
        Target("Redis port, CPU / Valkey's: GET", "^GET", RATIO, 1.15),
        Target("Redis port, CPU / Valkey's: SET", "^SET", RATIO, 1.5),
        Target("Redis port, CPU / Valkey's: a Lua token bucket", "^a Lua", RATIO, 1.6),
    ],
    "redis-scripts": [
        Target("CPU of a script that unpacks 30,000 entries / Valkey's", "^unpacks", RATIO, 2),
        Target("CPU of a script that makes 30,000 calls / Valkey's", "^calls", RATIO, 3),
    ],
    "redis-collections": [
        Target("CPU of a sliding window of 100,000 / of 100", "", "large / 100", 2),
        Target("Its logged bytes, KiB", "", "logged, KiB", 24),
        Target("Memory of a sorted set of 100,000 UUIDs / Valkey's", "", RATIO, 1.5),
    ],
    "pauses": [
        Target("Longest Set when a host vanishes, ms", SILENCE, "Set", 1300),
        Target("Longest Set when that host also leads etcd, ms", ETCD_LEADER, "Set", 1800),
        Target("Longest Get of a resting key in these faults, ms", f"({FAILURES}){ELSEWHERE}", "resting Get", 150),
        Target("Longest Set in stalls of 200 ms, ms", STALL, "Set", 300),
        Target("Longest Get of a resting key in these stalls, ms", STALL + ELSEWHERE, "resting Get", 100),
        Target("Longest Set when a node returns or is added, ms", "^(the server returns|a node is added)", "Set", 150),
        Target("Longest Set in a checkpoint or a backup, ms", "^a (checkpoint|backup)", "Set", 100),
        Target("Failed calls in all these events", "", "failed", 0),
    ],
    "faults": [Target("Failed calls during faults, restarts and replacements", "", "failed", 0)],
    "strain": [
        Target("Healthy nodes dropped, with a third of a core", "^measured", "nodes dropped", 0),
        Target("Failed calls, with a third of a core", "^measured", "failed", 0),
    ],
    "overload": [
        Target("Native and gRPC goodput at twice the capacity, %", f"{SHEDDING}.* 2 times", "goodput, %", 70, True),
        Target("The same at four times the capacity, %", f"{SHEDDING}.* 4 times", "goodput, %", 50, True),
        Target("Their recovery from that overload, s", SHEDDING, "recovery, s", 8),
        Target("Errors of a million piped commands on slowed nodes", r"^\d", "errors", 0),
        Target("Errors that the metrics miscount", "", "miscounted", 0),
        Target("Factor between the p99 of the metrics and of a client", "", "factor", 2),
    ],
    "repair": [
        Target("Time of a repair at 1.5 times the capacity / when idle", "", "overloaded / idle", 4),
    ],
    "data": [
        Target("Bytes for a key of 16 B with a value of 32 B", "", "ShardKV, bytes for a key", 95),
        Target("CPU of a restart, s per GB", "", "CPU, s per GB", 5),
        Target("Time to catch up after a pause, s", "", "a member again after, s", 3),
        Target("p99 of Gets during / before a copy to a new node", "", "p99 of Gets, during / before", 1.5),
    ],
    "nodes": [
        Target("An idle node of three, % of a core", "^3 ", "an idle node, % of a core", 1),
        Target("An idle node of nine, % of a core", "^9 ", "an idle node, % of a core", 1.2),
        Target("Transactions at etcd when a host dies and returns", "", "transactions at etcd", 60),
    ],
    "disk-writes": [],
    "experiments": [Target("Failed calls in the experiments with `stress`", "", "failed", 0)],
}
"""The steps of `measure all`, in their order."""

LONG_RUNS = {
    "drill": [
        Target("The drill: lost writes", "^lost writes", "result", 0),
        Target("The drill: undone reads", "^undone reads", "result", 0),
        Target("The drill: torn transactions", "^torn", "result", 0),
        Target("The drill: violated locks", "^locks", "result", 0),
        Target("The drill: increments that counted twice", "^increments", "result", 0),
        Target("The drill: steps that needed `recover`", "^steps", "result", 0),
    ],
    "upgrade": [
        Target("Upgrade and rollback: lost writes", "^lost writes", "result", 0),
        Target("Upgrade and rollback: stale reads", "^stale reads", "result", 0),
        Target("Upgrade and rollback: failed calls of our clients", "^failed calls of our", "result", 0),
        Target("Upgrade and rollback: failed calls of Redis clients", "^failed calls of Redis", "result", 0),
    ],
    "simulation": [Target("Simulation: violations in the latest recorded run", "", "violations", 0)],
    "chaos": [Target("Chaos: violations in the latest recorded run", "", "violations", 0)],
}
