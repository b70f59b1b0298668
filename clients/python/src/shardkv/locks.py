"""A lock: a key whose value names its owner, and which the owner renews until it releases it."""

from __future__ import annotations

import asyncio
import contextlib
import logging
import math
import os
import secrets
import threading
import time
from collections.abc import Callable
from functools import partial
from time import monotonic
from typing import Literal, Self
from weakref import ref

from . import arguments, kv_pb2
from .arguments import Duration, Key, Value
from .call_ids import CallSeries, new_client_number
from .databases import Database
from .errors import ClientClosedError, LockLostError, LockTimeoutError, ShardKVError
from .late_threads import LateThreads
from .operations import Check, If
from .retries import retry_wait
from .sessions import Session, finish
from .writes import write

_Request = kv_pb2.LockRequest | kv_pb2.TouchRequest | kv_pb2.DeleteRequest
logger = logging.getLogger("shardkv")
DEFAULT_TTL_SECONDS = 10.0
FIRST_HOLD_SECONDS, LONGEST_HOLD_SECONDS = 1.0, 10.0
"""How long a server may hold one Lock request.

The first hold is short, because only its answer tells the caller's place in the queue.
"""
TRUSTED_SHARE = 0.9
"""The share of the time to live on which a holder relies. The remainder gives it time to stop."""
RENEW_AFTER_SHARE = 1 / 4
_keepers = LateThreads("shardkv-lock")
"""Most locks end long before their first renewal, and never get a thread."""


def uptime() -> float:
    """Unlike `monotonic` on Linux, it advances while the machine is suspended."""
    return time.clock_gettime(time.CLOCK_BOOTTIME) if hasattr(time, "CLOCK_BOOTTIME") else monotonic()


class _Tenure:
    """One owner's wait for the lock, and its time with it.

    Its calls have a series of their own. So a long wait keeps no other call open, and the release closes all of them:
    the shard refuses a Lock that arrives after it. The series follows a key that a cutover moves to another shard.
    """

    def __init__(
        self, session: Session, database: Database | None, key: bytes, name: bytes | None, ttl_ms: int
    ) -> None:
        self.owner = (b"" if name is None else name + b"/") + secrets.token_hex(16).encode()
        self.token = 0
        self.renewed_at = -math.inf
        """When the request that granted or last renewed the lock was sent. The server counts from a later time."""
        self._renewed_uptime = -math.inf
        """The same moment by `uptime`."""
        self.is_granted = self.is_lost = self.is_over = False
        self.events: dict[Literal["lost", "released"], threading.Event] = {}
        """Each is made when a thread needs it, which is rare for a short lock."""
        self._session, self._key, self._ttl_ms = session, key, ttl_ms
        self._database = database
        self._process = os.getpid()
        self._series: CallSeries | None = None
        """The lock's call ids, or None if no request can have been executed, so there is nothing to release."""
        self._spares: list[CallSeries] = []

    @property
    def is_held(self) -> bool:
        """Once it is false it stays so, even if a late answer says that a renewal succeeded."""
        uptime_end = self._renewed_uptime + TRUSTED_SHARE * self._ttl_ms / 1000
        if monotonic() >= self.end or uptime() >= uptime_end or self._process != os.getpid():
            self.is_lost = True
        return not self.is_lost and not self.is_over

    @property
    def end(self) -> float:
        return self.renewed_at + TRUSTED_SHARE * self._ttl_ms / 1000

    @property
    def renew_at(self) -> float:
        return self.renewed_at + RENEW_AFTER_SHARE * self._ttl_ms / 1000

    async def acquire(self, wait: float) -> None:
        """Raises ShardKVError. `release` must follow, whatever ends it."""
        end, timeout = monotonic() + wait, self._session.options.timeout
        record = (await self._database.keyspace(timeout)).record(self._key) if self._database else self._key
        with await self._session.borrow(timeout) as link:
            self._spares = link.cluster.spare_series.setdefault(link.cluster.routing.map.shard_of(record), [])
        try:
            self._series = self._spares.pop()
        except IndexError:
            self._series = CallSeries(new_client_number(), latest_offset=link.cluster.clock_offset)
        ticket, failures, has_arrived = 0, 0, False
        while True:
            sent_at, sent_uptime = monotonic(), uptime()
            hold = max(0.0, min(end - sent_at, LONGEST_HOLD_SECONDS if ticket else FIRST_HOLD_SECONDS))
            request = kv_pb2.LockRequest(
                key=self._key, owner=self.owner, ttl_ms=self._ttl_ms, wait_ms=math.ceil(hold * 1000), ticket=ticket
            )
            try:
                response = await self._write(request, timeout, hold, self._series)
                has_arrived = True
                if not response.condition_failed:
                    self.token, self.renewed_at, self._renewed_uptime = response.version, sent_at, sent_uptime
                    if monotonic() < self.renew_at or await self._renew(timeout, self._series):
                        break
            except ShardKVError as error:
                has_arrived |= error.is_indeterminate
                if not has_arrived:  # a cluster that has never answered may be the wrong one
                    self._series = None
                    raise
                # The next request finds out what became of this one: the owner of a lock gets it again.
                if not error.may_pass or monotonic() >= end:
                    raise
                if not failures:
                    logger.warning("the wait for the lock %r continues: %s", self._key, error)
                await self._sleep(retry_wait(None, failures))
                failures += 1
                continue
            ticket = response.ticket or ticket
            if monotonic() >= end:
                raise (
                    LockTimeoutError(self._key, response.value, wait)
                    if response.condition_failed
                    else LockLostError(self._key)
                )
        if not self.is_held:
            raise LockLostError(self._key, f"a call took longer than its TTL of {self._ttl_ms} ms; raise the TTL")
        self.is_granted = True

    async def keep(self) -> None:
        """Renews the lock, and tries until its time is over. Afterwards `is_held` tells the outcome."""
        failures = 0
        while self.is_held:
            try:
                if not await self._renew(self.end - monotonic()):
                    self.is_lost = True
                return
            except ClientClosedError:
                self.is_lost = True
            except ShardKVError:
                with contextlib.suppress(ClientClosedError):
                    await self._sleep(min(retry_wait(None, failures), self.end - monotonic()))
            failures += 1

    async def release(self) -> bool:
        """Returns false if the lock turns out not to be this owner's. If no node answers, it expires by itself."""
        self.is_over = True
        if self._process != os.getpid():
            return False  # a forked child leaves it to its parent
        if self._series is None:
            return False
        request = kv_pb2.DeleteRequest(key=self._key, condition=kv_pb2.Condition(value=self.owner))
        try:
            response = await self._write(request, self._session.options.timeout, 0.0, self._series)
        except ShardKVError:
            return True
        series, self._series = self._series, None
        self._spares.append(series)
        return not response.condition_failed

    async def _renew(self, timeout: float, series: CallSeries | None = None) -> bool:
        """Returns whether this owner still has the lock."""
        sent_at, sent_uptime = monotonic(), uptime()
        request = kv_pb2.TouchRequest(key=self._key, ttl_ms=self._ttl_ms, condition=kv_pb2.Condition(value=self.owner))
        if (await self._write(request, timeout, 0.0, series)).condition_failed:
            return False
        self.renewed_at, self._renewed_uptime = sent_at, sent_uptime
        return True

    async def _write(
        self, request: _Request, timeout: float, hold: float, series: CallSeries | None
    ) -> kv_pb2.WriteResponse:
        if not self._database:
            return await self._send(request, timeout, hold, series)

        async def send(stored: _Request, seconds_left: float) -> kv_pb2.WriteResponse:
            hold_left = max(0.0, seconds_left - timeout)
            if isinstance(stored, kv_pb2.LockRequest):
                stored.wait_ms = math.ceil(hold_left * 1000)
            return await self._send(stored, seconds_left - hold_left, hold_left, series)

        return await self._database.call(request, hold + timeout, send)

    async def _send(
        self, request: _Request, timeout: float, hold: float, series: CallSeries | None
    ) -> kv_pb2.WriteResponse:
        """Without a series it takes the link's: a renewal may run beside the release, in another thread."""
        with await self._session.borrow(self._session.options.timeout) as link:
            route, deadline = link.cluster.route_of(request.key, timeout), monotonic() + hold + timeout
            return await write(link, route, request, series or link.series[route.shard], deadline, hold)

    async def _sleep(self, seconds: float) -> None:
        with await self._session.borrow(self._session.options.timeout) as link:
            await link.sleep(seconds)


class _Lock:
    def __init__(
        self,
        session: Session,
        database: Database | None,
        key: Key,
        ttl: Duration,
        wait: Duration | None,
        owner: Value | None,
        on_lost: Callable[[], object] | None,
    ) -> None:
        self.key = arguments.key(key)
        self._session = session
        self._database = database
        self._ttl_ms = arguments.ttl_ms(arguments.seconds("ttl", ttl))
        self._wait = math.inf if wait is None else arguments.seconds("wait", wait)
        self._name = None if owner is None else arguments.data("owner", owner)
        if on_lost is not None and not callable(on_lost):
            raise TypeError(f"on_lost must be a function, not {type(on_lost).__name__}")
        self._on_lost = on_lost
        self._tenure: _Tenure | None = None

    @property
    def token(self) -> int:
        """The fencing token: each later holder has a greater one. It exceeds 2^53: in JSON, send it as a string.

        For writes to the lock's own shard use `still_held`. A condition on the token would fail after a renewal.
        """
        return self._begun().token

    @property
    def still_held(self) -> Check:
        """The check "I still hold this lock", for a transaction whose keys have the lock's `{tag}`.

        The shard tests it in the same step as the writes, so it also stops a holder that was paused. It holds through
        all renewals, and fails once the lock has expired or been released, even if this handle has taken it again.
        """
        return If.value(self.key, self.owner)

    @property
    def owner(self) -> bytes:
        """The key's value while the lock is held: the owner's name and a slash, if given, and random digits."""
        return self._begun().owner

    @property
    def is_held(self) -> bool:
        """False from the moment at which the lock may have expired, also if this process was paused."""
        return self._tenure is not None and self._tenure.is_granted and self._tenure.is_held

    def check(self) -> None:
        """Raises LockLostError unless the lock is held."""
        if not self.is_held:
            raise LockLostError(self.key)

    def _begin(self) -> _Tenure:
        if self._tenure and not self._tenure.is_over:
            raise RuntimeError("this lock object is in use: call `lock` again for each thread or task that wants it")
        self._tenure = _Tenure(self._session, self._database, self.key, self._name, self._ttl_ms)
        return self._tenure

    def _begun(self) -> _Tenure:
        if self._tenure is None:
            raise RuntimeError("the lock was not taken: use it in `with`, or call `acquire`")
        return self._tenure

    def _end(self) -> tuple[_Tenure, bool] | None:
        """Ends the tenure. Returns it, and whether the lock was held until now, or None if it was released before."""
        tenure = self._begun()
        if tenure.is_over:
            return None
        if not tenure.is_granted:
            raise RuntimeError("the lock is still being acquired: cancel that call instead")
        was_held, tenure.is_over = tenure.is_held, True
        return tenure, was_held


class Lock(_Lock):
    """`with` calls `acquire` and `release`. A thread renews the lock between them, while the handle exists.

    If the lock is lost, that thread sets `lost` and calls `on_lost`, and the release raises LockLostError.
    """

    @property
    def lost(self) -> threading.Event:
        """Set when the lock is lost. `lost.wait(seconds)` is a sleep that ends then."""
        return self._begun().events.setdefault("lost", threading.Event())

    def acquire(self) -> Self:
        """Waits for the lock, and returns this handle. Raises LockTimeoutError, or the errors of a write."""
        tenure = self._begin()
        self._keeper = partial(self._keep, ref(self), tenure)
        try:
            finish(tenure.acquire(self._wait))
            _keepers.start(self._keeper, tenure.renew_at)
        except BaseException:
            finish(tenure.release())
            raise
        return self

    def release(self) -> None:
        """Frees the lock, from any thread. Raises LockLostError if it was lost. A second call does nothing."""
        if not (ending := self._end()):
            return
        tenure, was_held = ending
        if released := tenure.events.get("released"):
            released.set()
        _keepers.cancel(self._keeper)
        try:
            was_held &= finish(tenure.release())
        except BaseException:  # an interrupt, or gevent's timeout
            finish(tenure.release())
            raise
        if not was_held:
            raise LockLostError(self.key)

    def __enter__(self) -> Self:
        return self.acquire()

    def __exit__(self, kind: type[BaseException] | None, error: BaseException | None, _: object) -> None:
        try:
            self.release()
        except LockLostError:
            if isinstance(error, Exception | None):
                raise

    @staticmethod
    def _keep(handle: ref[Lock], tenure: _Tenure) -> None:
        released = tenure.events["released"] = threading.Event()
        while tenure.is_held and not released.wait(tenure.renew_at - monotonic()) and handle():
            finish(tenure.keep())
        if not tenure.is_over and (lock := handle()):
            lock.lost.set()
            if lock._on_lost:
                lock._on_lost()


class AsyncLock(_Lock):
    """`async with` calls `acquire` and `release`. A task renews the lock between them, while the handle exists.

    If the lock is lost, that task sets `lost` and calls `on_lost`, and the release raises LockLostError. It also
    cancels the block of an `async with`, as `asyncio.timeout` does.
    """

    lost: asyncio.Event
    """Set when the lock is lost."""

    async def acquire(self) -> Self:
        """Waits for the lock, and returns this handle. Raises LockTimeoutError, or the errors of a write."""
        tenure = self._begin()
        self.lost = asyncio.Event()
        self._holder: asyncio.Task[object] | None = None
        try:
            await tenure.acquire(self._wait)
        except (Exception, asyncio.CancelledError):
            await _release_despite_cancellation(tenure)
            raise
        self._keeper = asyncio.create_task(self._keep(ref(self), tenure))
        return self

    async def release(self) -> None:
        """Frees the lock, even if cancelled. Raises LockLostError if it was lost. A second call does nothing."""
        if not (ending := self._end()):
            return
        tenure, was_held = ending
        self._keeper.cancel()
        if not await _release_despite_cancellation(tenure) or not was_held:
            raise LockLostError(self.key)

    async def __aenter__(self) -> Self:
        await self.acquire()
        self._holder = asyncio.current_task()
        assert self._holder
        self._cancellations = self._holder.cancelling()
        return self

    async def __aexit__(self, kind: type[BaseException] | None, error: BaseException | None, _: object) -> None:
        assert self._holder
        is_own_cancellation = self.lost.is_set() and self._holder.uncancel() <= self._cancellations
        try:
            await self.release()
        except LockLostError as lost:
            if isinstance(error, Exception | None) or (kind is asyncio.CancelledError and is_own_cancellation):
                raise lost from error

    @staticmethod
    async def _keep(handle: ref[AsyncLock], tenure: _Tenure) -> None:
        while tenure.is_held:
            await asyncio.sleep(tenure.renew_at - monotonic())
            if not handle():
                return
            await tenure.keep()
        if lock := handle():
            lock.lost.set()
            if lock._holder:
                lock._holder.cancel()
            if lock._on_lost:
                lock._on_lost()


async def _release_despite_cancellation(tenure: _Tenure) -> bool:
    """Defers a cancellation until the release has ended, since the caller may close the client next."""
    release, cancellation = asyncio.create_task(tenure.release()), None
    while not release.done():
        try:
            await asyncio.wait([release])
        except asyncio.CancelledError as error:
            cancellation = error
    if cancellation:
        raise cancellation
    return release.result()
