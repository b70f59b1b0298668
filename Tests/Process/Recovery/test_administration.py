"""`plan`, `policy` and `node` with nothing but a token and one address."""

from __future__ import annotations

import contextlib
import json
import socket
import ssl
import time
from pathlib import Path
from typing import Any

import direct
import pytest
from harness import Cluster, HarnessError, Network, Process, call, eventually, in_a_ring, make_certificates

from shardkv import StatusCode
from shardkv import admin_pb2 as admin
from shardkv import kv_pb2 as kv
from shardkv.frames import PREFACE, Frame, FrameParser, FrameType

INTRODUCE, GET_REGISTRY_COPY = 0x0100, 0x0111


@pytest.mark.skipif(not Network.is_available(), reason="needs root, for network namespaces")
def test_a_token_and_one_address_are_enough() -> None:
    with (
        Network() as network,
        Cluster(4, policy={"shards": 8}, etcd_members=1, network=network, start=False) as cluster,
    ):
        assert cluster.credentials
        assert cluster.etcd
        application = {"SHARDKV_TOKEN": cluster.credentials.add_token("application", "read,write")}
        cluster.start()
        cluster.wait_ready()
        network.add_host("operator")
        network.cut("operator", [network.addresses[name] for name in ("e1", "n1", "n3", "n4")])

        def run(words: str, **variables: str) -> Any:
            command = [cluster.program, *words.split(), "--json", "--url", f"shardkv://{cluster.nodes['n2'].address}"]
            return json.loads(call(*network.on("operator"), *command, environment=cluster.environment | variables))

        for words in ("plan", "policy", "policy --replicas 1", "node remove n4", "node add n4"):
            with pytest.raises(HarnessError, match="PERMISSION_DENIED"):
                run(words, **application)
        assert run("policy --replace-after 1m")["replace_after_ms"] == 60_000
        assert [move["from"] for move in run("plan --without n4")["moves"]] == ["n4"] * 6
        assert run("node may-stop n4 --wait 60s")["may_stop"]
        assert run("node remove n4") == {"nodes": ["n4"], "may_stop": True}
        assert run("policy")["removed"] == ["n4"]
        assert run("node add n4")["removed"] == []

        cluster.kill()
        stopped = json.loads(cluster.run("policy", "--replicas", 2, "--yes", "--json", "--registry", cluster.etcd.url))
        assert (stopped["replicas"], stopped["replace_after_ms"]) == (2, 60_000)
        cluster.run("node", "remove", "n3", "--wait", 0, "--registry", cluster.etcd.url)
        assert json.loads(cluster.run("policy", "--json", "--registry", cluster.etcd.url))["removed"] == ["n3"]


def test_a_backups_token_can_only_back_up() -> None:
    with Cluster(1, policy={"shards": 2, "replicas": 1}, etcd_members=0, start=False) as cluster:
        assert cluster.credentials
        token = cluster.folder / "backup.token"
        token.write_text(cluster.credentials.add_token("nightly", "backup"))
        cluster.start()
        cluster.wait_ready()
        cluster.run("set", "color", "green", "--timeout", "60s")
        options = ["--token-file", token, "--timeout", "60s"]
        assert cluster.run("backup", cluster.folder / "backup", *options).startswith("1 records")
        eventually("the status has the backup", lambda: cluster.status()["last_backup_at_ms"])
        for words in ("get color", "set color red", "settings --durability memory"):
            with pytest.raises(HarnessError, match="PERMISSION_DENIED"):
                cluster.run(*words.split(), *options)
        # A backup in the future would silence the alert about overdue ones.
        cluster.credentials.token = token.read_text()
        settings = direct.call(cluster, "n1", admin.ChangeSettingsRequest(last_backup_ms=2**63), 60)
        assert settings.last_backup_ms < (time.time() + 3600) * 1000


def test_tls_works_until_a_command_has_exited() -> None:
    with Cluster(1, policy={"shards": 1, "replicas": 1}, etcd_members=0) as cluster:
        library = cluster.folder / "late_handshake.so"
        call("cc", "-shared", "-fPIC", "-o", library, Path(__file__).with_name("late_handshake.c"))
        cluster.environment["LD_PRELOAD"] = str(library)
        assert cluster.run("plan", "--json")


def next_frame(connection: socket.socket) -> Frame:
    parser = FrameParser(1 << 20)
    while data := connection.recv(1):
        for frame in parser.feed(data):
            return Frame._make(frame)
    raise ConnectionResetError("the peer closed the connection")


def test_a_place_in_the_shard_map_does_not_make_a_server() -> None:
    with Cluster(2, shard_map=[["n1", "n2"]], etcd_members=0, disks=False) as cluster:
        assert cluster.credentials
        make_certificates(cluster.credentials.folder, "impostor@127.0.0.1", program=cluster.program)
        as_client, as_server = cluster.credentials.context(), ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        for context in (as_client, as_server):
            context.load_cert_chain(*(cluster.credentials.folder / f"impostor.{kind}" for kind in ("pem", "key")))
        listener = cluster.enter_context(socket.create_server(("127.0.0.1", 0)))
        listener.settimeout(60)
        cluster.run("node", "add", "impostor", "--address", f"127.0.0.1:{listener.getsockname()[1]}", "--wait", 0)
        eventually("n1 has the new map", lambda: "impostor" in cluster.run("shardmap", "get", "--node", "n1"))

        # Neither its certificate counts,
        node = cluster.nodes["n1"]
        plain = socket.create_connection((node.host, node.port), 60)
        victim = cluster.enter_context(as_client.wrap_socket(plain, server_hostname=node.host))
        victim.sendall(PREFACE)
        hello = kv.Hello.FromString(next_frame(victim).payload)
        victim.sendall(Frame(FrameType.REQUEST, code=GET_REGISTRY_COPY).encode())
        assert next_frame(victim).code == StatusCode.UNAUTHENTICATED

        # nor the proof with which a real node answers the victim's challenge.
        def fetch_proof() -> Frame | None:
            accepted = listener.accept()[0]
            accepted.settimeout(60)
            with contextlib.suppress(OSError), as_server.wrap_socket(accepted, server_side=True) as dialled:
                dialled.recv(len(PREFACE))
                hello.node = "impostor"
                dialled.sendall(Frame(FrameType.HELLO, payload=hello.SerializeToString()).encode())
                frame = next_frame(dialled)
                return frame if frame.code == INTRODUCE else None
            return None

        victim.sendall(eventually("a node introduces itself", fetch_proof).encode())
        assert "proof of membership is wrong" in kv.Error.FromString(next_frame(victim).payload).message


def test_a_change_of_the_nodes_notices_another_one() -> None:
    with Cluster(3, shard_map=in_a_ring(3, 6, 2), etcd_members=0, disks=False, secure=False) as cluster:
        first_map, new = cluster.map.read_text(), cluster.add_node("n4")

        def begin_adding() -> Process:
            command = cluster.launch("node", "add", "n4", "--address", new.address)
            eventually("the file has n4", lambda: "n4" in cluster.map.read_text())
            return command

        undone = begin_adding()
        log = cluster.folder / "n1.log"
        eventually("n1 has read the file", lambda: "the new shard map is in effect" in log.read_text())
        cluster.map.write_text(first_map)
        assert undone.finish(60) == 2
        assert "another change has replaced" in undone.errors

        kept = begin_adding()
        cluster.run("node", "remove", "n3", "--wait", 0)
        cluster.start("n4")
        assert kept.finish(60) == 0


def test_a_node_that_the_map_lacks_may_not_stop_while_it_holds_a_shard() -> None:
    with Cluster(3, shard_map=[["n1"], ["n3"]], etcd_members=0, disks=False, secure=False) as cluster:

        def may_stop() -> bool:
            return bool(json.loads(cluster.run("node", "remove", "n3", "--wait", 0, "--json"))["may_stop"])

        cluster.stop("n2")
        shard_map = json.loads(cluster.run("shardmap", "get"))
        del shard_map["nodes"]["n3"]
        shard_map["shards"]["2"] = ["n2"]
        path = cluster.folder / "without-n3.json"
        path.write_text(json.dumps(shard_map))
        cluster.run("shardmap", "publish", path, "--wait", 0, "--yes")
        assert not may_stop()

        cluster.start("n2")
        eventually("n3 may stop", may_stop)
