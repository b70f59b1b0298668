"""Slows servers down, by a rate-limiting proxy or by throttling their CPU."""

from __future__ import annotations

import asyncio
import contextlib
import ctypes
import multiprocessing
import os
import selectors
import signal
import time
from collections.abc import Callable, Iterator

from processes import prefer

PR_SET_PDEATHSIG = 1
PREFACE_BYTES, HEADER_BYTES, REQUEST = 8, 16, 2


@contextlib.contextmanager
def beside(function: Callable[..., None], *arguments: object) -> Iterator[None]:
    """Calls the function in a process of its own, whose times do not depend on this one's threads."""

    def run() -> None:
        os.setsid()
        prefer(os.getpid())
        # When this tool is killed, so is the process.
        ctypes.CDLL(None).prctl(PR_SET_PDEATHSIG, signal.SIGKILL)
        function(*arguments)

    process = multiprocessing.get_context("fork").Process(target=run, daemon=True)
    process.start()
    try:
        yield
    finally:
        process.terminate()
        process.join()


def proxy(port: int, server_port: int, per_second: float) -> None:
    """Lets requests take turns, as a server does that can answer so many. No server tells clients of this queue."""
    # Waits to the microsecond. The default loop waits to the millisecond, which is longer than a turn.
    loop = asyncio.SelectorEventLoop(selectors.SelectSelector())
    free_at = 0.0

    async def send(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        nonlocal free_at
        writer.write(await reader.readexactly(PREFACE_BYTES))
        while True:
            header = await reader.readexactly(HEADER_BYTES)
            payload = await reader.readexactly(int.from_bytes(header[:4], "little"))
            free_at = max(free_at, loop.time()) + (1 / per_second if header[4] == REQUEST else 0)
            loop.call_at(free_at, writer.write, header + payload)

    async def receive(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        while part := await reader.read(1 << 16):
            writer.write(part)

    async def connect(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        server_reader, server_writer = await asyncio.open_connection("127.0.0.1", server_port)
        with contextlib.suppress(asyncio.IncompleteReadError, ConnectionError):
            await asyncio.gather(send(reader, server_writer), receive(server_reader, writer))
        server_writer.close()

    asyncio.set_event_loop(loop)
    loop.run_until_complete(asyncio.start_server(connect, "127.0.0.1", port))
    loop.run_forever()


def throttle(processes: list[int], run: float, period: float) -> None:
    """Lets the processes run for so many seconds of each period, one after the other."""
    begins = [(index * period / len(processes), process) for index, process in enumerate(processes)]
    events = [(begin, process, signal.SIGCONT) for begin, process in begins]
    events += [(begin + run, process, signal.SIGSTOP) for begin, process in begins]
    with contextlib.suppress(PermissionError):
        os.sched_setscheduler(0, os.SCHED_FIFO, os.sched_param(2))
    began = time.monotonic()
    try:
        while True:
            for moment, process, action in sorted(events):
                time.sleep(max(0, began + moment - time.monotonic()))
                os.kill(process, action)
            # What was missed is not made up for.
            began = max(began + period, time.monotonic() - period)
    finally:
        for process in processes:
            os.kill(process, signal.SIGCONT)
