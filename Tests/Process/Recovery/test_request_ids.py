"""A joining replica copies the deduplication table completely, at the copy rate, and in linear time.

This command measures the CPU time of a replica's return with 110,000 and with 450,000 recent request ids:

    scripts/test.sh recovery -k cost_of_a_return --numprocesses 0 -s
"""

from __future__ import annotations

import os
import signal
import time
from pathlib import Path
from typing import Any

import pytest
from direct import ALL, Connection, attempt, call, members_at, one_shard, shard_at, wait_for_members, wait_settled
from harness import Cluster, eventually

from shardkv import admin_pb2 as admin
from shardkv import kv_pb2 as kv

MIN_COPIED_BYTES_PER_CALL = 72
OLDER_BINARY = os.environ.get("SHARDKV_OLDER_BINARY")
NEEDS_OLDER_BINARY = pytest.mark.skipif(not OLDER_BINARY, reason="SHARDKV_OLDER_BINARY must name the last release")


def increments_with_request_ids(count: int) -> list[kv.IncrementRequest]:
    now = f"{int(time.time() * 1000):012x}"
    return [kv.IncrementRequest(key=b"quota", amount=1, request_id=now + os.urandom(10).hex()) for _ in range(count)]


def increments_of_one_client(count: int) -> list[kv.IncrementRequest]:
    """The client keeps all of these calls open, so they span several pages."""
    now = int(time.time() * 1000)
    calls = (kv.CallId(client=7, number=number + 1, first_open=1, began_ms=now) for number in range(count))
    return [kv.IncrementRequest(key=b"quota", amount=1, call=call) for call in calls]


def counters(cluster: Cluster, name: str, requests: list[Any]) -> list[int]:
    with Connection(cluster, name) as connection:
        return [response.counter for response in connection.call_all(requests)]


@pytest.mark.parametrize(
    "is_n1_older", [False, pytest.param(True, marks=[pytest.mark.upgrade, NEEDS_OLDER_BINARY])], ids=["same", "older"]
)
def test_every_id_moves_with_its_shard(is_n1_older: bool) -> None:
    """The only replica moves from n1 to n2 and back. New calls arrive during the first copy, and resize the table."""
    bytes_per_second = 512 << 10
    with one_shard(nodes=2, shard_map=[["n1"]], disks=False, start=False) as cluster:
        cluster.nodes["n2"].options["copy_rate"] = bytes_per_second
        if is_n1_older:
            cluster.nodes["n1"].program = [Path(str(OLDER_BINARY))]
        cluster.start()
        wait_settled(cluster)
        requests = increments_with_request_ids(8000) + increments_of_one_client(7000)
        results = counters(cluster, "n1", requests)
        table_bytes = len(requests) * MIN_COPIED_BYTES_PER_CALL

        def move_to(name: str) -> None:
            cluster.write_map([[name]])
            wait_for_members(cluster, name, [name])
            eventually(f"{name} accepts writes", lambda: attempt(cluster, name, kv.SetRequest(key=b"moved")))

        def received_bytes() -> float:
            return cluster.nodes["n2"].metric("copy_received_bytes_total")

        began = time.monotonic()
        cluster.write_map([["n1", "n2"]])
        eventually("the table's first page counts as progress", lambda: received_bytes() > 10_000, 20)
        concurrent = increments_with_request_ids(500)
        results += counters(cluster, "n1", concurrent)
        requests += concurrent
        wait_for_members(cluster, "n2", ["n1", "n2"])
        assert table_bytes <= received_bytes() <= bytes_per_second * (time.monotonic() - began)

        assert sorted(results) == list(range(1, len(requests) + 1))
        for name in ("n2", "n1"):
            move_to(name)
            assert counters(cluster, name, requests) == results
        assert counters(cluster, "n1", increments_with_request_ids(1)) == [len(requests) + 1]


def test_restarts_of_a_copy_are_reported_and_lose_no_id() -> None:
    """While n3 copies the table, it is dropped twice, and then its source dies."""
    with one_shard(shard_map=[ALL[:2]], nodes=3, disks=False, start=False) as cluster:
        cluster.nodes["n3"].options["copy_rate"] = 1 << 20
        cluster.start()
        wait_settled(cluster)
        requests = increments_with_request_ids(20_000) + increments_of_one_client(5000)
        results = counters(cluster, "n1", requests)

        def wait_for_pages() -> None:
            # One page may still be in transit from the previous attempt.
            target = shard_at(cluster, "n3").copied_bytes + 300_000
            eventually("n3 receives two pages", lambda: shard_at(cluster, "n3").copied_bytes > target, 30)

        cluster.write_map([ALL])
        for _ in range(2):
            wait_for_pages()
            cluster.send(signal.SIGSTOP, "n3")
            eventually("n3 is dropped", lambda: attempt(cluster, "n1", kv.SetRequest(key=b"without n3")))
            cluster.send(signal.SIGCONT, "n3")
            # Until n3 learns that it was dropped, its previous attempt can receive more pages.
            eventually("n3 joins again", lambda: shard_at(cluster, "n1").joining, 30)
        wait_for_pages()
        cluster.kill(eventually("n3 has a source", lambda: shard_at(cluster, "n3").source))
        eventually("n3 reports it", lambda: "copy_stalled" in str(call(cluster, "n3", admin.GetStatusRequest())), 30)

        cluster.write_map([["n3"]])
        wait_for_members(cluster, "n3", ["n3"])
        eventually("n3 accepts writes", lambda: attempt(cluster, "n3", kv.SetRequest(key=b"moved")))
        assert counters(cluster, "n3", requests) == results


def cpu_seconds(cluster: Cluster, names: list[str]) -> float:
    return sum(cluster.nodes[name].process.cpu_seconds for name in names)


def measure_return(cluster: Cluster, id_count: int) -> tuple[float, float]:
    """Stalls n3 until it is dropped. Returns the CPU seconds that its return costs the other nodes, and all nodes."""
    received_before = cluster.nodes["n3"].metric("copy_received_bytes_total")
    cluster.send(signal.SIGSTOP, "n3")
    wait_for_members(cluster, "n1", ALL[:2])
    others_before, all_before = cpu_seconds(cluster, ALL[:2]), cpu_seconds(cluster, ALL)
    cluster.send(signal.SIGCONT, "n3")
    eventually("n3 is in sync", lambda: "n3" in members_at(cluster, "n1"), 60, pause=0.2)
    cost = cpu_seconds(cluster, ALL[:2]) - others_before, cpu_seconds(cluster, ALL) - all_before
    received = cluster.nodes["n3"].metric("copy_received_bytes_total") - received_before
    assert received >= id_count * MIN_COPIED_BYTES_PER_CALL, "some ids have expired: use an idle machine"
    return cost


@pytest.mark.long
def test_cost_of_a_return_is_below_that_of_the_writes() -> None:
    costs = []
    for id_count in (110_000, 450_000):
        with one_shard(secure=True, options={"max_memory": "8GiB"}) as cluster:
            wait_settled(cluster)
            before = cpu_seconds(cluster, ["n1"])
            for _ in range(id_count // 10_000):
                counters(cluster, "n1", increments_with_request_ids(10_000))
            writes = cpu_seconds(cluster, ["n1"]) - before
            others, total = measure_return(cluster, id_count)
        print(f"\n{id_count:,} ids, CPU seconds: writes {writes:.2f}; return {others:.3f}, or {total:.3f} with n3")
        assert others < writes
        costs.append((others, total))
    others_ratio, total_ratio = (large / small for small, large in zip(*costs, strict=True))
    print(f"ratio: {others_ratio:.1f}, or {total_ratio:.1f} with n3 (target: at most 5)")
