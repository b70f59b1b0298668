"""Processes that this tool starts, watches and ends."""

from __future__ import annotations

import contextlib
import itertools
import os
import random
import signal
import socket
import subprocess
import tempfile
import time
from collections.abc import Callable, Mapping, Sequence
from pathlib import Path
from typing import Any

from programs import MeasureError

LONGEST_SECONDS = 900


class Process:
    """A program, which runs until the `with` ends at most, or this tool does. What it prints is kept."""

    def __init__(self, *words: object, cores: Sequence[int] = ()) -> None:
        command = ["setpriv", "--pdeathsig", "KILL", *(["taskset", "-c", ",".join(map(str, cores))] if cores else [])]
        self._output, self._errors = (tempfile.TemporaryFile("w+") for _ in range(2))  # noqa: SIM115
        files = {"stdin": subprocess.DEVNULL, "stdout": self._output, "stderr": self._errors}
        self._process = subprocess.Popen([*command, *map(str, words)], **files, start_new_session=True)
        self.id, self.send = self._process.pid, self._process.send_signal
        prefer(self.id)

    def __enter__(self) -> Process:
        return self

    def __exit__(self, *_: object) -> None:
        self.terminate()
        with contextlib.suppress(subprocess.TimeoutExpired):
            self._process.wait(30)
        self._process.kill()
        self._process.wait()
        self._output.close()
        self._errors.close()

    def terminate(self) -> None:
        self.send(signal.SIGTERM)
        # One that was stopped takes the signal when it goes on.
        self.send(signal.SIGCONT)

    def free_threads(self, but: str) -> None:
        """Lets its threads run on any core, except those of one name."""
        for name in Path(f"/proc/{self.id}/task").glob("*/comm"):
            with contextlib.suppress(OSError):
                if name.read_text().strip() != but:
                    os.sched_setaffinity(int(name.parent.name), os.sched_getaffinity(0))

    def finish(self) -> int:
        """Waits for its end; returns the exit code."""
        try:
            return self._process.wait(LONGEST_SECONDS)
        except subprocess.TimeoutExpired:
            raise MeasureError(f"{self._process.args} does not end: {self.errors}") from None

    @property
    def is_running(self) -> bool:
        return self._process.poll() is None

    @property
    def output(self) -> str:
        self._output.seek(0)
        return self._output.read()

    @property
    def errors(self) -> str:
        self._errors.seek(0)
        return self._errors.read()

    @property
    def cpu_seconds(self) -> float:
        """The CPU time of all its threads."""
        tasks = Path(f"/proc/{self.id}/task").glob("*/schedstat")
        return sum(int(task.read_text().split()[0]) for task in tasks) / 1e9

    @property
    def resident_bytes(self) -> int:
        return int(Path(f"/proc/{self.id}/statm").read_text().split()[1]) * os.sysconf("SC_PAGE_SIZE")


def prefer(process: int, nice: int = -19) -> None:
    """The kernel shares the CPU between sessions first; only root may ask for more than the others."""
    with contextlib.suppress(OSError):
        Path(f"/proc/{process}/autogroup").write_text(str(nice))


def cores_for(threads: int) -> tuple[Sequence[int], Sequence[int]]:
    """A core for each thread of a server, and one for its load; on a machine with fewer they share all."""
    cores = sorted(os.sched_getaffinity(0))
    return (cores[:threads], cores[threads : threads + 1]) if len(cores) > threads else ([], [])


_PORTS = itertools.cycle(random.sample(range(20000, 32000), 12000))
"""In turn, because a port looks free until its server has started."""


def free_port() -> int:
    """A port of 127.0.0.1 below those that the system gives to clients, which would take it meanwhile."""
    while True:
        port = next(_PORTS)
        with socket.socket() as candidate, contextlib.suppress(OSError):
            candidate.bind(("127.0.0.1", port))
            return port


def eventually(what: str, attempt: Callable[[], Any]) -> Any:
    """The first true result of an attempt, which may fail to connect while a server starts."""
    end = time.monotonic() + 30
    while time.monotonic() < end:
        with contextlib.suppress(ConnectionError):
            if result := attempt():
                return result
        time.sleep(0.05)
    raise MeasureError(f"not true after 30 s: {what}")


def flags(options: Mapping[str, object]) -> list[object]:
    """{"get_qps": 5, "hedge": True} as --get-qps 5 --hedge."""
    words: list[object] = []
    for name, value in options.items():
        words += [f"--{name.replace('_', '-')}"] + ([] if value is True else [value])
    return words
