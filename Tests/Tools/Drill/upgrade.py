"""The steps of the drill that upgrade.sh runs.

The cluster begins with the older program, SHARDKV_BINARY, and the load with the older Python client. As in the manual,
the host of n1 also runs the backup service.

The service changes its program with n1, and is killed in each power cut. Its files keep their unflushed bytes. After
the first two power cuts, the test waits until the backups are current again. Finally, the older program restores the
time just before the second power cut into a new cluster, and the newer program restores the time just before the third.
Each restore reads a full backup of the other program and incremental backups of both. A gap from a restart or a kill
fails the test, as does a missing write.

Suppose that an increment has returned 8. A read that begins afterwards and returns 7 is stale, and so is one that
returns a session's earlier value. Readers keep asking for the key that was written last: through an ordinary client,
and at the native and the Redis port of each single node, also just after it has returned.

A call may fail only if it was under way in one of these times:
- Any call, during the overload that measures the capacity.
- A Redis command that was sent to a killed node, until that node is started again.
- Any call, from a power cut until each shard has taken a write again, and the nodes have listened for 1 s, which a
  client may pause before it dials again.

The readers of single nodes are not counted, because their node may be down. Nor is a Redis connection that is refused:
the client chooses another node, as a load balancer would.
"""

from __future__ import annotations

import math
import sys
import time
from datetime import UTC, datetime
from pathlib import Path
from time import monotonic

import backups
from drill import Drill, RecoveryPoint
from harness import HarnessError, server_program
from ledger import Increment, Outage, Write
from load import OWN_LIBRARY
from readers import sources_at
from steps import Step

REDIAL_SECONDS = 1
"""The longest pause of a Python client before it dials a node again that has refused a connection."""
SHARE_OF_CAPACITY = 0.5
LEAST_SHARE, MOST_SHARE = 0.45, 0.55
MOST_ADJUSTMENTS = 10
BACKUP_HOST = "n1"


def measure_capacity(drill: Drill) -> None:
    """the capacity is measured with the older release, and the load is set to half of it"""
    drill.ledger.record(drill.load.pause())
    began_at = monotonic()
    capacity = _writes_per_second(drill, math.inf)
    drill.outages.append(Outage("the overload that measures the capacity", began_at, monotonic()))

    # A client pauses after each answer, and not every call writes. So the rate to ask for is found by trial.
    goal = next_rate = capacity * SHARE_OF_CAPACITY
    for _ in range(MOST_ADJUSTMENTS):
        drill.calls_per_second = next_rate
        reached = _writes_per_second(drill, next_rate)
        print(f"  {reached:.0f} of {capacity:.0f} writes a second at a rate of {next_rate:.0f}", file=sys.stderr)
        if is_met := LEAST_SHARE <= reached / capacity <= MOST_SHARE:
            break
        next_rate *= goal / reached
    drill.measured(
        "the load, as a share of the machine's capacity",
        f"{100 * reached / capacity:.0f} %: {reached:,.0f} of {capacity:,.0f} writes a second",
        f"{100 * LEAST_SHARE:.0f} to {100 * MOST_SHARE:.0f} %",
        is_met,
    )
    drill.load.resume(drill.cluster)


def upgrade_clients(drill: Drill) -> None:
    """the applications restart, half of them with the newer client"""
    drill.ledger.record(drill.load.pause())
    drill.load.close()
    drill.start_load([drill.options.older_client, OWN_LIBRARY])
    drill.load.resume(drill.cluster)


def upgrade_one(drill: Drill) -> None:
    """n1 is upgraded"""
    _restart(drill, drill.options.upgrade_to, "n1")


def kill_two_in_turn(drill: Drill) -> None:
    """kill -9 of n1, and later of n2"""
    _kill(drill, "n1")
    _kill(drill, "n2")


def cut_power(drill: Drill) -> None:
    """a power cut of all hosts"""
    _cut_power(drill)


def upgrade_the_others(drill: Drill) -> None:
    """n2 and n3 are upgraded"""
    _restart(drill, drill.options.upgrade_to, "n2", "n3")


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


def restore_with_the_older_program(drill: Drill) -> None:
    """the older program restores the time before the second power cut, from a full backup of the newer one"""
    _restore(drill, "older", server_program(), drill.recovery_points[1])


def restore_with_the_newer_program(drill: Drill) -> None:
    """the newer program restores the time before the third power cut, from a full backup of the older one"""
    _restore(drill, "newer", drill.options.upgrade_to, drill.recovery_points[2])


STEPS: list[Step] = [
    backups.follow,
    measure_capacity,
    upgrade_clients,
    upgrade_one,
    kill_two_in_turn,
    cut_power,
    backups.catch_up,
    upgrade_the_others,
    roll_one_back,
    kill_two_in_turn,
    cut_power_during_the_rollback,
    backups.catch_up,
    roll_the_last_back,
    upgrade_all,
    kill_two_in_turn,
    cut_power,
]
AFTERWARDS: list[Step] = [restore_with_the_older_program, restore_with_the_newer_program]
"""Each reads incremental backups of both programs, which were taken during restarts and kills."""


def require_reads_at_all_ports(drill: Drill) -> None:
    """A reader that gets no answers finds no stale ones."""
    counts = {source: drill.ledger.lookups[source] for node in drill.cluster.nodes for source in sources_at(node)}
    source, fewest = min(counts.items(), key=lambda each: each[1])
    drill.measured("reads after writes, at the port with the fewest", f"{fewest:,}", "1 or more", fewest > 0)
    if fewest == 0:
        raise HarnessError(f"{source} has answered no read")


def _writes_per_second(drill: Drill, calls_per_second: float) -> float:
    """Runs the paused load at a new rate for a while. The first third of that time does not count."""
    seconds = max(4, 4 * drill.options.seconds)
    drill.load.calls_per_second = calls_per_second
    drill.load.resume(drill.cluster)
    time.sleep(seconds / 2)
    began_at = monotonic()
    time.sleep(seconds)
    events = drill.load.pause()
    drill.ledger.record(events)
    times = [event.acknowledged_at for event in events if isinstance(event, Write | Increment)]
    count = sum(began_at <= each < began_at + seconds for each in times)
    if count == 0:
        raise HarnessError(f"no write was acknowledged in {seconds} s")
    return count / seconds


def _restart(drill: Drill, program: Path, *names: str) -> None:
    """Restarts nodes in turn with this program, as `shardkv setup install` does. The operator has that program too."""
    drill.cluster.program = program
    if BACKUP_HOST in names:
        backups.require_service(drill)
        drill.follower.terminate()
        drill.follower.finish()
        backups.start_service(drill, program)
    for name in names:
        drill.cluster.run("node", "may-stop", name, "--wait", f"{drill.options.wait_seconds}s")
        drill.cluster.stop(name)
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
    earliest = time.time()
    backups.wait_for_incrementals(drill)
    drill.recovery_points.append(RecoveryPoint(earliest, time.time()))

    began_at = monotonic()
    drill.follower.kill()
    drill.cut_power()
    backups.start_service(drill, Path(str(drill.cluster.nodes[BACKUP_HOST].program[0])))
    drill.power_on(*drill.cluster.nodes)
    listening_at = max(map(drill.wait_until_loaded, drill.cluster.nodes.values()))
    drill.wait_until_shards_take_writes()
    ended_at = max(monotonic(), listening_at + REDIAL_SECONDS)
    drill.outages.append(Outage(f"a power cut; then {_versions(drill)}", began_at, ended_at))


def _restore(drill: Drill, name: str, program: Path, point: RecoveryPoint) -> None:
    at = datetime.fromtimestamp(point.latest, UTC).isoformat(timespec="milliseconds").replace("+00:00", "Z")
    promised = backups.restore_series(drill, name, program, f"--at={at}")
    if promised < point.earliest:
        raise HarnessError(f"the restore to {at} lacks {point.earliest - promised:.1f} s that the backups should cover")


def _versions(drill: Drill) -> str:
    newer = [name for name, node in drill.cluster.nodes.items() if node.program == [drill.options.upgrade_to]]
    return f"the newer program on {', '.join(newer)}"
