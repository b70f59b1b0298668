"""A client that makes calls on a fixed schedule, and times each from when it was due. It needs Python 3.11.

Its argument is JSON: {"client": "native" or "redis", and the arguments of that function}. After SIGTERM it
waits for its open calls, and prints all as JSON. Times are seconds of the system's monotonic clock.
"""

from __future__ import annotations

import asyncio
import itertools
import json
import logging
import signal
import ssl
import sys
import time
from collections import deque
from collections.abc import Awaitable, Callable
from contextlib import suppress

CALLS_PER_SECOND, TIMEOUT_SECONDS, RESTING_KEYS, VALUE = 150, 10, 300, b"v" * 200
KINDS = ("resting Get", "Set", "hot Get")

Call = Callable[[str, bytes], Awaitable[object]]
"""Begins a call of one of the kinds, with a key."""


def native(url: str, authority: str, token: str) -> Call:
    import shardkv

    client = shardkv.AsyncClient(url, options=shardkv.Options(tls=authority, token=token))
    return lambda kind, key: client.set(key, VALUE, ttl=1800) if kind == "Set" else client.get(key)


async def read_reply(reader: asyncio.StreamReader) -> bytes:
    """A Redis reply. The elements of an array are separated by white space."""
    line = await reader.readuntil(b"\r\n")
    if line.startswith(b"*"):
        return b" ".join([await read_reply(reader) for _ in range(int(line[1:]))])
    if line.startswith(b"$") and int(line[1:]) >= 0:
        return await reader.readexactly(int(line[1:]) + 2)
    return line


class Pipeline:
    """A Redis connection that sends at once, and repeats its unanswered commands on the next connection."""

    def __init__(self, context: ssl.SSLContext, greeting: list[bytes]) -> None:
        self._context = context
        self._greeting = greeting
        self._waiting: deque[tuple[bytes, asyncio.Future[bytes]]] = deque()
        self._address = self._task = self._writer = None

    def turn_to(self, host: str, port: int) -> None:
        """Connects, unless it has a connection to that address."""
        if (host, port) == self._address and not self._task.done():
            return
        if self._task:
            self._task.cancel()
        self._address = (host, port)
        self._writer = None
        self._task = asyncio.create_task(self._converse())

    def send(self, command: bytes) -> asyncio.Future[bytes]:
        reply = asyncio.get_running_loop().create_future()
        self._waiting.append((command + b"\r\n", reply))
        if self._writer and not self._task.done():
            self._writer.write(command + b"\r\n")
        return reply

    async def _converse(self) -> None:
        """Ends at the first error reply, whose command is then repeated too."""
        reader, writer = await asyncio.open_connection(*self._address, ssl=self._context)
        try:
            self._writer = writer
            writer.write(b"".join(self._greeting + [command for command, _ in self._waiting]))
            for _ in self._greeting:
                await read_reply(reader)
            while not (answer := await read_reply(reader)).startswith(b"-"):
                _, reply = self._waiting.popleft()
                if not reply.done():
                    reply.set_result(answer)
        finally:
            writer.transport.abort()


def redis(sentinel: tuple[str, int], authority: str, database: int, token: str) -> Call:
    """Each kind of call has its own connection, so that no Get waits behind a Set."""
    context = ssl.create_default_context(cafile=authority)
    greeting = [f"AUTH {token}\r\n".encode()]
    lookups = Pipeline(context, greeting)
    pipelines = {kind: Pipeline(context, [*greeting, b"SELECT %d\r\n" % database]) for kind in KINDS}

    async def follow_master() -> None:
        while True:
            lookups.turn_to(*sentinel)
            with suppress(TimeoutError):
                master = await asyncio.wait_for(lookups.send(b"SENTINEL GET-MASTER-ADDR-BY-NAME db%d" % database), 1)
                host, port = master.decode().split()
                for pipeline in pipelines.values():
                    pipeline.turn_to(host, int(port))
            await asyncio.sleep(0.05)

    def call(kind: str, key: bytes) -> Awaitable[bytes]:
        if follower.done():
            raise RuntimeError(f"the lookup of the master has failed: {follower.exception()}")
        return pipelines[kind].send(b"SET %s %s EX 1800" % (key, VALUE) if kind == "Set" else b"GET " + key)

    follower = asyncio.create_task(follow_master())
    return call


async def main(client: str, **settings: object) -> None:
    call = {"native": native, "redis": redis}[client](**settings)
    calls, stopping = [], asyncio.Event()

    async def timed(kind: str, key: bytes, due: float) -> None:
        lag, problem = time.monotonic() - due, ""
        try:
            async with asyncio.timeout(TIMEOUT_SECONDS):
                await call(kind, key)
        except Exception as error:
            problem = f"{kind}: {type(error).__name__} {error}"
        calls.append({"kind": kind, "due": due, "seconds": time.monotonic() - due, "lag": lag, "problem": problem})

    for first in range(0, RESTING_KEYS, 20):
        await asyncio.gather(*(call("Set", b"resting:%d" % number) for number in range(first, first + 20)))
    asyncio.get_running_loop().add_signal_handler(signal.SIGTERM, stopping.set)
    print("started", file=sys.stderr, flush=True)
    began = time.monotonic()
    async with asyncio.TaskGroup() as tasks:
        for number in itertools.takewhile(lambda _: not stopping.is_set(), itertools.count()):
            turn, place = divmod(number, len(KINDS))
            key = b"resting:%d" % (turn % RESTING_KEYS) if KINDS[place] == "resting Get" else b"written:%d" % turn
            due = began + number / CALLS_PER_SECOND
            await asyncio.sleep(due - time.monotonic())
            tasks.create_task(timed(KINDS[place], key, due))
    print(json.dumps({"calls": calls, "errors": 0}), flush=True)


if __name__ == "__main__":
    logging.disable()
    asyncio.run(main(**json.loads(sys.argv[1])))
