"""The reference cluster with five and nine nodes.

The load is [that of three nodes](#reference). Valkey Cluster has as many primaries as ShardKV has nodes, each with two
replicas.
"""

from __future__ import annotations

from argparse import Namespace

from figures import reference
from report import Report

OPTIONS = reference.OPTIONS
PARTS = {f"{nodes} nodes, writes on the disks within a second": nodes for nodes in (5, 9)}


def measure(report: Report, options: Namespace, parts: dict[str, int]) -> None:
    for name, nodes in parts.items():
        runs = reference.beside_valkey(nodes, "logged", reference.APPLICATION, ["none"], options)
        reference.add_rows(report, name, runs)
