"""Counters, locks and watchers, and the Python client beside redis-py.

Every shard has three replicas. CPU of servers is that of all of them, which share one core. Runs that are compared take
turns, and a ratio is the median of all rounds, followed by their range. The callers are programs of the Python
client with its default options, except where the servers' CPU is measured: there the load generator calls.
"""

from __future__ import annotations

import signal
import sys
import time
from argparse import Namespace
from functools import partial
from pathlib import Path

from cluster import Cluster, in_a_ring, metric
from figures.replication import BUSY, NODES, compared, load_on, load_on_valkey, three
from harness import ROOT, eventually, free_port
from processes import Process, cores_for
from programs import VERSIONS, MeasureError, python_package, redis_py_folder
from report import Report
from samples import in_turns
from servers import Result, result, serving
from valkeys import Valkeys

OPTIONS = {
    "rounds": (int, 7, 2, "runs of each"),
    "seconds": (float, 0.7, 0.2, "of a run"),
    "faults": (int, 20, 2, "kills and hangs under the counter"),
    "watchers": (int, 10_000, 500, "that are idle"),
}
HANG_SECONDS = 2


def caller(name: str, *arguments: object, packages: tuple[Path, ...] = ()) -> Process:
    """Starts a program of the folder `callers`."""
    if sys.version_info < (3, 11):
        raise MeasureError("the Python client needs Python 3.11 or later")
    path = ":".join(map(str, [ROOT / "clients/python/src", python_package("protobuf", "protobuf>=4.21"), *packages]))
    program = ROOT / f"Benchmarks/measure/callers/{name}.py"
    return Process("env", f"PYTHONPATH={path}", sys.executable, program, *arguments, cores=cores_for(1)[1])


def url(cluster: Cluster) -> str:
    return "shardkv://" + ",".join(f"127.0.0.1:{port}" for port in cluster.ports.values())


def ended(program: Process) -> Result:
    program.terminate()
    return result(program, accepts_errors=True)


def disturb(cluster: Cluster, node: str, is_kill: bool) -> None:
    """Kills a node and starts it again, or stops it for a while. Afterwards all serve again."""
    if is_kill:
        cluster.kill(node)
        cluster.start(node)
    else:
        process = cluster.nodes[node].process
        process.send(signal.SIGSTOP)
        time.sleep(HANG_SECONDS)
        process.send(signal.SIGCONT)
    time.sleep(0.3)
    cluster.wait_ready()


def counter(report: Report, options: Namespace) -> None:
    report.text("CPU of an increment of one key. Valkey answers before its two replicas have it, ShardKV afterwards.")
    with three() as cluster, Valkeys() as valkeys:
        for clients, depth in ((64, 1), (8, 8)):
            load = {"increment": True, "keys": 1, "connections": clients, "depth": depth}
            ours, theirs = load_on(cluster, options, **load), load_on_valkey(valkeys, options, **load)
            runs = in_turns(options.rounds, {"ShardKV": ours, "Valkey": theirs})
            report.row({"clients × in flight": f"{clients} × {depth}", **compared(runs, "cpu_us", "µs", 1.5)})


def counter_under_faults(report: Report, options: Namespace) -> None:
    report.text(f"64 callers on one counter. Its primary is killed, or stopped for {HANG_SECONDS} s, in turn.")
    with three() as cluster, caller("hot_counter", url(cluster)) as program:
        time.sleep(1)
        for fault in range(options.faults):
            disturb(cluster, cluster.view("1")[1], is_kill=fault % 2 == 0)
        counts = ended(program)
    report.row(
        {
            "faults": options.faults,
            "increments": f"{counts['ops']:,}",
            "different sums returned": f"{counts['distinct']:,}",
            "the counter": f"{counts['counter']:,}",
            "failed calls": counts["errors"],
            "longest call, s": f"{counts['longest']:.2f}",
            "target": "no failed call; three equal counts",
        }
    )
    if counts["errors"]:
        report.text(f"The first failure: {counts['first_error'][0]}")


def lock(report: Report, options: Namespace) -> None:
    report.text("8 clients want one lock, and each holds it for 5 ms. The requests are Lock, Touch and Delete.")
    admins = {node: f"127.0.0.1:{free_port()}" for node in NODES}
    with three(admin_listen=admins) as cluster:
        counts = result(caller("lock_waiters", url(cluster), 10 * options.seconds))
        samples = [f'requests_total{{method="{method}"}}' for method in ("Lock", "Touch", "Delete")]
        requests = sum(metric(address, sample) for address in admins.values() for sample in samples)
    turns = counts["turns"]
    report.row(
        {
            "turns": f"{sum(turns):,}",
            "of one client": f"{min(turns)}–{max(turns)}",
            "longest wait, s": f"{counts['longest']:.3f}",
            "requests for each turn": f"{requests / sum(turns):.2f}",
            "target": "0.5 s; 5",
        }
    )


def idle_watchers(report: Report, options: Namespace) -> None:
    report.text("CPU of a Set, 16 × 16 in flight, beside idle watchers of other keys and prefixes of the same shard.")
    with three() as watched, three() as plain:
        for cluster in (watched, plain):
            cluster.routed().fill(depth=64)
        with caller("idle_watchers", url(watched), options.watchers) as program:
            eventually("the watchers wait", lambda: program.output or not program.is_running)
            sets = partial(load_on, options=options, get_percent=0, **BUSY)
            runs = in_turns(2 * options.rounds, {"watched": sets(watched), "not watched": sets(plain)})
            program.terminate()
            program.finish()
            if program.output.split() != ["waiting", str(options.watchers)]:
                raise MeasureError(f"not all watchers noticed a write: {program.output} {program.errors[-1000:]}")
    report.row({"watchers": f"{options.watchers:,}", **compared(runs, "cpu_us", "µs", 1.05)})


def copy(report: Report, options: Namespace) -> None:
    report.text("A watcher copies 1,000 keys in 8 shards of 4 nodes, while they are set, deleted and expire.")
    rounds = max(1, options.faults // 5)
    with Cluster(4, in_a_ring(4, 8, replicas=3)) as cluster, caller("watchers_copy", url(cluster)) as program:
        time.sleep(1)
        for turn in range(rounds):
            disturb(cluster, f"n{turn % 4 + 1}", is_kill=True)
            owners = list(cluster.owners.values())
            cluster.move(dict(zip(cluster.owners, owners[1:] + owners[:1])))
            time.sleep(1)
            cluster.wait_ready()
        counts = ended(program)
    report.row(
        {
            "kills, and moves of all shards": rounds,
            "writes": f"{counts['writes']:,}",
            "changes reported": f"{counts['changes']:,}",
            "out of order": counts["out_of_order"],
            "had to begin again": counts["beginnings"],
            "keys in the end": counts["stored"],
            "different in the copy": counts["different"],
            "target": 0,
        }
    )


def python(report: Report, options: Namespace) -> None:
    report.text("CPU of the blocking Python client for one call, beside redis-py with hiredis at one Valkey.")
    redis = redis_py_folder()
    VERSIONS["Python"] = f"Python {sys.version.split()[0]}"
    calls = {
        "get": ("Get", 1.2),
        "get_many": ("Get of 100 keys", 8),
        "set": ("Set", ""),
        "set_many": ("Set of 100 keys", 8),
    }
    with Cluster(3, in_a_ring(3, 16, replicas=3), threads=1) as cluster, serving("valkey") as valkey:
        cluster.wait_settled()

        def run(library: str, address: str, call: str) -> Result:
            return result(caller("client_cpu", library, address, call, options.seconds / 2, packages=(redis,)))

        for call, (name, target) in calls.items():
            ours = partial(run, "shardkv", url(cluster), call)
            theirs = partial(run, "redis", f"redis://127.0.0.1:{valkey.port}", call)
            runs = in_turns(options.rounds, {"ShardKV": ours, "redis-py": theirs})
            report.row({"call": name, **compared(runs, "client_cpu_us", "µs", target)})


PARTS = {
    "counter": counter,
    "faults": counter_under_faults,
    "lock": lock,
    "idle-watchers": idle_watchers,
    "copy": copy,
    "python": python,
}
