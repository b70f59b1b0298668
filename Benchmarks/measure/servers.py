"""The load generator, which speaks to ShardKV, Valkey and etcd."""

from __future__ import annotations

import json
import signal
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, field
from typing import Any

from harness import flags
from processes import Process
from programs import MeasureError, c_program

Result = dict[str, Any]
"""A run's line of JSON: ops, server_cpu_us, p99_us, errors, … (`load-generator --help`)"""


@dataclass(frozen=True)
class Server:
    """A server on a port of 127.0.0.1. Its load generator runs on `cores`."""

    process: Process
    protocol: str
    port: int
    cores: Sequence[int] = ()
    routing: Mapping[str, object] = field(default_factory=dict)
    """The generator's options that say what its clients know of shards and primaries."""

    def start(self, action: str, pipe: bool = False, **options: object) -> Process:
        """Starts the load generator; `result` waits for what it measures."""
        generator = [c_program("load-generator"), action, "--protocol", self.protocol, "--port", self.port]
        return Process(*generator, *flags({**self.routing, **options}), cores=self.cores, pipe=pipe)

    def run(self, **options: object) -> Result:
        """One measured run, in which every reply is checked."""
        return result(self.start("run", pid=self.process.id, **options))

    @contextmanager
    def connected(self, **options: object) -> Iterator[Callable[[], Result]]:
        """Gives a function that makes one run. All runs have the same clients, which a first run has warmed up."""
        with self.start("run", pipe=True, repeat=True, **options) as generator, generator.pipe as lines:

            def run() -> Result:
                generator.send(signal.SIGUSR1)
                return checked(lines.readline(), generator)

            checked(lines.readline(), generator)
            yield run

    def fill(self, action: str = "load", **options: object) -> None:
        """Sets keys once each, or deletes them."""
        result(self.start(action, **options))

    def wait(self) -> None:
        """Waits until it answers a request."""
        with self.start("wait", seconds=120) as generator:
            if generator.finish() != 0:
                raise MeasureError(f"a server does not start: {self.process.output}{self.process.errors}")


def result(client: Process, accepts_errors: bool = False) -> Result:
    """What a client measured; raises MeasureError if a reply was wrong or missing."""
    with client:
        client.finish()
        return checked(client.output, client, accepts_errors)


def checked(line: str, client: Process, accepts_errors: bool = False) -> Result:
    if not line:
        raise MeasureError(client.errors)
    measured = json.loads(line)
    if measured["errors"] > 0 and not accepts_errors:
        raise MeasureError(f"{measured['errors']} requests failed: {measured.get('first_error')} {client.errors}")
    return measured


def listed(ports: Iterable[int]) -> str:
    return ",".join(map(str, ports))
