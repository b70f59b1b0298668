"""A busy Redis Cluster moves in, through a failover there and one here. The test prints its figures.

SHARDKV_TEST_KEYS=1000000 scripts/test.sh redis -k test_cluster_move -s

SHARDKV_TEST_RATE is the writes a second (4000).
"""

from __future__ import annotations

import json
import os
import threading
import time
from concurrent.futures import ThreadPoolExecutor

import pytest
import redis
from harness import Cluster, eventually
from harness.redis_cluster import SLOTS, RedisCluster
from imports import Import, count_wrong, numbered
from redis.backoff import NoBackoff
from redis.crc import key_slot
from redis.retry import Retry
from servers import connect

KEYS = int(os.environ.get("SHARDKV_TEST_KEYS", "0"))
RATE = int(os.environ.get("SHARDKV_TEST_RATE", "4000"))
TTL = 10
# Each session is written every 12 s, so they also expire at the rate of the writes.
SESSIONS = [f"session:{number}" for number in range(RATE * (TTL + 2))]

pytestmark = [pytest.mark.long, pytest.mark.skipif(not KEYS, reason="it measures, and needs SHARDKV_TEST_KEYS")]


def primary_of(key: str) -> int:
    return sum(key_slot(key.encode()) >= index * SLOTS // 3 for index in (1, 2))


def serve(old: RedisCluster, stop: threading.Event) -> float:
    """Returns the acknowledged writes a second. Those for a dead primary fail."""
    servers = old.primaries + old.replicas
    clients = {server.port: redis.Redis("127.0.0.1", server.port, retry=Retry(NoBackoff(), 0)) for server in servers}
    owners = [primary_of(key) for key in SESSIONS]
    began, sent, acknowledged = time.monotonic(), 0, 0
    while not stop.wait(max(0, began + sent / RATE - time.monotonic())):
        pipelines = [clients[server.port].pipeline(transaction=False) for server in old.primaries]
        for number in range(sent, sent + 100):
            pipelines[owners[number % len(SESSIONS)]].set(SESSIONS[number % len(SESSIONS)], number, ex=TTL)
        sent += 100
        for pipeline in pipelines:
            try:
                acknowledged += len(pipeline.execute())
            except redis.RedisError:
                continue
    return acknowledged / (time.monotonic() - began)


def count_wrong_sessions(old: RedisCluster, new: redis.Redis) -> tuple[int, int]:
    """Also returns how many were compared. The source is read last, so what it still has must be in the cluster."""
    wrong = alive = 0
    for server in old.primaries:
        source = redis.Redis("127.0.0.1", server.port)
        keys = source.keys("session:*")
        for first in range(0, len(keys), 1000):
            found, pipeline = new.mget(keys[first : first + 1000]), source.pipeline(transaction=False)
            for key in keys[first : first + 1000]:
                pipeline.get(key)
            pairs = [(ours, theirs) for ours, theirs in zip(found, pipeline.execute(), strict=True) if theirs]
            alive += len(pairs)
            wrong += sum(ours != theirs for ours, theirs in pairs)
    return wrong, alive


@pytest.mark.parametrize("layout", ["ordinary", "sharded"])
def test_cluster_move(layout: str) -> None:
    policy = {"shards": os.environ.get("SHARDKV_TEST_SHARDS", "256")}
    with Cluster(redis=True, policy=policy) as cluster, RedisCluster(replicas=1) as old, ThreadPoolExecutor() as pool:
        if layout == "sharded":
            cluster.run("redis", "shard", 0)
        victim = json.loads(cluster.run("explain", "--json", "key", "--database", 0))["replicas"][0]["node"]
        survivor = next(name for name in cluster.nodes if name != victim)
        new, source = connect(cluster, survivor), redis.RedisCluster("127.0.0.1", old.port)
        for first in range(0, KEYS, 100):
            source.mset(numbered(first, min(first + 100, KEYS)))
        stop, began = threading.Event(), time.monotonic()
        load = pool.submit(serve, old, stop)
        try:
            running = Import(cluster, old.port, "--compare-first")
            eventually("the copy has begun", lambda: any(new.mget(list(numbered(0, 1000)))), 900, pause=0.5)
            cluster.kill(victim)
            running.wait_for("ready", seconds=1800)
            failed, count = time.monotonic(), len(running.messages("ready"))
            old.fail_over()
            running.wait_for("ready", count + 1, seconds=1800)
            print(f"\nready after {failed - began:.1f} s, and {time.monotonic() - failed:.1f} s after the failover")
            time.sleep(TTL + 2)
        finally:
            stop.set()
        rate, stopped = load.result(), time.monotonic()
        running.switch()
        pause = time.monotonic() - stopped
        wrong, alive = count_wrong_sessions(old, new)
        wrong += count_wrong(new, KEYS)
        print(f"{layout}: {KEYS} keys and {alive} compared live sessions, {rate:.0f} writes/s: ", end="")
        print(f"{wrong} wrong or missing keys, the writers paused {pause:.2f} s")
        assert wrong == 0
        assert alive > 0, "all sessions have expired during the pause"
        eventually("all sessions expire, and no other key is left", lambda: new.dbsize() == KEYS, pause=1)
