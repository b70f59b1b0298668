"""Which of two views is the newer one, and who is a stranger."""

from __future__ import annotations

import pytest

from shardkv import Reason, kv_pb2
from shardkv.identity import ServerVerifier
from shardkv.replica_errors import ReplicaError
from shardkv.routing import NO_VIEW, Routing
from shardkv.shard_map_reader import parse_shard_map

MAP = parse_shard_map(
    b'{"numShards":1,"nodes":{"a":{"address":"h","port":1},"b":{"address":"h","port":2}},"shards":{"1":["a","b"]}}'
)


def view(number: int, *members: str, shard: int = 1) -> kv_pb2.View:
    return kv_pb2.View(shard=shard, epoch=number, members=[kv_pb2.Member(node=name) for name in members])


def test_without_a_view_the_map_counts() -> None:
    route = Routing(MAP, 9).route(1)
    assert (route.members, route.view) == (("a", "b"), NO_VIEW)


@pytest.mark.parametrize(
    "told, is_taken",
    [
        (view(6, "b"), True),
        (view(2**64 - 1, "b"), True),
        (view(5, "b"), False),
        (view(4, "b"), False),
        (view(0, "b"), False),
        (view(6), False),
        (view(6, "b", shard=2), False),
        (view(6, "b", shard=0), False),
    ],
)
def test_the_view_of_the_greater_number_counts(told: kv_pb2.View, is_taken: bool) -> None:
    routing = Routing(MAP, 9)
    routing.learn(view(5, "a", "c"))
    known = routing.route(1)
    routing.learn(told)
    assert routing.route(1).members == (("b",) if is_taken else ("a", "c"))
    assert (routing.route(1) is known) != is_taken


def test_numbers_that_mean_no_view_are_none() -> None:
    routing = Routing(MAP, 9)
    for number in (0, 1):
        routing.learn(view(number, "b"))
    assert not routing.route(1).has_view


def test_a_view_outlives_the_map() -> None:
    routing = Routing(MAP, 9)
    routing.learn(view(5, "c"))
    routing.follow(MAP, 10)
    assert routing.route(1).members == ("c",)


def test_who_is_a_stranger() -> None:
    identity = ServerVerifier()
    identity.addresses.add("h:1")
    identity.check("h:1", kv_pb2.Hello(node="a", cluster="ours"))
    identity.check("a", kv_pb2.Hello(node="a", cluster="ours"))
    for hello in (kv_pb2.Hello(node="b", cluster="ours"), kv_pb2.Hello(node="a", cluster="theirs"), kv_pb2.Hello()):
        with pytest.raises(ReplicaError) as caught:
            identity.check("a", hello)
        assert caught.value.reason is Reason.WRONG_PEER
