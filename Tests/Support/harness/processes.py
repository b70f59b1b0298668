"""Child processes, ports for them, and waiting."""

from __future__ import annotations

import atexit
import contextlib
import os
import signal
import socket
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from pathlib import Path
from typing import IO, TypeVar

from .logs import end_of_log
from .programs import HarnessError

WAIT_LIMIT_SECONDS = 300
"""How long a test waits for a state. It is generous, because it costs nothing when the test passes."""

Result = TypeVar("Result")
Self = TypeVar("Self", bound="Process")


class Process:
    """A program in the background. It is killed when its `with` ends, or when the thread that started it exits."""

    def __init__(
        self,
        *words: object,
        log: Path | None = None,
        environment: Mapping[str, str] | None = None,
        cores: Sequence[int] = (),
        pipe: bool = False,
    ) -> None:
        """Standard error is appended to `log`. With `pipe`, `self.pipe` delivers standard output as it is written."""
        command = ["setpriv", "--pdeathsig", "KILL", *(["taskset", "-c", ",".join(map(str, cores))] if cores else [])]
        # Through `env`, so that a preloaded library enters only the program itself.
        command += ["env", *(f"{name}={value}" for name, value in environment.items())] if environment else []
        self._output = tempfile.TemporaryFile()  # noqa: SIM115
        self._errors: IO[bytes] = log.open("a+b") if log else tempfile.TemporaryFile()  # noqa: SIM115
        self._errors_begin = self._errors.tell()
        self._name = " ".join(map(str, words))
        self._process = subprocess.Popen(
            [*command, *map(str, words)],
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE if pipe else self._output,
            stderr=self._errors,
            text=True,
            start_new_session=True,
        )
        self.id, self.pipe = self._process.pid, self._process.stdout

    def __enter__(self: Self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.kill()
        self._output.close()
        self._errors.close()

    def send(self, number: int) -> None:
        """After SIGSTOP it waits until the process stands still: on a busy machine its threads run on for a while."""
        self._process.send_signal(number)
        if number == signal.SIGSTOP:
            with contextlib.suppress(ChildProcessError):
                os.waitid(os.P_PID, self.id, os.WSTOPPED | os.WEXITED | os.WNOWAIT)

    def terminate(self) -> None:
        self.send(signal.SIGTERM)
        # A stopped process handles the signal only when it continues.
        self.send(signal.SIGCONT)

    def kill(self) -> None:
        """Returns when the process has exited."""
        self._process.kill()
        self._process.wait()

    def finish(self, seconds: float = 900) -> int:
        """Waits until the process exits, and returns its exit code."""
        try:
            return self._process.wait(seconds)
        except subprocess.TimeoutExpired:
            raise HarnessError(f"{self._name} has not exited after {seconds} s: {self.errors[-2000:]}") from None

    @property
    def is_running(self) -> bool:
        return self._process.poll() is None

    @property
    def output(self) -> str:
        return _read(self._output, 0)

    @property
    def errors(self) -> str:
        return _read(self._errors, self._errors_begin)

    @property
    def cpu_seconds(self) -> float:
        """The CPU time of all its threads."""
        tasks = Path(f"/proc/{self.id}/task").glob("*/schedstat")
        return sum(int(task.read_text().split()[0]) for task in tasks) / 1e9

    @property
    def children_cpu_seconds(self) -> float:
        """The CPU time of its running children, such as a server's workers for scripts."""
        nanoseconds = 0
        for children in Path(f"/proc/{self.id}/task").glob("*/children"):
            with contextlib.suppress(OSError):
                for child in children.read_text().split():
                    tasks = Path(f"/proc/{child}/task").glob("*/schedstat")
                    nanoseconds += sum(int(task.read_text().split()[0]) for task in tasks)
        return nanoseconds / 1e9

    @property
    def resident_bytes(self) -> int:
        return int(Path(f"/proc/{self.id}/statm").read_text().split()[1]) * os.sysconf("SC_PAGE_SIZE")

    @property
    def peak_resident_bytes(self) -> int:
        status = Path(f"/proc/{self.id}/status").read_text()
        return int(status.partition("VmHWM:")[2].split()[0]) << 10

    @property
    def written_bytes(self) -> int:
        """The bytes that it has written to files since its start, as the kernel counts them."""
        return int(Path(f"/proc/{self.id}/io").read_text().partition("\nwrite_bytes:")[2].split()[0])


def _read(file: IO[bytes], begin: int) -> str:
    """Does not seek: the child writes at the same file offset."""
    return os.pread(file.fileno(), os.fstat(file.fileno()).st_size, begin).decode(errors="replace")


def reserved_port() -> socket.socket:
    """While the socket is open, the kernel gives its port to nobody else. A server can still listen there."""
    reservation = socket.socket()
    reservation.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
    reservation.bind(("127.0.0.1", 0))
    return reservation


def free_port() -> int:
    """A port of 127.0.0.1 that stays reserved until this process exits."""
    reservation = reserved_port()
    atexit.register(reservation.close)
    return int(reservation.getsockname()[1])


def eventually(
    what: str, attempt: Callable[[], Result | None], seconds: float = WAIT_LIMIT_SECONDS, pause: float = 0.05
) -> Result:
    """Waits for a state: returns the first true result of `attempt`, which may fail while a server starts."""
    end, failure = time.monotonic() + seconds, ""
    while time.monotonic() < end:
        try:
            if result := attempt():
                return result
        except (HarnessError, OSError) as error:
            failure = f"; the last error: {error}"
        time.sleep(pause)
    raise HarnessError(f"not true after {seconds} s: {what}{failure}")


def flags(options: Mapping[str, object]) -> list[object]:
    """Turns {"get_qps": 5, "hedge": True} into --get-qps 5 --hedge."""
    words: list[object] = []
    for name, value in options.items():
        words += [f"--{name.replace('_', '-')}"] + ([] if value is True else [value])
    return words


class Resources(contextlib.ExitStack):
    """The base of all that owns processes or files. They are released by `close()`, or when the `with` ends."""

    def folder_or_temporary(self, folder: Path | None) -> Path:
        """A temporary folder is removed in the end. After a failure, the ends of its logs are printed first."""
        if folder is not None:
            folder.mkdir(parents=True, exist_ok=True)
            return folder
        temporary = Path(self.enter_context(tempfile.TemporaryDirectory(prefix="shardkv-")))

        def show_logs(failure: object, *_: object) -> None:
            for log in sorted(temporary.glob("*.log")) if failure else []:
                print(end_of_log(log), file=sys.stderr)

        self.push(show_logs)
        return temporary

    @contextlib.contextmanager
    def starting(self) -> Iterator[None]:
        """For an initializer: if it fails, no `with` will release what it has started, so this does."""
        with contextlib.ExitStack() as on_failure:
            on_failure.push(self)
            yield
            on_failure.pop_all()
