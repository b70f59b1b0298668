"""The blocking client: the asyncio client in a thread of its own."""

from __future__ import annotations

import os
import sys
import threading
from collections.abc import Coroutine, Iterable, Mapping, Sequence
from types import TracebackType
from typing import Any, NoReturn, TypeVar

from . import arguments, forks
from .arguments import OMITTED, Durability, Key, Omitted, Value
from .client import AsyncClient, Entry
from .errors import ClientClosedError
from .loop_thread import LoopThread, refuse_at_the_end
from .options import Options
from .shard_map import ShardMap

Result = TypeVar("Result")


class Client:
    """Gets, sets and deletes keys of a cluster. Any number of threads may share one; close it, or use it in `with`.

    The calls are those of AsyncClient. In a forked child it goes on with connections of the child's own.
    """

    _thread: LoopThread | None = None

    def __init__(
        self,
        shard_map: str | os.PathLike[str] | None = None,
        *,
        nodes: Sequence[str] = (),
        options: Options | None = None,
    ) -> None:
        self._client = AsyncClient(shard_map, nodes=nodes, options=options)
        self._lock = threading.RLock()
        self._is_closed = False
        self._thread = LoopThread(self._client)
        forks.watch(self)

    def __enter__(self) -> Client:
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        self.close()

    def __del__(self) -> None:
        if self._thread:
            self._thread.stop(wait=False)

    def __getstate__(self) -> NoReturn:
        raise TypeError("a client cannot be copied or pickled: make one in each process")

    def close(self) -> None:
        """Fails the calls under way and closes the connections."""
        if sys.is_finalizing():
            return
        with self._lock:
            self._is_closed = True
        if self._thread:
            self._thread.stop()

    def after_fork(self) -> None:
        """In a forked child: its first call opens the client anew."""
        self._lock = threading.RLock()
        if self._thread:
            self._thread.leave_to_parent()
            self._thread = None

    @property
    def shard_map(self) -> ShardMap:
        """The map in force."""
        self._open_thread()
        return self._client.shard_map

    def get(self, key: Key, *, timeout: float | None = None) -> bytes | None:
        """The key's value; None if there is none."""
        return self._run(self._client.get(key, timeout=timeout), timeout)

    def get_entry(self, key: Key, *, timeout: float | None = None) -> Entry | None:
        """The key's value with its time to live and its version; None if there is none."""
        return self._run(self._client.get_entry(key, timeout=timeout), timeout)

    def set(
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
        """
        work = self._client.set(key, value, ttl=ttl, if_version=if_version, durability=durability, timeout=timeout)
        return self._run(work, timeout, is_write=True)

    def set_if_absent(
        self, key: Key, value: Value, *, ttl: float | None = None, timeout: float | None = None
    ) -> int | None:
        """Stores a value if the key has none. Returns the new entry's version; None = the key has a value."""
        work = self._client.set_if_absent(key, value, ttl=ttl, timeout=timeout)
        return self._run(work, timeout, is_write=True)

    def compare_and_set(
        self, key: Key, expected: Value, new: Value, *, ttl: float | None = None, timeout: float | None = None
    ) -> bool:
        """Replaces a value if it is the expected one. Returns whether it was; if not, nothing has changed."""
        work = self._client.compare_and_set(key, expected, new, ttl=ttl, timeout=timeout)
        return self._run(work, timeout, is_write=True)

    def delete(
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
        work = self._client.delete(key, if_version=if_version, durability=durability, timeout=timeout)
        return self._run(work, timeout, is_write=True)

    def increment(self, key: Key, by: int = 1, *, ttl: float | None = None, timeout: float | None = None) -> int:
        """Adds to a number that is stored as decimal text, and returns the sum. A key without a value counts as 0.

        `ttl` is for a number that begins with this call; one that is there keeps its time to live.
        """
        return self._run(self._client.increment(key, by, ttl=ttl, timeout=timeout), timeout, is_write=True)

    def get_many(self, keys: Iterable[Key], *, timeout: float | None = None) -> dict[bytes, bytes]:
        """The values of those keys that have one. If some fail, raises BatchError, which holds the other values."""
        # Whatever makes the keys runs in the caller's thread: it may use this client.
        return self._run(self._client.get_many(arguments.keys(keys), timeout=timeout), timeout, is_batch=True)

    def set_many(
        self,
        values: Mapping[Key, Value] | Mapping[str, Value] | Mapping[bytes, Value],
        *,
        ttl: float | None = None,
        timeout: float | None = None,
    ) -> None:
        """Stores values, each by itself. Raises BatchError if some keys fail; the others are stored."""
        work = self._client.set_many(arguments.items(values), ttl=ttl, timeout=timeout)
        self._run(work, timeout, is_write=True, is_batch=True)

    def delete_many(self, keys: Iterable[Key], *, timeout: float | None = None) -> None:
        """Removes keys, each by itself. Raises BatchError if some fail; the others are removed."""
        work = self._client.delete_many(arguments.keys(keys), timeout=timeout)
        self._run(work, timeout, is_write=True, is_batch=True)

    def _run(
        self,
        work: Coroutine[Any, Any, Result],
        timeout: float | None,
        *,
        is_write: bool = False,
        is_batch: bool = False,
    ) -> Result:
        try:
            seconds = arguments.optional_seconds(timeout)
            thread = self._open_thread()
        except BaseException:
            work.close()
            raise
        if seconds is None and not is_batch:
            seconds = self._client.options.timeout
        return thread.run(work, seconds, is_write=is_write)

    def _open_thread(self) -> LoopThread:
        refuse_at_the_end()
        with self._lock:
            if self._is_closed:
                raise ClientClosedError
            if self._thread is None:
                self._thread = LoopThread(self._client)
            return self._thread
