"""The steps of the drill that upgrade.sh runs. docs/testing.md explains them, and which calls may fail.

The cluster begins with the older program, SHARDKV_BINARY, and the load with the older Python client.
"""

from __future__ import annotations

import re
from pathlib import Path
from time import monotonic

from drill import Drill
from harness import HarnessError, call, eventually, server_program
from ledger import Outage
from load import OWN_LIBRARY
from readers import sources_at
from steps import Step

REDIAL_SECONDS = 1
"""The longest pause of a Python client before it dials a node again that has refused a connection."""


def begin(drill: Drill) -> None:
    """the older client works with the older servers"""
    _require_format(drill, _format_of(server_program()))


def upgrade_clients(drill: Drill) -> None:
    """the applications restart, half of them with the newer client"""
    drill.ledger.record(drill.load.pause())
    drill.load.close()
    drill.start_load([drill.options.older_client, OWN_LIBRARY])
    drill.load.resume(drill.cluster)


def upgrade_one(drill: Drill) -> None:
    """n1 is upgraded"""
    _restart(drill, drill.options.upgrade_to, "n1")


def try_to_raise_the_format(drill: Drill) -> None:
    """the newer format is refused"""
    try:
        _upgrade_format(drill)
    except HarnessError as error:
        _require("too new for the program of n2" in str(error), f"another refusal: {error}")
    else:
        raise HarnessError("--upgrade-format has succeeded beside older nodes")


def lower_the_level(drill: Drill) -> None:
    """n2 lowers the level, which n1 reports and takes back"""
    cluster = drill.cluster
    cluster.program = server_program()
    cluster.run("settings", "--durability", "logged", "--node", "n2")
    cluster.program = drill.options.upgrade_to
    eventually("status reports the level", lambda: cluster.problems("level_lowered"), pause=0.5)
    drill.run_load()
    cluster.run("settings", "--durability", "durable", "--node", "n1")


def kill_two_in_turn(drill: Drill) -> None:
    """kill -9 of n1, and later of n2"""
    _kill(drill, "n1")
    _kill(drill, "n2")


def cut_power(drill: Drill) -> None:
    """a power cut of all hosts"""
    _cut_power(drill)


def upgrade_the_others(drill: Drill) -> None:
    """n2 and n3 are upgraded, and all keep the older format"""
    _restart(drill, drill.options.upgrade_to, "n2", "n3")
    _require_format(drill, _format_of(server_program()))


def roll_one_back(drill: Drill) -> None:
    """n1 goes back to the older program"""
    _restart(drill, server_program(), "n1")


def cut_power_during_the_rollback(drill: Drill) -> None:
    """a power cut of all hosts, after which n2 has the older program too"""
    # The older package is installed there, so the older program reads what the newer one has left in a crash.
    drill.cluster.nodes["n2"].program = [server_program()]
    _cut_power(drill)


def roll_the_last_back(drill: Drill) -> None:
    """n3 goes back to the older program"""
    _restart(drill, server_program(), "n3")


def upgrade_all(drill: Drill) -> None:
    """all nodes are upgraded again"""
    _restart(drill, drill.options.upgrade_to, *drill.cluster.nodes)


def raise_the_format(drill: Drill) -> None:
    """the format is raised"""
    _upgrade_format(drill)
    newer = _format_of(drill.options.upgrade_to)
    eventually(f"all disks have format {newer}", lambda: _formats_on_disks(drill) == {newer})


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


STEPS: list[Step] = [
    begin,
    upgrade_clients,
    upgrade_one,
    try_to_raise_the_format,
    lower_the_level,
    kill_two_in_turn,
    cut_power,
    upgrade_the_others,
    roll_one_back,
    kill_two_in_turn,
    cut_power_during_the_rollback,
    roll_the_last_back,
    upgrade_all,
    raise_the_format,
    try_to_roll_back,
    upgrade_clients,
    kill_two_in_turn,
    cut_power,
]
ONLY_WITH_A_NEW_FORMAT: list[Step] = [try_to_raise_the_format, raise_the_format, try_to_roll_back]


def steps(drill: Drill) -> list[Step]:
    has_new_format = _format_of(drill.options.upgrade_to) > _format_of(server_program())
    return [step for step in STEPS if has_new_format or step not in ONLY_WITH_A_NEW_FORMAT]


def require_reads_at_all_ports(drill: Drill) -> None:
    """A reader that gets no answers finds no stale ones."""
    counts = {source: drill.ledger.lookups[source] for node in drill.cluster.nodes for source in sources_at(node)}
    source, fewest = min(counts.items(), key=lambda each: each[1])
    drill.measured("reads after writes, at the port with the fewest", f"{fewest:,}", "1 or more", fewest > 0)
    _require(fewest > 0, f"{source} has answered no read")


def _stop(drill: Drill, name: str) -> None:
    drill.cluster.run("node", "may-stop", name, "--wait", f"{drill.options.wait_seconds}s")
    drill.cluster.stop(name)


def _restart(drill: Drill, program: Path, *names: str) -> None:
    """Restarts nodes in turn with this program, as `shardkv setup install` does. The operator has that program too."""
    drill.cluster.program = program
    for name in names:
        _stop(drill, name)
        drill.cluster.nodes[name].program = [program]
        drill.cluster.start(name)
        drill.cluster.wait_ready(drill.options.wait_seconds)
        drill.run_load()


def _kill(drill: Drill, name: str) -> None:
    """The node returns only when the others have taken over all its shards."""
    title = f"kill -9 of {name}; {_versions(drill)}"
    began_at = monotonic()
    drill.cluster.kill(name)
    drill.wait_until_shards_take_writes()
    drill.run_load()
    drill.outages.append(Outage(title, began_at, monotonic(), name))
    drill.cluster.start(name)
    drill.cluster.wait_ready(drill.options.wait_seconds)
    drill.run_load()


def _cut_power(drill: Drill) -> None:
    began_at = monotonic()
    drill.cut_power()
    drill.power_on(*drill.cluster.nodes)
    listening_at = max(map(drill.wait_until_loaded, drill.cluster.nodes.values()))
    drill.wait_until_shards_take_writes()
    ended_at = max(monotonic(), listening_at + REDIAL_SECONDS)
    drill.outages.append(Outage(f"a power cut; then {_versions(drill)}", began_at, ended_at))


def _versions(drill: Drill) -> str:
    newer = [name for name, node in drill.cluster.nodes.items() if node.program == [drill.options.upgrade_to]]
    return f"the newer program on {', '.join(newer)}, at format {max(_formats_on_disks(drill))}"


def _upgrade_format(drill: Drill) -> None:
    drill.cluster.run("settings", "--upgrade-format", "--node", "n1")


def _format_of(program: Path) -> int:
    """The newest format that a program knows."""
    return int(re.findall(r"this program's format, (\d+)", call(program, "settings", "--help"))[0])


def _formats_on_disks(drill: Drill) -> set[int]:
    """Each manifest begins with `shardkv data format N`."""
    return {int((node.data / "manifest").read_text().split()[3]) for node in drill.cluster.nodes.values()}


def _require_format(drill: Drill, expected: int) -> None:
    found = _formats_on_disks(drill)
    _require(found == {expected}, f"the disks have the formats {sorted(found)}, and not only {expected}")


def _require(is_true: bool, failure: str) -> None:
    if not is_true:
        raise HarnessError(failure)
