"""The Redis port under full load.

Valkey has two replicas, TLS, `appendfsync always`, and `WAIT 2` after each write. 64 callers send one request at a time
to the primary, with 200-byte values. *Busy* is the share of their one core that the three servers use together.

Details:

The callers use another core. The table shows the CPU time of the busiest server, because that server limits a cluster
on three hosts. If the servers are nearly 100% busy, the load saturates them. SETs also wait for the disk.
"""

from __future__ import annotations

from argparse import Namespace
from contextlib import ExitStack

from cluster import SHARDS, ReferenceCluster
from processes import load_core
from report import Report
from samples import compared, in_turns, middle, ratios, spread
from servers import Server, listed
from valkeys import Valkeys

OPTIONS = {"rounds": (int, 11, 1, "runs of each"), "seconds": (float, 0.5, 0.3, "of a run"), "shards": SHARDS}
SESSIONS = {"keys": 2000, "value_bytes": 200, "ttl_ms": 1_800_000}
PARTS = {"GET": 100, "SET": 0}
"""The percentage of reads."""


def measure(report: Report, options: Namespace, parts: dict[str, int]) -> None:
    with ReferenceCluster(options.shards, is_pinned=True, redis=True) as ours, Valkeys("always", tls=True) as theirs:
        primary, access = ours.nodes[ours.redis_primary()], {"tls": True, "token": ours.credentials.token}
        stores = {
            "ShardKV": (Server(primary.process, "resp", primary.redis_port, load_core(), access), ours.processes, {}),
            "Valkey": (theirs.routed, theirs.processes, {"wait": "replicas"}),
        }
        for name, get_percent in parts.items():
            load, runs = {**SESSIONS, "get_percent": get_percent, "connections": 64, "seconds": options.seconds}, {}
            with ExitStack() as loads:
                for store, (server, processes, own) in stores.items():
                    server.fill(depth=16, **SESSIONS, **own)
                    pids = listed(process.id for process in processes)
                    runs[store] = loads.enter_context(server.connected(pid=pids, **load, **own))
                results = in_turns(options.rounds, runs)
            cells = compared(results, "busiest_cpu_us", "µs")
            cells["all servers, ShardKV / Valkey"] = spread(ratios(*results.values(), "server_cpu_us"))
            cells |= {f"{store} busy": f"{middle(results[store], 'server_busy'):.0%}" for store in stores}
            report.row({"CPU of the busiest server": name, **cells})
