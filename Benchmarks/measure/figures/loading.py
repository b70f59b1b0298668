"""Loading the data at a restart.

One node loads its checkpoint and its log, and Valkey loads its snapshot, until they accept connections.

Details:

Both hold the same 16-byte keys with 32-byte values. CPU time is measured from the start of the process. It excludes the
node's catch-up with the other replicas, which the restart of `measure data` includes.
"""

from __future__ import annotations

import tempfile
from argparse import Namespace
from functools import partial

from cluster import SHARDS, ReferenceCluster
from figures.data import fill
from harness import eventually
from processes import lifetime_cpu_seconds
from report import Report
from samples import compared, in_turns
from servers import Result
from valkeys import ask, single_valkey

OPTIONS = {"keys": (int, 1_500_000, 100_000, "in all"), "rounds": (int, 3, 1, "runs of each"), "shards": SHARDS}


def restart_node(cluster: ReferenceCluster) -> Result:
    cluster.settle()
    cluster.stop("n1")
    cluster.start("n1")
    process = cluster.nodes["n1"].process
    eventually("n1 accepts connections", lambda: "listening on" in process.errors, pause=0.005)
    return {"cpu_seconds": lifetime_cpu_seconds(process.id)}


def start_valkey(folder: str) -> Result:
    with single_valkey({"dir": folder}) as valkey:
        return {"cpu_seconds": lifetime_cpu_seconds(valkey.process.id)}


def loading(report: Report, options: Namespace) -> None:
    with ReferenceCluster(options.shards) as cluster, tempfile.TemporaryDirectory() as folder:
        fill(cluster, 0, options.keys)
        with single_valkey({"dir": folder}) as valkey:
            valkey.fill(keys=options.keys, depth=64)
            ask(valkey, "SAVE")
        runs = {"ShardKV": partial(restart_node, cluster), "Valkey": partial(start_valkey, folder)}
        cells = compared(in_turns(options.rounds, runs), "cpu_seconds", "s")
        report.row({"CPU to load": f"{options.keys:,} keys", **cells})


PARTS = {"loading": loading}
