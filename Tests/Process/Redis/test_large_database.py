"""One database of 1 GiB is one large shard among 256. The reference cluster has a fourth node here, to move it to."""

from __future__ import annotations

import hashlib
import json
import threading
from concurrent.futures import ThreadPoolExecutor

import pytest
from harness import Cluster
from servers import connect

BATCHES, BATCH_KEYS = 1024, 512


def batch(number: int) -> dict[str, bytes]:
    """A MiB of sessions."""
    keys = (f"session:{number}:{index}" for index in range(BATCH_KEYS))
    return {key: hashlib.sha256(key.encode()).digest() * 64 for key in keys}


def replicas(cluster: Cluster) -> list[str]:
    return [replica["node"] for replica in json.loads(cluster.run("explain", "--json", "{db0}:"))["replicas"]]


@pytest.mark.long
def test_a_gibibyte_survives_a_move_and_a_crash_of_all_nodes() -> None:
    with Cluster(4, redis=True) as cluster:
        before = replicas(cluster)
        (newcomer,) = set(cluster.nodes) - set(before)
        with connect(cluster, before[0]) as client:
            for number in range(BATCHES):
                pipeline = client.pipeline(transaction=False)
                for key, value in batch(number).items():
                    pipeline.set(key, value, ex=3600)
                assert all(pipeline.execute())

        is_moved = threading.Event()

        def count() -> int:
            acknowledged = 0
            with connect(cluster, newcomer) as counter:
                while not is_moved.wait(0.005):
                    acknowledged += 1
                    assert counter.incr("count") == acknowledged
            return acknowledged

        with ThreadPoolExecutor() as pool:
            counted = pool.submit(count)
            try:
                cluster.run("node", "remove", before[0])
            finally:
                is_moved.set()
        after = replicas(cluster)
        assert set(after) == {newcomer, *before[1:]}

        cluster.kill()
        cluster.start(*after)
        cluster.wait_ready()
        with connect(cluster, newcomer) as client:
            assert client.incr("count") == counted.result() + 1
            for number in range(BATCHES):
                sessions = batch(number)
                assert client.mget(list(sessions)) == list(sessions.values())
            assert client.dbsize() == BATCHES * BATCH_KEYS + 1
