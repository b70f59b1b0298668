"""The reference cluster with three, five and nine nodes.

The load is [the application](#reference) at 2,000 calls a second, and ShardKV has the level `logged`. Beyond three
nodes, Valkey Cluster has as many primaries as ShardKV has nodes, each with two replicas.
"""

from __future__ import annotations

from argparse import Namespace

from figures import reference
from report import Report

OPTIONS = reference.OPTIONS
PARTS = {f"{nodes} nodes, writes on the disks within a second": nodes for nodes in (3, 5, 9)}


def measure(report: Report, options: Namespace, parts: dict[str, int]) -> None:
    for name, nodes in parts.items():
        with reference.Stores(nodes=nodes, level="logged") as stores:
            part = reference.Part(reference.AT_A_RATE, [reference.OURS, reference.DEFAULT])
            reference.add_rows(report, name, stores.run(part, options))
