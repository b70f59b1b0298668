"""The replicating client: a write goes to all members at once, and may end on the followers' receipts."""

from __future__ import annotations

import asyncio

import pytest
from fakes import EVERY_CALL, WRITES, Answer, Cut, FakeCluster, Refusal, Request, always, patient

from shardkv import Client, If, IndeterminateWriteError, Reason, ShardKVError, StatusCode, kv_pb2
from shardkv.frames import Method

REPLICATING = patient(replicate=True)


def receipt(view: int, version: int = 5) -> bytes:
    response = kv_pb2.WriteResponse(version=version).SerializeToString()
    return kv_pb2.Receipt(view=view, version=version, response=response).SerializeToString()


def answer_with(cluster: FakeCluster, *answers: Answer) -> None:
    for node, answer in zip(cluster.nodes.values(), answers, strict=True):
        node.script = always(answer)


async def test_every_write_ends_on_the_receipts_of_all_followers(cluster: FakeCluster) -> None:
    writes = {name: each for name, each in EVERY_CALL.items() if name not in ("get", "get_entry", "get_many", "exists")}

    def write() -> int | None:
        with Client(cluster.path, options=REPLICATING) as client:
            for name, arguments in (writes | {"transact": ([If.absent("key")],)}).items():
                getattr(client, name)(*arguments)
            with client.lock("key", wait=0):
                return client.set("key", "value")

    async with cluster:
        view = cluster.serve(*cluster.nodes).epoch
        answer_with(cluster, None, receipt(view), receipt(view))
        assert await asyncio.to_thread(write) == 5
    sent = {(each.method, each.message.SerializeToString()) for each in cluster["n1"].calls(*WRITES)}
    assert {method for method, _ in sent} == set(WRITES)
    for follower in ("n2", "n3"):
        copies = [each.message for each in cluster[follower].calls(Method.REPLICATE)]
        assert sent <= {(each.write_method, each.write) for each in copies if each.shard == 1}


@pytest.mark.parametrize("fault", ["silent", "error", "unequal", "declined", "another view"])
async def test_other_answers_do_not_end_a_write(cluster: FakeCluster, fault: str) -> None:
    async with cluster, cluster.client(options=REPLICATING) as client:
        await cluster.connect(client)
        client._session.link().learn(view := cluster.serve(*cluster.nodes))
        answers: dict[str, list[Answer]] = {
            "silent": [receipt(view.epoch), None],
            "error": [receipt(view.epoch), Refusal(StatusCode.PERMISSION_DENIED)],
            "unequal": [receipt(view.epoch), receipt(view.epoch, 6)],
            "declined": [receipt(view.epoch, 0)] * 2,
            "another view": [receipt(view.epoch + 1)] * 2,
        }
        answers_to_copies = dict(zip(("n2", "n3"), answers[fault], strict=True))

        async def answer(request: Request) -> Answer:
            if request.method is Method.REPLICATE:
                return answers_to_copies[request.node]
            await asyncio.sleep(0.1)
            return kv_pb2.WriteResponse(version=9).SerializeToString()

        for node in cluster.nodes.values():
            node.script = answer
        assert await client.set("key", "value") == 9
    assert len(cluster.requests(Method.REPLICATE)) == 2


async def test_copies_leave_no_refused_write_in_doubt(cluster: FakeCluster) -> None:
    async def cut(_: Request) -> Answer:
        raise Cut

    async with cluster, cluster.client(options=REPLICATING) as client:
        await cluster.connect(client)
        answer_with(cluster, Refusal(StatusCode.RESOURCE_EXHAUSTED, Reason.MEMORY_FULL), None, None)
        cluster["n2"].script = cut
        with pytest.raises(ShardKVError) as raised:
            await client.set("key", "value")
    assert raised.value.code is StatusCode.RESOURCE_EXHAUSTED and not isinstance(raised.value, IndeterminateWriteError)


async def test_a_follower_that_declines_reveals_a_newer_view(cluster: FakeCluster) -> None:
    async with cluster, cluster.client(options=REPLICATING) as client:
        await cluster.connect(client)
        client._session.link().learn(cluster.serve(*cluster.nodes))
        newer = cluster.serve("n1", "n2").epoch

        async def answer_once_the_view_is_known(request: Request) -> Answer:
            while client._session.cluster.route(1).view != newer:
                await asyncio.sleep(0.01)
            return await cluster["n1"].store(request)

        cluster["n1"].script = answer_once_the_view_is_known
        assert await client.set("key", "value")
    assert cluster["n1"].calls(Method.GET_VIEW)
