"""Finds out what a server that no longer answers is doing.

On a fatal signal, Swift's runtime suspends all threads and prints a backtrace. With debug information that takes
minutes on a busy machine. Until then the server keeps its ports open, and looks hung.
"""

from __future__ import annotations

import contextlib
import signal
import time
from pathlib import Path

from .logs import BACKTRACE_END, BACKTRACE_START, stacks
from .processes import Process, eventually
from .programs import HarnessError

BACKTRACE_SECONDS = 300


def await_backtrace(server: Process) -> None:
    """Lets a server that has crashed finish its backtrace."""
    if server.is_running and BACKTRACE_START in server.errors:
        _await_end(server)


def describe_threads(server: Process) -> str:
    """Whether it has crashed or is busy, and the stacks of its threads. Call it only once for a process."""
    if BACKTRACE_START in server.errors:
        _await_end(server)
        return "\n".join(["has crashed", *stacks(server.errors)])
    try:
        activity = _activity(server)
    except OSError as error:
        return f"cannot be examined: {error}"
    server.send(signal.SIGQUIT)
    _await_end(server)
    # The runtime calls the thread that takes the signal "crashed".
    return "\n".join([activity, *stacks(server.errors.replace(" crashed:", ":"))])


def _activity(server: Process) -> str:
    before = server.cpu_seconds
    time.sleep(1)
    stats = [stat.read_text() for stat in Path(f"/proc/{server.id}/task").glob("*/stat")]
    states = "".join(stat.rpartition(") ")[2][0] for stat in stats)
    return f"takes {server.cpu_seconds - before:.0%} of a core, and its threads are in the states {states}"


def _await_end(server: Process) -> None:
    with contextlib.suppress(HarnessError):
        eventually("a backtrace", lambda: BACKTRACE_END in server.errors or not server.is_running, BACKTRACE_SECONDS)
