"""Shard migration under load, and concurrent writers.

`shardkv stress` checks every answer. Latencies are ms: p50, p99, longest. Servers and stress share the machine.
"""

from __future__ import annotations

import time
from argparse import Namespace

from cluster import Cluster, all_on, stored_owners
from report import Report
from stress import Stress

LOAD = {"get_qps": 1000, "set_qps": 500, "num_keys": 2000, "ttl": "0s"}


def step(report: Report, options: Namespace) -> None:
    """A shard goes to a node that had nothing of it, and the client learns of it 0.2 s later."""
    keys, seconds = (10_000, 3) if options.quick else (100_000, 10)
    with Cluster(2, {"1": ["n1"]}) as cluster:
        cluster.nodes["n1"].fill(keys=keys, depth=16)
        late = cluster.write_map("client", cluster.ports)
        with Stress(cluster, **{**LOAD, "set_qps": 2000, "shardmap": late, "duration": f"{seconds}s"}) as stress:
            time.sleep(seconds / 3)
            began = time.monotonic()
            cluster.move({"1": ["n2"]})
            time.sleep(0.2)
            cluster.write_map("client", cluster.ports)
            cluster.wait_ready()
            moved = time.monotonic() - began
    report.row({"": f"a shard of {keys:,} keys, seen late", **stress.row(), "seconds": f"{moved:.1f}"})


def flips(report: Report, options: Namespace) -> None:
    times = 1 if options.quick else 5
    here, there = stored_owners("initial-4-node"), stored_owners("migrated-4-node")
    with Cluster(4, here) as cluster, Stress(cluster, **LOAD, duration=f"{4 * times + 2}s") as stress:
        for owners in [there, here] * times:
            time.sleep(2)
            cluster.move(owners)
    report.row({"": f"all shards of four nodes, {2 * times} times", **stress.row(), "seconds": "–"})


def large(report: Report, options: Namespace) -> None:
    """Moves a large shard at the default copy rate."""
    mebibytes = 16 if options.quick else 1024
    with Cluster(2, {"1": ["n1"]}) as cluster:
        cluster.nodes["n1"].fill(keys=mebibytes * 1024, value_bytes=1024, depth=16)
        with Stress(cluster, **LOAD, duration="1s" if options.quick else "15s") as before:
            pass
        with Stress(cluster, **LOAD, duration="600s") as during:
            began = time.monotonic()
            cluster.move({"1": ["n2"]})
            cluster.wait_ready()
            moved = time.monotonic() - began
            during.end()
    report.row({"": f"nothing, with {mebibytes:,} MiB stored", **before.row(), "seconds": "–"})
    report.row({"": f"a shard of {mebibytes:,} MiB", **during.row(), "seconds": f"{moved:.1f}"})
    busy, calm = (stress.summary["get"]["latency_microseconds"]["p99"] for stress in (during, before))
    report.row({"p99 of Gets, during / before": f"{busy / calm:.2f}"})


def race(report: Report, options: Namespace) -> None:
    """The seed gives both clients the same keys, in the same order."""
    seconds = 2 if options.quick else 6
    load = {"get_qps": 0, "set_qps": 3000, "num_keys": 10_000, "ttl": "0s", "seed": 7, "duration": f"{seconds}s"}
    with Cluster(2, all_on("n1", "n2")) as cluster:
        with Stress(cluster, **load) as one, Stress(cluster, **load) as other:
            pass
        same, different = cluster.keys()
    sets = sum(stress.summary["set"]["succeeded"] for stress in (one, other))
    clients = f"Two clients set the same {len(same):,} keys {sets:,} times at once"
    report.text(f"{clients}: {len(different)} differ on two replicas.")


PARTS = {"step": step, "flips": flips, "large": large, "race": race}
