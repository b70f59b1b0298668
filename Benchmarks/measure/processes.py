"""Gives the measured processes the CPU: cores of their own, and priority over the rest of the machine."""

from __future__ import annotations

import contextlib
import os
from collections.abc import Sequence
from pathlib import Path

import harness

niceness = -19
"""Of the measured processes. A step that keeps all cores busy sets 0, or its own commands would starve."""


class Process(harness.Process):
    """A process with priority."""

    def __init__(self, *words: object, cores: Sequence[int] = (), pipe: bool = False) -> None:
        super().__init__(*words, cores=cores, pipe=pipe)
        prefer(self.id)


def prefer(process: int) -> None:
    """The kernel shares the CPU between sessions first; only root may ask for more than the others."""
    with contextlib.suppress(OSError):
        Path(f"/proc/{process}/autogroup").write_text(str(niceness))


def server_core() -> list[int]:
    """The core that all servers share, while the load has another. A machine with a single core pins nothing."""
    cores = sorted(os.sched_getaffinity(0))
    return cores[:1] if len(cores) > 1 else []


def load_core() -> list[int]:
    return sorted(os.sched_getaffinity(0))[1:2]


def with_slow_disk(milliseconds: int) -> list[object]:
    """A command under which each flush of a program takes so much longer. The program keeps its process id.

    A preloaded library would not reach etcd, which uses no C library. The seccomp filter leaves other calls alone.
    """
    harness.install("strace:strace")
    calls = "fsync,fdatasync"
    delay = [f"--trace={calls}", f"--inject={calls}:delay_exit={milliseconds}ms"]
    return ["strace", "--daemonize", "--follow-forks", "--seccomp-bpf", "--output=/dev/null", *delay]


def lifetime_cpu_seconds(process: int) -> float:
    """The CPU time of a process since its start, including that of threads that have exited."""
    fields = Path(f"/proc/{process}/stat").read_text().rpartition(")")[2].split()
    return (int(fields[11]) + int(fields[12])) / os.sysconf("SC_CLK_TCK")


def cpu_seconds_with_children(process: int) -> float:
    """The CPU time of all threads of a process and of its descendants, including those that have exited."""
    seconds = sum(int(task.read_text().split()[0]) for task in Path(f"/proc/{process}/task").glob("*/schedstat")) / 1e9
    for status in Path("/proc").glob("[0-9]*/stat"):
        with contextlib.suppress(OSError):
            other, fields = int(status.parent.name), status.read_text().rpartition(")")[2].split()
            parent, ticks_of_exited_children = int(fields[1]), int(fields[13]) + int(fields[14])
            if other == process:
                seconds += ticks_of_exited_children / os.sysconf("SC_CLK_TCK")
            elif parent == process:
                seconds += cpu_seconds_with_children(other)
    return seconds
