"""The commands that `status` and error messages advise work as printed."""

from __future__ import annotations

import json
import re
from pathlib import Path
from typing import Any

import pytest
from advised_commands import commands, fault, messages
from harness import Cluster, HarnessError, eventually
from harness.programs import call, server_program

SOURCES = Path(__file__).parents[3] / "Sources"
BEFORE_A_NAME = ("of", "for", "another")
"""After these words, a message only refers to a command, as in "the folder of shardkv backup --follow"."""
NOT_COMMANDS = (["setup", "writes"], ["data", "format"], ["backup", "has"])


@pytest.fixture(scope="module")
def grammar() -> Any:
    return json.loads(call(server_program(), "--experimental-dump-help"))["command"]


def test_every_advised_command_parses(grammar: Any) -> None:
    found = [(path, *command) for path in SOURCES.rglob("*.swift") for command in commands(messages(path))]
    assert len(found) > 100
    faults = [
        f"{path.name}: shardkv {' '.join(words)}: {reason}"
        for path, before, words in found
        if words[:2] not in NOT_COMMANDS
        and (reason := fault(grammar, words, must_be_complete=before not in BEFORE_A_NAME))
    ]
    assert not faults, "\n".join(faults)


@pytest.mark.parametrize("advice", ["repair", "node remove first", "policy --replicas", "status --fix", "token list"])
def test_invalid_advice_is_detected(grammar: Any, advice: str) -> None:
    ((_, words),) = commands(f"it failed: run shardkv {advice}, and retry")
    assert fault(grammar, words)


def advised(cluster: Cluster, start: str) -> list[str]:
    """Waits until a remedy of `status` ends with a command that has this start, and returns its arguments."""

    def find() -> re.Match[str] | None:
        remedies = "\n".join(problem.get("remedy", "") for problem in cluster.problems())
        return re.search(f"shardkv ({start}.*)", remedies)

    return eventually(f"status advises {start}", find, pause=0.3)[1].split()


def run_after_confirmation(cluster: Cluster, words: list[str]) -> None:
    with pytest.raises(HarnessError, match=r"nothing was changed.*add --yes"):
        cluster.run(*words)
    cluster.run(*words, "--yes")


def test_following_status_through_node_failures_keeps_all_writes() -> None:
    with Cluster(4, etcd_members=0, secure=False, policy={"shards": 4}) as cluster:
        keys = [f"key{number}" for number in range(20)]
        cluster.run("shell", given="".join(f"set {key} value\n" for key in keys))

        cluster.run("policy", "--pause", "1h")
        cluster.run(*advised(cluster, "policy --resume"))

        cluster.kill("n4")
        cluster.run(*advised(cluster, "plan"))
        cluster.run(*advised(cluster, "node remove"))
        cluster.start("n4")
        addition = advised(cluster, "node add")
        cluster.wait_ready()

        cluster.kill("n3")
        cluster.run("shell", "--timeout", "30s", given="".join(f"set {key} value\n" for key in keys))
        cluster.kill("n2")
        run_after_confirmation(cluster, advised(cluster, "policy --min-members"))
        cluster.run("set", keys[0], "alone", "--timeout", "30s")

        cluster.start("n2", "n3")
        cluster.run(*addition)
        cluster.wait_ready()
        assert sorted(cluster.run("keys").split()) == sorted(keys)
        assert cluster.run("get", keys[0]).strip() == "alone"


def test_advised_recovery_asks_before_it_gives_up_a_disk() -> None:
    with Cluster(1, etcd_members=0, policy={"shards": 2, "replicas": 1}) as cluster:
        cluster.run("set", "key", "value")
        cluster.kill()
        cluster.nodes["n1"].data.rename(cluster.folder / "unmounted")
        cluster.start()
        run_after_confirmation(cluster, advised(cluster, "recover --without-disks"))
        cluster.run("set", "key", "new", "--timeout", "30s")
        run_after_confirmation(cluster, advised(cluster, "recover --acknowledge"))
        cluster.wait_ready()
