"""The cost of three replicas.

Writes go to the primary, and carry call ids. Keys have 16 B. CPU is that of all servers, which share one core; the load
has another. Runs alternate, and a ratio is the median of all pairs, followed by their range. The clusters have one
shard and values of 32 B, and no etcd, TLS or tokens; they have disks only where the text says so.
"""

from __future__ import annotations

import os
import tempfile
import time
from argparse import Namespace
from collections.abc import Callable, Generator
from contextlib import ExitStack
from functools import partial

from cluster import Cluster, all_on
from etcd import etcd, transactions
from harness import free_port
from processes import Process
from programs import MeasureError, messages
from report import Report
from samples import Results, in_turns, middle, ratios, spread
from servers import Result
from stress import Stress
from valkeys import Valkeys
from wire import SET, Connection, GRPCConnection

OPTIONS = {"rounds": (int, 5, 3, "runs of each"), "seconds": (float, 1.0, 0.5, "of a run")}
NODES, CALLERS, VALUE = ("n1", "n2", "n3"), 64, bytes(32)
BUSY = {"connections": 16, "depth": 16}
Writer = Generator[bytes, bytes, None]
"""Yields the requests for one key, and is sent their answers."""


def three(**options: object) -> Cluster:
    return Cluster(3, all_on(*NODES, shards=1), threads=1, **options)


def on_disks(folder: str, level: str) -> dict[str, object]:
    return {"data_dir": {node: f"{folder}/{level}-{node}" for node in NODES}, "durability": level}


def with_cpu(servers: list[Process], run: Callable[[], Result]) -> Result:
    before = sum(server.cpu_seconds for server in servers)
    measured = run()
    seconds = sum(server.cpu_seconds for server in servers) - before
    return {**measured, "cpu_us": 1e6 * seconds / measured["ops"], "per_cpu_second": measured["ops"] / seconds}


def load_on(cluster: Cluster, options: Namespace, **load: object) -> Callable[[], Result]:
    """Returns a run. It has no warm-up, whose requests would cost CPU and not be counted."""
    return partial(
        with_cpu, cluster.processes, partial(cluster.routed().run, seconds=options.seconds, warmup=0, **load)
    )


def compared(runs: dict[str, Results], field: str, unit: str, target: object) -> dict[str, object]:
    """The cells of two kinds of runs, and of the first beside the second."""
    cells = {f"{name}, {unit}": f"{middle(results, field):,.2f}" for name, results in runs.items()}
    return {**cells, " / ".join(runs): spread(ratios(*runs.values(), field)), "target": target}


def load_on_valkey(valkeys: Valkeys, options: Namespace, **load: object) -> Callable[[], Result]:
    """The CPU includes what the replicas do after the last answer."""

    def run() -> Result:
        measured = valkeys.routed.run(seconds=options.seconds, warmup=0, **load)
        valkeys.wait_for_replicas()
        return measured

    return partial(with_cpu, valkeys.processes, run)


SETS = [
    ({"1 × 1": (1, 1, 1.4), "16 × 1": (16, 1, 1.1), "16 × 16": (16, 16, 1.0)}, {}),
    ({"4 × 1, values of 64 KiB": (4, 1, 1.6)}, {"value_bytes": 65536, "keys": 1000}),
]
"""Rows with their clients, requests in flight and target, and the records."""


def sets(report: Report, options: Namespace) -> None:
    report.text("CPU of a Set on one shard. Valkey answers before its two replicas have it, ShardKV afterwards.")
    for rows, records in SETS:
        with three() as cluster, Valkeys() as valkeys:
            for server in (valkeys.routed, cluster.routed()):
                server.fill(connections=4, depth=4 if records else 64, **records)
            valkeys.wait_for_replicas()
            for name, (clients, depth, target) in rows.items():
                load = {"get_percent": 0, "connections": clients, "depth": depth, **records}
                ours, theirs = load_on(cluster, options, **load), load_on_valkey(valkeys, options, **load)
                runs = in_turns(options.rounds, {"ShardKV": ours, "Valkey": theirs})
                report.row({"clients × in flight": name, **compared(runs, "cpu_us", "µs", target)})


def zipf(report: Report, options: Namespace) -> None:
    report.text("90 % Gets of 100,000 keys, at all replicas. A Get of a key under a write waits for the commit.")
    with three() as cluster:
        cluster.routed().fill(depth=64)
        mix = partial(load_on, cluster, options, get_percent=90, **BUSY)
        runs = in_turns(options.rounds, {"Zipf": mix(distribution="zipf"), "uniform": mix()})
    report.row({"CPU of a request": "16 × 16", **compared(runs, "cpu_us", "µs", 1.1)})


def log(report: Report, options: Namespace) -> None:
    report.text("Each of the three replicas has a log; all logs are on one disk.")
    with ExitStack() as stack:
        folder = stack.enter_context(tempfile.TemporaryDirectory(prefix="shardkv-measure."))
        clusters = {level: stack.enter_context(three(**on_disks(folder, level))) for level in ("logged", "durable")}
        clusters["memory"] = stack.enter_context(three())
        for cluster in clusters.values():
            cluster.routed().fill(depth=64)

        def turns(*levels: str, **load: object) -> dict[str, Results]:
            loads = {level: load_on(clusters[level], options, get_percent=0, **load) for level in levels}
            if "memory" in levels:
                loads["logged"] = partial(
                    with_cpu, clusters["logged"].processes, partial(until_flushed, loads["logged"])
                )
            return in_turns(options.rounds, loads)

        runs = turns("logged", "memory", **BUSY)
        report.row({"CPU of a Set": "16 × 16", **compared(runs, "cpu_us", "µs", 1.4)})
        runs = turns("durable", "logged", connections=64, depth=64)
        report.row({"throughput": "64 × 64", **compared(runs, "ops_per_second", "Sets/s", "at least 0.6")})


def until_flushed(run: Callable[[], Result]) -> Result:
    """A log is flushed twice a second, and that belongs to the run's CPU."""
    measured = run()
    time.sleep(0.6)
    return measured


def replicating(report: Report, options: Namespace) -> None:
    report.text(
        "Median latency of durable Sets, 100 a second from `shardkv stress`: by the replicating client, and through\n"
        "the primary. The delay is that of each way between any two hosts. A relay before each server adds it."
    )

    def run(cluster: Cluster, **client: object) -> Result:
        load = {
            "set_qps": 100,
            "get_qps": 0,
            "qps_burst": 1,
            "ttl": "none",
            "duration": f"{2000 * options.seconds:.0f}ms",
        }
        with Stress(cluster, **load, **client) as stress:
            pass
        sets, on_receipts = stress.summary["set"], stress.summary.get("sets_ended_on_receipts", 0)
        if sets["failed"]:
            raise MeasureError(f"{sets['failed']} Sets failed")
        return {"p50_us": sets["latency_microseconds"]["p50"], "on_receipts": 100 * on_receipts / sets["succeeded"]}

    for delay, target in ((5000, 0.85), (0, "–")):
        with ExitStack() as stack:
            folder = stack.enter_context(tempfile.TemporaryDirectory())
            cluster = stack.enter_context(three(delay_microseconds=delay, **on_disks(folder, "durable")))
            cluster.wait_settled()
            clients = {"replicating": partial(run, cluster, replicate=True), "primary": partial(run, cluster)}
            runs = in_turns(options.rounds, clients)
        share = {"ended on receipts, %": f"{middle(runs['replicating'], 'on_receipts'):.1f}"}
        report.row({"delay": f"{delay / 1000:g} ms", **compared(runs, "p50_us", "µs", target), **share})


def conditional_sets(key: bytes, value: bytes) -> Writer:
    """First if the key is absent, then if it has the last version. Each key has a client of its own."""
    kv, condition = messages(), {"condition": {"absent": True}}
    call = kv.CallId(client=int.from_bytes(key[:8], "little") | 1)
    while True:
        call.number += 1
        call.first_open, call.began_ms = call.number, int(time.time() * 1000)
        request = kv.SetRequest(key=key, value=value, call=call, with_version=True, **condition)
        answer = kv.SetResponse.FromString((yield request.SerializeToString()))
        if answer.condition_failed:
            raise MeasureError(f"a conditional Set changed nothing: {answer}")
        condition = {"condition": {"version": answer.version}}


def write(connect: Callable[[], Connection], writer: Callable[[bytes, bytes], Writer], seconds: float) -> Result:
    writers = [writer(os.urandom(16), VALUE) for _ in range(CALLERS)]
    requests, count, end = [next(each) for each in writers], 0, time.monotonic() + seconds
    with connect() as connection:
        while time.monotonic() < end:
            requests = [each.send(answer) for each, answer in zip(writers, connection.call(requests))]
            count += CALLERS
    return {"ops": count}


def conditional(report: Report, options: Namespace) -> None:
    report.text(
        f"{CALLERS} conditional writes at a time, each of its own key, over one connection to the primary or leader.\n"
        "Each is one round trip. In memory, etcd has its files in tmpfs. With a log, both flush before they answer."
    )
    for name, place in (("in memory", "/dev/shm"), ("with a log", None)):
        with ExitStack() as stack:
            folder = stack.enter_context(tempfile.TemporaryDirectory(prefix="shardkv-measure.", dir=place))
            disk = {} if place else on_disks(folder, "durable")
            ports = {node: free_port() for node in NODES}
            addresses = {node: f"127.0.0.1:{port}" for node, port in ports.items()}
            cluster = stack.enter_context(three(grpc_listen=addresses, **disk))
            members, leader = stack.enter_context(etcd(folder))
            cluster.wait_settled()
            primary, ours = "n1", (cluster.processes, conditional_sets)
            sides = {
                "ShardKV, own protocol": (*ours, partial(Connection, cluster.ports[primary], SET)),
                "ShardKV, gRPC": (*ours, partial(GRPCConnection, ports[primary], "/kv.Kv/Set")),
                "etcd, gRPC": (members, transactions, partial(GRPCConnection, leader, "/etcdserverpb.KV/Txn")),
            }
            loads = {
                side: partial(with_cpu, servers, partial(write, connect, writer, options.seconds))
                for side, (servers, writer, connect) in sides.items()
            }
            runs = in_turns(options.rounds, loads)
        cells = {side: f"{middle(results, 'per_cpu_second'):,.0f}" for side, results in runs.items()}
        cells["ShardKV / etcd, gRPC"] = spread(ratios(runs["ShardKV, gRPC"], runs["etcd, gRPC"], "per_cpu_second"))
        ports_compared = ratios(runs["ShardKV, gRPC"], runs["ShardKV, own protocol"], "cpu_us")
        cells["CPU, gRPC / own protocol, target 2.5"] = spread(ports_compared)
        report.row({"writes per CPU second": name, **cells})


PARTS = {part.__name__: part for part in (sets, zipf, log, replicating, conditional)}
