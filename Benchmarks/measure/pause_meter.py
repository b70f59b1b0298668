"""Times the calls of clients while one host of three suffers a fault. pause_summary.py describes the method."""

from __future__ import annotations

import itertools
import json
import os
import signal
import socket
import ssl
import sys
import time
from abc import ABC, abstractmethod
from collections import defaultdict
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import ExitStack, contextmanager
from pathlib import Path
from statistics import median, mode
from typing import Any, NamedTuple

from harness import ROOT, Network, Process, call, eventually, install
from harness.processes import Resources
from pause_client import KINDS
from processes import prefer
from programs import MeasureError, note
from report import Report
from servers import result

ROUNDS = (int, 3, 1, "of each fault")
FAULT_SECONDS, SLOW_SECONDS, RETURN = 4, 0.05, "the server returns"
HOSTS = range(3)

Clients = dict[str, dict[str, object]]
"""The argument of pause_client.py, by the client's name."""
Calls = Sequence[Mapping[str, Any]]
Begin = Callable[[str], None]
"""Notes that an event begins."""


class Store(Resources, ABC):
    """Servers on three hosts, which have the numbers 0 to 2."""

    network: Network

    @abstractmethod
    def processes(self, host: int) -> list[Process]:
        """The server comes first. A member of its registry, or its Sentinel, may follow."""

    @abstractmethod
    def namespaces(self, host: int) -> list[str]:
        """The names that the network has for the host."""

    @abstractmethod
    def revive(self, host: int) -> None:
        """Starts the processes that have exited."""

    @abstractmethod
    def leader(self) -> int: ...

    @abstractmethod
    def clients(self, victim: int) -> Clients: ...

    @abstractmethod
    def is_settled(self) -> bool: ...

    def settle(self) -> None:
        """Asks rarely, because the question costs the servers time too."""
        time.sleep(0.5)
        eventually("the servers have settled", self.is_settled, pause=0.7)

    def send(self, number: int, host: int) -> None:
        for process in self.processes(host):
            process.send(number)

    def connect(self, host: int, is_connected: bool) -> None:
        for name in self.namespaces(host):
            self.network.connect(name, is_connected)


def role(is_leader: bool) -> str:
    return "leader" if is_leader else "follower"


def neighbour(victim: int) -> int:
    """A healthy host."""
    return (victim - 1) % len(HOSTS)


def self_signed(folder: Path, addresses: Sequence[str]) -> tuple[Path, Path]:
    """A certificate for all hosts of a peer, which is its own CA, and its key."""
    certificate, key = folder / "hosts.pem", folder / "hosts.key"
    names = "subjectAltName=" + ",".join(f"IP:{address}" for address in addresses)
    options = ["-x509", "-nodes", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-subj", "/CN=hosts"]
    call("openssl", "req", *options, "-addext", names, "-out", certificate, "-keyout", key)
    return certificate, key


def ask(address: tuple[str, int], authority: Path, *commands: str) -> str:
    """All that a Redis port with TLS answers to these commands."""
    context = ssl.create_default_context(cafile=authority)
    with context.wrap_socket(socket.create_connection(address, 5), server_hostname=address[0]) as connection:
        connection.sendall("".join(f"{command}\r\n" for command in (*commands, "PING")).encode())
        return b"".join(itertools.takewhile(lambda line: line != b"+PONG\r\n", connection.makefile("rb"))).decode()


def master_of(database: int, sentinel: tuple[str, int], authority: Path, *greeting: str) -> tuple[str, int]:
    *_, host, _, port = ask(sentinel, authority, *greeting, f"SENTINEL GET-MASTER-ADDR-BY-NAME db{database}").split()
    return host, int(port)


# Faults


def calm(*_: object) -> None:
    time.sleep(FAULT_SECONDS)


def kill(store: Store, host: int, begin: Begin) -> None:
    store.processes(host)[0].kill()
    time.sleep(FAULT_SECONDS)
    begin(RETURN)
    store.revive(host)
    store.settle()


def hang(store: Store, host: int, begin: Begin) -> None:
    store.send(signal.SIGSTOP, host)
    time.sleep(FAULT_SECONDS)
    begin(RETURN)
    store.send(signal.SIGCONT, host)
    store.settle()


def vanish(store: Store, host: int, begin: Begin) -> None:
    store.connect(host, False)
    for process in store.processes(host):
        process.kill()
    time.sleep(FAULT_SECONDS)
    begin(RETURN)
    store.connect(host, True)
    store.revive(host)
    store.settle()


def stall(store: Store, host: int, _: Begin) -> None:
    for number, seconds in [(signal.SIGSTOP, 0.2), (signal.SIGCONT, 1.8)] * 3:
        store.send(number, host)
        time.sleep(seconds)


def restart(store: Store, host: int, _: Begin) -> None:
    server = store.processes(host)[0]
    server.terminate()
    server.finish(60)
    store.revive(host)
    store.settle()


class Fault(NamedTuple):
    inject: Callable[[Store, int, Begin], None]
    at_leader: Sequence[bool] = (False, True)
    """For each of its forms, whether it hits the host of `Store.leader`."""


FAULTS = {
    "nothing happens": Fault(calm, [False]),
    "a process is killed": Fault(kill),
    "a host hangs": Fault(hang),
    "a host vanishes": Fault(vanish),
    "a host stalls for 200 ms": Fault(stall),
    "a clean restart": Fault(restart),
}


# Calls


def prepare() -> None:
    """Nothing can be downloaded from inside the private network."""
    if sys.hexversion < 0x030B0000:
        raise MeasureError("the clients of this step need Python 3.11 or later")
    install("ip:iproute2", "openssl:openssl")


def summary(rounds: Sequence[Calls]) -> dict[str, object]:
    """The cells of one client in one event. Times are ms."""
    cells: dict[str, object] = {"times": len(rounds)}
    for kind in ("Set", *(kind for kind in KINDS if kind != "Set")):
        longest = [1000 * max(each["seconds"] for each in calls if each["kind"] == kind) for calls in rounds]
        spread = f" [{min(longest):,.0f}–{max(longest):,.0f}]" if len(rounds) > 1 else ""
        cells[kind] = f"{median(longest):,.0f}{spread}"
    calls = list(itertools.chain(*rounds))
    cells["slow, %"] = f"{100 * sum(each['seconds'] > SLOW_SECONDS for each in calls) / len(calls):.1f}"
    cells["failed"] = sum(bool(each["problem"]) for each in calls)
    cells["lag"] = f"{1000 * max(each['lag'] for each in calls):,.0f}"
    return cells


class Meter:
    """Collects the calls of each client in each event."""

    def __init__(self, *packages: Path) -> None:
        """packages: the folders from which the clients import."""
        self._environment = {"PYTHONPATH": os.pathsep.join(map(str, packages))}
        self._rounds: dict[str, dict[str, list[Calls]]] = defaultdict(lambda: defaultdict(list))

    def suffer(self, store: Store, faults: Mapping[str, Fault], rounds: int) -> None:
        for event, fault in faults.items():
            for at_leader in sorted([*fault.at_leader] * rounds):
                victim = (store.leader() + (not at_leader)) % len(HOSTS)
                with self.calling(store.clients(victim)) as begin:
                    begin(event)
                    fault.inject(store, victim, begin)

    @contextmanager
    def calling(self, clients: Clients) -> Iterator[Begin]:
        """A call belongs to the event during which it was due. An event also gets the calls that it may have met."""
        marks: list[tuple[str, float]] = []
        with ExitStack() as stack:
            programs = {name: stack.enter_context(self._start(settings)) for name, settings in clients.items()}
            eventually("the clients have started", lambda: all(program.errors for program in programs.values()), 60)
            time.sleep(0.4)
            yield lambda event: marks.append((event, time.monotonic() - SLOW_SECONDS))
            marks.append(("", time.monotonic()))
            for program in programs.values():
                program.terminate()
            calls = {name: result(program)["calls"] for name, program in programs.items()}
        for (event, began), (_, ended) in zip(marks, marks[1:]):
            for name in clients:
                self._add(event, name, [each for each in calls[name] if began <= each["due"] < ended])

    def write(self, report: Report) -> None:
        for event in sorted(self._rounds, key=lambda event: event == RETURN):
            for client, rounds in self._rounds[event].items():
                report.row({"event": event, "client": client, **summary(rounds)})

    def _start(self, settings: Mapping[str, object]) -> Process:
        program = ROOT / "Benchmarks/measure/pause_client.py"
        process = Process(sys.executable, program, json.dumps(settings, default=str), environment=self._environment)
        prefer(process.id)
        return process

    def _add(self, event: str, client: str, calls: Calls) -> None:
        self._rounds[event][client].append(calls)
        note(f"{event}; {client}: " + ", ".join(f"{name} {cell}" for name, cell in [*summary([calls]).items()][1:]))
        if problems := [each["problem"] for each in calls if each["problem"]]:
            note(f"  mostly {mode(problems)[:400]}")
