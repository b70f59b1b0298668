"""Sends the handshakes of the libraries to both ports and to a real Valkey or Redis, with and without TLS."""

from __future__ import annotations

import re
from collections.abc import Iterator
from contextlib import ExitStack
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import pytest
from handshakes import HOST, LIBRARIES, Refusal, Server, Session, as_map, conclude, fields
from harness import Cluster, Credentials, Process, eventually, flags, free_port, redis_program
from harness.valkey import is_listening

ACCEPTED: dict[tuple[str, str], tuple[object, str]] = {
    ("standalone", "may cache"): (False, "No port tracks keys. The library refuses to start without DisableCache."),
    ("cluster", "may cache"): (False, "As at the standalone port."),
    ("standalone", "answers SENTINEL"): (True, "Each node is a sentinel. The library then takes its mode from INFO."),
    ("standalone", "CLUSTER SHARDS"): (None, "valkey-swift counts the replicas' votes. rueidis is refused by name."),
    ("cluster", "replicas answer CLUSTER SLOTS"): ({False}, "A replica is a standalone port. Clients ask another."),
    ("cluster", "replicas answer CLUSTER NODES"): ({False}, "As for CLUSTER SLOTS."),
}
"""By port and conclusion: what a library concludes at ShardKV instead, and why that is acceptable."""

MISSING_FIELDS = {
    "CLUSTER SHARDS.id": "Valkey 9 added it. Clients of the Redis 7.0 that HELLO names may reject unknown fields.",
    "HELLO.modules": "Valkey 9 lists its Lua engine, and the port has no modules.",
    "CLUSTER INFO.cluster_stats_": "The nodes have no cluster bus.",
}
"""The beginnings of the fields that the Cluster port may lack, and why."""


@dataclass(frozen=True)
class Pair:
    ours: Server
    theirs: Server


def start_real(stack: ExitStack, folder: Path, credentials: Credentials | None, **options: object) -> Server:
    """With credentials it has n1's certificate, and accepts only TLS, as the cluster does."""
    port = free_port()
    options |= {"bind": HOST, "port": port, "dir": folder, "dbfilename": f"{port}.rdb", "repl_diskless_sync_delay": 0}
    server = Server(port)
    if credentials:
        server = Server(port, credentials.context(), credentials.token)
        options |= {"port": 0, "tls_port": port, "requirepass": server.password, "masterauth": server.password}
        options |= {"tls_cert_file": credentials.folder / "n1.pem", "tls_key_file": credentials.folder / "n1.key"}
        options |= {"tls_ca_cert_file": credentials.authority, "tls_auth_clients": "no"}
        options |= {"tls_cluster": "yes", "tls_replication": "yes"}
    stack.enter_context(Process(redis_program("server"), *flags(options)))
    eventually("the server listens", lambda: is_listening(port))
    return server


def start_real_cluster(stack: ExitStack, folder: Path, credentials: Credentials | None) -> Server:
    """Starts a master and its replica, and returns the master."""
    buses = free_port(), free_port()
    options = {"cluster_enabled": "yes", "cluster_announce_ip": HOST}
    servers = [
        start_real(stack, folder, credentials, cluster_port=bus, cluster_config_file=f"{bus}.conf", **options)
        for bus in buses
    ]
    with Session(servers[0]) as master, Session(servers[1]) as replica:
        assert master.accepts("CLUSTER ADDSLOTSRANGE 0 16383")
        assert replica.accepts(f"CLUSTER MEET {HOST} {servers[0].port} {buses[0]}")
        eventually("the replica follows", lambda: replica.accepts(f"CLUSTER REPLICATE {master.ask('CLUSTER MYID')}"))
        # A replica is listed once it has received a write.
        eventually("it is listed", lambda: master.accepts("INCR a") and len(master.ask("CLUSTER SLOTS")[0]) == 4)
    return servers[0]


@pytest.fixture(scope="module", params=["TLS", "plain"])
def pairs(request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory) -> Iterator[dict[str, Pair]]:
    """Each of n1's ports, and the real server that it should resemble."""
    folder = tmp_path_factory.mktemp("real")
    with ExitStack() as stack:
        if request.param == "TLS":
            cluster = request.getfixturevalue("cluster")
        else:
            plain = Cluster(2, shard_map=[["n1", "n2"]], redis=True, etcd_members=0, secure=False, disks=False)
            cluster = stack.enter_context(plain)
        node, credentials = cluster.nodes["n1"], cluster.credentials
        login = (credentials.context(), credentials.token) if credentials else (None, None)
        real_cluster = start_real_cluster(stack, folder, credentials)
        yield {
            "standalone": Pair(Server(node.redis_port, *login), start_real(stack, folder, credentials)),
            "cluster": Pair(Server(node.redis_cluster_port, *login), real_cluster),
        }


@pytest.mark.parametrize("port", ["standalone", "cluster"])
@pytest.mark.parametrize("library", LIBRARIES)
def test_a_library_concludes_the_same(pairs: dict[str, Pair], port: str, library: str) -> None:
    ours, theirs = conclude(library, pairs[port].ours), conclude(library, pairs[port].theirs)
    for name, value in theirs.items():
        if (port, name) in ACCEPTED:
            expected, reason = ACCEPTED[port, name]
            assert expected != value, f"this is no longer a difference: {reason}"
            assert ours.get(name) == expected, name
        else:
            assert ours.get(name) == value, name


def field_types(path: str, reply: Any) -> set[str]:
    """The path and type of each value in a reply, without the positions in arrays."""
    if isinstance(reply, dict):
        return {f"{path}: map"}.union(*(field_types(f"{path}.{name}", value) for name, value in reply.items()))
    if isinstance(reply, list):
        return {f"{path}: array"}.union(*(field_types(path, element) for element in reply))
    return {f"{path}: {type(reply).__name__}"}


def describe_cluster(server: Server, protocol: int) -> set[str]:
    with Session(server, protocol) as session:
        shards = [as_map(shard) for shard in session.ask("CLUSTER SHARDS")]
        hello = as_map(session.ask("HELLO"))
        replies = {
            "HELLO": hello | {"modules": [as_map(module) for module in hello["modules"]]},
            "CLUSTER SHARDS": [shard | {"nodes": list(map(as_map, shard["nodes"]))} for shard in shards],
            "CLUSTER SLOTS": [dict(enumerate(node)) for each in session.ask("CLUSTER SLOTS") for node in each[2:]],
            "CLUSTER INFO": fields(session.ask("CLUSTER INFO")),
            "INFO cluster": fields(session.ask("INFO cluster")),
        }
        lines = session.ask("CLUSTER NODES").replace("myself,", "").splitlines()
    forms = {"CLUSTER NODES: " + re.sub(r"\d+", "N", re.sub(r"[0-9a-f]{40}", "ID", line)) for line in lines}
    return forms.union(*(field_types(command, reply) for command, reply in replies.items()))


@pytest.mark.parametrize("protocol", [2, 3])
def test_the_cluster_port_has_the_same_fields(pairs: dict[str, Pair], protocol: int) -> None:
    ours, theirs = (
        describe_cluster(pairs["cluster"].ours, protocol),
        describe_cluster(pairs["cluster"].theirs, protocol),
    )
    assert {field for field in theirs - ours if not field.startswith(tuple(MISSING_FIELDS))} == set()
    # Redis 7.0 lacks some of Valkey's lines in CLUSTER INFO.
    assert {field for field in ours - theirs if not field.startswith("CLUSTER INFO")} == set()


def test_a_node_without_a_cluster_port_describes_no_cluster() -> None:
    with Cluster(1, shard_map=[["n1"]], redis=True, etcd_members=0, secure=False, disks=False, start=False) as cluster:
        cluster.nodes["n1"].environment = {}
        cluster.start()
        cluster.wait_ready()
        with Session(Server(cluster.nodes["n1"].redis_port)) as session:
            replies = {session.ask(f"CLUSTER {name}") for name in ("SLOTS", "SHARDS", "NODES", "INFO", "MYID")}
        assert replies == {Refusal("ERR This instance has cluster support disabled")}
