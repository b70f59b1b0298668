"""What a lock does when answers are late, lost or bad."""

from __future__ import annotations

import asyncio
import threading

import pytest
from fakes import WRITES, Answer, FakeCluster, Refusal, Request, always, eventually, patient, then_store

from shardkv import Client, LockLostError, LockTimeoutError, Reason, ShardKVError, StatusCode, kv_pb2, locks
from shardkv.frames import Method

TAKEN = kv_pb2.WriteResponse(condition_failed=True, value=b"other", ticket=77).SerializeToString()


@pytest.fixture
def eager(monkeypatch: pytest.MonkeyPatch) -> None:
    """A lock of ten minutes is renewed every 30 ms."""
    monkeypatch.setattr(locks, "RENEW_AFTER_SHARE", 0.00005)


async def test_a_waiter_keeps_its_ticket_and_owner_through_doubts(cluster: FakeCluster) -> None:
    async with cluster, cluster.client() as client:
        then_store(cluster["n1"], TAKEN, Refusal(StatusCode.UNKNOWN, Reason.INDETERMINATE), TAKEN)
        async with client.lock("key", ttl=600) as lock:
            assert lock.is_held and lock.token
            with pytest.raises(RuntimeError, match="in use"):
                await lock.__aenter__()
        assert not lock.is_held and not cluster.records
    asked = [request.message for request in cluster.requests(Method.LOCK)]
    assert [(each.ticket, each.wait_ms) for each in asked] == [(0, 1000), *[(77, 10_000)] * 3]
    assert {each.owner for each in asked} == {lock.owner}


async def test_a_long_wait_is_no_silence_and_is_followed_by_a_renewal(cluster: FakeCluster, eager: None) -> None:
    async def late(request: Request) -> Answer:
        if request.method is Method.LOCK and not request.message.ticket:
            return TAKEN
        await asyncio.sleep(0.8 if request.method is Method.LOCK else 0)
        return await cluster["n1"].store(request)

    async with cluster, cluster.client(options=patient(attempt_timeout=0.1)) as client:
        await cluster.connect(client)
        client._session.link().learn(cluster.serve(*cluster.nodes))
        cluster["n1"].script = late
        async with client.lock("key", ttl=600) as lock:
            assert cluster.requests(Method.TOUCH)[0].message.condition.value == lock.owner
    assert sum(request.message.ticket == 77 for request in cluster.requests(Method.LOCK)) == 1


async def test_a_cancelled_wait_releases_what_it_may_have_got_and_closes_its_call(cluster: FakeCluster) -> None:
    async def unanswered(request: Request) -> Answer:
        answer = cluster["n1"].execute(request)
        return None if request.method is Method.LOCK else answer

    async with cluster, cluster.client() as client:
        cluster["n1"].script = unanswered
        waiter = asyncio.create_task(client.lock("key").__aenter__())
        await eventually(lambda: bool(cluster.records))
        await client.set("other", "value")
        waiter.cancel()
        await asyncio.wait([waiter])
    assert waiter.cancelled() and b"key" not in cluster.records
    lock, other, release = (request.message.call for request in cluster.requests(*WRITES))
    assert release.client == lock.client != other.client and release.first_open > lock.number


async def test_a_task_that_loses_its_lock_is_interrupted(cluster: FakeCluster, eager: None) -> None:
    told: list[bool] = []
    async with cluster, cluster.client() as client:
        with pytest.raises(LockLostError):
            async with client.lock("key", ttl=600, on_lost=lambda: told.append(True)):
                await eventually(lambda: len(cluster.requests(Method.TOUCH)) >= 3)
                cluster.records[b"key"] = kv_pb2.GetResponse(value=b"other", was_found=True)
                await asyncio.sleep(600)
        assert told == [True] and await client.get("key") == b"other"
    task = asyncio.current_task()
    assert task and not task.cancelling()


async def test_a_thread_that_cannot_renew_is_told_while_the_call_hangs(cluster: FakeCluster) -> None:
    def hold() -> None:
        told = threading.Event()
        with Client(cluster.path, options=patient()) as client, pytest.raises(LockLostError):  # noqa: SIM117
            with client.lock("key", ttl=1, on_lost=told.set) as lock:
                assert lock.lost.wait(60) and told.wait(60) and not lock.is_held

    async def no_renewal(request: Request) -> Answer:
        return None if request.method is Method.TOUCH else cluster["n1"].execute(request)

    async with cluster:
        for node in cluster.nodes.values():
            node.script = no_renewal
        await asyncio.to_thread(hold)


@pytest.mark.parametrize("clock", ["monotonic", "uptime"])
async def test_a_holder_that_was_paused_knows_it_without_an_answer(
    cluster: FakeCluster, monkeypatch: pytest.MonkeyPatch, clock: str
) -> None:
    async with cluster, cluster.client() as client:
        with pytest.raises(LockLostError):
            async with client.lock("key", ttl=600) as lock:
                lock.check()
                with monkeypatch.context() as later, pytest.raises(LockLostError):
                    then = getattr(locks, clock)() + 600
                    later.setattr(locks, clock, lambda: then)
                    lock.check()


async def test_a_release_that_finds_another_owner_says_so(cluster: FakeCluster) -> None:
    async with cluster, cluster.client() as client:
        with pytest.raises(LockLostError):
            async with client.lock("key", ttl=600):
                await client.set("key", "other")
        assert await client.get("key") == b"other"


async def test_a_refusal_that_will_not_pass_ends_the_wait(cluster: FakeCluster) -> None:
    async with cluster, cluster.client() as client:
        cluster["n1"].script = always(Refusal(StatusCode.PERMISSION_DENIED))
        with pytest.raises(Exception, match="PERMISSION_DENIED"):
            await client.lock("key").__aenter__()


async def test_a_lock_that_expires_before_its_answer_is_not_granted(cluster: FakeCluster) -> None:
    async with cluster, cluster.client() as client:
        cluster["n1"].script = lambda request: asyncio.sleep(0.02, cluster["n1"].execute(request))
        with pytest.raises(LockLostError, match="raise the TTL"):
            await client.lock("key", ttl=0.01).acquire()


async def test_nobody_waits_for_a_cluster_that_has_never_answered(cluster: FakeCluster) -> None:
    async with cluster, cluster.client(options=patient(timeout=0.1)) as client:
        for node in cluster.nodes.values():
            await node.stop()
        with pytest.raises(ShardKVError):
            await asyncio.wait_for(client.lock("key").acquire(), 30)


@pytest.mark.parametrize("steps", range(12))
async def test_a_task_frees_its_lock_whenever_and_however_often_it_is_cancelled(
    cluster: FakeCluster, steps: int
) -> None:
    async def hold() -> None:
        async with cluster.client() as client, client.lock("key", ttl=600):
            pass

    async with cluster:
        holder = asyncio.create_task(hold())
        while not cluster.records:
            await asyncio.sleep(0)
        for _ in range(steps):
            await asyncio.sleep(0)
        while holder.cancel():
            await asyncio.sleep(0)
        assert not cluster.records


async def test_handles_of_equal_owners_exclude_each_other(cluster: FakeCluster) -> None:
    async with cluster, cluster.client() as other:
        with Client(cluster.path, options=patient()) as client:
            first = await asyncio.to_thread(client.lock("key", ttl=600, owner="ada").acquire)
            with pytest.raises(LockTimeoutError, match="ada/"):
                await other.lock("key", owner="ada", wait=0).acquire()
            await asyncio.to_thread(first.release)
            second = await other.lock("key", ttl=600, owner="ada", wait=0).acquire()
            await asyncio.to_thread(first.release)
        assert second.token > first.token and await other.get("key") == second.owner
        await second.release()
        assert not cluster.records


async def test_a_lost_handle_cancels_nothing_and_a_dropped_one_stops_renewing(
    cluster: FakeCluster, eager: None
) -> None:
    async with cluster, cluster.client() as client:
        lock = await client.lock("key", ttl=600).acquire()
        await client.delete("key")
        await lock.lost.wait()
        with pytest.raises(LockLostError):
            await lock.release()
        renewals = (await client.lock("key", ttl=600).acquire())._keeper
        await asyncio.wait_for(renewals, 30)
