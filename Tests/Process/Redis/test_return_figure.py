"""Imports a Redis Cluster, changes the keys, and takes the way back into it. The test prints its figures.

SHARDKV_TEST_KEYS=1000000 scripts/test.sh redis -k return_figure -s

SHARDKV_TEST_SECONDS is the time of the changes (60), and SHARDKV_TEST_RATE their number a second (4000).
"""

from __future__ import annotations

import os
import random
import time
from pathlib import Path

import pytest
import redis
from harness import Cluster, HarnessError, call, redis_program
from harness.redis_cluster import RedisCluster
from imports import HOUR, Import, numbered
from servers import connect
from way_back import go_back

KEYS = int(os.environ.get("SHARDKV_TEST_KEYS", "0"))
SECONDS = int(os.environ.get("SHARDKV_TEST_SECONDS", "60"))
RATE = int(os.environ.get("SHARDKV_TEST_RATE", "4000"))

pytestmark = [pytest.mark.long, pytest.mark.skipif(not KEYS, reason="it measures, and needs SHARDKV_TEST_KEYS")]

Contents = dict[str, tuple[bytes, int]]
"""Each key's value, and its expiry in milliseconds since 1970, or -1."""


def change(client: redis.Redis, expected: Contents) -> int:
    """Deletes keys, and writes old and new ones: without a TTL, with one of 10 s, and with a long one."""
    began, count = time.monotonic(), 0
    while time.monotonic() < began + SECONDS:
        pipeline = client.pipeline(transaction=False)
        for number in random.choices(range(KEYS * 11 // 10), k=100):
            (key,) = numbered(number, number + 1)
            if random.random() < 0.25:
                pipeline.delete(key)
                expected.pop(key, None)
                continue
            value, ttl = random.randbytes(100), random.choice([None, 10, 24 * HOUR])
            expiry = ttl and int(1000 * (time.time() + ttl))
            pipeline.set(key, value, pxat=expiry)
            expected[key] = (value, expiry or -1)
        count += len(pipeline.execute())
        time.sleep(max(0, began + count / RATE - time.monotonic()))
    return count


def read(target: RedisCluster) -> Contents:
    found = {}
    for server in target.primaries:
        client = redis.Redis(port=server.port)
        keys = list(client.scan_iter(count=10_000))
        for first in range(0, len(keys), 1000):
            part, pipeline = keys[first : first + 1000], client.pipeline(transaction=False)
            for key in part:
                pipeline.get(key).pexpiretime(key)
            replies = iter(pipeline.execute())
            found |= {key.decode(): (next(replies), next(replies)) for key in part}
    return found


def test_return_figure(tmp_path: Path) -> None:
    policy = {"shards": os.environ.get("SHARDKV_TEST_SHARDS", "256")}
    with RedisCluster() as old, Cluster(redis=True, policy=policy) as cluster:
        ours, theirs = connect(cluster), redis.RedisCluster("127.0.0.1", old.port)
        expected: Contents = {}
        for first in range(0, KEYS, 1000):
            values = numbered(first, min(first + 1000, KEYS))
            theirs.mset_nonatomic(values)
            expected |= {key: (value, -1) for key, value in values.items()}
        running = Import(cluster, old.port, "--compare-first")
        running.wait_for("ready", seconds=1800)
        running.switch()
        cluster.run("backup", tmp_path / "rehearsal")
        with pytest.raises(HarnessError, match="has old keys"):
            call(cluster.program, "export", tmp_path / "rehearsal", "--to", f"redis://127.0.0.1:{old.port}")
        call(redis_program("cli"), "--cluster", "call", f"127.0.0.1:{old.port}", "flushall", "--cluster-only-masters")

        changes = change(ours, expected)
        stopped = time.time()
        go_back(cluster, old.port, tmp_path)
        pause = time.time() - stopped

        # No key may expire during the comparison. Expiry times may differ by 2 s, as in the import.
        time.sleep(max(0, 12 - pause))
        expected = {key: entry for key, entry in expected.items() if not 0 < entry[1] <= 1000 * (stopped + 10)}
        found = read(old)
        common = found.keys() & expected.keys()
        shifts = {key: abs(found[key][1] - expected[key][1]) for key in common}
        wrong = sum(found[key][0] != expected[key][0] or shifts[key] > 2000 for key in common)
        differences = wrong + len(found.keys() ^ expected.keys())
        print(f"\n{KEYS} keys, {changes} changes in {SECONDS} s; {len(found)} keys went back in {pause:.1f} s")
        print(f"differences: {differences}; expiry times moved by up to {max(shifts.values())} ms")
        assert differences == 0
