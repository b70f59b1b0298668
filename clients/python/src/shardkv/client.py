"""The asyncio client."""

from __future__ import annotations

import os
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass
from types import TracebackType
from typing import NoReturn

from . import arguments, kv_pb2
from .arguments import OMITTED, Durability, Key, Omitted, Value
from .calls import change, change_each, compare_and_set, increment, read, read_each
from .errors import InvalidArgumentError
from .map_sources import MapFile, MapServers, MapSource
from .options import Options
from .session import Session
from .shard_map import ShardMap
from .writes import Write


@dataclass(frozen=True)
class Entry:
    """A value and what is known about it."""

    value: bytes
    ttl: float | None
    """Seconds left to live; None = never expires."""
    version: int
    """Grows with each write of the key, also after a delete, so it is a fencing token."""


class AsyncClient:
    """Gets, sets and deletes keys of a cluster. Use it in `async with`, in one event loop.

    It serves any number of tasks. Text is taken as UTF-8. All times are in seconds. A call raises TypeError if an
    argument has a wrong type, else ShardKVError.
    """

    def __init__(
        self,
        shard_map: str | os.PathLike[str] | None = None,
        *,
        nodes: Sequence[str] = (),
        options: Options | None = None,
    ) -> None:
        """Routes by the shard map's file, or by the map that one of `nodes` ("HOST:PORT") tells."""
        addresses = arguments.addresses(nodes)
        if (shard_map is None) == (not addresses):
            raise InvalidArgumentError("give either a shard map's file or addresses of nodes")
        if not isinstance(options, Options | None):
            raise TypeError(f"options must be of type Options, not {type(options).__name__}")
        self.options = options or Options()
        source: MapSource = MapFile(shard_map) if shard_map is not None else MapServers(addresses)
        self._session = Session(source, self.options)

    async def __aenter__(self) -> AsyncClient:
        await self._session.open()
        return self

    async def __aexit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        await self.close()

    async def close(self) -> None:
        """Fails the calls under way and closes the connections."""
        await self._session.close()

    def __getstate__(self) -> NoReturn:
        raise TypeError("a client cannot be copied or pickled: make one in each process")

    @property
    def shard_map(self) -> ShardMap:
        """The map in force."""
        return self._session.known.routing.map

    async def get(self, key: Key, *, timeout: float | None = None) -> bytes | None:
        """The key's value; None if there is none.

        One replica answers, with the newest value that was acknowledged before this call, or a newer one.
        """
        response = await self._read(key, timeout)
        return response.value if response.was_found else None

    async def get_entry(self, key: Key, *, timeout: float | None = None) -> Entry | None:
        """The key's value with its time to live and its version; None if there is none."""
        response = await self._read(key, timeout, with_metadata=True)
        if not response.was_found:
            return None
        ttl = response.ttl_ms_remaining / 1000 if response.ttl_ms_remaining else None
        return Entry(response.value, ttl, response.version)

    async def set(
        self,
        key: Key,
        value: Value,
        *,
        ttl: float | None = None,
        if_version: int | Omitted = OMITTED,
        durability: Durability | None = None,
        timeout: float | None = None,
    ) -> int | None:
        """Stores a value on all replicas, for `ttl` seconds; None = until it is replaced or deleted.

        With `if_version` only if nobody has written the key since. Returns the new entry's version; None = another
        version is in place, or none, and nothing has changed. `if_version=None` raises TypeError.
        A Set that `Options.replicate` applies to returns 0.

        `durability` is "memory", "logged" or "durable"; None = that of `Options`. The last two need servers with disks.
        """
        request = Write(
            key=arguments.key(key),
            value=arguments.data("value", value),
            ttl_ms=arguments.ttl_ms(ttl),
            if_version=arguments.if_version(if_version),
            durability=arguments.durability(durability),
        )
        return await change(self._session.cluster, request, self._seconds(timeout))

    async def set_if_absent(
        self, key: Key, value: Value, *, ttl: float | None = None, timeout: float | None = None
    ) -> int | None:
        """Stores a value if the key has none. Returns the new entry's version; None = the key has a value."""
        name, data, ttl_ms = arguments.key(key), arguments.data("value", value), arguments.ttl_ms(ttl)
        request = Write(key=name, value=data, ttl_ms=ttl_ms, if_absent=True)
        return await change(self._session.cluster, request, self._seconds(timeout))

    async def compare_and_set(
        self, key: Key, expected: Value, new: Value, *, ttl: float | None = None, timeout: float | None = None
    ) -> bool:
        """Replaces a value if it is the expected one. Returns whether it was; if not, nothing has changed."""
        name, before = arguments.key(key), arguments.data("expected value", expected)
        after, ttl_ms = arguments.data("new value", new), arguments.ttl_ms(ttl)
        return await compare_and_set(self._session.cluster, name, before, after, ttl_ms, self._seconds(timeout))

    async def delete(
        self,
        key: Key,
        *,
        if_version: int | Omitted = OMITTED,
        durability: Durability | None = None,
        timeout: float | None = None,
    ) -> bool:
        """Removes a key; it need not be there. With `if_version` only if nobody has written the key since.

        Returns whether it happened: False = another version is in place, or none. `if_version=None` raises TypeError.
        """
        request = Write(
            key=arguments.key(key),
            if_version=arguments.if_version(if_version),
            durability=arguments.durability(durability),
        )
        return await change(self._session.cluster, request, self._seconds(timeout)) is not None

    async def increment(self, key: Key, by: int = 1, *, ttl: float | None = None, timeout: float | None = None) -> int:
        """Adds to a number that is stored as decimal text, and returns the sum. A key without a value counts as 0.

        `ttl` is for a number that begins with this call; one that is there keeps its time to live. Raises
        FAILED_PRECONDITION if the value is not a whole number, OUT_OF_RANGE if the sum is not one of 64 bits.
        """
        name, amount, ttl_ms = arguments.key(key), arguments.integer("by", by), arguments.ttl_ms(ttl)
        return await increment(self._session.cluster, name, amount, ttl_ms, self._seconds(timeout))

    async def get_many(self, keys: Iterable[Key], *, timeout: float | None = None) -> dict[bytes, bytes]:
        """The values of those keys that have one. If some fail, raises BatchError, which holds the other values."""
        return await read_each(self._session.cluster, arguments.keys(keys), arguments.optional_seconds(timeout))

    async def set_many(
        self,
        values: Mapping[Key, Value] | Mapping[str, Value] | Mapping[bytes, Value],
        *,
        ttl: float | None = None,
        timeout: float | None = None,
    ) -> None:
        """Stores values, each by itself. Raises BatchError if some keys fail; the others are stored."""
        data, ttl_ms, seconds = arguments.items(values), arguments.ttl_ms(ttl), arguments.optional_seconds(timeout)
        writes = [Write(key=key, value=value, ttl_ms=ttl_ms) for key, value in data.items()]
        await change_each(self._session.cluster, writes, seconds)

    async def delete_many(self, keys: Iterable[Key], *, timeout: float | None = None) -> None:
        """Removes keys, each by itself. Raises BatchError if some fail; the others are removed."""
        writes = [Write(key=key) for key in arguments.keys(keys)]
        await change_each(self._session.cluster, writes, arguments.optional_seconds(timeout))

    async def _read(self, key: Key, timeout: float | None, *, with_metadata: bool = False) -> kv_pb2.GetResponse:
        name, seconds = arguments.key(key), self._seconds(timeout)
        return await read(self._session.cluster, name, seconds, with_metadata=with_metadata)

    def _seconds(self, timeout: float | None) -> float:
        seconds = arguments.optional_seconds(timeout)
        return self.options.timeout if seconds is None else seconds
