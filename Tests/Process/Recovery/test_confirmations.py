"""Destructive commands say what will be lost, and ask first. See docs/reference/command-line.md."""

from __future__ import annotations

import json
import os
import re
import shlex
import socket
import struct
import subprocess
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
from harness import Cluster, HarnessError, call, server_program
from harness.floods import field

pytestmark = pytest.mark.xdist_group("confirmations")

BOTH = ["n1", "n2"]
SCAN, CHANGE_POLICY = 0x000F, 0x0014


@pytest.fixture(scope="module")
def cluster() -> Iterator[Cluster]:
    """One shard on two of three nodes. Each test leaves this map in force."""
    with Cluster(3, shard_map=[BOTH], hash_tags=True, etcd_members=0, secure=False) as shared:
        yield shared


def assert_asks(cluster: Cluster, loss: str, *words: object) -> None:
    with pytest.raises(HarnessError, match=f"nothing was changed: this would {re.escape(loss)}.*add --yes"):
        cluster.run(*words, given="yes\n")


def run_advised(cluster: Cluster, output: str) -> None:
    """Runs the command at the end of the output exactly as printed."""
    call(cluster.program, *shlex.split(output.rpartition(": shardkv ")[2]), environment=cluster.environment)


def members(cluster: Cluster) -> Any:
    return json.loads(cluster.run("shardmap", "get"))["shards"]["1"]


def send(cluster: Cluster, method: int, message: bytes) -> bytes:
    """Sends one request to n1, bypassing the checks of the command line. Returns the response's payload."""
    header, request, response = struct.Struct("<IBBHII"), 2, 3
    node = cluster.nodes["n1"]
    with socket.create_connection((node.host, node.port), 60) as connection, connection.makefile("rb") as frames:
        connection.sendall(b"ShardKV\x02" + header.pack(len(message), request, 0, method, 1, 60_000) + message)
        while True:
            length, kind, *_ = header.unpack(frames.read(header.size))
            payload = frames.read(length)
            if kind == response:
                return payload


def test_erasing_a_shard_asks_and_offers_no_undo(cluster: Cluster) -> None:
    cluster.run("delete", "--all", "--yes")
    cluster.run("set", "color", "red")
    publish = ("shardmap", "publish", cluster.write_map([[]], name="next"))
    loss = "permanently erase shard 1 (1 key, "
    preview = cluster.launch(*publish, "--dry-run")
    assert preview.finish() == 0 and loss in preview.errors
    assert_asks(cluster, loss, *publish)
    assert members(cluster) == BOTH and cluster.run("get", "color").strip() == "red"

    confirmed = cluster.launch(*publish, "--yes")
    assert confirmed.finish() == 0 and loss in confirmed.errors
    assert "undo" not in confirmed.output and "only a backup can bring back the keys of shard 1" in confirmed.output
    run_advised(cluster, confirmed.output)
    assert members(cluster) == BOTH and cluster.run("keys") == ""


def test_a_move_does_not_ask_and_its_undo_command_works(cluster: Cluster) -> None:
    cluster.run("set", "color", "green")
    output = cluster.run("shardmap", "publish", cluster.write_map([["n1", "n3"]], name="next"))
    assert "to undo" in output and members(cluster) == ["n1", "n3"]
    run_advised(cluster, output)
    assert members(cluster) == BOTH and cluster.run("get", "color").strip() == "green"


def test_reducing_the_redundancy_of_a_map_asks(cluster: Cluster, tmp_path: Path) -> None:
    loss = "reduce the replicas of shard 1 from 2 to 1"
    assert_asks(cluster, loss, "shardmap", "publish", cluster.write_map([["n1"]], name="next"))
    assert_asks(cluster, loss, "node", "remove", "n2", "n3")
    assert_asks(cluster, "reduce the replicas of each shard", "policy", "--mode", "planned", "--replicas", 1)

    document, file = json.loads(cluster.map.read_text()), tmp_path / "next.json"
    for name, zone in {"n1": "a", "n2": "b", "n3": "a"}.items():
        document["nodes"][name]["zone"] = zone
    file.write_text(json.dumps(document | {"shards": {"1": ["n1", "n3"]}}))
    assert_asks(cluster, "reduce the zones of shard 1 from 2 to 1", "shardmap", "publish", file)

    file.write_text(json.dumps(json.loads(cluster.map.read_text()) | {"minMembers": 2}))
    cluster.run("shardmap", "publish", file)
    lower = ("shardmap", "publish", f"{cluster.map}.before")
    assert_asks(cluster, "reduce the minimum of in-sync replicas of shard 1 from 2 to 1", *lower)
    cluster.run(*lower, "--yes")
    assert members(cluster) == BOTH


def test_reducing_the_redundancy_of_a_planned_cluster_asks() -> None:
    policy, zones = {"shards": 2, "replicas": 2}, {"n1": "a", "n2": "a", "n3": "b"}
    with Cluster(policy=policy, zones=zones, etcd_members=0, secure=False, disks=False) as planned:
        before = planned.run("policy", "--min-members", 2)
        assert_asks(planned, "reduce the replicas of each shard from 2 to 1", "policy", "--replicas", 1)
        assert_asks(planned, "reduce the minimum of in-sync replicas from 2 to 1", "policy", "--min-members", 0)
        loss = "reduce the zones of each shard from 2 to 1"
        assert_asks(planned, loss, "node", "remove", "n3")
        assert_asks(planned, loss, "node", "replace", "n3", "n2")
        preview = planned.launch("plan", "--without", "n3")
        assert preview.finish() == 0 and loss in preview.errors
        assert planned.run("policy") == before
        planned.run("node", "remove", "n2", "--wait", 0)
        assert json.loads(planned.run("policy", "--replicas", 1, "--yes", "--json"))["replicas"] == 1


def test_removing_a_host_asks_even_if_no_node_answers() -> None:
    policy, zones = {"shards": 2, "replicas": 2}, {"n1": "a", "n2": "a", "n3": "a"}
    with Cluster(policy=policy, zones=zones, etcd_members=0, secure=False, disks=False, start=False) as planned:
        node = planned.nodes["n3"]
        node.host = "127.0.0.2"
        node.options["address"] = node.address
        planned.start()
        planned.wait_ready()
        loss, remove = "reduce the hosts of each shard from 2 to 1", ("node", "remove", "n3", "--wait", 0)
        assert_asks(planned, loss, *remove)
        planned.kill()
        assert_asks(planned, loss, *remove, "--registry", node.options["registry"])


def test_init_refuses_to_reduce_the_redundancy_of_an_existing_cluster(tmp_path: Path) -> None:
    registry = tmp_path / "registry"
    with Cluster(2, shard_map=[BOTH], etcd_members=0, secure=False, options={"registry": registry}) as existing:
        with pytest.raises(HarnessError, match="the cluster exists, and this would reduce the replicas"):
            call(existing.program, "init", "--registry", registry, "--nodes", 2, "--replicas", 1)
        assert existing.run("policy").split() == ["mode", "file"]


@pytest.mark.parametrize("database", [1, 2], ids=["unsharded", "sharded"])
def test_protection_refuses_every_bulk_deletion(cluster: Cluster, database: int) -> None:
    if database == 2:
        cluster.run("redis", "shard", database)
    cluster.run("set", "session:1", "ada", "--database", database)
    cluster.run("redis", "protect", database)
    by_prefix = ("delete", "--prefix", "session:", "--database", database)
    erasing = cluster.write_map([[]], name="next")
    for words in (
        by_prefix,
        *(("delete", "--prefix", prefix) for prefix in ("{", f"{{db{database}}}:s", f"{{db{database}.1")),
        ("shardmap", "publish", erasing),
    ):
        with pytest.raises(HarnessError, match=f"nothing was changed: .*database {database} is protected"):
            cluster.run(*words, "--yes")
    begins_deletion, shard_map = field(40, 1), field(10, erasing.read_bytes())
    assert b"is protected" in send(cluster, SCAN, begins_deletion)
    assert b"is protected" in send(cluster, CHANGE_POLICY, shard_map)
    for prefix in ("session:", "{db10}"):
        cluster.run("delete", "--prefix", prefix, "--yes")
    cluster.run("redis", "protect", database, "--off")
    assert_asks(cluster, "delete 1 key with the prefix 'session:'", *by_prefix)
    assert json.loads(cluster.run(*by_prefix, "--yes", "--json")) == {"deleted": 1}


@pytest.mark.parametrize(("kind", "default"), [("key", "64KiB"), ("value", "4MiB")])
def test_an_implausible_limit_asks(cluster: Cluster, kind: str, default: str) -> None:
    option = f"--max-{kind}-bytes"
    before = cluster.run("settings")
    assert_asks(cluster, f"refuse every write of a {kind}", "settings", option, 8)
    assert cluster.run("settings") == before
    assert cluster.run("settings", option, 8, "--yes") != before
    # Raising a limit never asks.
    cluster.run("settings", option, 16)
    cluster.run("settings", option, default)


def test_replacing_a_token_asks_at_a_terminal(tmp_path: Path) -> None:
    file = tmp_path / "tokens"
    command = [str(server_program()), "token", "app", "--allow", "read", "--file", str(file)]

    def answer(text: bytes, *options: str) -> subprocess.CompletedProcess[str]:
        keyboard, terminal = os.openpty()
        with open(keyboard, "wb", buffering=0) as typing, open(terminal, "rb") as stdin:
            typing.write(text)
            return subprocess.run([*command, *options], stdin=stdin, capture_output=True, text=True, timeout=60)

    call(*command)
    call(*command)
    before = file.read_text().splitlines()
    with pytest.raises(HarnessError, match=r"would revoke the older of the two tokens of app.*add --yes"):
        call(*command)
    for refused in (answer(b"no\n"), answer(b"\n"), answer(b"yes\n", "--json")):
        assert refused.returncode == 2 and refused.stdout == "" and "nothing was changed" in refused.stderr
    assert file.read_text().splitlines() == before
    accepted = answer(b"yes\n")
    assert "Type yes" in accepted.stderr and len(accepted.stdout.split()) == 1
    assert file.read_text().splitlines()[0] == before[1]
    call(*command, "--yes")
    assert before[1] not in file.read_text()


def test_a_token_prompt_blocks_nobody_and_confirms_only_what_it_showed(tmp_path: Path) -> None:
    file = tmp_path / "tokens"
    command = [str(server_program()), "token", "app", "--allow", "read", "--file", str(file)]
    call(*command)
    call(*command)
    keyboard, terminal = os.openpty()
    with (
        open(terminal, "rb") as stdin,
        (tmp_path / "app.token").open("w") as output,
        subprocess.Popen(command, stdin=stdin, stdout=output, stderr=subprocess.PIPE, text=True) as asking,
        open(keyboard, "wb", buffering=0) as typing,
    ):
        assert asking.stderr
        warning = asking.stderr.readline()
        call(*command, "--yes")
        rotated = file.read_text()
        typing.write(b"yes\n")
        assert asking.wait(60) == 2 and file.read_text() == rotated
        assert "the shell has already erased it" in warning


def test_the_manual_lists_every_command_that_asks() -> None:
    def asking(command: Any) -> Iterator[str]:
        if any(argument.get("preferredName", {}).get("name") == "yes" for argument in command.get("arguments", [])):
            yield " ".join([*command["superCommands"][1:], command["commandName"]])
        for subcommand in command.get("subcommands", []):
            yield from asking(subcommand)

    page = (Path(__file__).parents[3] / "docs/reference/command-line.md").read_text()
    cells = re.findall(r"(?m)^\| (`.*?) \|", page.split("## Confirmations\n")[1].split("\n#")[0])
    documented = set(re.findall(r"`(.*?)`", "".join(cells)))
    assert documented == set(asking(json.loads(call(server_program(), "--experimental-dump-help"))["command"]))
