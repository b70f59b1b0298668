"""The blocking client: each call runs in its caller's thread."""

from __future__ import annotations

import functools
import os
from collections.abc import Callable, Coroutine, Iterator, Sequence
from typing import Any, Concatenate, NoReturn, ParamSpec, Self, TypeVar

from .arguments import OMITTED, Durability, Duration, Key, Omitted, Value
from .calls import Calls, checked
from .locks import DEFAULT_TTL_SECONDS, Lock
from .map_sources import map_source
from .options import Options
from .scans import Item, Pages
from .sessions import BlockingSession, finish
from .shard_map import ShardMap
from .watches import Watch

Arguments = ParamSpec("Arguments")
Result = TypeVar("Result")


def _blocking(
    call: Callable[Concatenate[Calls, Arguments], Coroutine[Any, Any, Result]],
) -> Callable[Concatenate[Client, Arguments], Result]:
    """The method of `Client` with the arguments and the documentation of this call."""

    @functools.wraps(call)
    def method(self: Client, /, *arguments: Arguments.args, **named: Arguments.kwargs) -> Result:
        return finish(call(self._calls, *arguments, **named))

    return method


class Client:
    """Calls a cluster. Any number of threads may share one; close it, or use it in `with`.

    Text is taken as UTF-8. A time is a number of seconds, or a `timedelta`. A `timeout` includes all retries. A
    `durability` is "memory", "logged" or "durable". A call raises TypeError if an argument has a wrong type, else
    ShardKVError. In a forked child the client goes on with connections of the child's own.
    """

    def __init__(
        self,
        cluster: str | os.PathLike[str] | None = None,
        *,
        nodes: Sequence[str] = (),
        options: Options | None = None,
    ) -> None:
        """`cluster` is a URL as "shardkv://a:9000,b:9000", or the path of a shard map's file. `nodes`, a list of
        "HOST:PORT", may take its place. Without both, the URL is SHARDKV_URL, or else shardkv://127.0.0.1:9000.

        Raises ShardKVError if it gets no shard map.
        """
        self.options = checked(options)
        self._session = BlockingSession(map_source(cluster, nodes), self.options)
        self._calls = Calls(self._session)
        self._session.open()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def __getstate__(self) -> NoReturn:
        raise TypeError("a client cannot be copied or pickled: make one in each process")

    def close(self) -> None:
        """Closes the connections. The calls of other threads fail within 0.2 s."""
        self._session.close()

    @property
    def shard_map(self) -> ShardMap:
        """The map in force. The client looks for a newer one while it is used."""
        with self._session.link() as link:
            return link.cluster.routing.map

    get = _blocking(Calls.get)
    get_entry = _blocking(Calls.get_entry)
    exists = _blocking(Calls.exists)
    set = _blocking(Calls.set)
    set_if_absent = _blocking(Calls.set_if_absent)
    compare_and_set = _blocking(Calls.compare_and_set)
    get_and_set = _blocking(Calls.get_and_set)
    delete = _blocking(Calls.delete)
    get_and_delete = _blocking(Calls.get_and_delete)
    touch = _blocking(Calls.touch)
    get_and_touch = _blocking(Calls.get_and_touch)
    increment = _blocking(Calls.increment)
    transact = _blocking(Calls.transact)
    get_many = _blocking(Calls.get_many)
    set_many = _blocking(Calls.set_many)
    delete_many = _blocking(Calls.delete_many)

    def scan(self, prefix: Key = b"", *, values: bool = True, timeout: Duration | None = None) -> Iterator[Item]:
        """The keys of the whole cluster that begin with a prefix, in no order. `timeout` is for each page.

        A key that has a value all the time comes at least once, also through moves and failovers. It may come twice.
        """
        pages = Pages(self._session, prefix, values, timeout)
        while pages.has_more:
            yield from finish(pages.next())

    def watch(
        self,
        key: Key,
        *,
        prefix: bool = False,
        existing: bool = False,
        after: int | Omitted = OMITTED,
        timeout: Duration | None = None,
    ) -> Watch:
        """The changes of a key from now on; with `prefix`, those of all keys that begin with it.

        With `existing`, the values that are there come first. With `after`, the changes since that version do; then
        all keys must be of one shard. A key's changes come in order and arrive at its newest state, but may skip
        states between. `timeout` is for this call, which returns when the watch has begun.
        """
        return finish(Watch(self._session, key, prefix, existing, after, timeout).begin())

    def lock(
        self,
        key: Key,
        *,
        ttl: Duration = DEFAULT_TTL_SECONDS,
        wait: Duration | None = None,
        name: Value | None = None,
        on_lost: Callable[[], object] | None = None,
        durability: Durability | None = None,
    ) -> Lock:
        """A lock, for `with client.lock("report") as lock`. Waiters get it in the order in which they came.

        `with` raises LockTimeoutError after the time `wait`; None = it waits for ever, 0 = it only tries. The lock of a
        holder that dies is free after `ttl`, and a holder that cannot renew it for that long loses it. `name` begins
        the key's value; by default it is the host and the process.
        """
        return Lock(self._session, key, ttl, wait, name, on_lost, durability)
