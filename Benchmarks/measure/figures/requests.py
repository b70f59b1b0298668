"""Server CPU per request, throughput and latency, beside other servers.

P: requests in flight on each connection; C: connections; T: the server's threads; R: requests a second, at a fixed
rate; MIX90: 90 % Gets, keys by Zipf's law. A ratio is that of a run of ours and one of a peer beside it: the median of
all rounds, followed by their range. Below 1, ours needs less CPU. Every reply is checked.
"""

from __future__ import annotations

import re
from argparse import Namespace
from collections import defaultdict
from collections.abc import Iterator
from contextlib import ExitStack
from functools import partial
from itertools import product
from statistics import geometric_mean, median
from typing import Any

from cluster import one_node
from programs import note
from report import Report
from samples import Results, in_turns, middle, ratios, spread
from servers import PEERS, Server, serving

OPTIONS = {
    "rounds": (int, 5, 3, "runs beside each peer"),
    "seconds": (float, 0.6, 0.4, "of a run"),
    "peers": (str, " ".join(PEERS), " ".join(PEERS), "compared with"),
}
USUAL = re.compile(r"(GET|SET) (32B|1KiB) P=(\d+) C=16 T=1")
"""The cells of --quick, and of the means."""
TARGETS = {"valkey": {1: 0.95, 16: 0.70, 64: 0.55}, "echo": {1: 1.10}}
"""What a mean must not exceed, by peer and requests in flight."""
DEPTHS = (1, 16, 64)
Cell = tuple[int, dict[str, Any]]
"""The server's threads, and the load."""


def cells() -> Iterator[tuple[str, Cell]]:
    sizes = {"32B": {"value_bytes": 32}, "1KiB": {"value_bytes": 1024}, "64KiB": {"value_bytes": 65536, "keys": 2000}}
    closed = [(size, 16, 1) for size in sizes] + [("32B", 64, 1), ("32B", 1000, 1), ("32B", 16, 2)]
    for (size, connections, threads), depth in product(closed, DEPTHS):
        load = {**sizes[size], "connections": connections, "depth": depth}
        for operation, percent in (("GET", 100), ("SET", 0)):
            name = f"{operation} {size} P={depth} C={connections} T={threads}"
            yield name, (threads, {**load, "get_percent": percent})
    for depth in DEPTHS:
        yield f"MIX90 32B P={depth} C=16 T=1", (1, {"get_percent": 90, "distribution": "zipf", "depth": depth})
    for rate in (20_000, 50_000):
        yield f"GET 32B R={rate} C=16 T=1", (1, {"rate": rate})


PARTS = dict(cells())


def measure(report: Report, options: Namespace, parts: dict[str, Cell]) -> None:
    peers, means = options.peers.split(), defaultdict(list)
    sides = ", ".join(["ours", *peers])
    report.text("CPU: µs of ours, then ours / peer. `*`: the load's core was full, so more may be possible.")
    for name, cell in parts.items():
        usual = USUAL.fullmatch(name)
        if usual or not options.quick:
            note(name)
            pairs = compare(cell, peers, options)
            cpu = {peer: ratios(ours, theirs, "server_cpu_us") for peer, (ours, theirs) in pairs.items()}
            ours = pairs[peers[0]][0]
            results = [ours, *(theirs for _, theirs in pairs.values())]
            latencies = ", ".join(f"{middle(result, 'p99_us'):,.0f}" for result in results)
            columns = {"CPU": f"{middle(ours, 'server_cpu_us'):.2f}", **{peer: spread(cpu[peer]) for peer in peers}}
            columns |= {f"k ops/s: {sides}": ", ".join(map(speed, results)), f"p99 µs: {sides}": latencies}
            report.row({"": name, **columns})
            for peer in peers if usual else ():
                means[peer, int(usual[3])].append(cpu[peer])
    report.text("Means of the CPU ratios over GET and SET with 32 B and 1 KiB, C=16, T=1:")
    for peer in peers:
        targets = TARGETS.get(peer, {})
        report.row({"": peer, **{f"P={depth}": mean(means[peer, depth], targets.get(depth)) for depth in DEPTHS}})


def compare(cell: Cell, peers: list[str], options: Namespace) -> dict[str, tuple[Results, Results]]:
    """For each peer, runs of ours and its own. Each run of ours stands between those of two peers."""
    threads, load = cell
    with ExitStack() as stack:
        servers = {peer: stack.enter_context(serving(peer, threads)) for peer in peers}
        servers["ours"] = stack.enter_context(one_node(threads=threads))
        for name in servers.keys() - {"echo"}:
            servers[name].fill(depth=64, **{each: load[each] for each in ("keys", "value_bytes") if each in load})
        run = partial(Server.run, seconds=options.seconds, warmup=options.seconds / 5, **load)
        pairs = {}
        for place in range(0, len(peers), 2):
            first, *second = peers[place : place + 2]
            runs = in_turns(options.rounds, {name: partial(run, servers[name]) for name in (first, "ours", *second)})
            pairs.update({peer: (runs["ours"], runs[peer]) for peer in (first, *second)})
        return pairs


def speed(results: Results) -> str:
    is_full = any(result["generator_busy"] > 0.95 for result in results)
    return f"{middle(results, 'ops_per_second') / 1000:,.0f}{'*' if is_full else ''}"


def mean(cells: list[list[float]], target: float | None) -> str:
    """Formats a ratio, in bold if it misses its target."""
    if not cells:
        return "–"
    value, least, most = (geometric_mean(map(of, cells)) for of in (median, min, max))
    goal = f"target {target:.2f}" if target else ""
    return f"{value:.2f} [{least:.2f}–{most:.2f}] " + (f"**{goal}: missed**" if target and value > target else goal)
