"""The shortcuts of calls with many keys give the same results as the code for one key."""

from __future__ import annotations

import dataclasses
import pickle
import random

import pytest

from shardkv import InvalidArgumentError, Item, arguments, kv_pb2
from shardkv.call_ids import CallSeries
from shardkv.fields import WriteEncoder, call_id, set_fields
from shardkv.hashing import shard_of, shards_of


@pytest.mark.parametrize("size", [0, 1, 127, 128, 16383, 16384, 1 << 21])
@pytest.mark.parametrize("number", [1, 127, 128, 2**63 - 1])
def test_encoded_writes_equal_the_generated_ones(size: int, number: int) -> None:
    key, value = b"k" * max(1, size), b"v" * size
    call = kv_pb2.CallId(client=2**64 - 1, number=number + 1, first_open=number, began_ms=3, lane=4)
    encoded = call_id(call.client, call.number, call.first_open, call.began_ms, call.lane)
    stored = WriteEncoder(kv_pb2.SetRequest).attempt(key, set_fields({key: value}, number - 1)[key], number, encoded)
    expected = kv_pb2.SetRequest(key=key, value=value, ttl_ms=number - 1, view=number, call=call)
    assert kv_pb2.SetRequest.FromString(stored) == expected
    deleted = WriteEncoder(kv_pb2.DeleteRequest).attempt(key, b"", number, encoded)
    assert kv_pb2.DeleteRequest.FromString(deleted) == kv_pb2.DeleteRequest(key=key, view=number, call=call)


def test_encoded_ids_belong_to_the_same_series() -> None:
    series, first = CallSeries(7, lambda: 1000), kv_pb2.CallId()
    series.begin(first)
    number, encoded = series.begin_encoded()
    second = kv_pb2.CallId.FromString(encoded)
    assert (number, second.client, second.number, second.first_open, second.began_ms) == (2, 7, 2, 1, 1_000_000)
    assert second.lane not in (0, first.lane)


@pytest.mark.parametrize("num_shards", [1, 7, 16, 256, 512])
@pytest.mark.parametrize("hash_tags", [False, True])
def test_many_keys_get_the_shards_of_single_ones(num_shards: int, hash_tags: bool) -> None:
    generator = random.Random(1)
    keys = [generator.randbytes(generator.choice([1, 2, 32, generator.randint(1, 300)])) for _ in range(500)]
    keys += [b"a{%d}{b}" % number for number in range(100)] + [b"{}", b"{", b"\0" * 32]
    generator.shuffle(keys)
    assert shards_of(keys, num_shards, hash_tags) == [shard_of(key, num_shards, hash_tags) for key in keys]


def test_lists_of_one_type_are_checked_like_mixed_ones() -> None:
    assert arguments.keys(["ä", "b"]) == {"ä": "ä".encode(), "b": b"b"}
    assert arguments.keys(["a", b"b", bytearray(b"c")]) == {"a": b"a", b"b": b"b", b"c": b"c"}
    assert arguments.items({"a": "", "b": "ä"}) == {b"a": b"", b"b": "ä".encode()}
    for keys in (["a", ""], [b"a", b""], ["a", "\ud800"]):
        with pytest.raises(InvalidArgumentError, match="the key is"):
            arguments.keys(keys)
    with pytest.raises(InvalidArgumentError, match="the value is not valid text"):
        arguments.items({"a": "\ud800"})


def test_an_item_is_a_frozen_dataclass() -> None:
    item = Item(b"key", b"value", ttl=1.5, version=2, size=5)
    assert dataclasses.astuple(item) == (b"key", b"value", 1.5, 2, 5)
    assert {item} == {pickle.loads(pickle.dumps(item))} != {dataclasses.replace(item, size=6)}
    with pytest.raises(dataclasses.FrozenInstanceError):
        item.size = 6  # type: ignore[misc]
