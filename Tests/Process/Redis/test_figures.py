"""What following, restoring and sharding cost on the reference cluster. The test prints its figures.

SHARDKV_TEST_KEYS=1000000 SHARDKV_OLDER_BINARY=PROGRAM scripts/test.sh redis -k figures -s

SHARDKV_TEST_SECONDS is the length of each measurement (60), and SHARDKV_TEST_RATE the writes a second (1000).
SHARDKV_TEST_STALL suspends the sharding for so many seconds in all, 20 at a time, to make its copy long.
"""

from __future__ import annotations

import contextlib
import os
import random
import resource
import signal
import threading
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest
from harness import Cluster, call, eventually
from imports import count_wrong, numbered
from servers import connect
from worker import Worker

KEYS = int(os.environ.get("SHARDKV_TEST_KEYS", "0"))
SECONDS = int(os.environ.get("SHARDKV_TEST_SECONDS", "60"))
RATE = int(os.environ.get("SHARDKV_TEST_RATE", "1000"))
STALL = int(os.environ.get("SHARDKV_TEST_STALL", "0"))
WRITERS = 12

pytestmark = [pytest.mark.long, pytest.mark.skipif(not KEYS, reason="it measures, and needs SHARDKV_TEST_KEYS")]


@contextlib.contextmanager
def load(cluster: Cluster) -> Iterator[list[float]]:
    """Rewrites random keys. The list gets the seconds of each SET, and any error fails the test."""
    latencies: list[float] = []
    stop = threading.Event()

    def write(index: int) -> None:
        client, due = connect(cluster, f"n{index % 3 + 1}"), time.monotonic() + index / RATE
        client.ping()
        while not stop.wait(max(0, due - time.monotonic())):
            number, began = random.randrange(KEYS), time.monotonic()
            client.set(*numbered(number, number + 1).popitem())
            latencies.append(time.monotonic() - began)
            due += WRITERS / RATE

    with ThreadPoolExecutor(WRITERS) as pool:
        writers = [pool.submit(write, index) for index in range(WRITERS)]
        try:
            yield latencies
        finally:
            stop.set()
        for writer in writers:
            writer.result()


def measure(cluster: Cluster, title: str) -> None:
    before = {name: node.process.cpu_seconds for name, node in cluster.nodes.items()}
    with load(cluster) as latencies:
        time.sleep(SECONDS)
    shares = [
        f"{100 * (node.process.cpu_seconds - before[name]) / SECONDS:.1f}" for name, node in cluster.nodes.items()
    ]
    p99 = 1000 * sorted(latencies)[len(latencies) * 99 // 100]
    print(f"{title}: {len(latencies) / SECONDS:.0f} SETs/s, p99 {p99:.2f} ms, % of a core: {', '.join(shares)}")


def restore(cluster: Cluster, program: object, backup: Path) -> None:
    before = sum(resource.getrusage(resource.RUSAGE_CHILDREN)[:2])
    call(program, "restore", backup, "--yes", "--url", cluster.url, environment=cluster.environment, timeout=1800)
    seconds = sum(resource.getrusage(resource.RUSAGE_CHILDREN)[:2]) - before
    print(f"a restore by {program}: {seconds * 1e6 / KEYS:.1f} µs of CPU for each key")


def test_figures(tmp_path: Path) -> None:
    with Cluster(redis=True, policy={"shards": os.environ.get("SHARDKV_TEST_SHARDS", "256")}) as cluster:
        client = connect(cluster)
        for first in range(0, KEYS, 1000):
            client.mset(numbered(first, min(first + 1000, KEYS)))
        measure(cluster, f"\n{KEYS} keys, alone")
        with cluster.launch("backup", tmp_path, "--follow", "--every", "1000d") as follower:
            (backup,) = eventually("a full backup", lambda: list(tmp_path.glob("2*Z")), 900)
            eventually("it is verified", lambda: cluster.status()["last_backup_at_ms"], pause=1)
            measure(cluster, "followed")
            assert "warning" not in follower.errors
        measure(cluster, "alone again")
        for program in filter(None, (cluster.program, os.environ.get("SHARDKV_OLDER_BINARY"))):
            restore(cluster, program, backup)

        began = time.monotonic()
        with load(cluster) as latencies, Worker(client):
            sharding = cluster.launch("redis", "shard", 0, "--yes")
            eventually("the copy begins", lambda: "copying" in sharding.errors or not sharding.is_running)
            for _ in range(STALL // 20):
                if "latest" not in sharding.errors:
                    sharding.send(signal.SIGSTOP)
                    time.sleep(20)
                    sharding.send(signal.SIGCONT)
                    time.sleep(1)
            assert sharding.finish(1800) == 0, sharding.errors
        print(sharding.errors + sharding.output, end="")
        print(
            f"sharding took {time.monotonic() - began:.0f} s; the longest SET {max(latencies):.2f} s, and none failed"
        )
        assert count_wrong(client, KEYS) == 0
