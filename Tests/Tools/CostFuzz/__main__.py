"""Searches for the requests that cost the most CPU time and memory, in all and per byte: scripts/test.sh fuzz --costs.

It fills the reference cluster to its memory limit, and keeps mutating the most expensive requests of each method. Then
many connections send those at once, and read no answer.
"""

from __future__ import annotations

import argparse
import contextlib
import itertools
import random
import re
import socket
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import redis
from harness import Cluster, Node
from recipes import METHODS, PREFIX, Recipe

from shardkv import Client, Options, Reason, ShardKVError, kv_pb2
from shardkv.frames import HEADER, PREFACE, ROUTED, Frame, FrameType

BUDGET_MIB = 256
PROVIDED_MIB = BUDGET_MIB * 4 / 3
"""What docs/concepts/sizing.md says to provide."""
BOUNDS = {"ms of CPU": 500, "MiB": 48}
"""For one request at one node. After half a second of silence, a link counts as down."""
TOKENS = ["reader", "reader", "writer"]


def frame(method: str, payload: bytes) -> bytes:
    timeout_ms = 50 if method in ("Watch", "Lock") else 5000
    return Frame(FrameType.REQUEST, ROUTED, METHODS[method][0], 1, timeout_ms, payload).encode()


def await_response(connection: socket.socket) -> None:
    with connection.makefile("rb") as stream:
        while len(header := stream.read(HEADER.size)) == HEADER.size:
            length, kind, *_ = HEADER.unpack(header)
            stream.read(length)
            if kind == FrameType.RESPONSE:
                return


class Search:
    def __init__(self, cluster: Cluster) -> None:
        self.cluster, self.nodes = cluster, list(cluster.nodes.values())
        self.tls = cluster.credentials.context()
        self.worst: dict[tuple[str, str], tuple[float, Recipe]] = {}
        """By unit and method."""
        self.arities: dict[bytes, int] = {}
        self.peak_mib = 0.0

    def fill(self) -> None:
        ca, token, node = self.cluster.credentials.authority, self.cluster.credentials.token, self.nodes[0]
        with redis.Redis(node.host, node.redis_port, password=token, ssl=True, ssl_ca_certs=str(ca)) as port:
            self.arities = {name.encode(): each["arity"] for name, each in port.command().items()}
            items = {str(number): number / 7 for number in range(2000)}
            batch = port.pipeline().hset("vhash", mapping=items).zadd("vzset", items)
            batch.sadd("vset", *items).rpush("vlist", *items).execute()
        options = Options(timeout=60, attempt_timeout=10, connect_timeout=30, tls=ca, token=token)
        with Client(self.cluster.url, options=options) as client:
            client.set(PREFIX + b"large", bytes(4_000_000))
            try:
                for number in itertools.count():
                    client.set(f"filling:{number}", bytes(200_000))
            except ShardKVError as error:
                if error.reason is not Reason.MEMORY_FULL:
                    raise

    def connect(self, recipe: Recipe) -> socket.socket:
        node, token = self.cluster.nodes[recipe.node], self.cluster.credentials.tokens[recipe.token]
        plain = socket.create_connection((node.host, node.port), 60)
        plain.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        connection = self.tls.wrap_socket(plain, server_hostname=node.host)
        connection.sendall(PREFACE + frame("Authenticate", kv_pb2.AuthenticateRequest(token=token).SerializeToString()))
        await_response(connection)
        return connection

    def take_peak(self, node: Node) -> float:
        """The most resident memory since the last call, in MiB."""
        folder = Path(f"/proc/{node.process.id}")
        peak = int(re.findall(r"VmHWM:\s+(\d+)", (folder / "status").read_text())[0]) / 1024
        (folder / "clear_refs").write_text("5")
        self.peak_mib = max(self.peak_mib, peak)
        return peak

    def measure(self, recipe: Recipe) -> dict[str, float]:
        request = frame(recipe.method, recipe.payload)
        with self.connect(recipe) as connection, contextlib.suppress(ConnectionError):
            for node in self.nodes:
                self.take_peak(node)
            before = [(node, node.process.cpu_seconds, self.take_peak(node)) for node in self.nodes]
            connection.sendall(request)
            await_response(connection)
        self.cluster.check_running()
        costs = {
            "ms of CPU": 1000 * max(node.process.cpu_seconds - cpu for node, cpu, _ in before),
            "MiB": max(self.take_peak(node) - resident for node, _, resident in before),
        }
        return costs | {f"{unit} per KiB": cost / max(1, len(request) / 1024) for unit, cost in costs.items()}

    def step(self) -> None:
        recipe = Recipe(random.choice([*METHODS, *["Run"] * 8]), random.choice(TOKENS), random.choice(self.nodes).name)
        parents = [parent for _, parent in self.worst.values() if parent.method == recipe.method]
        recipe = random.choice([recipe, recipe, *parents]).mutated(self.arities)

        def records(costs: dict[str, float]) -> list[str]:
            return [unit for unit in costs if costs[unit] > self.worst.get((unit, recipe.method), (0,))[0]]

        # Background work, such as a checkpoint, adds to a measurement. So a record must be reached twice.
        if records(first := self.measure(recipe)):
            costs = {unit: min(cost, first[unit]) for unit, cost in self.measure(recipe).items()}
            self.worst |= {(unit, recipe.method): (costs[unit], recipe) for unit in records(costs)}

    def ranking(self, unit: str) -> list[tuple[float, Recipe]]:
        return sorted((each for key, each in self.worst.items() if key[0] == unit), key=lambda each: -each[0])

    def flood(self, recipe: Recipe, seconds: float) -> None:
        def send(_: int) -> None:
            while time.monotonic() < end:
                with contextlib.suppress(OSError), self.connect(recipe) as connection:
                    connection.settimeout(seconds)
                    connection.sendall(burst)
                    time.sleep(1)

        request, end = frame(recipe.method, recipe.payload), time.monotonic() + seconds
        burst = request * min(64, (16 << 20) // len(request))
        with ThreadPoolExecutor(64) as pool:
            list(pool.map(send, range(64)))
        self.cluster.check_running()
        print(f"{max(map(self.take_peak, self.nodes)):8.0f} {recipe}", flush=True)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--seconds", type=float, default=120)
    parser.add_argument("--seed", type=int, default=random.randrange(10**9))
    arguments = parser.parse_args()
    random.seed(arguments.seed)
    with Cluster(redis=True, options={"max_memory": f"{BUDGET_MIB}MiB"}, start=False) as cluster:
        cluster.credentials.add_token("reader", "read", PREFIX.decode())
        cluster.credentials.add_token("writer", "read,write")
        cluster.start()
        cluster.wait_ready()
        search = Search(cluster)
        search.fill()
        count, end = 0, time.monotonic() + arguments.seconds * 0.75
        while time.monotonic() < end:
            search.step()
            count += 1
        print(f"seed {arguments.seed}, {count} requests")
        for unit in sorted({unit for unit, _ in search.worst}):
            print(unit, *(f"{cost:8.1f} {recipe}" for cost, recipe in search.ranking(unit)[:4]), sep="\n")
        print("resident MiB with 64 connections")
        recipes = dict.fromkeys(recipe for unit in ("MiB", "MiB per KiB") for _, recipe in search.ranking(unit)[:4])
        for recipe in recipes:
            search.flood(recipe, arguments.seconds * 0.25 / len(recipes))
        print(f"the most resident memory: {search.peak_mib:.0f} MiB of {PROVIDED_MIB:.0f}")
    faults = [
        f"a request took over {most} {unit}" for unit, most in BOUNDS.items() if search.ranking(unit)[0][0] > most
    ]
    faults += ["a node took more memory than the manual says to provide"] if search.peak_mib > PROVIDED_MIB else []
    sys.exit("; ".join(faults) or 0)


main()
