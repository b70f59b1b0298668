"""Redis libraries through a removal, a rolling restart and a kill.

All libraries run at once, with their default retries and timeouts of 5 s. Each request sets one of 30 keys and reads it
back, and the next follows 50 ms later. So a client that waits makes fewer requests: see its longest gap between two
successes. A client *recovers* if its last 90 requests have succeeded, at most 45 s after the event. The last failure
counts from the event's start. The clients are started anew before each event. phpredis caches its slots.

ShardKV begins with four nodes, without TLS and tokens. Ordinary clients reach it through HAProxy. The node that is
removed or killed is theirs, and the master of the Sentinel clients. Valkey Cluster begins with four masters, each with
a replica, and has a node timeout of 5 s. A master fails over 2 s before its restart, and is resharded for its removal.
In both stores a removed node stops after 2 s, a restarted one is away for 2 s, and a killed one stays away.
"""

from __future__ import annotations

import os
import time
from argparse import Namespace
from collections.abc import Callable, Iterator, Mapping
from contextlib import ExitStack, contextmanager
from pathlib import Path

from cluster import SHARDS, ReferenceCluster
from harness import TOOLS, call, eventually, free_port, redis_program
from harness.processes import Resources
from harness.programs import provide
from harness.redis_cluster import RedisCluster, RedisServer
from library_clients import LibraryClient, commands, libraries
from processes import Process
from programs import MeasureError, valkey_server
from report import Report

OPTIONS = {"shards": SHARDS}
PAUSE_SECONDS = 2
PATIENCE_SECONDS = 45
VALKEY = "Valkey Cluster"

BALANCER = """listen shardkv
    bind 127.0.0.1:{port}
    mode tcp
    timeout connect 1s
    timeout check 2s
    timeout client 24d
    timeout server 24d
    option redispatch 1
    option httpchk GET /readyz
    http-check disable-on-404
    http-check expect error-status L7OKC ! rstring "^the node (is draining|is starting|has started)"
    http-check expect status 200
    default-server check inter 1s fall 3 rise 2 on-marked-down shutdown-sessions
    balance first
"""
"""The recipe of docs/redis.md, without TLS. It prefers its first server, so that an event hits all its clients."""


class Ours(Resources):
    def __init__(self, shards: int, is_sharded: bool) -> None:
        super().__init__()
        with self.starting():
            provide("provide_haproxy")
            self._cluster = self.enter_context(ReferenceCluster(shards, 4, redis=True, secure=False))
            if is_sharded:
                self._cluster.run("redis", "shard", 0)

    def _master(self) -> str:
        names = {node.redis_port: node.name for node in self._cluster.nodes.values()}
        address = call(redis_program("cli"), "-p", min(names), "SENTINEL", "GET-MASTER-ADDR-BY-NAME", "mymaster")
        return names[int(address.split()[1])]

    @contextmanager
    def ports(self) -> Iterator[dict[str, list[int]]]:
        """The ports for each mode, beginning with those of the next event's victim."""
        self._cluster.settle()
        master, port = self._master(), free_port()
        nodes = sorted(self._cluster.nodes.values(), key=lambda node: node.name != master)
        text = BALANCER.format(port=port)
        for node in nodes:
            admin_port = str(node.options["admin_listen"]).rpartition(":")[2]
            text += f"    server {node.name} {node.host}:{node.redis_port} port {admin_port}\n"
        configuration = self._cluster.folder / "haproxy.cfg"
        configuration.write_text(text)
        path = ":".join(map(str, TOOLS.glob("usr/lib/*-linux-gnu")))
        with Process("env", f"LD_LIBRARY_PATH={path}", TOOLS / "usr/bin/haproxy", "-n", 100, "-f", configuration):
            eventually("HAProxy answers", lambda: call(redis_program("cli"), "-p", port, "PING"))
            seeds = [node.redis_port for node in nodes]
            yield {"Cluster": seeds, "Sentinel": seeds, "ordinary": [port]}

    def remove(self) -> None:
        name = self._master()
        self._cluster.run("node", "remove", name)
        time.sleep(PAUSE_SECONDS)
        self._cluster.stop(name)
        del self._cluster.nodes[name]

    def restart(self) -> None:
        for name in self._cluster.nodes:
            self._cluster.stop(name)
            time.sleep(PAUSE_SECONDS)
            self._cluster.start(name)
            self._cluster.wait_ready()

    def kill(self) -> None:
        self._cluster.kill(self._master())


class Theirs(RedisCluster):
    def __init__(self) -> None:
        super().__init__("--cluster-allow-replica-migration", "no", primaries=4, replicas=4)

    @contextmanager
    def ports(self) -> Iterator[dict[str, list[int]]]:
        self.wait_ready()
        yield {"Cluster": [server.port for server in self.primaries]}

    def remove(self) -> None:
        primary, replica = self.primaries.pop(0), self.replicas.pop(0)
        tool, seed = [redis_program("cli"), "--cluster"], f"127.0.0.1:{self.port}"
        call(*tool, "rebalance", seed, "--cluster-weight", f"{primary.ask('CLUSTER', 'MYID')}=0")
        time.sleep(PAUSE_SECONDS)
        for server in (replica, primary):
            call(*tool, "del-node", seed, server.ask("CLUSTER", "MYID"))
            self._stop(server)

    def restart(self) -> None:
        for primary, replica in zip(self.primaries, self.replicas):
            self._restart_replica(replica)
            replica.ask("CLUSTER", "FAILOVER")
            primary.wait_for_primary()
            time.sleep(PAUSE_SECONDS)
            self._restart_replica(primary)
        self.primaries, self.replicas = self.replicas, self.primaries

    def kill(self) -> None:
        self.primaries[0].kill()

    def _restart_replica(self, server: RedisServer) -> None:
        self._stop(server)
        time.sleep(PAUSE_SECONDS)
        server.start()
        server.wait_for_primary()
        self.wait_ready()

    @staticmethod
    def _stop(server: RedisServer) -> None:
        server.process.terminate()
        server.process.finish()


def wait_until_working(clients: list[LibraryClient], since: float) -> None:
    while time.time() < since + PATIENCE_SECONDS and not all(client.works(since) for client in clients):
        time.sleep(0.5)


def observe(store: Ours | Theirs, event: Callable[[], None]) -> list[dict[str, object]]:
    """A row for each library and mode."""
    with store.ports() as ports, ExitStack() as running:
        clients = [
            running.enter_context(LibraryClient(library, mode, ports[mode]))
            for mode in ports
            for library in libraries(mode)
        ]
        wait_until_working(clients, time.time())
        for client in clients:
            if not client.works(since=0):
                detail = client.output[-500:] + client.errors[-2000:]
                raise MeasureError(f"{client.library} ({client.mode}) fails before the event: {detail}")
        began = time.time()
        event()
        ended = time.time()
        wait_until_working(clients, ended)
        return [{"library": client.library, "mode": client.mode, **client.figures(began, ended)} for client in clients]


PARTS = {
    VALKEY: lambda _: Theirs(),
    "ShardKV, an ordinary database": lambda options: Ours(options.shards, is_sharded=False),
    "ShardKV, a sharded database": lambda options: Ours(options.shards, is_sharded=True),
}


def measure(report: Report, options: Namespace, parts: Mapping[str, Callable[[Namespace], Ours | Theirs]]) -> None:
    # The harness takes Valkey from the PATH.
    os.environ["PATH"] += f":{Path(str(valkey_server()[0])).parent}"
    commands()
    recoveries: dict[str, set[tuple[str, object]]] = {name: set() for name in parts}
    for name, start in parts.items():
        report.text(f"## {name}")
        with start(options) as store:
            for title, event in {"removal": store.remove, "rolling restart": store.restart, "kill": store.kill}.items():
                for row in observe(store, event):
                    report.row({"event": title, **row})
                    if row["mode"] == "Cluster" and row["recovers"] == "yes":
                        recoveries[name].add((title, row["library"]))
    if VALKEY in parts:
        report.text("## Recoveries in Cluster mode")
        for name, own in recoveries.items():
            report.row({"servers": name, "recoveries": len(own), "only on Valkey": len(recoveries[VALKEY] - own)})
