"""Instructions per request, which CI checks for regressions.

Callgrind counts user-space instructions, so the results do not depend on the machine's speed. Requests use 16-byte keys
and 32-byte values over one connection. P is the number of requests in flight.

The check fails if a request needs 5% more instructions than the baseline in `docs/results/instructions.json`. With
three replicas the limit is 15%, because the number of replication messages per batch depends on timing. After an
intended increase, record a new baseline with `--save` and explain the increase in the commit message.

The rows marked "as clients send it" use request ids, TTLs, 64 calls in flight and 200-byte sessions. The row for locks
is the mean of acquiring and releasing a lock.

With three replicas, a Set goes to the primary. The replica's row shows that node's share of the same Set.
"""

from __future__ import annotations

import json
import os
import tempfile
import time
from argparse import Namespace
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from functools import partial
from pathlib import Path

from callgrind import counted, counting
from cluster import BareCluster
from harness import HarnessError
from harness.results import RESULTS
from programs import MeasureError, messages, note, shardkv
from report import Report
from servers import result
from wire import DELETE, INCREMENT, LOCK, SET, TOUCH, Connection, GRPCConnection

OPTIONS = {"requests": (int, 20_000, 5_000, "a base: more of cheap requests, and a quarter over gRPC")}
RECORDED = RESULTS / "instructions.json"
KEYS, DEPTH, GET_PERCENT = 1000, 16, {"GET": 100, "SET": 0}
Load = Callable[[int], object]
"""Sends so many requests."""
Counts = Iterator[tuple[str, int]]
Run = tuple[dict[str, int], float]
"""The instructions of each node, and the seconds."""


class Counter:
    """Counts the instructions of a cluster's nodes, which run under callgrind."""

    def __init__(self, cluster: BareCluster, folder: Path) -> None:
        self.cluster, self._folder = cluster, folder

    def _totals(self) -> dict[str, int]:
        """callgrind writes down what it counted whenever a connection comes."""
        for node in self.cluster.nodes:
            self.cluster.server(node).wait()
        return {node: counted(self._folder / node) for node in self.cluster.nodes}

    def _during(self, action: Callable[[], object]) -> Run:
        before, began = self._totals(), time.monotonic()
        action()
        return {node: total - before[node] for node, total in self._totals().items()}, time.monotonic() - began

    def per_request(self, load: Load, requests: int) -> dict[str, int]:
        """Counts each node's instructions, without the cost of connecting and without idle work.

        One round of a rare timer costs as much as 2,000 Gets. So each figure is the least of several short runs.
        They must be short enough to fit between two rounds, even on a slow machine.
        """
        few, many = 128, min(requests // 4, 10_000)
        load(requests // 10)
        pauses = [self._during(partial(time.sleep, 0.3)) for _ in range(2)]
        short_runs = [self._during(partial(load, few)) for _ in range(2)]
        long_runs = [self._during(partial(load, many)) for _ in range(requests // many)]
        if not any(long_runs[0][0].values()):
            raise MeasureError("nothing was counted: the server accepts connections without linux_accept4")

        def least(node: str, runs: list[Run]) -> tuple[int, float]:
            return min((counts[node], seconds) for counts, seconds in runs)

        totals, idle = {}, {}
        for node in self.cluster.nodes:
            paused, paused_seconds = least(node, pauses)
            short, short_seconds = least(node, short_runs)
            long, long_seconds = least(node, long_runs)
            totals[node], idle[node] = long - short, paused * (long_seconds - short_seconds) / paused_seconds
        if max(idle.values()) > max(totals.values()) / 4:
            raise MeasureError("the machine is too busy")
        return {node: round((totals[node] - idle[node]) / (many - few)) for node in totals}

    def steadily(self, load: Callable[[str], Load], requests: int, at: int = 0) -> list[int]:
        """Counts at each node, primary first. The node at this index gets the load. A disturbed run is repeated."""
        for _ in range(5):
            self.cluster.settle()
            view, nodes = self.cluster.view(1)[0], list(self.cluster.nodes)
            try:
                counts = self.per_request(load(nodes[at]), requests)
                if self.cluster.view(1)[0] == view:
                    return [counts[node] for node in nodes]
                problem = "the view has changed"
            except HarnessError as error:
                problem = str(error)
            note(f"once more: {problem}")
        raise MeasureError(problem)

    def native(self, operation: str, depth: int, node: str) -> Load:
        load = {"connections": 1, "keys": KEYS, "get_percent": GET_PERCENT[operation], "depth": depth, "view": 1}
        return lambda requests: self.cluster.server(node).run(requests=requests, **load)


@contextmanager
def counted_cluster(nodes: list[str], shards: int, grpc: bool = False) -> Iterator[Counter]:
    with tempfile.TemporaryDirectory(prefix="shardkv-measure.") as name:
        folder = Path(name)
        for node in nodes:
            (folder / node).mkdir()
        programs = {node: counting(shardkv(), folder / node, "--dump-before=linux_accept4") for node in nodes}
        with BareCluster(programs, shards, grpc) as cluster:
            cluster.settle()
            # The first requests are slow, because valgrind translates their code. They may fail.
            result(cluster.server("n1").start("load", connections=1, keys=DEPTH), accepts_errors=True)
            cluster.settle()
            cluster.server("n1").fill(connections=1, keys=KEYS, depth=DEPTH)
            yield Counter(cluster, folder)


def alone(options: Namespace) -> Counts:
    with counted_cluster(["n1"], shards=8) as counter:
        for operation in GET_PERCENT:
            for depth in (1, 16, 64):
                load = partial(counter.native, operation, depth)
                requests = options.requests * (4 if operation == "GET" else 2)
                yield f"{operation} P={depth}", counter.steadily(load, requests)[0]


Call = tuple[int, str, dict[str, object]]
"""A method, the type of its request, and the fields beside the key, the view and the call id."""
SESSION, OWNER, HALF_HOUR = bytes(200), b"owner of the lock", 1_800_000
CALLS: dict[str, tuple[bytes, list[Call]]] = {
    "Set with its version": (b"session", [(SET, "Set", {"value": SESSION, "ttl_ms": HALF_HOUR, "with_version": True})]),
    "Set if absent": (
        b"session",
        [(SET, "Set", {"value": SESSION, "ttl_ms": HALF_HOUR, "with_version": True, "condition": {"absent": True}})],
    ),
    "get-and-touch": (b"session", [(TOUCH, "Touch", {"with_value": True, "ttl_ms": HALF_HOUR})]),
    "Delete": (b"session", [(DELETE, "Delete", {})]),
    "Increment": (b"counter", [(INCREMENT, "Increment", {"amount": 1, "ttl_ms": HALF_HOUR})]),
    "Lock and release": (
        b"lock",
        [
            (LOCK, "Lock", {"owner": OWNER, "ttl_ms": HALF_HOUR, "wait_ms": 1000}),
            (DELETE, "Delete", {"condition": {"value": OWNER}}),
        ],
    ),
}
"""The prefix of the keys, and the calls that each key gets in turn."""


def as_clients(prefix: bytes, calls: list[Call], cluster: BareCluster, node: str) -> Load:
    """Each of 64 callers has a key, and one call in flight."""
    kv, port = messages(), cluster.nodes[node].port
    ids = [kv.CallId(client=number, lane=number) for number in memoryview(os.urandom(8 * 64)).cast("Q")]

    def encode(name: str, fields: dict[str, object], caller: int) -> bytes:
        call = ids[caller]
        call.number += 1
        call.first_open, call.began_ms = call.number, int(time.time() * 1000)
        request = getattr(kv, f"{name}Request")(key=b"%s-%08x" % (prefix, caller), view=1, call=call, **fields)
        return bytes(request.SerializeToString())

    def send(requests: int) -> None:
        with ExitStack() as stack:
            connections = [stack.enter_context(Connection(port, method)) for method, _, _ in calls]
            for sent in range(0, requests // len(calls), len(ids)):
                callers = range(min(len(ids), requests // len(calls) - sent))
                for connection, (_, name, fields) in zip(connections, calls):
                    connection.call([encode(name, fields, caller) for caller in callers])

    return send


def calls(options: Namespace) -> Counts:
    with counted_cluster(["n1"], shards=8) as counter:
        for name, (prefix, steps) in CALLS.items():
            load = partial(as_clients, prefix, steps, counter.cluster)
            yield f"{name}, as clients send it", counter.steadily(load, options.requests * 2)[0]


def over_grpc(operation: str, cluster: BareCluster, node: str) -> Load:
    """As a generated stub calls: without a view or a call id."""
    message = messages().GetRequest if operation == "GET" else partial(messages().SetRequest, value=bytes(32))
    batch = [message(key=b"key-%012x" % (KEYS - 1 - index)).SerializeToString() for index in range(DEPTH)]
    port = int(str(cluster.nodes[node].options["grpc_listen"]).rpartition(":")[2])

    def send(requests: int) -> None:
        with GRPCConnection(port, f"/kv.Kv/{operation.title()}") as connection:
            for sent in range(0, requests, DEPTH):
                connection.call(batch[: requests - sent])

    return send


def replicated(options: Namespace) -> Counts:
    with counted_cluster(["n1", "n2", "n3"], shards=1, grpc=True) as counter:
        for place, role in enumerate(("the primary", "a replica")):
            counts = counter.steadily(partial(counter.native, "GET", DEPTH), options.requests * 3, at=place)
            yield f"GET P={DEPTH}, three replicas, at {role}", counts[place]
        counts = counter.steadily(partial(counter.native, "SET", DEPTH), options.requests * 2)
        yield f"SET P={DEPTH}, three replicas, at the primary", counts[0]
        yield f"SET P={DEPTH}, three replicas, at a replica", sum(counts[1:]) // 2
        for operation in GET_PERCENT:
            counts = counter.steadily(partial(over_grpc, operation, counter.cluster), options.requests // 4)
            yield f"{operation} P={DEPTH}, three replicas, over gRPC at the primary", counts[0]


PARTS = {"alone": (alone, 1.05), "calls": (calls, 1.05), "replicated": (replicated, 1.15)}
"""What is counted, and how many times the recorded number it may be."""


def measure(report: Report, options: Namespace, parts: dict[str, tuple[Callable[[Namespace], Counts], float]]) -> None:
    recorded = json.loads(RECORDED.read_text()) if RECORDED.exists() else {}
    measured, failures = {}, []
    for counts, tolerance in parts.values():
        for name, needed in counts(options):
            measured[name], known = needed, recorded.get(name, 0)
            report.row({"": name, "instructions": needed} | ({} if options.save else {"recorded": known}))
            if needed > known * tolerance:
                failures.append(name)
    if options.save:
        (options.save / RECORDED.name).write_text(json.dumps({**recorded, **measured}, indent=2) + "\n")
    elif failures:
        raise MeasureError(f"{'; '.join(failures)}: too far above what is recorded; if that is meant: --save")
