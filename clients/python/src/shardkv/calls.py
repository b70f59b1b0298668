"""The calls of an open client, with arguments that have been checked."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Iterable, Sequence
from typing import TypeVar

from . import kv_pb2, updates
from .batches import LARGE_BYTES, Batch
from .cluster import Cluster
from .errors import BatchError, ShardKVError
from .reads import ReadOne
from .status import StatusCode
from .writes import Write, write

Result = TypeVar("Result")


async def read(cluster: Cluster, key: bytes, timeout: float, *, with_metadata: bool = False) -> kv_pb2.GetResponse:
    """Raises ShardKVError."""
    shard, deadline = _begin(cluster, key, timeout)
    return await ReadOne(cluster, shard, kv_pb2.GetRequest(key=key, with_metadata=with_metadata), deadline).run()


async def change(cluster: Cluster, request: Write, timeout: float) -> int | None:
    """See RunningWrite. Raises ShardKVError."""
    shard, deadline = _begin(cluster, request.key, timeout)
    return await write(cluster, shard, request, deadline)


async def increment(cluster: Cluster, key: bytes, amount: int, ttl_ms: int, timeout: float) -> int:
    """The sum. Raises ShardKVError."""
    shard, deadline = _begin(cluster, key, timeout)
    return await updates.increment(cluster, shard, key, amount, ttl_ms, deadline)


async def compare_and_set(
    cluster: Cluster, key: bytes, expected: bytes, new: bytes, ttl_ms: int, timeout: float
) -> bool:
    """Whether the value was the expected one. Raises ShardKVError."""
    shard, deadline = _begin(cluster, key, timeout)
    return await updates.compare_and_set(cluster, shard, key, expected, new, ttl_ms, deadline)


async def read_each(cluster: Cluster, keys: Sequence[bytes], timeout: float | None) -> dict[bytes, bytes]:
    """The values that there are, in the order of the keys. Raises BatchError. `timeout`: see Batch."""
    last_size = LARGE_BYTES  # nothing is known of the values before the first one has come

    async def one(key: bytes, timeout: float) -> bytes | None:
        nonlocal last_size
        response = await read(cluster, key, timeout)
        last_size = len(response.value)
        return response.value if response.was_found else None

    batch = _batch(cluster, one, lambda _: last_size >= LARGE_BYTES, timeout)
    await batch.run(keys)
    values = {key: value for key in keys if (value := batch.values.get(key)) is not None}
    if batch.failures:
        raise BatchError(batch.failures, values)
    return values


async def change_each(cluster: Cluster, requests: Iterable[Write], timeout: float | None) -> None:
    """Of different keys. Raises BatchError. `timeout`: see Batch."""
    by_key = {request.key: request for request in requests}

    async def one(key: bytes, timeout: float) -> None:
        await change(cluster, by_key[key], timeout)

    batch = _batch(cluster, one, lambda key: len(by_key[key].value or b"") >= LARGE_BYTES, timeout)
    await batch.run(by_key)
    if batch.failures:
        raise BatchError(batch.failures)


def _batch(
    cluster: Cluster,
    call: Callable[[bytes, float], Awaitable[Result]],
    is_large: Callable[[bytes], bool],
    timeout: float | None,
) -> Batch[Result]:
    options = cluster.options
    return Batch(call, is_large, timeout=timeout, key_timeout=options.timeout, most_at_once=options.max_concurrent_keys)


def _begin(cluster: Cluster, key: bytes, timeout: float) -> tuple[int, float]:
    """The key's shard, and the deadline."""
    if timeout <= 0:
        raise ShardKVError(StatusCode.DEADLINE_EXCEEDED, f"nothing was sent: the timeout was {timeout:g} s")
    return cluster.routing.map.shard_of(key), cluster.loop.time() + timeout
