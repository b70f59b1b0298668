"""The steps of the drill that upgrade.sh runs. The cluster begins with the older program, SHARDKV_BINARY."""

from __future__ import annotations

from pathlib import Path

from drill import Drill
from harness import HarnessError, call, eventually, server_program
from steps import Step


def upgrade_one(drill: Drill) -> None:
    """one node is upgraded, and the newer format is refused"""
    drill.first_format = max(_formats_on_disks(drill))
    _restart(drill, drill.options.upgrade_to, "n1")
    try:
        _upgrade_format(drill)
    except HarnessError as error:
        _require("too new for the program of n2" in str(error), f"another refusal: {error}")
    else:
        raise HarnessError("--upgrade-format has succeeded beside older nodes; the newer program needs a newer format")


def upgrade_the_others(drill: Drill) -> None:
    """the other nodes are upgraded, and keep the older format"""
    _restart(drill, drill.options.upgrade_to, "n2", "n3")
    _require(_formats_on_disks(drill) == {drill.first_format}, "a node has changed its format by itself")


def roll_back(drill: Drill) -> None:
    """all nodes go back to the older program"""
    _restart(drill, server_program(), *drill.cluster.nodes)


def upgrade_for_good(drill: Drill) -> None:
    """all nodes are upgraded again, and the format is raised"""
    _restart(drill, drill.options.upgrade_to, *drill.cluster.nodes)
    _upgrade_format(drill)
    eventually("all disks have the newer format", lambda: min(_formats_on_disks(drill)) > drill.first_format)


def try_to_roll_back(drill: Drill) -> None:
    """the older program refuses to start, and the newer one returns"""
    cluster, node = drill.cluster, drill.cluster.nodes["n1"]
    _stop(drill, node.name)
    node.program = [server_program()]
    cluster.start(node.name)
    cluster.wait_for_exit(node.name, codes=(2,))
    _require("format" in node.process.errors, f"another refusal: {node.process.errors}")
    node.program = [drill.options.upgrade_to]
    cluster.start(node.name)


def _stop(drill: Drill, name: str) -> None:
    drill.cluster.run("node", "may-stop", name, "--wait", f"{drill.options.wait_seconds}s")
    drill.cluster.stop(name)


def _restart(drill: Drill, program: Path, *names: str) -> None:
    """Restarts nodes in turn with this program, as `shardkv setup install` does."""
    for name in names:
        _stop(drill, name)
        drill.cluster.nodes[name].program = [program]
        drill.cluster.start(name)
        drill.cluster.wait_ready(drill.options.wait_seconds)
        drill.run_load()


def _upgrade_format(drill: Drill) -> None:
    command = [drill.options.upgrade_to, "settings", "--upgrade-format", "--url", drill.cluster.url, "--node", "n1"]
    call(*command, environment=drill.cluster.environment)


def _formats_on_disks(drill: Drill) -> set[int]:
    """Each manifest begins with `shardkv data format N`."""
    return {int((node.data / "manifest").read_text().split()[3]) for node in drill.cluster.nodes.values()}


def _require(is_true: bool, failure: str) -> None:
    if not is_true:
        raise HarnessError(failure)


STEPS: list[Step] = [upgrade_one, upgrade_the_others, roll_back, upgrade_for_good, try_to_roll_back]
