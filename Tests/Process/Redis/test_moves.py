"""A busy application moves in. The test prints its figures.

SHARDKV_TEST_KEYS=1000000 scripts/test.sh redis -k test_moves -s
"""

from __future__ import annotations

import json
import os
import threading
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

import pytest
import redis
from harness import Cluster, eventually, real_redis
from imports import Import, count_wrong, numbered
from servers import connect

KEYS = int(os.environ.get("SHARDKV_TEST_KEYS", "2000"))
SCRIPTS_PER_SECOND = 4000
SESSIONS = [f"session:{number}" for number in range(200)]
RENEW = "redis.call('hincrby', KEYS[1], 'requests', 1) return redis.call('expire', KEYS[1], 10)"


@pytest.fixture(scope="module")
def cluster() -> Iterator[Cluster]:
    """The test kills a node. Without SHARDKV_TEST_KEYS, the cluster is smaller than the reference cluster."""
    smaller: dict[str, Any] = {} if "SHARDKV_TEST_KEYS" in os.environ else {"policy": {"shards": 4}, "etcd_members": 0}
    with Cluster(redis=True, **smaller) as started:
        yield started


def fill(client: redis.Redis, count: int) -> None:
    for first in range(0, count, 1000):
        client.mset(numbered(first, min(first + 1000, count)))


def serve(clients: list[redis.Redis], stop: threading.Event) -> float:
    """Renews all sessions in turn. Returns the scripts per second."""
    began, count = time.monotonic(), 0
    while not stop.wait(max(0, began + count / SCRIPTS_PER_SECOND - time.monotonic())):
        for client in clients:
            pipeline = client.pipeline(transaction=False)
            for key in SESSIONS:
                pipeline.eval(RENEW, 1, key)
            count += len(pipeline.execute())
    return count / (time.monotonic() - began)


def read_sessions(client: redis.Redis) -> list[bytes | None]:
    pipeline = client.pipeline(transaction=False)
    for key in SESSIONS:
        pipeline.hget(key, "requests")
    return pipeline.execute()


def test_an_import_under_load_survives_the_death_of_a_node(cluster: Cluster, tmp_path: Path) -> None:
    """Half of the keys go into an ordinary database, whose primary is killed, and half into a sharded one."""
    cluster.run("redis", "shard", 2)
    victim = json.loads(cluster.run("explain", "--json", "{db1}:"))["replicas"][0]["node"]
    survivor = next(name for name in cluster.nodes if name != victim)
    news = [connect(cluster, survivor, db=database) for database in (1, 2)]
    with real_redis(tmp_path) as port, ThreadPoolExecutor() as pool:
        olds = [redis.Redis(port=port, db=database) for database in (1, 2)]
        for old in olds:
            fill(old, KEYS // 2)
        stop, began = threading.Event(), time.monotonic()
        load = pool.submit(serve, olds, stop)
        try:
            running = Import(cluster, port, "--compare-first")
            eventually("the copy has begun", lambda: any(news[0].mget(list(numbered(0, 1000)))), 900)
            cluster.kill(victim)
            running.wait_for("ready", seconds=1800)
        finally:
            stop.set()
        rate, stopped = load.result(), time.monotonic()
        running.switch()
        pause = time.monotonic() - stopped
        wrong = alive = 0
        for old, new in zip(olds, news, strict=True):
            # The source is read last, so a session that it still has must have been in the cluster.
            pairs = [pair for pair in zip(read_sessions(new), read_sessions(old), strict=True) if pair[1]]
            alive += len(pairs)
            wrong += sum(found != expected for found, expected in pairs)
    wrong += sum(count_wrong(new, KEYS // 2) for new in news)
    print(
        f"\n{KEYS} keys and {alive} live sessions, {rate:.0f} scripts/s: ready after {stopped - began:.1f} s, ", end=""
    )
    print(f"{wrong} wrong or missing keys, the writers paused {pause:.2f} s")
    assert wrong == 0
