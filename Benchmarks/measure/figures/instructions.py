"""Instructions per request, which CI checks for regressions.

Callgrind counts the user-space instructions of a node of the reference cluster, with all its threads and its script
worker. The counts exclude OpenSSL, whose code depends on the host. To make the counts independent of the machine's
speed and load, the servers' clocks stand still, and the nodes take turns. The registry is therefore a directory instead
of etcd, which takes no part in a request. The scripts' sandbox is off, because callgrind cannot run in it.

Sixteen connections send one request each at the same time, except in the rows for a *lone* SET. Keys have 32 bytes, and
values have 200 bytes and a TTL. Each row names a request and the node whose instructions are counted. Requests go to
the primary, except for the SET *via a follower*, which that follower forwards.

- Requests use the Redis port, unless the row says *native* or *gRPC*. A native Set has a request id, as in our clients.
- A *quota* is a transaction of INCR and PEXPIRE.
- A *lock* is a SET with NX, and then a script that releases the lock.
- A *bucket* is a script that implements a token bucket.
- A *refused lock* is a SETNX of a key that exists.
- A *renewal* is a GETEX of 4 KiB. Database 0 has a slack, which applies only in the row *with slack*.
- A *sharded MGET* reads 16 keys of different hash slots in a sharded database.
- A *SCAN with TYPE* lists the 64 sessions of database 0 in one call, on one connection.
- A row with *subscribers* or *watchers* includes the delivery to all of them, and their next requests.

CI fails if a count is more than 5% above its baseline. `--save` lowers the baseline, and raises it only for
[a correctness fix](../../CONTRIBUTING.md#instructions-per-request).
"""

from __future__ import annotations

import hashlib
import itertools
import json
import struct
from argparse import Namespace
from collections.abc import Callable, Mapping, Sequence
from functools import partial
from typing import NamedTuple

from baseline import TOLERANCE_PERCENT, exceeded, renewed
from callgrind import CountedCluster
from cluster import SHARDS
from harness import Cluster, HarnessError, eventually
from harness.callers import Answer, GRPCCaller, NativeCaller, RedisCaller
from harness.floods import command, field
from harness.results import RESULTS
from listeners import Listeners, Subscribers, Watchers
from programs import MeasureError, note
from report import Report
from sharded_keys import ShardedCaller, store_sharded_keys

OPTIONS = {"batches": (int, 4, 1, "of requests in a run"), "shards": SHARDS}
BASELINE = RESULTS / "instructions.json"
CALLERS, RUNS, ATTEMPTS = 16, 3, 3
VALUE, OWNER, HALF_HOUR = "v" * 200, "o" * 32, 1_800_000
NATIVE_TIMEOUT_SECONDS = 5
RELEASE = "if redis.call('GET', KEYS[1]) == ARGV[1] then return redis.call('DEL', KEYS[1]) end return 0"
BUCKET = """
local now, bucket = tonumber(ARGV[1]), redis.call('HMGET', KEYS[1], 'tokens', 'at')
local tokens = math.min(100, (tonumber(bucket[1]) or 100) + now - (tonumber(bucket[2]) or now))
redis.call('HSET', KEYS[1], 'tokens', tokens - 1, 'at', now)
return redis.call('PEXPIRE', KEYS[1], 60000)
"""


Replies = Sequence[Callable[[], Answer]]
"""Each of these functions waits for one reply."""


class Caller:
    """Has a connection for each kind of request. A method sends a request, and does not wait for its replies."""

    def __init__(self, cluster: CountedCluster, nodes: Sequence[str], number: int, shards: int) -> None:
        primary, follower, _ = nodes
        self._clock, self._shards, self._lane, self._calls = cluster.clock, shards, number << 32, [0] * (shards + 1)
        self._times = itertools.count(1_800_000_000_000)
        self._redis = [cluster.enter_context(RedisCaller(cluster, node)) for node in (primary, follower)]
        self._sharded = cluster.enter_context(ShardedCaller(cluster, primary))
        self._native = cluster.enter_context(NativeCaller(cluster, primary, is_routed=False))
        self._grpc = {method: cluster.enter_context(GRPCCaller(cluster, primary)) for method in ("Get", "Set")}

    def redis(self, key: str, commands: str, at: int = 0) -> Replies:
        lines = commands.format(key=key, now=next(self._times)).split(";")
        self._redis[at].socket.sendall(b"".join(command(*line.split()) for line in lines))
        return [partial(redis_answer, self._redis[at])] * len(lines)

    def sharded_mget(self, _: str) -> Replies:
        self._sharded.send_mget()
        return [self._sharded.mget_answer]

    def native_get(self, key: str) -> Replies:
        self._native.send_call("Get", get_request(key), NATIVE_TIMEOUT_SECONDS)
        return [self._native.answer]

    def native_set(self, key: str) -> Replies:
        """Adds a view, a call id and with_version, as our clients do."""
        shard = shard_of(session(key), self._shards)
        self._calls[shard] += 1
        call = fixed_field(1, self._lane + shard) + field(2, self._calls[shard]) + field(3, self._calls[shard])
        call += fixed_field(4, self._clock.wall_milliseconds) + fixed_field(5, self._lane)
        request = set_request(key) + fixed_field(4, 1) + field(5, call) + field(9, 1)
        self._native.send_call("Set", request, NATIVE_TIMEOUT_SECONDS)
        return [self._native.answer]

    def grpc(self, key: str, method: str) -> Replies:
        self._grpc[method].send_call(method, get_request(key) if method == "Get" else set_request(key), seconds=0)
        return [self._grpc[method].answer]


def redis_answer(connection: RedisCaller) -> Answer:
    """A nil reply counts as a failure, and so does a transaction with a reply that is not a number."""
    answer = connection.answer()
    has_error = isinstance(answer.content, list) and not all(isinstance(reply, int) for reply in answer.content)
    return answer._replace(code="UNEXPECTED") if has_error or answer.content in (b"", []) else answer


def require_success(answer: Answer) -> None:
    if answer.code != "OK":
        raise MeasureError(f"a request failed: {answer}")


def fixed_field(number: int, value: int) -> bytes:
    """A protobuf field of the type fixed64."""
    return struct.pack("<BQ", number << 3 | 1, value)


def shard_of(key: bytes, shards: int) -> int:
    """The shard of a key without a hash tag, from 1."""
    value = 2166136261
    for byte in key:
        value = (value * 16777619 & 0xFFFFFFFF) ^ byte
    return value % shards + 1


def session(key: str) -> bytes:
    return f"session:{key}".encode()


def get_request(key: str) -> bytes:
    return field(1, session(key))


def set_request(key: str) -> bytes:
    return field(1, session(key)) + field(2, VALUE.encode()) + field(3, HALF_HOUR)


Step = Callable[[Caller, str], Replies]


def redis(commands: str, at: int = 0) -> Step:
    return partial(Caller.redis, commands=commands, at=at)


def scan_sessions(caller: Caller, key: str) -> Replies:
    """One call that lists the sessions of all callers, and tests the type of each."""
    (read_reply,) = caller.redis(key, "SCAN 0 MATCH session:* TYPE string COUNT 1000")

    def read_page() -> Answer:
        answer = read_reply()
        is_whole = isinstance(answer.content, list) and answer.content[0] == b"0" and session(key) in answer.content[1]
        return answer._replace(code="OK" if is_whole else "UNEXPECTED")

    return [read_page]


def evalsha(script: str) -> str:
    return f"EVALSHA {hashlib.sha1(script.encode()).hexdigest()} 1"


class Request(NamedTuple):
    steps: Sequence[Step]
    roles: Sequence[str] = ("primary",)
    """The nodes that are counted."""
    callers: int = CALLERS
    listeners: type[Listeners] | None = None
    """Who hears of each request. Only one caller may send it."""


SET = f"SET session:{{key}} {VALUE} PX {HALF_HOUR}"
SET_LARGE = f"SET large:{{key}} {'v' * 4096} PX {HALF_HOUR}"
EXACT_RENEWAL = "GETEX large:{key} PX 240000"
PARTS = {
    "GET": Request([redis("GET session:{key}")]),
    "SET": Request([redis(SET)]),
    "lone SET": Request([redis(SET)], ["primary", "follower"], callers=1),
    "SET via a follower": Request([redis(SET, at=1)], ["follower"]),
    "quota": Request([redis("MULTI; INCR counter:{key}; PEXPIRE counter:{key} 60000; EXEC")]),
    "lock": Request(
        [redis(f"SET locking:{{key}} {OWNER} NX PX 60000"), redis(f"{evalsha(RELEASE)} locking:{{key}} {OWNER}")]
    ),
    "bucket": Request([redis(f"{evalsha(BUCKET)} buckets:{{key}} {{now}}")]),
    "refused lock": Request([redis(f"SETNX session:{{key}} {OWNER}")]),
    "renewal": Request([redis(EXACT_RENEWAL)], ["primary", "follower"]),
    "renewal via a follower": Request([redis(EXACT_RENEWAL, at=1)]),
    "renewal with slack": Request([redis(f"GETEX large:{{key}} PX {HALF_HOUR}")]),
    "sharded MGET": Request([Caller.sharded_mget]),
    "SCAN with TYPE": Request([scan_sessions], callers=1),
    "native Get": Request([Caller.native_get]),
    "native Set": Request([Caller.native_set]),
    "gRPC Get": Request([partial(Caller.grpc, method="Get")]),
    "gRPC Set": Request([partial(Caller.grpc, method="Set")]),
    # These come last, because a node goes on matching all writes against what its listeners have left.
    f"PUBLISH to {Subscribers.COUNT} subscribers": Request(
        [redis(f"PUBLISH {Subscribers.CHANNEL} {VALUE}")], callers=1, listeners=Subscribers
    ),
    f"native Set with {Watchers.COUNT} watchers": Request([Caller.native_set], callers=1, listeners=Watchers),
}


class Bench:
    """The callers of a cluster, and keys of the node that is also the primary of Redis database 0."""

    def __init__(self, cluster: CountedCluster, options: Namespace) -> None:
        self._cluster, self._batches = cluster, options.batches
        status = cluster.status()
        if not cluster.is_settled(status):
            raise MeasureError("a node was dropped before the clocks stopped")
        primary, primaries = cluster.redis_primary(), [shard["members"][0] for shard in status["shards"]]
        self._nodes = sorted(cluster.nodes, key=lambda name: name != primary)
        keys = (f"{number:024}" for number in itertools.count())
        own_keys = (key for key in keys if primaries[shard_of(session(key), options.shards) - 1] == primary)
        self._keys = list(itertools.islice(own_keys, CALLERS * options.batches))
        self._callers = [Caller(cluster, self._nodes, number + 1, options.shards) for number in range(CALLERS)]
        self._listeners = {kind: kind(cluster, self._nodes) for kind in (Subscribers, Watchers)}
        with RedisCaller(cluster, primary) as loader:
            for script in RELEASE, BUCKET:
                require_success(loader.ask("SCRIPT", "LOAD", script))
        eventually("a spare script worker runs", lambda: cluster.nodes[primary].metric("script_workers") == 2)
        self._send(Request([redis(SET), redis(SET_LARGE), Caller.native_set]))

    def _send(self, request: Request) -> int:
        """Returns the number of requests."""
        keys = self._keys[: request.callers * self._batches]
        for first, step in itertools.product(range(0, len(keys), request.callers), request.steps):
            replies = [step(caller, key) for caller, key in zip(self._callers[: request.callers], keys[first:])]
            self._cluster.run_until_idle(self._nodes)
            for read_reply in itertools.chain(*replies):
                require_success(read_reply())
            if request.listeners:
                self._listeners[request.listeners].hear()
        return len(keys)

    def count(self, request: Request) -> dict[str, int]:
        """The least of several runs, by role. They follow a run that warms up the caches."""
        nodes = {role: self._cluster.counted[self._nodes[role == "follower"]] for role in request.roles}
        if request.listeners:
            self._listeners[request.listeners].begin()
        runs = []
        for _ in range(1 + RUNS):
            requests = self._send(request)
            runs.append({role: node.take_count() // requests for role, node in nodes.items()})
        counts = {role: min(run[role] for run in runs[1:]) for role in nodes}
        if not all(counts.values()):
            raise MeasureError("callgrind has counted nothing")
        return counts


def prepare_databases(cluster: Cluster) -> None:
    cluster.run("redis", "slack", 0, "1m")
    store_sharded_keys(cluster)


def count_all(options: Namespace, parts: Mapping[str, Request]) -> dict[str, int]:
    with CountedCluster(options.shards, prepare_databases) as cluster:
        bench = Bench(cluster, options)
        return {f"{name}, {role}": count for name, part in parts.items() for role, count in bench.count(part).items()}


def count_undisturbed(options: Namespace, parts: Mapping[str, Request], baseline: Mapping[str, int]) -> dict[str, int]:
    """If a node stalls just before the clocks stop, it remains in a state in which requests fail or cost more.

    So another cluster must confirm a bad result. A regression shows in each cluster.
    """
    for _ in range(ATTEMPTS - 1):
        try:
            counts = count_all(options, parts)
        except (HarnessError, OSError) as error:
            note(f"once more: {error}")
            continue
        if not (rows := [row for row in exceeded(baseline, counts) if row in baseline]):
            return counts
        note("once more: " + "; ".join(f"{row} needs {counts[row]:,}" for row in rows))
    return count_all(options, parts)


def measure(report: Report, options: Namespace, parts: Mapping[str, Request]) -> None:
    baseline = json.loads(BASELINE.read_text()) if BASELINE.exists() else {}
    counts = count_undisturbed(options, parts, baseline)
    if options.save:
        baseline = renewed(baseline, counts)
        (options.save / BASELINE.name).write_text(json.dumps(baseline, indent=2) + "\n")
    for row, count in counts.items():
        report.row({"request, node": row, "instructions": f"{count:,}", "baseline": f"{baseline.get(row, 0):,}"})
    if rows := exceeded(baseline, counts):
        raise MeasureError(f"more than {TOLERANCE_PERCENT}% above the baseline: {'; '.join(rows)}. See CONTRIBUTING.md")
