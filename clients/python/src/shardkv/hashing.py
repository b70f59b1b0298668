"""The hash that all processes of a cluster must compute alike."""

from __future__ import annotations

_OPENING_BRACE = ord("{")
_LOW_BYTE_TIMES_PRIME = [byte * 16777619 & 0xFF for byte in range(256)]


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
