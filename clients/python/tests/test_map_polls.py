"""A client asks for the map and all views once a second, and reads them only if they can change something."""

from __future__ import annotations

from unittest.mock import Mock, patch

from shardkv import Options, kv_pb2
from shardkv.cluster import Cluster
from shardkv.map_sources import MapServers

MAP = b'{"numShards":1,"nodes":{"a":{"address":"h","port":1}},"shards":{"1":["a"]}}'


def view(number: int) -> kv_pb2.View:
    return kv_pb2.View(shard=1, epoch=number, members=[kv_pb2.Member(node="a")])


def poll(source: MapServers, cluster: Cluster, view_number: int) -> None:
    answer = kv_pb2.GetShardMapResponse(json=MAP, epoch=1, views=[view(view_number)])
    source._take(Mock(cluster=cluster), answer.SerializeToString())


def test_an_unchanged_answer_is_skipped() -> None:
    source, cluster = MapServers(["h:1"]), Cluster(Options())
    with patch.object(cluster, "learn", wraps=cluster.learn) as learn:
        for number in (5, 5, 6, 6):
            poll(source, cluster, number)
    assert learn.call_count == 2
    assert cluster.route(1).view == 6


def test_an_unchanged_answer_confirms_a_disputed_view() -> None:
    source, cluster = MapServers(["h:1"]), Cluster(Options())
    poll(source, cluster, 5)
    cluster.learn(view(4), is_call_failing=True)
    poll(source, cluster, 5)
    assert not cluster.routing.has_disputed_views


def test_a_forked_child_learns_the_views_again() -> None:
    source, parent = MapServers(["h:1"]), Cluster(Options())
    poll(source, parent, 5)
    child = parent.successor()
    poll(source, child, 5)
    assert child.route(1).view == 5
