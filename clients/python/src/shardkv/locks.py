"""A lock: a key whose value names its owner, and which the owner renews until it releases it."""

from __future__ import annotations

import asyncio
import contextlib
import logging
import math
import os
import secrets
import socket
import threading
import time
from abc import ABC, abstractmethod
from collections.abc import Callable
from time import monotonic
from typing import Self

from . import arguments, kv_pb2
from .arguments import Durability, Duration, Key, Value
from .call_ids import CallSeries, new_client_number
from .errors import ClientClosedError, InvalidArgumentError, LockLostError, LockTimeoutError, ShardKVError
from .retries import retry_wait
from .sessions import Session, finish
from .writes import RunningWrite, WriteRequest

logger = logging.getLogger("shardkv")
DEFAULT_TTL_SECONDS = 15.0
LEAST_TTL_MS = 100
FIRST_HOLD_SECONDS, LONGEST_HOLD_SECONDS = 1.0, 10.0
"""Of one request. The first is short, because only its answer tells the caller's place in the queue."""
TRUSTED_SHARE = 0.99
"""Of the time to live: the server's clock may run faster."""
RENEW_AFTER_SHARE = 1 / 3


def uptime() -> float:
    """Unlike `monotonic` on Linux, it goes on while the machine is suspended."""
    return time.clock_gettime(time.CLOCK_BOOTTIME) if hasattr(time, "CLOCK_BOOTTIME") else monotonic()


class _Tenure:
    """One owner's wait for the lock, and its time with it.

    Its calls have a series of their own. So a long wait keeps no other call open, and the release closes all of them:
    the shard refuses a Lock that arrives after it.
    """

    def __init__(self, session: Session, key: bytes, name: bytes, ttl_ms: int, level: kv_pb2.Durability) -> None:
        self.owner = name + b"/" + secrets.token_hex(8).encode()
        self.token = 0
        self.renewed_at = -math.inf
        """When the request that granted or last renewed the lock was sent. The server counts from a later time."""
        self._renewed_uptime = -math.inf
        """The same moment by `uptime`."""
        self.is_granted = self.is_lost = self.is_over = False
        self._session, self._key, self._ttl_ms, self._level = session, key, ttl_ms, level
        self._process = os.getpid()
        with session.link() as link:
            self._shard = link.cluster.routing.map.shard_of(key)
            self._spares = link.cluster.spare_series.setdefault(self._shard, [])
        try:
            self._series = self._spares.pop()
        except IndexError:
            self._series = CallSeries(new_client_number())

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
        """Raises ShardKVError. Whatever ends it early, it leaves no lock behind if the cluster can be reached."""
        try:
            await self._wait_for_turn(wait)
            self.is_granted = True
        except BaseException:
            await self.release()
            raise

    async def _wait_for_turn(self, wait: float) -> None:
        end, ticket, failures = monotonic() + wait, 0, 0
        while True:
            sent_at, sent_uptime = monotonic(), uptime()
            hold = max(0.0, min(end - sent_at, LONGEST_HOLD_SECONDS if ticket else FIRST_HOLD_SECONDS))
            request = kv_pb2.LockRequest(
                key=self._key, owner=self.owner, ttl_ms=self._ttl_ms, wait_ms=math.ceil(hold * 1000), ticket=ticket
            )
            try:
                response = await self._write(request, self._session.options.timeout, hold, self._series)
                if not response.condition_failed:
                    self.token, self.renewed_at, self._renewed_uptime = response.version, sent_at, sent_uptime
                    if monotonic() < self.renew_at or await self._renew(self._ttl_ms / 1000, self._series):
                        return
            except ShardKVError as error:
                # The next request finds out what became of this one: the owner of a lock gets it again.
                if not error.may_pass or monotonic() >= end:
                    raise
                if not failures:
                    logger.warning("the wait for the lock %r goes on: %s", self._key, error)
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
        request = kv_pb2.DeleteRequest(key=self._key, condition=kv_pb2.Condition(value=self.owner))
        try:
            response = await self._write(request, self._session.options.timeout, 0.0, self._series)
        except ShardKVError:
            return True
        self._spares.append(self._series)
        return not response.condition_failed

    async def _renew(self, timeout: float, series: CallSeries | None = None) -> bool:
        """Returns whether this owner still has the lock."""
        sent_at, sent_uptime = monotonic(), uptime()
        request = kv_pb2.TouchRequest(key=self._key, ttl_ms=self._ttl_ms, condition=kv_pb2.Condition(value=self.owner))
        if (await self._write(request, timeout, 0.0, series)).condition_failed:
            return False
        self.renewed_at, self._renewed_uptime = sent_at, sent_uptime
        return monotonic() < self.end

    async def _write(
        self, request: WriteRequest, timeout: float, hold: float, series: CallSeries | None
    ) -> kv_pb2.WriteResponse:
        """Without a series it takes the link's: a renewal may run beside the release, in another thread."""
        request.durability = self._level
        with self._session.link() as link:
            route, deadline = link.cluster.route_of(self._key, timeout), monotonic() + hold + timeout
            link.cluster.budget.deposit()
            return await RunningWrite(link, route, request, series or link.series[self._shard], deadline, hold).run()

    async def _sleep(self, seconds: float) -> None:
        with self._session.link() as link:
            await link.sleep(seconds)


class _Lock(ABC):
    def __init__(
        self,
        session: Session,
        key: Key,
        ttl: Duration,
        wait: Duration | None,
        name: Value | None,
        on_lost: Callable[[], object] | None,
        durability: Durability | None,
    ) -> None:
        self.key = arguments.key(key)
        self._session = session
        self._ttl_ms = arguments.ttl_ms(arguments.seconds("ttl", ttl))
        if self._ttl_ms < LEAST_TTL_MS:
            raise InvalidArgumentError(f"a lock's TTL is too short to renew: {self._ttl_ms} ms (least {LEAST_TTL_MS})")
        self._wait = math.inf if wait is None else arguments.seconds("wait", wait)
        self._name = None if name is None else arguments.data("name", name)
        if on_lost is not None and not callable(on_lost):
            raise TypeError(f"on_lost must be a function, not {type(on_lost).__name__}")
        self._on_lost = on_lost
        self._level = session.options.level_of(durability)
        self._tenure: _Tenure | None = None

    @property
    def token(self) -> int:
        """The fencing token: each later holder has a greater one. Send it with all that the lock protects."""
        return self._begun().token

    @property
    def owner(self) -> bytes:
        """The key's value while the lock is held: the name, a slash, and random digits."""
        return self._begun().owner

    @property
    def is_held(self) -> bool:
        """False from the moment at which the lock may have expired, also if this process was paused."""
        return self._tenure is not None and self._tenure.is_granted and self._tenure.is_held

    def check(self) -> None:
        """Raises LockLostError unless the lock is held."""
        if not self.is_held:
            raise LockLostError(self.key)

    @abstractmethod
    def _tell_holder(self) -> None: ...

    def _begin(self) -> _Tenure:
        if self._tenure and not self._tenure.is_over:
            raise RuntimeError("this lock object is in use: call `lock` again for each thread or task that wants it")
        name = f"{socket.gethostname()}:{os.getpid()}".encode() if self._name is None else self._name
        self._tenure = _Tenure(self._session, self.key, name, self._ttl_ms, self._level)
        return self._tenure

    def _begun(self) -> _Tenure:
        if self._tenure is None:
            raise RuntimeError("the lock was not taken: use it in `with`")
        return self._tenure

    def _report(self, tenure: _Tenure) -> None:
        """When the renewals have ended."""
        if tenure.is_lost and not tenure.is_over:
            self._tell_holder()
            if self._on_lost:
                self._on_lost()


class Lock(_Lock):
    """`with` waits for the lock, renews it in a thread, and releases it.

    If the lock is lost, that thread sets `lost` and calls `on_lost`, and the end of the block raises LockLostError.
    """

    lost: threading.Event
    """Set when the lock is lost. `lost.wait(seconds)` is a sleep that ends then."""

    def __enter__(self) -> Self:
        tenure = self._begin()
        self.lost, self._released = threading.Event(), threading.Event()
        finish(tenure.acquire(self._wait))
        try:
            threading.Thread(target=self._keep, args=(tenure, self._released), name="shardkv-lock", daemon=True).start()
        except BaseException:
            finish(tenure.release())
            raise
        return self

    def __exit__(self, kind: type[BaseException] | None, *_: object) -> None:
        tenure = self._begun()
        was_held = tenure.is_held
        self._released.set()
        was_held &= finish(tenure.release())
        if not was_held and kind is None:
            raise LockLostError(self.key)

    def _keep(self, tenure: _Tenure, released: threading.Event) -> None:
        while tenure.is_held and not released.wait(tenure.renew_at - monotonic()):
            finish(tenure.keep())
        self._report(tenure)

    def _tell_holder(self) -> None:
        self.lost.set()


class AsyncLock(_Lock):
    """`async with` waits for the lock, renews it in a task, and releases it.

    If the lock is lost, it calls `on_lost`, and cancels the block as `asyncio.timeout` does. That raises LockLostError.
    """

    async def __aenter__(self) -> Self:
        tenure = self._begin()
        await tenure.acquire(self._wait)
        holder = asyncio.current_task()
        assert holder
        self._holder, self._cancellations, self._has_cancelled = holder, holder.cancelling(), False
        self._keeper = asyncio.create_task(self._keep(tenure))
        return self

    async def __aexit__(self, kind: type[BaseException] | None, error: BaseException | None, _: object) -> None:
        tenure = self._begun()
        was_held = tenure.is_held
        self._keeper.cancel()
        is_own_cancellation = self._has_cancelled and self._holder.uncancel() <= self._cancellations
        was_held &= await tenure.release()
        if not was_held and (kind is None or (kind is asyncio.CancelledError and is_own_cancellation)):
            raise LockLostError(self.key) from error

    async def _keep(self, tenure: _Tenure) -> None:
        while tenure.is_held:
            await asyncio.sleep(tenure.renew_at - monotonic())
            await tenure.keep()
        self._report(tenure)

    def _tell_holder(self) -> None:
        self._has_cancelled = True
        self._holder.cancel()
