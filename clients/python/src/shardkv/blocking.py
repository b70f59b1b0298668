"""The blocking client."""

from __future__ import annotations

import functools
import os
from collections.abc import Callable, Coroutine, Iterator, Sequence
from typing import Any, Concatenate, NoReturn, ParamSpec, Self, TypeVar

from .arguments import OMITTED, Duration, Key, Omitted, Value
from .calls import Calls, checked
from .cluster import Cluster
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
    call raises TypeError if an argument has a wrong type, else ShardKVError. In a forked child the client continues
    with connections of the child's own.
    """

    def __init__(
        self,
        cluster: str | os.PathLike[str] | None = None,
        *,
        nodes: Sequence[str] = (),
        database: int | None = None,
        options: Options | None = None,
    ) -> None:
        """`cluster` is a URL as "shardkv://a:9000,b:9000", or the path of a shard map's file. `nodes`, a list of
        "HOST:PORT", may take its place. Without both, the client takes SHARDKV_URL, SHARDKV_SHARDMAP, or else
        shardkv://127.0.0.1:9000. If the nodes' own addresses are unreachable, requests are routed through the given
        ones; a URL that ends in "?routed=true" never tries others.

        `database` selects a Redis database, from 0 to 15. Keys then have the names that Redis clients use, also after
        `shardkv redis shard`.

        It connects on first use. Raises InvalidArgumentError for a bad URL, token or TLS file, and ShardMapError.
        """
        self.options = checked(options)
        self._session = BlockingSession(map_source(cluster, nodes), Cluster(self.options))
        self._calls = Calls(self._session, database)
        self._database = self._calls._database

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
        return self.connect()

    connect = _blocking(Calls.connect)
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
        After the first page, a temporary error is raised only if it lasts for 30 s.
        """
        pages = Pages(self._session, self._database, prefix, values, timeout)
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

        With `existing`, the existing values come first. With `after`, the changes since that version do; then all keys
        must belong to one shard. A key's changes come in order and arrive at its newest state, but may skip
        intermediate states. `timeout` is for this call, which returns when the watch has begun.
        """
        return finish(Watch(self._session, self._database, key, prefix, existing, after, timeout).begin())

    def lock(
        self,
        key: Key,
        *,
        ttl: Duration = DEFAULT_TTL_SECONDS,
        wait: Duration | None = None,
        owner: Value | None = None,
        on_lost: Callable[[], object] | None = None,
    ) -> Lock:
        """A lock, for `with client.lock("report") as lock`, or for `acquire()` now and `release()` later.

        Waiters get it in the order in which they came, or LockTimeoutError after the time `wait`; None waits
        indefinitely, and 0 tries once. The lock of a holder that dies is free after `ttl`, and a holder that cannot
        renew it loses it a tenth of `ttl` earlier. The key's value is `owner` and a slash, if given, and then random
        digits. So equal names still exclude each other.
        """
        return Lock(self._session, self._database, key, ttl, wait, owner, on_lost)
