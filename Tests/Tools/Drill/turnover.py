"""The steps of the drill with --turnover: one Redis database fills the nodes, and all of its sessions are replaced."""

from __future__ import annotations

import itertools
import random
import threading
import time
from collections import Counter
from concurrent.futures import ThreadPoolExecutor

import redis
from access import LONG_TTL_SECONDS, connect_redis
from drill import Drill
from harness import HarnessError, Node, eventually
from ledger import Kind, Violation
from steps import MIB, Step

DATABASE, BATCH, SHARE = 1, 200, 0.85
TOMBSTONE_SECONDS = 75
"""After so long, the members have forgotten which keys were deleted."""
RECORDS_BEFORE_RETURN, RECORDS_BEFORE_GROWTH = 0.82, 0.7
"""The share of the limit that keys and values may use. Tables and free blocks add about 10%."""


def _sessions(generation: str, batch: int, percent: int = 100) -> dict[bytes, bytes]:
    """Sessions of 200 B to 4 KiB, or larger ones. Each generation has the same sizes."""
    sizes = random.Random(batch)
    keys = (f"{generation}:{batch}:{number}".encode() for number in range(BATCH))
    return {key: (key * 1000)[: sizes.randint(200, 4096) * percent // 100] for key in keys}


def _store(client: redis.Redis, sessions: dict[bytes, bytes]) -> None:
    pipeline = client.pipeline(transaction=False)
    for key, value in sessions.items():
        pipeline.set(key, value, ex=LONG_TTL_SECONDS)
    pipeline.execute()


def _share(node: Node) -> float:
    return node.metric("memory_limited_bytes") / node.metric("memory_limit_bytes")


def _make_room(drill: Drill, share: float) -> int:
    """Deletes the last batches until keys and values use at most this share of the limit. Returns how many remain.

    The drill's own clients add about 4% of the limit each minute, so the number depends on the machine's speed.
    """
    node, count = drill.cluster.nodes["n1"], drill.batch_count
    most_bytes = share * node.metric("memory_limit_bytes")
    with connect_redis(drill.cluster, DATABASE) as client:
        while node.metric('memory_bytes{use="records"}') > most_bytes:
            if count <= drill.batch_count // 2:
                raise HarnessError(f"half of the sessions are deleted, but the records still use over {share:.0%}")
            count -= 1
            client.delete(*_sessions("new", count))
    return count


def fill(drill: Drill) -> None:
    """sessions of one Redis database fill the records' share to 85 %"""
    with connect_redis(drill.cluster, DATABASE) as client:
        while drill.batch_count % 5 or _share(drill.cluster.nodes["n1"]) < SHARE:
            _store(client, _sessions("old", drill.batch_count))
            drill.batch_count += 1


def return_after_a_turnover(drill: Drill) -> None:
    """a node returns after all those sessions have been replaced"""
    drill.cluster.stop("n3")
    with connect_redis(drill.cluster, DATABASE) as client:
        for batch in range(drill.batch_count):
            client.delete(*_sessions("old", batch))
            _store(client, _sessions("new", batch))
    time.sleep(TOMBSTONE_SECONDS)
    count = _make_room(drill, RECORDS_BEFORE_RETURN)
    _return(drill, "after the turnover", "n3")
    _check(drill, count)


def restart_after_growth(drill: Drill) -> None:
    """the sessions grow by 9 %, and a node is killed"""
    count = _make_room(drill, RECORDS_BEFORE_GROWTH)
    # A node that has copied the sessions has them in another order, so only compaction frees its memory.
    nodes = drill.cluster.nodes.values()
    eventually("the deletes have made room", lambda: max(map(_share, nodes)) < SHARE, drill.options.wait_seconds)
    with connect_redis(drill.cluster, DATABASE) as client:
        for batch in range(count):
            _store(client, _sessions("new", batch, 109))
    drill.cluster.kill("n3")
    _return(drill, "after the growth", "n3")
    _check(drill, count, 109)


def _failures(drill: Drill) -> Counter[str]:
    """The reasons of all calls of the load that have failed so far."""
    drill.ledger.record(drill.load.pause())
    drill.load.resume(drill.cluster)
    return Counter(failure.reason for failure in drill.ledger.failures)


def _return(drill: Drill, when: str, name: str) -> None:
    """Starts a node, while logins go to the full database too."""
    share = _share(drill.cluster.nodes["n1"])
    is_over, logins, refusals = threading.Event(), itertools.count(), []
    earlier = _failures(drill)

    def log_in() -> None:
        with connect_redis(drill.cluster, DATABASE) as client:
            while not is_over.wait(0.01):
                try:
                    client.set(f"login:{next(logins)}", bytes(200), ex=5)
                except redis.OutOfMemoryError as error:
                    refusals.append(str(error))

    with ThreadPoolExecutor(1) as pool:
        caller = pool.submit(log_in)
        try:
            drill.cluster.start(name)
            drill.wait_ready()
            drill.run_load()
        finally:
            is_over.set()
        caller.result()
    failures = _failures(drill) - earlier
    refused = len(refusals) + sum(count for why, count in failures.items() if "memory" in why.lower())
    title = f"{when}, with {share:.0%} of the records' share in use"
    drill.measured(f"{title}: writes refused for lack of memory", f"{refused:,}", "0", refused == 0)
    result = "; ".join(f"{count:,} × {why[:120]}" for why, count in failures.most_common(3)) or "0"
    drill.measured("the same: failed calls during that node's return", result, "0", not failures)
    peak, budget = drill.cluster.nodes[name].process.peak_resident_bytes, drill.options.size
    result = f"{peak / MIB:,.0f} MiB beside {budget / MIB:,.0f} MiB: {peak / budget:.2f} ×"
    title = f"{when}: the returning node's peak resident memory beside `--max-memory`"
    drill.measured(title, result, "1.33 ×", 3 * peak <= 4 * budget)
    if refused:
        raise HarnessError(f"{refused} writes were refused for lack of memory: {refusals[:1]}")


def _check(drill: Drill, count: int, percent: int = 100) -> None:
    """Only the first `count` new batches may exist. The drill's own check then compares the replicas."""
    with connect_redis(drill.cluster, DATABASE) as client:
        for batch in range(drill.batch_count):
            new = _sessions("new", batch, percent)
            expected = dict.fromkeys([*_sessions("old", batch), *new]) | (new if batch < count else {})
            found = zip(expected.items(), client.mget(expected), strict=True)
            drill.note(Violation(Kind.LOST_WRITE, key, "differs") for (key, value), got in found if got != value)


STEPS: list[Step] = [fill, return_after_a_turnover, restart_after_growth]
