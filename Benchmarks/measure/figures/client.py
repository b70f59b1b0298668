"""The Swift client: CPU, throughput, latency and load balancing.

Concurrent callers share one connection to each node, and each runs a closed loop; 16-byte keys, 32-byte
values. The CPU is that of the whole process, the callers' loops included. Clients on one core, servers on another.
"""

from __future__ import annotations

import tempfile
from argparse import Namespace
from functools import partial
from pathlib import Path

from callgrind import counted, counting
from cluster import Cluster, all_on, one_node
from harness import flags
from processes import Process, cores_for
from programs import swift_client
from report import Report
from samples import Results, in_turns, middle, ratios, spread
from servers import Result, result

OPTIONS = {"rounds": (int, 3, 1, "runs of each kind"), "seconds": (float, 1, 0.3, "of a run")}
CALLERS = (1, 16, 64, 256)


def run(*command: object, **options: object) -> Result:
    return result(Process(*command, *flags(options), cores=cores_for(1)[1]))


def write(report: Report, client: str, callers: int, samples: dict[str, Results]) -> None:
    for call, results in samples.items():
        cpu = spread([each["client_cpu_us"] for each in results])
        fields = {"calls a second": "ops_per_second", "p50 µs": "p50_us", "p99 µs": "p99_us"}
        cells = {name: f"{middle(results, field):,.0f}" for name, field in fields.items()}
        report.row({"": client, "callers": callers, "call": call, "CPU µs": cpu, **cells})


def ours(replicas: int, report: Report, options: Namespace) -> None:
    with Cluster(replicas, all_on(*(f"n{node + 1}" for node in range(replicas))), threads=1) as cluster:
        cluster.wait_settled()
        call = partial(run, swift_client(), shardmap=cluster.map, seconds=options.seconds, warmup=0.3)
        for callers in CALLERS:
            calls = {kind: partial(call, callers=callers, operation=kind) for kind in ("get", "set")}
            write(report, f"ShardKV, replicas: {replicas}", callers, in_turns(options.rounds, calls))


def batches(report: Report, options: Namespace) -> None:
    """The load generator: a program in C that sends whole batches, and waits for them."""
    with one_node() as server:
        server.fill()

        def batch(depth: int, percent: int) -> Result:
            load = server.run(connections=1, depth=depth, get_percent=percent, seconds=options.seconds)
            return {**load, "client_cpu_us": 1e6 * load["generator_busy"] / load["ops_per_second"]}

        for depth in CALLERS[1:3]:
            calls = {kind: partial(batch, depth, percent) for kind, percent in (("get", 100), ("set", 0))}
            write(report, "batches in C", depth, in_turns(options.rounds, calls))


def balancing(report: Report, options: Namespace) -> None:
    """Valgrind does not slow the clock, which inflates the share of timers. So this also reports CPU time."""
    kinds = {name: {"balancing": name} for name in ("round-robin", "random", "least-cost")}
    kinds["hedged"] = {"balancing": "least-cost", "hedging": "true"}
    report.text("A Get at three nodes, 64 callers, and how many times round robin's:")
    with Cluster(3, all_on("n1", "n2", "n3")) as cluster, tempfile.TemporaryDirectory() as folder:
        command = counting(swift_client(), Path(folder))
        get = partial(run, shardmap=cluster.map, keys=64)

        def count(requests: int, choice: dict[str, str]) -> int:
            get(*command, requests=requests, **choice)
            return counted(Path(folder))

        needed = {kind: (count(25_600, choice) - count(6_400, choice)) / 19_200 for kind, choice in kinds.items()}
        calls = {
            kind: partial(get, swift_client(), seconds=options.seconds, **choice) for kind, choice in kinds.items()
        }
        samples = in_turns(3 * options.rounds, calls)
    for kind, instructions in needed.items():
        cpu = spread(ratios(samples[kind], samples["round-robin"], "client_cpu_us"))
        times = f"{instructions / needed['round-robin']:.3f}"
        report.row({"": kind, "instructions": f"{instructions:,.0f}", "times": times, "CPU, times": cpu})


PARTS = {f"replicas-{replicas}": partial(ours, replicas) for replicas in (1, 2)}
PARTS |= {"batches": batches, "balancing": balancing}
