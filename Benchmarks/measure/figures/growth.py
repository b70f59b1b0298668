"""Scalability: server CPU per request in µs, by keys, connections, shards and value size.

P: requests in flight on each connection.
"""

from __future__ import annotations

import time
from argparse import Namespace
from functools import partial
from statistics import median
from typing import Any

import chart
from cluster import Cluster, all_on, one_node
from report import Report
from samples import in_turns, spread
from servers import result

OPTIONS = {"rounds": (int, 3, 1, "runs of each point"), "seconds": (float, 1, 0.3, "of a run")}


def curve(name: str, about: str, sizes: dict[int, dict[str, Any]], report: Report, options: Namespace) -> None:
    """Measures a load for each size. A load's `shards` option configures the server."""
    points: dict[str, chart.Points] = {"Get": [], "Set": []}
    report.text(f"## By {name}\n\n{about}")
    for size, load in list(sizes.items())[: 2 if options.quick else None]:
        load = {"keys": 100_000, "seconds": options.seconds, "warmup": 0.2 + load.get("connections", 0) / 4000, **load}
        with one_node(load.pop("shards", 8)) as server:
            filling = {name: load[name] for name in ("keys", "value_bytes", "depth") if name in load}
            server.fill(connections=4, **filling)
            runs = {
                kind: partial(server.run, **load, get_percent=percent) for kind, percent in (("Get", 100), ("Set", 0))
            }
            samples = in_turns(options.rounds, runs)
        cpu = {kind: [run["server_cpu_us"] for run in runs] for kind, runs in samples.items()}
        report.row({name: f"{size:,}", **{kind: spread(values) for kind, values in cpu.items()}})
        for kind, values in cpu.items():
            points[kind].append((size, median(values)))
    title = f"Server CPU per request, µs, by {name}"
    report.picture(f"growth-{name}", title, chart.draw(title, points))


def maps(report: Report, options: Namespace) -> None:
    """A request for a shard that has left is refused, which is an answer too."""
    load = {"rate": 20_000, "get_percent": 90, "keys": 100_000, "seconds": 1 if options.quick else 4}
    owners = all_on("n1", shards=4096)
    fewer = {shard: nodes if int(shard) > 1000 else [] for shard, nodes in owners.items()}
    report.text("## While 1,000 of 4,096 shards leave and come\n\n20,000 requests a second; latency in µs.")
    with Cluster(1, owners, threads=1) as cluster:
        server = cluster.nodes["n1"]
        server.fill(keys=100_000, depth=64)
        for change, changed in (("before", owners), ("they leave", fewer), ("they come", owners)):
            run = server.start("run", **load)
            time.sleep(load["seconds"] / 4)
            cluster.move(changed)
            latencies = result(run, accepts_errors=True)
            report.row({"": change, **{name: latencies[name] for name in ("p99_us", "p999_us", "max_us")}})


def value(power: int) -> dict[str, Any]:
    """Values of 2^power bytes, of 64 MiB in all where that is a sensible number."""
    return {"value_bytes": 1 << power, "keys": min(max(16, 1 << 26 >> power), 10_000), "connections": 4}


CURVES = {
    "keys": ("P=16.", {10**power: {"keys": 10**power, "depth": 16} for power in (4, 5, 6, 7)}),
    "connections": ("P=1.", {count: {"connections": count} for count in (16, 64, 256, 1000, 4000, 10_000)}),
    "shards": ("P=16.", {shards: {"shards": shards, "depth": 16} for shards in (8, 64, 512, 4096)}),
    "bytes": (
        "Of a value; P=1 on four connections.",
        {1 << power: value(power) for power in (6, 10, 14, 18, 20, 22)},
    ),
}
PARTS = {**{name: partial(curve, name, *about) for name, about in CURVES.items()}, "maps": maps}
