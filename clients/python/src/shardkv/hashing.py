"""The hash that all processes of a cluster must compute alike."""

from __future__ import annotations

from collections import defaultdict

_OPENING_BRACE = ord("{")
_LOW_BYTE_TIMES_PRIME = [byte * 16777619 & 0xFF for byte in range(256)]
_LOW_BYTE_TRANSLATION = bytes(_LOW_BYTE_TIMES_PRIME)
_MIN_BULK_KEYS = 32
"""Fewer keys of one length are hashed faster one by one."""


def fnv1(data: bytes) -> int:
    """FNV-1, 32 bit: multiply, then xor (FNV-1a does the reverse)."""
    value = 2166136261
    for byte in data:
        value = value * 16777619 & 0xFFFFFFFF ^ byte
    return value


def tag_of(key: bytes) -> bytes:
    """What stands between the first `{` and the next `}`; the whole key if that is nothing."""
    start = key.find(b"{") + 1
    if start and (end := key.find(b"}", start)) > start:
        return key[start:end]
    return key


def shard_of(key: bytes, num_shards: int, hash_tags: bool = False) -> int:
    """The shard of a key, from 1."""
    if hash_tags and _OPENING_BRACE in key:
        key = tag_of(key)
    if 256 % num_shards:
        return fnv1(key) % num_shards + 1
    # Only the hash's lowest byte counts, and Python computes with small numbers much faster.
    low = 2166136261 & 0xFF
    for byte in key:
        low = _LOW_BYTE_TIMES_PRIME[low] ^ byte
    return low % num_shards + 1


def shards_of(keys: list[bytes], num_shards: int, hash_tags: bool = False) -> list[int]:
    """As `shard_of` for each key."""
    if 256 % num_shards or len(keys) < _MIN_BULK_KEYS:
        return [shard_of(key, num_shards, hash_tags) for key in keys]
    if hash_tags:
        keys = [tag_of(key) if _OPENING_BRACE in key else key for key in keys]
    by_length: defaultdict[int, list[bytes]] = defaultdict(list)
    for key in keys:
        by_length[len(key)].append(key)
    shards = {length: iter(_shards_of_equally_long(group, num_shards)) for length, group in by_length.items()}
    return [next(shards[len(key)]) for key in keys]


def _shards_of_equally_long(keys: list[bytes], num_shards: int) -> list[int]:
    """Advances the lowest bytes of all hashes at once: `translate` multiplies them, and a long integer xors them."""
    if len(keys) < _MIN_BULK_KEYS:
        return [shard_of(key, num_shards) for key in keys]
    joined, length, count = b"".join(keys), len(keys[0]), len(keys)
    lows = bytes([2166136261 & 0xFF]) * count
    for position in range(length):
        products = int.from_bytes(lows.translate(_LOW_BYTE_TRANSLATION))
        lows = (products ^ int.from_bytes(joined[position::length])).to_bytes(count)
    return [low % num_shards + 1 for low in lows]
