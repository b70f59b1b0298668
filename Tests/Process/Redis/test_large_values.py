"""A node keeps memory for the buffers of large values while they are frequent, within its limit."""

from __future__ import annotations

import os
from pathlib import Path

import pytest
import redis
from harness import Cluster, eventually
from servers import connect

MIB = 1 << 20


def one_node(limit_mib: int) -> Cluster:
    return Cluster(1, redis=True, etcd_members=0, policy={"shards": 4}, options={"max_memory": f"{limit_mib}MiB"})


def test_large_values_reuse_their_buffers_and_an_idle_node_returns_them() -> None:
    with one_node(1024) as cluster, connect(cluster) as client:
        process, value = cluster.nodes["n1"].process, os.urandom(3 * MIB)

        def faults() -> int:
            return int(Path(f"/proc/{process.id}/stat").read_text().rpartition(")")[2].split()[7])

        def reuses_buffers() -> bool:
            """One new buffer for each value would take a fault for each of its pages."""
            before = faults()
            for _ in range(10):
                client.set("large", value)
                assert client.get("large") == value
            return faults() - before < 10 * len(value) // os.sysconf("SC_PAGE_SIZE") // 2

        eventually("the buffers are reused", reuses_buffers)
        busy = process.resident_bytes
        eventually("the buffers are returned", lambda: process.resident_bytes < busy - 2 * len(value))


def test_kept_buffers_give_way_to_records() -> None:
    with one_node(256) as cluster, connect(cluster) as client:
        process, value = cluster.nodes["n1"].process, os.urandom(MIB)
        empty = process.resident_bytes
        with pytest.raises(redis.exceptions.OutOfMemoryError):
            for number in range(256):
                client.set(str(number), value)
        for _ in range(50):
            assert client.mget("0", "1", "2") == [value] * 3
        assert process.peak_resident_bytes - empty < 256 * MIB
