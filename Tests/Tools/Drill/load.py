"""The load that runs during the faults: clients with sessions, counters, locks and transfers, in worker processes.

The sanitizers and the chart's test use it too, through checked_load.py.
"""

from __future__ import annotations

import asyncio
import contextlib
import itertools
import logging
import multiprocessing
import os
import random
import signal
import sys
from collections.abc import Awaitable, Callable, Iterator, Sequence
from multiprocessing.connection import Connection
from pathlib import Path
from time import monotonic
from typing import Any, NamedTuple

import readers
import values
from access import LONG_TTL_SECONDS, Access, Ports
from harness import Cluster, HarnessError
from ledger import IN_DOUBT, Audit, Event, Failure, Increment, Ledger, Read, Tenure, Violation, Write, check_audit
from redis_user import DATABASE, RedisUser

import shardkv
from shardkv import AsyncClient, Client, Do, LockLostError, LockTimeoutError, ShardKVError
from shardkv.operations import Operation

COUNTERS, LOCKS, BANKS, ACCOUNTS = 16, 8, 16, 10
LOCK_TTL_SECONDS = 30
READ_KEYS = 5000
OWN_LIBRARY = Path(shardkv.__file__).parents[1]
"""The folder from which this process has imported the Python client."""
BANK_NAMES = [b"{bank-%d}" % bank for bank in range(BANKS)] + [DATABASE]
"""Hash tags: a bank's keys are in one shard, so that a transaction can span them."""


def read_accounts(bank: bytes) -> list[Operation[bytes | None]]:
    return [Do.get(b"%s:account:%d" % (bank, account)) for account in range(ACCOUNTS)]


def audit_of(bank: bytes, balances: list[bytes | None]) -> Audit:
    return Audit(bank, [int(balance or 0) for balance in balances])


def check_contents(ledger: Ledger, access: Access, as_of: float | None = None) -> Iterator[Violation]:
    """The cluster must have all that was acknowledged before `as_of`, or until now. The load must be paused."""
    keys = ledger.keys()
    with Client(access.url, options=access.batch_options()) as client:
        for first in range(0, len(keys), READ_KEYS):
            part = keys[first : first + READ_KEYS]
            found = client.get_many(part)
            yield from ledger.check_values(found, part, read_at=monotonic(), as_of=as_of or monotonic())
        for bank in BANK_NAMES:
            yield from check_audit(audit_of(bank, client.transact([], then=read_accounts(bank)).results))


Extras = Callable[[Access, list[Ports], list[Event], asyncio.Event], Awaitable[None]]
"""More calls for each worker, such as `extras.run`."""


class _Share(NamedTuple):
    """One worker's part of the load."""

    numbers: range
    """Those of its clients. A number decides what a client does, and which sessions are its own."""
    library: Path
    has_older_client: bool
    has_readers: bool
    extras: Extras | None
    session_ttl: int


class Load(contextlib.ExitStack):
    """Controls the worker processes. The load is paused at first."""

    def __init__(
        self,
        access: Access,
        numbers: range,
        calls_per_second: float,
        libraries: Sequence[Path],
        has_readers: bool = False,
        extras: Extras | None = None,
        session_ttl: int = LONG_TTL_SECONDS,
    ) -> None:
        """Starts a client for each number, and a worker for each library: a folder with the package `shardkv`."""
        super().__init__()
        self.calls_per_second = calls_per_second
        """Of all clients together, at most. A change takes effect when the load resumes."""
        self._client_count = len(numbers)
        context = multiprocessing.get_context("spawn")
        self._workers: dict[int, Connection] = {}
        for first, library in enumerate(libraries):
            own, theirs = context.Pipe()
            share = _Share(
                numbers=numbers[first :: len(libraries)],
                library=library,
                has_older_client=library != OWN_LIBRARY,
                has_readers=has_readers,
                extras=extras,
                session_ttl=session_ttl,
            )
            worker = context.Process(target=_work, args=(theirs, access, share), daemon=True)
            # A spawned process inherits the search path, and imports everything anew.
            sys.path.insert(0, str(library))
            worker.start()
            del sys.path[0]
            theirs.close()
            self.callback(worker.kill)
            assert worker.pid
            self._workers[worker.pid] = own
        self._receive()

    def resume(self, cluster: Cluster) -> None:
        self.resume_at([Ports.of(node) for node in cluster.nodes.values()])

    def resume_at(self, nodes: list[Ports]) -> None:
        self._send((nodes, self._client_count / self.calls_per_second))

    def continue_at(self, nodes: list[Ports]) -> list[Event]:
        """Leads the new connections of the running load to these nodes. Returns the events so far."""
        self._send(nodes)
        return self._receive()

    def pause(self) -> list[Event]:
        """Waits until no call is under way. Returns the remaining events."""
        self._send()
        return self._receive()

    @contextlib.contextmanager
    def frozen(self) -> Iterator[None]:
        """Suspends the workers at once, for a measurement. Their calls stay under way, and their locks held."""
        for worker in self._workers:
            os.kill(worker, signal.SIGSTOP)
        try:
            yield
        finally:
            for worker in self._workers:
                os.kill(worker, signal.SIGCONT)

    def _send(self, message: object = None) -> None:
        for connection in self._workers.values():
            connection.send(message)

    def _receive(self) -> list[Event]:
        try:
            return [event for connection in self._workers.values() for event in connection.recv()]
        except EOFError:
            raise HarnessError("a process of the load has failed; its error is above") from None


def _work(connection: Connection, access: Access, share: _Share) -> None:
    """A worker. Nodes and a mean pause make it resume, nodes alone make it continue, and None makes it pause."""

    def signed(event: Event) -> Event:
        is_native_failure = isinstance(event, Failure) and event.node is None
        return event._replace(has_older_client=share.has_older_client) if is_native_failure else event

    events: list[Event] = []

    def report() -> None:
        connection.send([signed(event) for event in events])
        events.clear()

    async def main() -> None:
        async with contextlib.AsyncExitStack() as stack:
            users, redis_users = [], []
            for number in share.numbers:
                if number % 10 >= 8:
                    redis_users.append(RedisUser(number, access, ACCOUNTS, share.session_ttl, events))
                    continue
                options = access.options(timeout=access.timeout, replicate=number % 3 == 0)
                client = await stack.enter_async_context(AsyncClient(access.url, options=options))
                # Clients reach the nodes one after the other. All their handshakes at once would stall this process
                # for longer than the connect timeout, and so be repeated again and again.
                await client.get_many([b"counter:%d" % each for each in range(COUNTERS)], timeout=60)
                users.append(User(number, client, share.session_ttl, events))
            while True:
                report()
                nodes, mean_pause = await asyncio.to_thread(connection.recv)
                is_paused = asyncio.Event()
                async with asyncio.TaskGroup() as tasks:
                    for user in users:
                        tasks.create_task(user.run(is_paused, mean_pause))
                    for redis_user in redis_users:
                        tasks.create_task(redis_user.run(is_paused, mean_pause, nodes))
                    if share.has_readers:
                        tasks.create_task(readers.run(client, access, nodes, events, is_paused, mean_pause))
                    if share.extras:
                        tasks.create_task(share.extras(access, nodes, events, is_paused))
                    while others := await asyncio.to_thread(connection.recv):
                        nodes[:] = others
                        report()
                    is_paused.set()

    if share.library != OWN_LIBRARY:
        raise HarnessError(f"the Python client was imported from {OWN_LIBRARY}, and not from {share.library}")
    # The clients warn about each outage, and outages are what the drill is made of.
    logging.getLogger("shardkv").setLevel(logging.ERROR)
    asyncio.run(main())


class User:
    """One client, with its own connections. It makes one write at a time, and records each outcome."""

    def __init__(self, number: int, client: AsyncClient, session_ttl: int, events: list[Event]) -> None:
        self._number, self._client, self._events = number, client, events
        self._session_ttl = session_ttl
        self._random = random.Random(number)
        self._value_numbers = itertools.count((number + 1) * 10**12)
        self._sessions: list[bytes] = []

    async def run(self, is_paused: asyncio.Event, mean_pause: float) -> None:
        weights = {
            self._log_in: 3,
            self._log_in_and_read: 2,
            self._update: 3,
            self._log_out: 2,
            self._count: 4,
            self._transfer: 4,
            self._audit: 1,
        }
        while True:
            await asyncio.sleep(self._random.uniform(0, 2 * mean_pause))
            if is_paused.is_set():
                return
            with self._noting_failure():
                if self._number % 10 < 2:
                    await self._work_under_lock(is_paused)
                else:
                    await self._random.choices(list(weights), list(weights.values()))[0]()

    @contextlib.contextmanager
    def _noting_failure(self) -> Iterator[None]:
        """A failed call that is not in doubt has had no effect. To find a lock taken is no failure."""
        began_at = monotonic()
        try:
            yield
        except LockTimeoutError:
            pass
        except ShardKVError as error:
            self._note_failure(error, began_at)

    def _note_failure(self, error: ShardKVError, began_at: float) -> None:
        self._events.append(Failure(repr(error), began_at, monotonic()))

    async def _outcome(self, write: Awaitable[Any]) -> tuple[Any, float]:
        """The result of a write and the time of its acknowledgement, or else None and IN_DOUBT."""
        began_at = monotonic()
        try:
            return await write, monotonic()
        except ShardKVError as error:
            if not error.is_indeterminate:
                raise
            self._note_failure(error, began_at)
            return None, IN_DOUBT

    async def _log_in(self) -> None:
        """Most sessions are never written again, so that no later write hides a loss."""
        await self._write_session(b"session:%d" % next(self._value_numbers), next(self._value_numbers))

    async def _log_in_and_read(self) -> None:
        """Reads a session while it is being written. A value that was returned must stay, whatever the Set's fate."""
        number = next(self._value_numbers)
        key = b"session:%d" % number
        write = asyncio.create_task(self._write_session(key, number))
        try:
            for pause in (0.001, 0.01, 0.1):
                await asyncio.sleep(pause)
                if await self._client.get(key) == values.value(number):
                    self._events.append(Read(key, number, monotonic()))
                    break
        finally:
            await write

    async def _update(self) -> None:
        if self._sessions:
            await self._write_session(self._sessions.pop(), next(self._value_numbers))

    async def _log_out(self) -> None:
        if self._sessions:
            await self._write_session(self._sessions.pop(self._random.randrange(len(self._sessions))), None)

    async def _write_session(self, key: bytes, number: int | None) -> None:
        """A key is not used again after a write in doubt, which might still take effect after the next one."""
        ttl, began_at = self._random.choice([10, *[self._session_ttl] * 9]), monotonic()
        call = self._client.delete(key) if number is None else self._client.set(key, values.value(number), ttl=ttl)
        _, acknowledged_at = await self._outcome(call)
        self._events.append(Write(key, number, ttl, began_at, acknowledged_at))
        if number is not None and acknowledged_at != IN_DOUBT:
            self._sessions.append(key)

    async def _count(self) -> None:
        key = b"counter:%d" % self._random.randrange(COUNTERS)
        self._events.append(Increment(key, *await self._outcome(self._client.increment(key, ttl=LONG_TTL_SECONDS))))

    async def _transfer(self) -> None:
        """The transaction also counts itself, because the balances would not show the loss of a whole transfer."""
        bank, amount = self._random.choice(BANK_NAMES), self._random.randrange(1, 1000)
        source, target = (b"%s:account:%d" % (bank, each) for each in self._random.sample(range(ACCOUNTS), 2))
        amounts = {source: -amount, bank + b":transfers": 1, target: amount}
        steps = [Do.increment(key, by, ttl=LONG_TTL_SECONDS) for key, by in amounts.items()]
        outcome, acknowledged_at = await self._outcome(self._client.transact([], then=steps))
        self._events.append(Increment(bank + b":transfers", outcome.results[1] if outcome else None, acknowledged_at))

    async def _audit(self) -> None:
        bank = self._random.choice(BANK_NAMES)
        self._events.append(audit_of(bank, (await self._client.transact([], then=read_accounts(bank))).results))

    async def _work_under_lock(self, is_paused: asyncio.Event) -> None:
        """Holds a lock until a few sessions are written. So it keeps the lock through an outage, and beyond it."""
        lock = self._client.lock(b"lock:%d" % self._random.randrange(LOCKS), ttl=LOCK_TTL_SECONDS, wait=1)
        asked_at = monotonic()
        began_at, was_taken_away = None, False
        try:
            async with lock:
                began_at = held_at = monotonic()
                goal = len(self._sessions) + 3
                while len(self._sessions) < goal and not is_paused.is_set():
                    with self._noting_failure():
                        await self._log_in()
                    await asyncio.sleep(0.1)
                    now = monotonic()
                    held_at = now if lock.is_held else held_at
        except LockLostError as error:
            self._note_failure(error, asked_at)
            # The client enters the block with two thirds of the time to live left, or more.
            was_taken_away = began_at is not None and monotonic() < began_at + LOCK_TTL_SECONDS / 2
        if began_at is not None:
            self._events.append(Tenure(lock.key, lock.token, began_at, held_at, was_taken_away))
