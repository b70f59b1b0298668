"""What three replicas cost: a Set beside Valkey, a conditional Set beside etcd, and Gets that need a second trip.

One shard; keys of 16 B, values of 32 B. CPU is that of all three servers, which share one core; the load has another.
Runs take turns. Figures are the median of all rounds, and the least and the greatest.
"""

from __future__ import annotations

import os
import signal
import socket
import tempfile
import time
from argparse import Namespace
from collections.abc import Callable, Generator, Iterator
from contextlib import ExitStack, contextmanager
from functools import partial

from cluster import Cluster, all_on, metric
from processes import Process, cores_for, eventually, flags, free_port
from programs import VERSIONS, MeasureError, call, debian_program
from report import Report
from samples import in_turns, middle, ratios, spread
from servers import Result, Server, serving
from wire import SET, Connection, GRPCConnection, decode, encode

OPTIONS = {
    "rounds": (int, 5, 1, "runs of each"),
    "seconds": (float, 1.0, 0.3, "of a run"),
    "older": (str, "", "", "another shardkv program, whose reads are compared"),
}
NODES, CALLERS, VALUE = ("n1", "n2", "n3"), 64, bytes(32)
Writer = Generator[bytes, bytes, None]
"""Yields the requests for one key, and is sent their answers."""


def three(**options: object) -> Cluster:
    return Cluster(3, all_on(*NODES, shards=1), threads=1, **options)


def with_cpu(servers: list[Process], run: Callable[[], Result]) -> Result:
    before = sum(server.cpu_seconds for server in servers)
    operations = run()["ops"]
    seconds = sum(server.cpu_seconds for server in servers) - before
    return {"cpu_us": 1e6 * seconds / operations, "per_cpu_second": operations / seconds}


def has_replicated(valkey: Server) -> bool:
    with socket.create_connection(("127.0.0.1", valkey.port)) as connection, connection.makefile() as answers:
        connection.sendall(b"SET last 1\r\nWAIT 2 1000\r\n")
        return answers.readline() + answers.readline() == "+OK\n:2\n"


def sets(report: Report, options: Namespace) -> None:
    report.text("Valkey answers a Set before its two replicas have it, ShardKV afterwards. 16 connections.")
    with ExitStack() as stack:
        cluster, folder = stack.enter_context(three()), stack.enter_context(tempfile.TemporaryDirectory())
        diskless = flags({"dir": folder, "repl_diskless_sync_delay": 0, "repl_diskless_load": "swapdb"})
        valkey = stack.enter_context(serving("valkey", options=diskless))
        follow = [*diskless, "--replicaof", "127.0.0.1", valkey.port]
        peers = [valkey.process, *(stack.enter_context(serving("valkey", options=follow)).process for _ in range(2))]
        replicated = partial(eventually, "Valkey's replicas have all", partial(has_replicated, valkey))
        for server in (valkey, cluster.nodes["n1"]):
            server.fill(depth=64)
        replicated()
        view, primary = cluster.view("1")

        def theirs(**load: object) -> Result:
            run = valkey.run(**load)
            replicated()
            return run

        for depth in (1, 16):
            load = {"get_percent": 0, "depth": depth, "seconds": options.seconds, "warmup": 0}
            ours = partial(cluster.nodes[primary].run, view=f"{view:x}", **load)
            sides = {"ShardKV": (cluster.processes, ours), "Valkey": (peers, partial(theirs, **load))}
            runs = in_turns(options.rounds, {name: partial(with_cpu, *side) for name, side in sides.items()})
            cells = {f"{name}, µs": f"{middle(results, 'cpu_us'):.2f}" for name, results in runs.items()}
            ratio = spread(ratios(runs["ShardKV"], runs["Valkey"], "cpu_us"))
            report.row({"CPU of a Set": f"P={depth}", **cells, "ShardKV / Valkey": ratio})


def conditional_sets(key: bytes) -> Writer:
    """SetRequest of kv.proto: first if_absent, then if_version."""
    condition = {9: True}
    while True:
        answer = decode((yield encode({1: key, 2: VALUE, **condition, 12: True})))
        if answer.keys() != {4, 5}:
            raise MeasureError(f"a conditional Set changed nothing: {answer}")
        condition = {10: answer[4], 11: answer[5]}


def transactions(key: bytes) -> Writer:
    """TxnRequest of etcd's rpc.proto: a put, if the key's mod_revision is that of the last answer."""
    revision, put = 0, encode({2: encode({1: key, 2: VALUE})})
    while True:
        answer = decode((yield encode({1: encode({2: 2, 3: key, 6: revision}), 2: put})))
        if not answer.get(2):
            raise MeasureError(f"a transaction changed nothing: {answer}")
        revision = decode(answer[1])[3]


def write(connect: Callable[[], Connection], writer: Callable[[bytes], Writer], seconds: float) -> Result:
    writers = [writer(os.urandom(16)) for _ in range(CALLERS)]
    requests, count, end = [next(each) for each in writers], 0, time.monotonic() + seconds
    with connect() as connection:
        while time.monotonic() < end:
            requests = [each.send(answer) for each, answer in zip(writers, connection.call(requests))]
            count += CALLERS
    return {"ops": count}


def is_leader(port: int) -> bool:
    with GRPCConnection(port, "/etcdserverpb.Maintenance/Status") as connection:
        status = decode(connection.call([b""])[0])
    return status.get(4) == decode(status[1])[2]


@contextmanager
def etcd(folder: str) -> Iterator[tuple[list[Process], int]]:
    """Three members, and the leader's port."""
    ports, peers = [free_port() for _ in NODES], {node: f"http://127.0.0.1:{free_port()}" for node in NODES}
    command = [*debian_program("etcd", "etcd-server"), "--initial-cluster", ",".join(map("=".join, peers.items()))]
    with ExitStack() as stack:
        members = []
        for node, port in zip(NODES, ports):
            own = {"name": node, "data_dir": f"{folder}/etcd-{node}"}
            own |= dict.fromkeys(["listen_client_urls", "advertise_client_urls"], f"http://127.0.0.1:{port}")
            own |= dict.fromkeys(["listen_peer_urls", "initial_advertise_peer_urls"], peers[node])
            members.append(stack.enter_context(Process(*command, *flags(own), cores=cores_for(1)[0])))
            # After SIGTERM a leader waits for a successor.
            stack.callback(members[-1].send, signal.SIGKILL)
        yield members, eventually("etcd has a leader", lambda: next(filter(is_leader, ports), None))


def conditional(report: Report, options: Namespace) -> None:
    report.text(
        f"{CALLERS} conditional writes at a time, each of its own key, over one connection to the primary or leader.\n"
        "Each is one round trip. In memory, etcd has its files in tmpfs. With a log, both flush before they answer."
    )
    for name, place in (("in memory", "/dev/shm"), ("with a log", None)):
        with ExitStack() as stack:
            folder = stack.enter_context(tempfile.TemporaryDirectory(prefix="shardkv-measure.", dir=place))
            disk = {} if place else {"data_dir": {node: f"{folder}/{node}" for node in NODES}, "durability": "durable"}
            ports = {node: free_port() for node in NODES}
            addresses = {node: f"127.0.0.1:{port}" for node, port in ports.items()}
            cluster = stack.enter_context(three(grpc_listen=addresses, **disk))
            members, leader = stack.enter_context(etcd(folder))
            primary, ours = cluster.view("1")[1], (cluster.processes, conditional_sets)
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
        ratio = spread(ratios(runs["ShardKV, gRPC"], runs["etcd, gRPC"], "per_cpu_second"))
        report.row({"writes per CPU second": name, **cells, "ShardKV / etcd, gRPC": ratio})


def requests_at(address: str, method: str) -> int:
    return int(metric(address, rf'requests_total{{method="[\w.]*\b{method}"}}'))


def reads(report: Report, options: Namespace) -> None:
    report.text(
        f"90 % Gets of 100,000 keys by Zipf's law. {CALLERS} callers are spread over the nodes, which take Sets to\n"
        "the primary. A second trip is a replica's Resolve; Gets that wait at the primary are not counted."
    )
    addresses = {node: f"127.0.0.1:{free_port()}" for node in NODES}
    with ExitStack() as stack:
        clusters = {"ShardKV": stack.enter_context(three(admin_listen=addresses))}
        if options.older:
            VERSIONS["older"] = f"older: {call(options.older, '--version').strip()}"
            clusters["older"] = stack.enter_context(three(release=options.older))
        load = {"get_percent": 90, "distribution": "zipf", "connections": CALLERS, "seconds": options.seconds}
        loads = {}
        for name, cluster in clusters.items():
            # In a release whose clients replicate, a node keeps a Set to itself.
            for node in cluster.nodes.values():
                node.fill(depth=64)
            loads[name] = partial(cluster.nodes["n1"].run, ports=",".join(map(str, cluster.ports.values())), **load)
        runs = in_turns(options.rounds, loads)
        trips, gets = (sum(requests_at(at, method) for at in addresses.values()) for method in ("Resolve", "Get"))
    for name, results in runs.items():
        share = f"{100 * trips / gets:.2f} % of {gets:,}" if name == "ShardKV" else "–"
        fields = {"calls a second": "ops_per_second", "p99 µs": "p99_us", "p99 µs of Gets": "get_p99_us"}
        cells = {column: f"{middle(results, field):,.0f}" for column, field in fields.items()}
        report.row({"": name, "Gets with a second trip": share, **cells})


PARTS = {"sets": sets, "conditional": conditional, "reads": reads}
