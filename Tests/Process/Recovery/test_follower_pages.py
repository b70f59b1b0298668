"""A follower's GetShardContents leaves a value out only after the primary has expired it (rule S6)."""

from __future__ import annotations

import time
from collections.abc import Iterator

import pytest
from direct import Connection, call, keys_of, one_shard, shard_at, wait_settled
from harness import Cluster

from shardkv import kv_pb2 as kv

TTL_MILLISECONDS = 1000


@pytest.fixture
def cluster() -> Iterator[Cluster]:
    with one_shard() as cluster:
        wait_settled(cluster)
        yield cluster


@pytest.mark.parametrize(("key_count", "page_bytes"), [(5, 0), (5, 1), (500, 0)])
def test_the_values_that_a_follower_leaves_out_are_deleted(cluster: Cluster, key_count: int, page_bytes: int) -> None:
    sets = [kv.SetRequest(key=key, value=b"v", ttl_ms=TTL_MILLISECONDS) for key in keys_of("session", key_count)]
    with Connection(cluster, "n1") as writer:
        writer.call_all(sets)
    time.sleep(TTL_MILLISECONDS / 1000 + 0.1)

    keys: list[bytes] = []
    token = b""
    while True:
        request = kv.GetShardContentsRequest(shard=1, max_page_bytes=page_bytes, page_token=token)
        page = call(cluster, "n2", request, 30)
        keys += [item.key for item in page.values]
        if not (token := page.next_page_token):
            break

    assert keys == [b"settled"]
    # This count includes the expired values that have no tombstone.
    assert [shard_at(cluster, node).keys for node in cluster.nodes] == [1, 1, 1]
