"""The replicating client: a plain Set goes to all replicas at once."""

from __future__ import annotations

import asyncio

import pytest
from fakes import Answer, FakeCluster, Refusal, Request, always, patient, then_store

from shardkv import Client, IndeterminateWriteError, Reason, StatusCode, kv_pb2, replicated_sets
from shardkv.frames import Method

REPLICATING = patient(replicate=True)
DECLINED = b""


async def test_a_set_is_done_when_all_replicas_have_taken_it(cluster: FakeCluster) -> None:
    def set_and_get() -> tuple[int | None, bytes | None]:
        with Client(cluster.path, options=REPLICATING) as client:
            return client.set("key", "value"), client.get("key")

    async with cluster:
        cluster.write_map(["n1", "n2"], nodes=["n1", "n2"])
        view = cluster.serve("n1", "n2", joining=["n3"])
        assert await asyncio.to_thread(set_and_get) == (0, b"value")
    first, *others = copies = cluster.requests(Method.REPLICATE_SET)
    assert [copy.node for copy in copies] == ["n1", "n2", "n3"] and not cluster.requests(Method.SET)
    assert all(other.message == first.message for other in others)
    assert first.message.view == view.epoch and not first.message.with_version


@pytest.mark.parametrize("answer", [DECLINED, Refusal(StatusCode.PERMISSION_DENIED), None])
async def test_otherwise_the_same_call_goes_to_the_primary(cluster: FakeCluster, answer: Answer) -> None:
    async with cluster, cluster.client(options=patient(replicate=True, attempt_timeout=2)) as client:
        await cluster.connect(client)
        client._session.link().learn(cluster.serve(*cluster.nodes))
        cluster["n3"].script = always(answer)
        assert await client.set("key", "value") == 0
    (ordinary,) = cluster["n1"].calls(Method.SET)
    assert {copy.call for copy in cluster.requests(Method.REPLICATE_SET)} == {ordinary.call}


async def test_a_replicated_call_never_gets_a_new_id(cluster: FakeCluster) -> None:
    async with cluster, cluster.client(options=REPLICATING) as client:
        then_store(cluster["n1"], DECLINED, Refusal(StatusCode.FAILED_PRECONDITION, Reason.TOO_OLD))
        with pytest.raises(IndeterminateWriteError):
            await client.set("key", "value")
    assert len(cluster.requests(Method.SET)) == 1


@pytest.mark.parametrize("wrong", [b'"numShards": 2', b'"numShards": 1, "hashTags": true'])
async def test_a_client_with_other_shards_than_the_servers_does_not_replicate(
    cluster: FakeCluster, wrong: bytes
) -> None:
    async with cluster, cluster.client(options=REPLICATING) as client:
        for node in cluster.nodes.values():
            node.shard_map = cluster.map_content(["n1"]).replace(b'"numShards": 1', wrong)
        for value in ("a", "b"):
            await client.set("key", value)
        assert client._session.cluster.servers_map is not None
    assert len(cluster.requests(Method.SET)) == 2 and not cluster.requests(Method.REPLICATE_SET)


async def test_other_writes_go_to_the_primary_alone(cluster: FakeCluster) -> None:
    async with cluster, cluster.client(options=REPLICATING) as client:
        version = await client.set_if_absent("key", "a")
        assert version and await client.set("key", "b", if_version=version)
        assert await client.set("key", "c", durability="durable")
        assert await client.set("key", "d", keep_ttl=True)
        await client.get_and_set("key", "e")
        assert await client.delete("key")
    assert not cluster.requests(Method.REPLICATE_SET)


async def test_a_durable_cluster_gets_one_offer_now_and_then(
    cluster: FakeCluster, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    now, is_durable = 0.0, True
    monkeypatch.setattr(replicated_sets, "monotonic", lambda: now)

    async def answer(request: Request) -> Answer:
        if (
            is_durable
            and request.method is Method.REPLICATE_SET
            and request.message.durability == kv_pb2.DURABILITY_UNSPECIFIED
        ):
            return kv_pb2.ReplicateSetResponse(durable=True).SerializeToString()
        return await cluster[request.node].store(request)

    async with cluster, cluster.client(options=REPLICATING) as client:
        await cluster.connect(client)
        client._session.link().learn(cluster.serve(*cluster.nodes))
        for node in cluster.nodes.values():
            node.script = answer

        async def offers() -> int:
            before = len(cluster["n1"].calls(Method.REPLICATE_SET))
            for _ in range(3):
                await client.set("key", "value")
            return len(cluster["n1"].calls(Method.REPLICATE_SET)) - before

        assert await offers() == 1
        assert await client.set("key", "value", durability="logged") == 0
        assert await offers() == 0
        now += replicated_sets.PROBE_SECONDS
        assert await offers() == 1
        assert {request.message.durability for request in cluster.requests(Method.SET)} == {
            kv_pb2.DURABILITY_UNSPECIFIED
        }
        now, is_durable = now + replicated_sets.PROBE_SECONDS, False
        assert await offers() == 3
    assert caplog.text.count("saves no round trip") == 1
