"""Times the calls of clients while one host of three suffers a fault. figures/pauses.py describes the method."""

from __future__ import annotations

import itertools
import json
import os
import signal
import sys
import time
from collections import defaultdict
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import ExitStack, contextmanager
from pathlib import Path
from statistics import median, mode
from typing import Any, NamedTuple

from harness import ROOT, Process, eventually
from hosts import ShardKVHosts
from pause_client import KINDS
from processes import prefer
from programs import note
from report import Report
from servers import result

ROUNDS = (int, 3, 1, "of each fault")
FAULT_SECONDS, SLOW_SECONDS, RETURN = 4, 0.05, "the server returns"

Clients = dict[str, dict[str, object]]
"""The argument of pause_client.py, by the client's name."""
Calls = Sequence[Mapping[str, Any]]
Begin = Callable[[str], None]
"""Notes that an event begins."""


# Faults


def calm(*_: object) -> None:
    time.sleep(FAULT_SECONDS)


def vanish(store: ShardKVHosts, host: int, begin: Begin) -> None:
    store.connect(host, False)
    store.kill(host)
    time.sleep(FAULT_SECONDS)
    begin(RETURN)
    store.connect(host, True)
    store.revive(host)
    store.settle()


def stall(store: ShardKVHosts, host: int, _: Begin) -> None:
    for number, seconds in [(signal.SIGSTOP, 0.2), (signal.SIGCONT, 1.8)] * 3:
        store.send(number, host)
        time.sleep(seconds)


def unplug(store: ShardKVHosts, *namespaces: str) -> None:
    """The processes keep running, but all their packets are dropped."""
    for name in namespaces:
        store.network.connect(name, False)
    time.sleep(FAULT_SECONDS)
    for name in namespaces:
        store.network.connect(name, True)
    store.settle()


def unplug_node(store: ShardKVHosts, host: int, _: Begin) -> None:
    node, _member = store.namespaces(host)
    unplug(store, node)


def unplug_member(store: ShardKVHosts, host: int, _: Begin) -> None:
    _node, member = store.namespaces(host)
    unplug(store, member)


def unplug_node_and_etcd_leader(store: ShardKVHosts, host: int, _: Begin) -> None:
    node, _member = store.namespaces(host)
    _node, leader = store.namespaces(store.etcd_leader())
    unplug(store, node, leader)


class Fault(NamedTuple):
    inject: Callable[[ShardKVHosts, int, Begin], None]
    leads_etcd: bool = False


FAULTS = {
    "nothing happens": Fault(calm),
    "a host vanishes": Fault(vanish),
    "a host stalls for 200 ms": Fault(stall),
    "the host of etcd's leader vanishes": Fault(vanish, leads_etcd=True),
    "a node drops all packets": Fault(unplug_node),
    "etcd's leader drops all packets": Fault(unplug_member, leads_etcd=True),
    "a node and etcd's leader drop all packets": Fault(unplug_node_and_etcd_leader),
}


# Calls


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
