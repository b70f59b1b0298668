"""A waiter that gives up never gets the lock, through any node and port (rule L4 of docs/internals/replication.md).

The Lock calls here are never cancelled, as if the cancellation were lost. Only the waiter's Delete ends the wait.
"""

from __future__ import annotations

import contextlib
import itertools
import secrets
import signal
import time
from collections.abc import Iterator

import pytest
from direct import settled_members, three_ports
from harness import eventually
from harness.callers import CALLERS, Caller, new_request_id

from shardkv import kv_pb2 as kv

pytestmark = pytest.mark.xdist_group("lock cancellation")
Route = tuple[Caller, Caller]
"""The connection on which a Lock waits, and the one for all other calls."""


@pytest.fixture(scope="module")
def routes() -> Iterator[list[Route]]:
    """All pairs of nodes and ports."""
    with three_ports(options={"threads": 2}) as cluster, contextlib.ExitStack() as stack:
        places = list(itertools.product(settled_members(cluster), ("native", "grpc")))

        def connect() -> list[Caller]:
            return [stack.enter_context(CALLERS[port](cluster, node)) for node, port in places]

        yield list(itertools.product(connect(), connect()))


def lock(key: bytes, owner: bytes, wait_ms: int = 10_000) -> kv.LockRequest:
    return kv.LockRequest(key=key, owner=owner, ttl_ms=600_000, wait_ms=wait_ms, request_id=new_request_id().decode())


def release(key: bytes, owner: bytes) -> kv.DeleteRequest:
    return kv.DeleteRequest(key=key, condition=kv.Condition(value=owner), request_id=new_request_id().decode())


def send(caller: Caller, request: kv.LockRequest | kv.DeleteRequest) -> None:
    caller.send_call(type(request).__name__.removesuffix("Request"), request.SerializeToString(), 30)


def has_succeeded(caller: Caller) -> bool:
    answer = caller.answer()
    assert answer.code == "OK", answer
    return not kv.WriteResponse.FromString(answer.content).condition_failed


def succeeds(caller: Caller, request: kv.LockRequest | kv.DeleteRequest) -> bool:
    send(caller, request)
    return has_succeeded(caller)


@pytest.mark.parametrize("is_overtaken", [False, True])
def test_a_delete_ends_its_owners_wait_but_not_the_next_one(routes: list[Route], is_overtaken: bool) -> None:
    for waiter, other in routes:
        key = secrets.token_hex().encode()
        assert succeeds(other, lock(key, b"holder"))
        # These two ids usually have the same millisecond.
        wait, give_up = lock(key, b"waiter"), release(key, b"waiter")
        if not is_overtaken:
            send(waiter, wait)
            assert succeeds(other, lock(key, b"holder"))
        assert not succeeds(other, give_up)
        next_lock = lock(key, b"waiter")
        assert succeeds(other, release(key, b"holder"))
        if is_overtaken:
            send(waiter, wait)
        assert not has_succeeded(waiter)
        assert not kv.GetResponse.FromString(other.get(key.decode()).content).was_found
        assert succeeds(waiter, next_lock)


def test_a_release_withdraws_a_second_request_of_its_owner(routes: list[Route]) -> None:
    for waiter, other in routes:
        key = secrets.token_hex().encode()
        delayed = lock(key, b"owner")
        assert succeeds(other, lock(key, b"owner"))
        time.sleep(0.002)  # Gives the release a later time.
        assert succeeds(other, release(key, b"owner"))
        assert not succeeds(waiter, delayed)


@pytest.mark.parametrize("has_ids", [True, False])
def test_an_owner_can_lock_again_right_after_any_delete(routes: list[Route], has_ids: bool) -> None:
    def prepared(request: kv.LockRequest | kv.DeleteRequest) -> kv.LockRequest | kv.DeleteRequest:
        if not has_ids:
            request.ClearField("request_id")
        return request

    key = secrets.token_hex().encode()
    for first, second in routes:
        assert not succeeds(second, prepared(release(key, b"owner")))
        for _ in range(2):
            assert succeeds(first, prepared(lock(key, b"owner", wait_ms=0)))
            assert succeeds(second, prepared(release(key, b"owner")))


@pytest.mark.waits
@pytest.mark.parametrize("fault", ["follower stalls", "primary hangs"])
def test_a_lock_that_a_node_sends_again_does_not_outlive_its_delete(fault: str) -> None:
    """The requests lack ids, and the node that holds the Locks is stopped until the Deletes have been answered."""
    with three_ports() as cluster:
        primary, follower, third = settled_members(cluster)
        stopped = follower if fault == "follower stalls" else primary
        other = cluster.enter_context(CALLERS["native"](cluster, third))
        cases = list(itertools.product(("native", "grpc"), ("Lock", "Delete", "both")))
        keys = {case: " ".join(case).encode() for case in cases}
        waiters = {case: cluster.enter_context(CALLERS[case[0]](cluster, stopped)) for case in cases}
        patient = cluster.enter_context(CALLERS["native"](cluster, stopped))

        def without_id(request: kv.LockRequest | kv.DeleteRequest, lacks: str) -> kv.LockRequest | kv.DeleteRequest:
            if lacks in ("both", type(request).__name__.removesuffix("Request")):
                request.ClearField("request_id")
            return request

        for key in [*keys.values(), b"patient"]:
            assert succeeds(other, lock(key, b"holder"))
        for case, waiter in waiters.items():
            send(waiter, without_id(lock(keys[case], b"waiter"), case[1]))
        assert not succeeds(other, without_id(release(b"patient", b"waiter"), "both"))
        send(patient, without_id(lock(b"patient", b"waiter"), "both"))
        time.sleep(0.3)
        cluster.send(signal.SIGSTOP, stopped)
        time.sleep(1)
        eventually("the failover is complete", lambda: other.set("probe", "1").code == "OK")
        for case, key in keys.items():
            assert not succeeds(other, without_id(release(key, b"waiter"), case[1]))
        for key in [*keys.values(), b"patient"]:
            assert succeeds(other, release(key, b"holder"))
        cluster.send(signal.SIGCONT, stopped)

        for waiter in waiters.values():
            waiter.answer()
        assert [key for key in keys.values() if b"waiter" in other.get(key.decode()).content] == []
        assert has_succeeded(patient)
        for case, waiter in waiters.items():
            assert succeeds(waiter, without_id(lock(keys[case], b"waiter"), case[1]))
