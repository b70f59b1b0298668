"""Planned events under load: nodes that are restarted, replaced, added and removed.

No call may fail. 2,000 Gets and 500 Sets a second on 20 shards with two replicas each; all options of servers and
clients are as they are by default. `shardkv stress` checks every answer. Latencies are ms: p50, p99, longest. Servers
and stress share the machine.
"""

from __future__ import annotations

import statistics
import time
from argparse import Namespace

from cluster import Cluster, in_a_ring
from programs import MeasureError
from report import Report
from stress import Stress

OPTIONS = {"runs": (int, 7, 1, "of all events")}
NODES = 5


def restart(cluster: Cluster) -> None:
    for node in list(cluster.nodes):
        cluster.stop(node)
        cluster.start(node)
        cluster.wait_ready()


def change(cluster: Cluster, *words: object, new: str) -> None:
    """A command that needs a new node, which starts as soon as the map names it."""
    with cluster.launch("shardmap", *words, new, "--address", cluster.add(new)) as command:
        while f'"{new}"' not in cluster.map.read_text():
            if not command.is_running:
                raise MeasureError(command.errors)
            time.sleep(0.01)
        cluster.start(new)
        if command.finish() != 0:
            raise MeasureError(command.errors)


def replace(cluster: Cluster) -> None:
    change(cluster, "replace", "n2", new="n6")
    cluster.stop("n2")


def add(cluster: Cluster) -> None:
    change(cluster, "add", new="n7")


def remove(cluster: Cluster) -> None:
    cluster.command("shardmap", "remove", "n3")
    cluster.stop("n3")


EVENTS = {"all five restarted": restart, "one replaced": replace, "one added": add, "one removed": remove}


def events(report: Report, options: Namespace) -> None:
    owners = in_a_ring(NODES, shards=20, replicas=2)
    load = {"get_qps": 2000, "set_qps": 500, "ttl": "none"}
    p99s: dict[str, list[float]] = {}
    for _ in range(options.runs):
        with Cluster(NODES, owners) as cluster:
            cluster.wait_settled()
            with Stress(cluster, **load, duration="10s") as stress:
                pass
            runs = {"nothing": (stress, 10.0)}
            for name, event in EVENTS.items():
                with Stress(cluster, **load, duration="600s") as stress:
                    began = time.monotonic()
                    event(cluster)
                    runs[name] = (stress, time.monotonic() - began)
                    time.sleep(1)
                    stress.end()
        for name, (stress, seconds) in runs.items():
            codes = ", ".join(f"{count} {code}" for code, count in stress.summary["failures"].items())
            report.row({"": name, **stress.row(), "failures": codes or "–", "seconds": f"{seconds:.1f}"})
            p99s.setdefault(name, []).append(stress.summary["get"]["latency_microseconds"]["p99"] / 1000)
    medians = ", ".join(f"{name} {statistics.median(values):.1f}" for name, values in p99s.items())
    report.text(f"p99 of Gets in ms, median of {options.runs} runs: {medians}.")


PARTS = {"events": events}
