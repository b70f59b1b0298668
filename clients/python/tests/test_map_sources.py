"""Where the map comes from, and how changes of it arrive."""

from __future__ import annotations

import logging
from pathlib import Path

import pytest
from fakes import FakeCluster, eventually, patient

from shardkv import AsyncClient, ShardKVError, ShardMapError, StatusCode
from shardkv.frames import Method


async def test_a_replaced_file_is_followed(cluster: FakeCluster) -> None:
    async with cluster:
        cluster.write_map(["n1"])
        async with cluster.client() as client:
            await client.set("key", "value")
            cluster.write_map(["n2", "n3"])
            await eventually(lambda: client.shard_map.members(1) == ("n2", "n3"))
            await client.set("key", "value")
    assert b"key" in cluster.records


async def test_a_faulty_file_leaves_the_last_good_map_in_force(
    cluster: FakeCluster, caplog: pytest.LogCaptureFixture
) -> None:
    caplog.set_level(logging.WARNING, "shardkv")
    async with cluster:
        cluster.write_map(["n1"], epoch=5)
        async with cluster.client() as client:
            for content, fault in (
                (b"{", "not JSON"),
                (cluster.map_content(["n2"], epoch=5), "epoch: 5 is not above 5"),
                (cluster.map_content(["n2"]).replace(b'"numShards": 1', b'"numShards": 2'), "would move keys"),
                (cluster.map_content(["n2"]).replace(b"{", b'{"hashTags": true, ', 1), "hashTags: changes"),
            ):
                cluster.path.write_bytes(content)
                await eventually(lambda fault=fault: fault in caplog.text)  # type: ignore[misc]
                await client.set("key", "value")
            cluster.path.unlink()
            await eventually(lambda: "cannot be read" in caplog.text)
            cluster.write_map(["n2"], epoch=6)
            await eventually(lambda: client.shard_map.epoch == 6)
    assert len(cluster["n1"].calls(Method.SET)) == 4


@pytest.mark.parametrize("content, fault", [(None, "cannot be read"), (b"{}", "numShards: missing")])
async def test_at_the_start_a_refused_file_is_an_error(tmp_path: Path, content: bytes | None, fault: str) -> None:
    path = tmp_path / "map.json"
    if content is not None:
        path.write_bytes(content)
    with pytest.raises(ShardMapError, match=fault) as caught:
        async with AsyncClient(path):
            pass
    assert str(path) in str(caught.value)


async def test_nodes_tell_the_map_and_its_changes(cluster: FakeCluster) -> None:
    async with cluster:
        cluster.serve("n2")
        for node in cluster.nodes.values():
            node.shard_map, node.map_epoch = cluster.map_content(["n2"]), 7
        addresses = ["127.0.0.1:1", f"127.0.0.1:{cluster['n1'].port}"]
        async with AsyncClient(nodes=addresses, options=patient()) as client:
            await client.set("key", "value")
            cluster.serve("n3")
            for node in cluster.nodes.values():
                node.shard_map, node.map_epoch = cluster.map_content(["n3"]), 8
            await eventually(lambda: client.shard_map.members(1) == ("n3",))
            await client.set("key", "value")
    assert [len(node.calls(Method.SET)) for node in cluster.nodes.values()] == [0, 1, 1]


async def test_a_map_that_cannot_follow_is_refused_whoever_tells_it(
    cluster: FakeCluster, caplog: pytest.LogCaptureFixture
) -> None:
    async with cluster:
        node = cluster["n1"]
        node.shard_map, node.map_epoch = cluster.map_content(["n1"]), 7
        async with AsyncClient(nodes=[f"127.0.0.1:{node.port}"], options=patient()) as client:
            await client.connect()
            node.shard_map, node.map_epoch = node.shard_map.replace(b'"numShards": 1', b'"numShards": 2'), 8
            await eventually(lambda: "would move keys" in caplog.text)
            assert client.shard_map.num_shards == 1


async def test_without_any_node_there_is_no_map() -> None:
    with pytest.raises(ShardKVError) as caught:
        async with AsyncClient(nodes=["127.0.0.1:1", "[::1]:1"], options=patient()) as client:
            await client.connect()
    assert caught.value.code is StatusCode.UNAVAILABLE
    assert len(caught.value.replica_failures) == 2


@pytest.mark.parametrize(
    "address", ["", "host", "host:", ":1", "host:0", "host:65536", "host:x", " b:1", "a:1;b:1", "::1", "a\0b:1"]
)
def test_addresses_are_host_and_port(address: str) -> None:
    with pytest.raises(ValueError):
        AsyncClient(nodes=[address])


async def test_a_url_names_nodes_and_may_come_from_the_environment(
    cluster: FakeCluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    async with cluster:
        cluster["n1"].shard_map = cluster.map_content(["n1"])
        url = f"shardkv://[::1]:1,127.0.0.1:{cluster['n1'].port}/"
        monkeypatch.setenv("SHARDKV_URL", url)
        for given in (url, None):
            async with AsyncClient(given, options=patient()) as client:
                assert (await client.connect()).members(1) == ("n1",)
    monkeypatch.setenv("SHARDKV_URL", "redis://user:secret@host")
    with pytest.raises(ValueError, match="SHARDKV_URL must be shardkv://") as caught:
        AsyncClient()
    assert "secret" not in str(caught.value)
