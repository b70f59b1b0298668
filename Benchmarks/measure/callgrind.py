"""Counts the user-space instructions of a cluster with callgrind. Unlike times, the counts are repeatable.

The work for a request depends on how it is batched, and timers add idle work. So the servers' clocks stand still, and
their event loops and flushes take turns in a fixed order: see Benchmarks/Preload/lockstep.c.
"""

from __future__ import annotations

import os
import re
import time
from collections.abc import Callable
from pathlib import Path

from cluster import ReferenceCluster
from harness import ROOT, Node, call, eventually, install
from harness.overload import DEFAULT_TLS, SlowTime
from programs import MeasureError

STARTING_FACTOR, STOPPED_FACTOR = 3, 100_000
CALM_SECONDS = 4
"""For a few seconds after its start, a node checks the age of each call more closely."""
MAX_ROUNDS = 1000
UNCOUNTED_OBJECTS = re.compile(r"/(libssl|libcrypto|lockstep|slow_time)\.so")


def instructions(profile: str) -> int:
    """The sum of a callgrind file, without OpenSSL, the preloaded libraries, and their function for system calls."""
    total, is_counted_object, function, is_cost_of_callee = 0, True, "", False
    for line in profile.splitlines():
        if line[:1].isdigit():
            if is_counted_object and function != "syscall" and not is_cost_of_callee:
                total += int(line.split()[1])
            is_cost_of_callee = False
        elif line.startswith("calls="):
            is_cost_of_callee = True
        elif line.startswith("fn="):
            function = line[3:]
        elif line.startswith("ob="):
            is_counted_object = not UNCOUNTED_OBJECTS.search(line)
    return total


def thread_states(process: str) -> list[list[bytes]]:
    """For each thread, the letter of its state and the numbers of its context switches."""
    states = []
    for thread in os.listdir(f"/proc/{process}/task"):
        with open(f"/proc/{process}/task/{thread}/status", "rb", buffering=0) as file:
            states.append(re.findall(rb"\n(?:State|\w+_ctxt_switches):\s+(\w+)", file.read()))
    return states


class CountedNode:
    """Controls a server and its script workers, from the node's next start on."""

    def __init__(self, node: Node, program: Path, variables: dict[str, str]) -> None:
        self._folder = node.folder / "lockstep"
        self._folder.mkdir()
        (self._folder / "steps").touch()
        script = self._folder / "shardkv"
        options = "--quiet --tool=callgrind --instr-atstart=no --dump-line=no --compress-strings=no --vgdb=no"
        files = '--callgrind-out-file="$LOCKSTEP/counts.%p" --log-file="$LOCKSTEP/valgrind.%p"'
        # Valgrind fails under the huge limit on open files that some container hosts set.
        limit = '[ "$(ulimit -H -n)" -le 1048576 ] 2>/dev/null || ulimit -n 1048576'
        script.write_text(f'#!/bin/sh\n{limit}\nexec valgrind {options} {files} "{program}" "$@"\n')
        script.chmod(0o755)
        node.program = [script]
        node.environment |= {**variables, "LOCKSTEP": str(self._folder), "COUNTED_PROGRAM": str(script)}

    @property
    def steps(self) -> int:
        """The number of its passes and flushes so far."""
        return (self._folder / "steps").stat().st_size

    def command(self, letter: bytes) -> None:
        """Returns when all threads are asleep again."""
        pipes = list(self._folder.glob("*.commands"))
        for path in pipes:
            pipe = os.open(path, os.O_WRONLY | os.O_NONBLOCK)
            os.write(pipe, letter)
            os.close(pipe)

        def threads() -> list[list[bytes]]:
            return [state for pipe in pipes for state in thread_states(pipe.stem)]

        def is_asleep() -> bool:
            """One thread can wake another while the list is read, so the list must be the same twice."""
            first = threads()
            return all(state == b"S" for state, *_ in first) and threads() == first

        eventually("a server's threads are asleep", is_asleep, pause=0.001)

    def take_count(self) -> int:
        """The instructions since the previous call."""
        self.command(b"d")
        total = 0
        for file in self._folder.glob("counts.*.*"):
            total += instructions(file.read_text(errors="replace"))
            file.unlink()
        return total


class CountedCluster(ReferenceCluster):
    """The reference cluster with all ports, under callgrind. Its clocks stand still when this returns.

    The registry is a directory, because etcd's clock cannot be stopped.
    """

    def __init__(self, shards: int, fill: Callable[[ReferenceCluster], None]) -> None:
        """fill: runs before the clocks stop."""
        install("valgrind:valgrind", "strip:binutils", "cc:gcc")
        super().__init__(shards, grpc=True, redis=True, etcd_members=0)
        with self.starting():
            fill(self)
            time.sleep(CALM_SECONDS * STARTING_FACTOR)
            self.clock.slow_by(STOPPED_FACTOR)

    def prepare(self) -> None:
        program, library = self.folder / "shardkv", self.folder / "lockstep.so"
        # Valgrind up to 3.19 cannot read the debug information of Swift's programs.
        call("strip", "-g", "-o", program, self.program)
        call("cc", "-shared", "-fPIC", "-O1", "-o", library, ROOT / "Benchmarks/Preload/lockstep.c")
        self.clock = SlowTime(self.folder)
        variables = {**self.clock.environment, **DEFAULT_TLS, "SWIFT_DETERMINISTIC_HASHING": "1"}
        variables["LD_PRELOAD"] += f" {library}"
        self.counted = {name: CountedNode(node, program, variables) for name, node in self.nodes.items()}
        self.clock.slow_by(STARTING_FACTOR)

    def run_until_idle(self, order: list[str]) -> None:
        """Lets the nodes take turns in this order. From the first call on, they serve requests only in this method."""
        nodes = [self.counted[name] for name in order]
        for number in range(MAX_ROUNDS):
            before = [node.steps for node in nodes]
            for letter in b"p", b"f":
                for node in nodes:
                    node.command(letter)
            # A loop that was still running on its own has missed its turn, so the first round proves nothing.
            if number > 0 and [node.steps for node in nodes] == before:
                return
        raise MeasureError(f"the nodes are still busy after {MAX_ROUNDS} turns")
