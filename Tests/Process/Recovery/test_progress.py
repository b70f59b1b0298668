"""A recovery ends, also when memory is scarce, a disk is slow, or the source of a copy is lost."""

from __future__ import annotations

import time
from pathlib import Path

import pytest
from direct import (
    ALL,
    Connection,
    RefusedError,
    attempt,
    keys_of,
    members_at,
    one_shard,
    read_all,
    shard_at,
    wait_for_members,
    wait_settled,
    write_all,
)
from harness import Cluster, Network, eventually, preload

from shardkv import Client, Options, StatusCode
from shardkv import kv_pb2 as kv
from shardkv.hashing import shard_of


def test_a_starting_node_asks_for_a_retry_until_it_serves() -> None:
    """It listens before it has read the shard map. A caller that it routes for would give up after a NOT_FOUND."""
    with Cluster() as cluster:
        for _ in range(3):
            cluster.kill("n3")
            cluster.start("n3")
            with eventually("n3 listens", lambda: Connection(cluster, "n3"), pause=0.001) as connection:

                def serves() -> bool:
                    try:
                        return connection.call(kv.GetRequest(key=b"key")) is not None
                    except RefusedError as refusal:
                        if refusal.code is not StatusCode.UNAVAILABLE:
                            pytest.fail(str(refusal))
                        return False

                eventually("n3 serves", serves, pause=0.001)


@pytest.mark.long
def test_a_cluster_with_room_to_spare_restarts() -> None:
    """Keys come and go, and no node uses more than two thirds of its memory. After a crash of all, the tombstones that
    were removed long ago must not fill it."""
    keys = [b"%0900d" % number for number in range(30_300)]  # long keys only make the test quick
    with one_shard(options={"max_memory": "48MiB"}) as cluster:
        wait_settled(cluster)
        write_all(cluster, "n1", keys[:15_500], b"1")
        write_all(cluster, "n1", keys[:15_500], None)
        eventually(
            "the tombstones go", lambda: all(shard_at(cluster, name).tombstones < 500 for name in ALL), pause=0.3
        )
        write_all(cluster, "n1", keys[15_500:30_000], b"1")
        time.sleep(1)
        write_all(cluster, "n1", keys[30_000:], b"1")
        cluster.kill("n1")
        time.sleep(0.5)
        cluster.kill("n2", "n3")
        cluster.start()
        write = kv.SetRequest(key=b"new" * 300, value=b"value")
        # Less than the minute after which even reloaded tombstones would go.
        eventually("the shard takes a write", lambda: attempt(cluster, "n1", write, seconds=1), 45)


@pytest.mark.long
def test_a_recovery_ends_on_a_slow_disk() -> None:
    """Three replicas have the same 600 MB, and crash. Their disks write 60 MB/s. Nothing needs to be written again."""
    megabytes, value = 600, b"v" * 10_000
    with one_shard() as cluster:
        with Client(cluster.map, options=Options(timeout=60, attempt_timeout=5, retry_floor=1000)) as client:
            for part in range(megabytes):
                client.set_many(dict.fromkeys(keys_of(f"key-{part}", 100), value))
                time.sleep(0.008)
        time.sleep(3)
        cluster.wait_ready(90)
        cluster.kill()
        for node in cluster.nodes.values():
            preload(node, Path(__file__).with_name("slow_disk.c"), "-DRATE=60")
        cluster.start()
        cluster.wait_ready(120)
        assert read_all(cluster, "n1", [b"key-0-0", b"key-599-99"]) == [value, value]
        assert max(node.process.written_bytes for node in cluster.nodes.values()) < megabytes * 10**6 / 2


@pytest.mark.waits
def test_a_copy_leaves_a_source_that_was_dropped(network: Network) -> None:
    """n3 has just begun a copy of 25 s. Its source is cut off from etcd and from the other member, which drops it. n3
    still reaches it. The shard refuses writes until the copy is complete, so n3 must not copy the shard twice."""
    keys = [key for key in keys_of("key", 30_000) if shard_of(key, 2) == 2][: 260 * 25]
    value, pair = b"v" * 1000, ["n1", "n2"]

    def cut(caller: str, *names: str) -> None:
        for name in names:
            network.cut(caller, [network.addresses[name]], only_to_port=cluster.nodes[name].port)

    with one_shard(disks=False, network=network, shard_map=[pair, pair], options={"copy_rate": "256KiB"}) as cluster:
        wait_settled(cluster, shard=2)
        write_all(cluster, "n1", keys, value)
        cluster.write_map([pair, ALL])
        source = eventually("n3 copies", lambda: (shard := shard_at(cluster, "n3", 2)).keys > 0 and shard.source)
        (other,) = set(pair) - {source}
        network.cut(source, [network.addresses["e1"]])
        cut(source, other, "n3")
        cut(other, source)
        late = kv.SetRequest(key=keys[1], value=b"late", condition=kv.Condition(absent=True))
        attempt(cluster, source, late, seconds=0.3)  # it is under way at the cut
        wait_for_members(cluster, "n3", [other], shard=2)
        write = kv.SetRequest(key=keys[0], value=b"new")
        eventually("the shard takes a write", lambda: attempt(cluster, other, write, seconds=1), pause=0.5)
        assert members_at(cluster, other, 2) == [other, "n3"]
        assert cluster.nodes["n3"].metric("copy_received_bytes_total") < 1.5 * len(keys) * len(value)
