"""Where requests go: by the newest view that any server told, whatever the map says."""

from __future__ import annotations

import asyncio

import pytest
from fakes import FakeCluster, Refusal, always, eventually, hello, patient

from shardkv import AsyncClient, Reason, ShardKVError, StatusCode, kv_pb2
from shardkv.frames import Method

NO_BUDGET = patient(retry_ratio=0, retry_floor=0)


def asked(cluster: FakeCluster, *methods: Method) -> list[int]:
    """How many such requests each node got; forgets them."""
    counts = [len(node.calls(*methods)) for node in cluster.nodes.values()]
    for node in cluster.nodes.values():
        node.requests.clear()
    return counts


async def test_the_first_writes_ask_for_the_view_once_and_name_it(cluster: FakeCluster) -> None:
    async with cluster, cluster.client(options=NO_BUDGET) as client:
        view = cluster.serve("n2", "n1")
        await asyncio.gather(*(client.set(f"key-{number}", "value") for number in range(20)))
    assert len(cluster.requests(Method.GET_VIEW)) == 1
    assert {(request.node, request.message.view) for request in cluster.requests(Method.SET)} == {("n2", view.epoch)}


async def test_a_write_goes_without_a_view_if_no_node_tells_one(cluster: FakeCluster) -> None:
    async with cluster, cluster.client(options=patient(attempt_timeout=0.05)) as client:
        cluster.serve()
        await client.set("key", "value")
    assert {request.message.view for request in cluster.requests(Method.SET)} == {0}


async def test_a_wrong_view_leads_to_the_new_primary_with_the_same_call(cluster: FakeCluster) -> None:
    async with cluster, cluster.client(options=NO_BUDGET) as client:
        await client.set("key", "value")
        asked(cluster)
        cluster.serve("n3", "n1")
        await client.set("key", "again")
        assert len({request.call for request in cluster.requests(Method.SET)}) == 1
        assert asked(cluster, Method.SET) == [1, 0, 1]
        assert await client.get("key") == b"again"
        assert asked(cluster, Method.GET)[1] == 0


async def test_a_newer_view_brings_members_that_the_map_does_not_list(cluster: FakeCluster) -> None:
    async with cluster:
        cluster.write_map(["n1"], nodes=["n1"])
        async with cluster.client(options=NO_BUDGET) as client:
            cluster.serve("n3", "n2")
            for _ in range(4):
                assert await client.get("key") is None
            await client.set("key", "value")
    assert asked(cluster, Method.SET) == [0, 0, 1]


async def test_a_node_that_is_behind_does_not_take_the_client_back(cluster: FakeCluster) -> None:
    async with cluster, cluster.client() as client:
        older = cluster.serve("n1")
        cluster.serve("n2", "n3")
        await client.set("key", "value")
        cluster["n3"].script = always(Refusal(StatusCode.NOT_FOUND, Reason.NOT_HOSTED, view=older))
        for _ in range(4):
            assert await client.get("key") == b"value"
    assert asked(cluster, Method.GET)[0] == 0


@pytest.mark.parametrize("is_primary_gone", [False, True])
@pytest.mark.parametrize("reads_first", [False, True])
async def test_a_view_that_the_cluster_has_forgotten_gives_way(
    cluster: FakeCluster, is_primary_gone: bool, reads_first: bool
) -> None:
    async with cluster, cluster.client(options=patient(attempt_timeout=0.05)) as client:
        await cluster.connect(client)
        forgotten = kv_pb2.View()
        forgotten.CopyFrom(cluster.serve("n1"))
        forgotten.epoch += 1000
        client._session.link().learn(forgotten)
        cluster.serve("n2", "n3")
        if is_primary_gone:
            await cluster["n1"].stop()
        if reads_first:
            assert await client.get("key") is None
        assert await client.set("key", "value")


async def test_a_silent_primary_is_replaced_by_the_one_that_others_name(cluster: FakeCluster) -> None:
    async with cluster, cluster.client(options=patient(attempt_timeout=0.1, retry_ratio=0, retry_floor=0)) as client:
        await cluster.connect(client)
        client._session.link().learn(cluster.serve(*cluster.nodes))
        cluster["n1"].script = always(None)
        cluster.serve("n2", "n3", at=["n2", "n3"])
        await client.set("key", "again")
        assert len({request.call for request in cluster.requests(Method.SET)}) == 1
        assert asked(cluster, Method.SET)[:2] == [1, 1]


@pytest.mark.parametrize("trouble", ["refuses", "says no HELLO", "is silent"])
async def test_a_write_goes_through_a_member_if_the_primary_cannot_be_reached(
    cluster: FakeCluster, trouble: str
) -> None:
    async with cluster, cluster.client(options=patient(attempt_timeout=0.05)) as client:
        cluster["n1"].script = always(None)
        if trouble == "refuses":
            await cluster["n1"].stop()
        elif trouble == "says no HELLO":
            cluster["n1"].hello = None
        client._session.link().learn(cluster.serve("n1", "n2"))
        assert await client.set("key", "value")
    assert {request.message.view for request in cluster["n2"].calls(Method.SET)} == {0}
    assert len({request.call for request in cluster.requests(Method.SET)}) == 1


async def test_other_nodes_are_asked_when_no_member_can_be_reached(cluster: FakeCluster) -> None:
    async with cluster, cluster.client() as client:
        cluster.serve("n1")
        await client.set("key", "value")
        await cluster["n1"].stop()
        cluster.serve("n2", at=["n2", "n3"])
        assert await client.get("key") == b"value"
        await client.set("key", "again")


async def test_a_new_map_counts_for_less_than_a_view(cluster: FakeCluster) -> None:
    async with cluster:
        cluster.write_map(["n1", "n2"], epoch=10)
        async with cluster.client(options=NO_BUDGET) as client:
            await client.set("key", "value")
            cluster.path.write_bytes(cluster.map_content(["n3"], epoch=11))
            await eventually(lambda: client.shard_map.epoch == 11)
            await client.set("key", "value")
            assert await client.get("key") == b"value"
    assert asked(cluster, Method.SET, Method.GET)[2] == 0


async def test_servers_tell_their_views_with_the_map(cluster: FakeCluster) -> None:
    async with cluster:
        cluster.serve("n3", "n2")
        for node in cluster.nodes.values():
            node.shard_map, node.map_epoch = cluster.map_content(["n1"]), 7
        async with AsyncClient(nodes=[f"127.0.0.1:{cluster['n1'].port}"], options=patient()) as client:
            await client.set("key", "value")
    assert not cluster.requests(Method.GET_VIEW)
    assert asked(cluster, Method.SET) == [0, 0, 1]


async def test_a_stranger_is_not_asked(cluster: FakeCluster) -> None:
    async with cluster, cluster.client(options=patient(retry_floor=1000)) as client:
        cluster["n1"].hello = hello(node="n2")
        for _ in range(6):
            assert await client.get("key") is None
        client._session.link().learn(cluster.serve("n1"))
        for name in ("n2", "n3"):
            await cluster[name].stop()
        with pytest.raises(ShardKVError, match="correct the shard map") as caught:
            await client.get("key")
        assert caught.value.code is StatusCode.UNAVAILABLE and not caught.value.is_indeterminate
    assert not cluster["n1"].requests


async def test_a_write_to_a_silent_primary_goes_through_a_member_without_a_budget(cluster: FakeCluster) -> None:
    async with cluster, cluster.client(options=patient(attempt_timeout=0.05, retry_ratio=0, retry_floor=0)) as client:
        await cluster.connect(client)
        client._session.link().learn(cluster.serve("n1", "n2"))
        cluster["n1"].script = always(None)
        assert await client.set("key", "value")


async def test_a_write_to_a_primary_that_is_known_to_be_silent_looks_for_a_view_at_once(cluster: FakeCluster) -> None:
    async with cluster, cluster.client(options=patient(timeout=600, attempt_timeout=200)) as client:
        await cluster.connect(client)
        link = client._session.link()
        link.learn(cluster.serve(*cluster.nodes))
        cluster["n1"].script = always(None)
        cluster.serve("n2", "n3")
        link.cluster.health.failed("n1")
        assert await asyncio.wait_for(client.set("key", "value"), 30)
