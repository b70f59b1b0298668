"""The conventions of docs/reference/command-line.md, and the option spellings that scripts rely on."""

from __future__ import annotations

import json
import os
import subprocess
from collections import defaultdict
from collections.abc import Iterator
from contextlib import suppress

import pytest
from harness import WAIT_LIMIT_SECONDS, Cluster, call, eventually


@pytest.fixture(scope="module")
def cluster() -> Iterator[Cluster]:
    with Cluster(1, etcd_members=0, policy={"shards": 4, "replicas": 1}, start=False) as cluster:
        cluster.nodes["n1"].environment["SHARDKV_SERVER_MAX_MEMORY"] = "1G"
        cluster.start()
        cluster.wait_ready()
        yield cluster


def run(cluster: Cluster, line: str) -> tuple[int, str]:
    """Returns the exit code and the standard error of a command."""
    with cluster.launch(*line.split()) as command:
        return command.finish(), command.errors


def on_terminal(cluster: Cluster, line: str, typed: str = "") -> str:
    """Runs a command whose standard input and error are a terminal, and returns what the terminal shows."""
    controller, terminal = os.openpty()
    with open(controller, "r+b", buffering=0) as screen:
        with open(terminal, "r+b", buffering=0):
            screen.write(typed.encode())
            subprocess.run(
                [str(cluster.program), *line.split(), "--url", cluster.url],
                stdin=terminal,
                stderr=terminal,
                env=os.environ | cluster.environment | {"SHARDKV_HISTORY": ""},
                timeout=WAIT_LIMIT_SECONDS,
                check=True,
            )
        shown = b""
        with suppress(OSError):  # Linux reports the end of a terminal's output as EIO.
            while chunk := screen.read(4096):
                shown += chunk
        return shown.decode()


def test_a_duration_without_a_unit_gets_a_hint_only_on_a_terminal(cluster: Cluster) -> None:
    for line, hint in (
        ("set k v 60", "60 milliseconds; write --ttl 60ms, or --ttl 60s"),
        ("transact then set k v 60", "60 milliseconds; write 60ms, or 60s"),
        ("status --wait-ready 60", "60 seconds; write 60s"),
    ):
        assert on_terminal(cluster, line).count(hint) == 1
        assert run(cluster, line) == (0, "")
    assert on_terminal(cluster, "shell", "touch k 60\ntouch k 60s\nquit\n").count("hint:") == 1
    for line in ("set k 60 --ttl 60s", "set k v none", "transact then incr n 60", "status --wait-ready 60s"):
        assert on_terminal(cluster, line) == ""


def test_an_ambiguous_size_keeps_its_value_and_warns(cluster: Cluster) -> None:
    assert cluster.nodes["n1"].process.errors.count("warning: 1G is read as 1073741824 bytes") == 1
    for size, value, spelling in (("1.5m", 1572864, "1.5MiB"), ("2MB", 2000000, "2000000, or 2MiB")):
        code, errors = run(cluster, f"redis limit 5 {size}")
        assert code == 0 and errors.count(f"{size} is read as {value} bytes") == 1 and f"write {spelling}" in errors
        assert f'"limit_bytes":{value}' in cluster.run("redis", "limit", "--json")
    for size in ("2MiB", "2000000", "2000000B", "none"):
        assert run(cluster, f"redis limit 5 {size}") == (0, "")


def test_a_refused_limit_is_a_negative_answer(cluster: Cluster) -> None:
    for line in ("incr quota 2 --limit 1", "transact then incr quota 2 limit 1", "transact then set x 1 if present"):
        assert run(cluster, line)[0] == 1
    assert run(cluster, "transact then set text a and incr text")[0] == 2
    assert run(cluster, "transact then")[0] == 64


def test_status_distinguishes_a_dead_node_from_a_dead_cluster() -> None:
    with Cluster(etcd_members=0, policy={"shards": 2}) as cluster:
        assert run(cluster, "status")[0] == 0
        cluster.stop("n1")
        assert run(cluster, "status") == (1, "error: no answer from n1\n")
        assert run(cluster, "status --wait-ready 0")[0] == 2
        assert run(cluster, "node may-stop n2")[0] == 1
        cluster.kill("n2")
        eventually("the problem is critical", lambda: run(cluster, "status")[0] == 3)
        cluster.kill("n3")
        assert run(cluster, "status --timeout 300ms")[0] == 2


def test_keys_and_explain_use_the_names_of_redis_keys(cluster: Cluster) -> None:
    cluster.run("redis", "shard", 1)
    cluster.run("set", "native", "v")
    for database in (0, 1):
        cluster.run("set", "cart", "v", "--database", database)
        explanation = json.loads(cluster.run("explain", "cart", "--database", database, "--json"))
        assert explanation["replicas"][0]["record"]["found"]
        assert cluster.run("keys", "--database", database) == "cart\n"
    code, errors = run(cluster, "explain {db1}:cart")
    assert code == 2 and "the Redis database is sharded" in errors
    listed = cluster.run("keys")
    assert {"native", "database 0: cart", "database 1: cart"} <= set(listed.splitlines()) and "{db" not in listed
    assert '{"database":1,"key":"cart","value_bytes":1}' in cluster.run("keys", "--json")
    assert {"{db0}:cart", "{db1}!layout"} <= set(cluster.run("keys", "{db").split())
    assert "add --database" in on_terminal(cluster, "keys cart")


def test_no_option_is_both_a_flag_and_a_value_in_the_help(cluster: Cluster) -> None:
    kinds = defaultdict(set)
    commands = [json.loads(call(cluster.program, "--experimental-dump-help"))["command"]]
    while commands:
        command = commands.pop()
        commands += command.get("subcommands", [])
        for argument in command.get("arguments", []):
            if argument["shouldDisplay"] and "preferredName" in argument:
                kinds[argument["preferredName"]["name"]].add(argument["kind"])
    assert kinds["json"] == {"flag"}
    assert [name for name in kinds if len(kinds[name]) > 1 or name.endswith("-cert")] == []
    assert "--generate-completion-script" in call(cluster.program, "--help")


def test_shardmap_show_lists_the_names_of_the_nodes(cluster: Cluster) -> None:
    shard_map = call(cluster.program, "shardmap", "make", "--nodes", 2, "--shards", 2, "--replicas", 1)
    assert call(cluster.program, "shardmap", "show", "--names", "-", given=shard_map) == "n1\nn2\n"
