"""Resident memory per key, beside other servers.

Bytes per key that is left, and how much that is beyond key and value; of the whole process, without what it takes when
it is empty. 16-byte keys. Our records always hold a version and a deadline, those of the peers here have no deadline.
"""

from __future__ import annotations

import time
from argparse import Namespace
from collections.abc import Iterator
from contextlib import ExitStack
from functools import partial
from typing import Any, Callable

from cluster import one_node
from report import Report
from servers import PEERS, Server, serving

OPTIONS = {"peers": (str, " ".join(PEERS[:-1]), " ".join(PEERS[:-1]), "compared with")}
State = tuple[str, int, int, list[dict[str, Any]]]
"""What it is called, its keys, the mean size of its values, and the loads that lead to it."""


def deletes(count: int, scale: int) -> Iterator[State]:
    keys = count // scale
    yield f"{keys:,} keys, values of 32 B", keys, 32, [{"keys": keys}]
    yield "every second one deleted a moment ago", keys // 2, 32, [{"action": "delete", "keys": keys // 2, "stride": 2}]


def churn(scale: int) -> Iterator[State]:
    """Writes in random order; each salt gives each key another size. At last each key once, so that all are known."""
    load = {"keys": 1_000_000 // scale, "value_bytes": "16-496"}
    writes = {**load, "action": "run", "get_percent": 0, "requests": load["keys"]}
    yield f"{load['keys']:,} keys, values of 16-496 B", load["keys"], 256, [load]
    churned = [{**writes, "size_salt": salt, "seed": salt} for salt in (1, 2, 3)]
    yield "after a churn of these sizes", load["keys"], 256, [*churned, {**load, "size_salt": 4}]
    yield "then all values of 32 B", load["keys"], 32, [{"keys": load["keys"]}]


def values(size: int, scale: int) -> Iterator[State]:
    keys = (256 << 20) // size // min(scale, 16)
    yield f"{keys:,} keys, values of {size:,} B", keys, size, [{"keys": keys, "value_bytes": size}]


PARTS: dict[str, Callable[[int], Iterator[State]]] = {
    **{f"keys-{count}": partial(deletes, count) for count in (1_000_000, 10_000_000)},
    "churn": churn,
    **{f"values-{size}": partial(values, size) for size in (100, 1000, 10_000, 102_400)},
}


def measure(report: Report, options: Namespace, parts: dict[str, Callable[[int], Iterator[State]]]) -> None:
    for part in parts.values():
        with ExitStack() as stack:
            servers = {"ours": stack.enter_context(one_node())}
            servers |= {peer: stack.enter_context(serving(peer)) for peer in options.peers.split()}
            empty = {name: settled_bytes(server) for name, server in servers.items()}
            for state, keys, value_bytes, loads in part(100 if options.quick else 1):
                cells = {"": state}
                for name, server in servers.items():
                    for load in loads:
                        server.fill(depth=16, **load)
                    used = (settled_bytes(server) - empty[name]) / keys
                    cells[name] = f"{used:,.0f} (+{100 * (used / (16 + value_bytes) - 1):.0f} %)"
                report.row(cells)


def settled_bytes(server: Server) -> int:
    """The resident memory, once it is stable for a second, or after 15 s. All servers free memory with a delay."""
    samples = list(range(4))
    while len(samples) < 64 and len(set(samples[-4:])) > 1:
        time.sleep(0.25)
        samples.append(server.process.resident_bytes)
    return samples[-1]
