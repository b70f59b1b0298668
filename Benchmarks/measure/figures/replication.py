"""What three replicas cost: the reference cluster beside Valkey, then single features, and etcd's transactions.

Writes go to the primary, and carry call ids. Keys have 16 B. CPU is that of all servers, which share one core; the load
has another. Runs take turns. A ratio is that of two runs side by side: the median of all rounds, and the least and the
greatest. Only the part `reference` has the cluster that the manual installs. The others have one shard and values of
32 B, and no etcd registry, TLS or tokens; they have disks only where they say so.
"""

from __future__ import annotations

import os
import tempfile
import time
from argparse import Namespace
from collections.abc import Callable, Generator
from contextlib import ExitStack
from functools import partial

from chart import bars
from cluster import Cluster, ReferenceCluster, all_on
from etcd import etcd, transactions
from harness import flags, free_port
from processes import Process, cores_for
from programs import MeasureError, messages, swift_client
from report import Report
from samples import Results, in_turns, middle, ratios, spread
from servers import Result, listed, result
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
    """Without a warm-up, whose requests would cost CPU and not be counted."""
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


CPU, RATE = "server_cpu_us", 2000
SESSIONS = {"keys": 10_000, "value_bytes": "200-4096", "ttl_ms": 1_800_000}
APPLICATION = {**SESSIONS, "application": True, "connections": 200, "rate": RATE}
EIGHT_CALLERS = {**SESSIONS, "get_percent": 0, "value_bytes": 200, "connections": 8}
WAITS = {"none": "does not wait", "replicas": "waits for replicas", "disks": "waits for all disks"}
"""The generator's --wait, and its name in a row."""
COMPARISONS = [
    ("3 nodes, writes on all disks before the answer", 3, "durable", APPLICATION, ["disks"], "–"),
    ("3 nodes, writes on the disks within a second", 3, "logged", APPLICATION, ["replicas", "none"], "–"),
    ("5 nodes, writes on the disks within a second", 5, "logged", APPLICATION, ["none"], "–"),
    ("9 nodes, writes on the disks within a second", 9, "logged", APPLICATION, ["none"], "–"),
    ("3 nodes, 8 callers that write without a pause", 3, "durable", EIGHT_CALLERS, ["replicas"], 1.25),
]
"""A name, ShardKV's nodes and level, the load, each way in which Valkey's clients wait, and the target."""


def with_etcd(cluster: ReferenceCluster, run: Callable[[], Result]) -> Result:
    """etcd takes no part in a call, so its CPU per second is divided by the calls per second."""
    members = cluster.etcd.processes.values()
    before, began = sum(member.cpu_seconds for member in members), time.monotonic()
    measured = run()
    busy = (sum(member.cpu_seconds for member in members) - before) / (time.monotonic() - began)
    return {**measured, "etcd_us": 1e6 * busy / measured["ops_per_second"]}


def beside_valkey(
    nodes: int, level: str, load: dict[str, object], waits: list[str], options: Namespace
) -> dict[str, Results]:
    """The runs of ShardKV, and then those of Valkey."""
    primaries, appendfsync = 1 if nodes == 3 else nodes, "always" if level == "durable" else "everysec"
    with ExitStack() as stack:
        ours = stack.enter_context(ReferenceCluster(nodes, durability=level))
        theirs = stack.enter_context(Valkeys(primaries, appendfsync, tls=True))
        for servers in (ours, theirs):
            servers.routed.fill(connections=4, depth=16, **SESSIONS)
        theirs.wait_for_replicas()

        def connect(servers: ReferenceCluster | Valkeys, **more: object) -> Callable[[], Result]:
            """The generator counts the CPU, because it knows when the warm-up is over."""
            window = {"seconds": options.seconds, "warmup": options.seconds / 2}
            ids = listed(process.id for process in servers.processes)
            return stack.enter_context(servers.routed.connected(pid=ids, **window, **load, **more))

        runs = {f"ShardKV, {level}": partial(with_etcd, ours, connect(ours))}
        for wait in waits:
            name = f"Valkey{' Cluster' if primaries > 1 else ''}, fsync {appendfsync}, {WAITS[wait]}"
            runs[name] = connect(theirs, wait=wait)
        return in_turns(options.rounds, runs)


def reference(report: Report, options: Namespace) -> None:
    report.text(
        "**The reference cluster** is `shardkv init` with its defaults: 256 shards with 3 replicas at the level\n"
        "`durable`, on three nodes with disks, etcd, TLS and tokens. A row names its level and its count of nodes.\n"
        "Valkey has TLS, an AOF that is never rewritten, and a primary with two replicas. Beside five or nine nodes\n"
        "it is a Valkey Cluster with as many such primaries. All files are on one disk.\n\n"
        f"200 clients make {RATE:,} calls a second in all, and latency counts from the moment a call is due. 60 % are\n"
        "a get-and-touch of one of 10,000 sessions of 200 B to 4 KiB, 20 % set a session, 10 % increment a counter,\n"
        "and 10 % take a free lock, which the client's next call releases. All keys have a TTL. The 8 callers instead\n"
        "set sessions of 200 B, each as soon as it has its answer.\n\n"
        "ShardKV answers when all replicas have a write. Valkey waits for replicas by `WAIT 2`, and for all disks by\n"
        "`WAITAOF 1 2`; fsync is its `appendfsync`. The CPU of etcd's three members stands apart, and is in no ratio."
    )
    medians: dict[str, dict[str, float]] = {}
    for name, nodes, level, load, waits, target in COMPARISONS:
        runs = beside_valkey(nodes, level, load, waits, options)
        ours = next(iter(runs.values()))
        for store, results in runs.items():
            columns = {"calls/s": "ops_per_second", "p50, µs": "p50_us", "p99, µs": "p99_us", "CPU of a call, µs": CPU}
            cells = {column: f"{middle(results, field):,.0f}" for column, field in columns.items()}
            is_ours = results is ours
            cells["etcd, µs"] = f"{middle(ours, 'etcd_us'):,.0f}" if is_ours else ""
            cells["CPU, ShardKV / Valkey"] = "" if is_ours else spread(ratios(ours, results, CPU))
            report.row({"": name if is_ours else "", "servers": store, **cells, "target": "" if is_ours else target})
        if load is APPLICATION:
            medians[name] = {store: middle(results, CPU) for store, results in runs.items()}
    title = (
        f"CPU of all servers for one call (without etcd): 200 clients, {RATE:,} calls a second, TLS; shorter is better"
    )
    report.picture("replication-cpu", title, bars(title, medians, "µs"))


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
        "Median latency of one Swift caller's Set: by the replicating client, and through the primary. The delay is\n"
        "that of each way between any two hosts. A relay before each server adds it, and some µs of its own."
    )
    for delay, target in ((500, 0.65), (0, "–")):
        with three(delay_microseconds=delay) as cluster:
            cluster.wait_settled()

            def call(replicates: str) -> Result:
                load = {"shardmap": cluster.map, "operation": "set", "callers": 1, "keys": 1000, "warmup": 0.1}
                load |= {"seconds": options.seconds, "replicate": replicates}
                return result(Process(swift_client(), *flags(load), cores=cores_for(1)[1]))

            runs = in_turns(options.rounds, {"replicating": partial(call, "true"), "primary": partial(call, "false")})
        report.row({"delay": f"{delay / 1000} ms", **compared(runs, "p50_us", "µs", target)})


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


PARTS = {part.__name__: part for part in (reference, sets, zipf, log, replicating, conditional)}
