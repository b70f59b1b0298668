"""Calls that read a value and then write if nobody else has meanwhile. If somebody has, they begin again."""

from __future__ import annotations

import asyncio
import math
import random
import re
from collections.abc import Callable
from typing import TypeVar

from . import kv_pb2
from .cluster import Cluster
from .errors import ShardKVError
from .reads import ReadOne
from .status import StatusCode
from .writes import Write, write

Result = TypeVar("Result")
LEAST, GREATEST = -(2**63), 2**63 - 1
LONGEST_WAIT = 0.032


async def increment(cluster: Cluster, shard: int, key: bytes, amount: int, ttl_ms: int, deadline: float) -> int:
    """Adds to a number that is stored as decimal text. Returns the sum. Raises ShardKVError."""

    def add(present: kv_pb2.GetResponse) -> tuple[Write, int]:
        total = (_number(present.value) if present.was_found else 0) + amount
        if not LEAST <= total <= GREATEST:
            raise ShardKVError(StatusCode.OUT_OF_RANGE, f"the sum {total} is beyond 64 bits")
        value = str(total).encode()
        if not present.was_found:
            return Write(key=key, value=value, ttl_ms=ttl_ms, if_absent=True), total
        return Write(key=key, value=value, ttl_ms=present.ttl_ms_remaining, if_version=present.version), total

    return await _update(cluster, shard, key, deadline, add)


async def compare_and_set(
    cluster: Cluster, shard: int, key: bytes, expected: bytes, new: bytes, ttl_ms: int, deadline: float
) -> bool:
    """Replaces a value if it is the expected one. Returns whether it was. Raises ShardKVError."""

    def replace(present: kv_pb2.GetResponse) -> tuple[Write | None, bool]:
        if not present.was_found or present.value != expected:
            return None, False
        return Write(key=key, value=new, ttl_ms=ttl_ms, if_version=present.version), True

    return await _update(cluster, shard, key, deadline, replace)


async def _update(
    cluster: Cluster,
    shard: int,
    key: bytes,
    deadline: float,
    decide: Callable[[kv_pb2.GetResponse], tuple[Write | None, Result]],
) -> Result:
    """`decide` gives the write, None = there is nothing to write, and what to return once it has happened."""
    wait = 0.001
    while cluster.loop.time() < deadline:
        request = kv_pb2.GetRequest(key=key, with_metadata=True)
        asked_at = cluster.loop.time()
        present = await ReadOne(cluster, shard, request, deadline).run()
        if present.ttl_ms_remaining:  # else each update would lengthen the time to live by a round trip
            elapsed_ms = math.ceil((cluster.loop.time() - asked_at) * 1000)
            present.ttl_ms_remaining = max(1, present.ttl_ms_remaining - elapsed_ms)
        change, result = decide(present)
        if change is None or await write(cluster, shard, change, deadline) is not None:
            return result
        await asyncio.sleep(random.uniform(0, wait))  # those who met here do not meet again
        wait = min(2 * wait, LONGEST_WAIT)
    raise ShardKVError(StatusCode.ABORTED, "others changed the key at every attempt")


def _number(value: bytes) -> int:
    if not re.fullmatch(rb"[+-]?[0-9]{1,30}", value) or not LEAST <= int(value) <= GREATEST:
        raise ShardKVError(StatusCode.FAILED_PRECONDITION, "the value is not a whole number of 64 bits")
    return int(value)
