"""The steps of the drill. To extend it, write a function and add it to a list at the end of this file.

Each step of UNDER_LOAD begins with a ready cluster whose clients are at work. Afterwards the drill waits until the
cluster is ready again, pauses the load, and checks the data. A step's docstring is its title in the report.

Besides the ledger's rules:
- The second cluster has all that was acknowledged before the backup began, and only whole transfers.
- The restore of a prefix changes no other key. Valkey has equal values, types and TTLs.
- `status` reports no lost records, and no replicas that differ. Only after the loss of two hosts does it report a
  possible loss, which the test acknowledges. No other step runs `recover`.

The first 2 GiB are sampled after each step, and read completely after the last step and in the second cluster. The test
also measures the restart after the kill of all nodes, with the clients suspended: its time, its writes and copies, and
the memory. A node's load time ends when it opens its port. The three nodes share the machine's cores, so the report has
that time both for one node alone and for the common start. A missed target is marked, but does not fail the test.

Until the rolling restart the disks are real. From then on `Tests/Tools/ChaosPreload/machine.c` simulates their flushes.
etcd's files lose nothing.
"""

from __future__ import annotations

import json
import signal
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from time import monotonic, sleep

from access import LONG_TTL_SECONDS
from backups import export_into_valkey, restore_a_prefix
from drill import Drill
from harness import Node, SimulatedDisk, eventually, fetch, flip_bits

Step = Callable[[Drill], None]
MIB = 1 << 20
CLOCK_ERROR_SECONDS = 2 * LONG_TTL_SECONDS
"""A clock that is so far ahead would end every session."""


def kill_one(drill: Drill) -> None:
    """kill -9 of one node"""
    drill.cluster.kill("n1")
    drill.run_load()
    with drill.load.frozen():
        began_at = monotonic()
        drill.cluster.start("n1")
        drill.load_alone_seconds = drill.wait_until_loaded(drill.cluster.nodes["n1"]) - began_at


def kill_all(drill: Drill) -> None:
    """kill -9 of all nodes"""
    nodes = list(drill.cluster.nodes.values())
    before = [_memory(node) for node in nodes]
    drill.cluster.kill()
    # Without the clients' writes, all that the nodes write and copy is due to the recovery.
    with drill.load.frozen(), ThreadPoolExecutor(len(nodes)) as watchers:
        began_at = monotonic()
        drill.cluster.start()
        loaded_at = watchers.map(drill.wait_until_loaded, nodes)
        drill.wait_until_shards_take_writes()
        seconds = monotonic() - began_at
        drill.cluster.wait_ready(drill.options.wait_seconds)
        written = sum(node.process.written_bytes for node in nodes)
        copied = sum(node.metric("copy_received_bytes_total") for node in nodes)
        after = [_memory(node) for node in nodes]
    for how, load in (
        ("alone", drill.load_alone_seconds),
        ("while all start (the slowest)", max(loaded_at) - began_at),
    ):
        title = f"after kill -9 of all: time until all shards take writes, beside a node's load time {how}"
        limit = 1.5 * load + 5
        drill.measured(title, f"{seconds:.1f} s beside {load:.1f} s", f"1.5 × + 5 s = {limit:.1f} s", seconds <= limit)
    share = (written + copied) / drill.data_bytes
    result = f"{written / MIB:.1f} + {copied / MIB:.1f} MiB beside {drill.data_bytes / MIB:,.0f} MiB: {share:.1%}"
    title = "the same: bytes written to all disks and copied between nodes until `ready`, beside one copy of the data"
    drill.measured(title, result, "10%", share <= 0.1)
    for kind in before[0]:
        old, new = max(((a[kind], b[kind]) for a, b in zip(before, after, strict=True)), key=lambda at: at[1] / at[0])
        title = f"the same: {kind} after the restart beside that before, at the node where it grew most"
        result = f"{new / MIB:,.0f} MiB beside {old / MIB:,.0f} MiB: {new / old:.2f} ×"
        drill.measured(title, result, "1.1 ×", new <= 1.1 * old)


def _memory(node: Node) -> dict[str, float]:
    return {
        "memory that counts for `--max-memory`": node.metric("memory_limited_bytes"),
        "resident memory": node.process.resident_bytes,
    }


def restart_in_turn(drill: Drill) -> None:
    """a rolling restart"""
    for name, node in drill.cluster.nodes.items():
        drill.cluster.stop(name)
        # The steps before this one measure real disks. Those after it need disks that can lose power and fail.
        drill.disks[name] = SimulatedDisk(node)
        drill.cluster.start(name)
        drill.wait_until_loaded(node)
        drill.cluster.wait_ready(drill.options.wait_seconds)


def cut_power(drill: Drill) -> None:
    """a power cut of all hosts"""
    drill.cut_power()
    drill.power_on(*drill.cluster.nodes)


def cut_power_and_lose_a_host(drill: Drill) -> None:
    """a power cut of all hosts; one returns only after the others have gone on without it"""
    drill.cut_power()
    drill.power_on("n2", "n3")
    drill.wait_until_shards_take_writes()
    drill.run_load()
    drill.power_on("n1")


def slow_a_disk(drill: Drill) -> None:
    """one disk takes 50 ms, 1 s and 10 s for a flush"""
    for seconds in (0.05, 1, 10):
        drill.disks["n1"].set_flush_delay(seconds)
        sleep(seconds)
        drill.run_load()
    drill.disks["n1"].set_flush_delay(0)


def cut_power_and_destroy_a_disk(drill: Drill) -> None:
    """one disk takes 1 s for a flush, and a power cut of all hosts destroys another"""
    drill.disks["n3"].set_flush_delay(1)
    drill.run_load()
    drill.cut_power()
    drill.disks["n3"].set_flush_delay(0)
    drill.disks["n1"].replace()
    drill.power_on(*drill.cluster.nodes)


def boot_with_flipped_bits_and_a_wrong_clock(drill: Drill) -> None:
    """a power cut of all hosts; one returns with flipped bits, and another with its clock two days ahead"""
    drill.cut_power()
    flip_bits(drill.cluster.nodes["n2"], b"session:")
    drill.disks["n1"].set_clock_offset(CLOCK_ERROR_SECONDS)
    drill.power_on(*drill.cluster.nodes)
    drill.wait_until_shards_take_writes()
    drill.wait_for_problem("disk_damaged", "n2")
    drill.wait_for_problem("clock_differs", "n1")
    drill.run_load()
    drill.disks["n1"].set_clock_offset(0)


def let_a_clock_jump(drill: Drill) -> None:
    """one clock jumps two days ahead, and then two hours behind; it is right again after a power cut of all hosts"""
    for offset in (CLOCK_ERROR_SECONDS, -7200):
        drill.disks["n2"].set_clock_offset(offset)
        drill.wait_for_problem("clock_differs", "n2")
        drill.run_load()
    drill.cut_power()
    drill.disks["n2"].set_clock_offset(0)
    drill.power_on(*drill.cluster.nodes)


def fail_a_disk(drill: Drill) -> None:
    """a disk fails; later all nodes are stopped, and start with that disk repaired"""
    cluster = drill.cluster
    drill.disks["n3"].set_failing(True)
    eventually("status reports the disk", lambda: cluster.problems("disk_fails"), drill.options.wait_seconds, pause=0.5)
    drill.run_load()
    cluster.send(signal.SIGTERM)
    for name in cluster.nodes:
        # The exit code 2 says that the disk lacks records.
        cluster.wait_for_exit(name, codes=(0, 2) if name == "n3" else (0,))
    drill.disks["n3"].set_failing(False)
    cluster.start()


def replace_a_machine(drill: Drill) -> None:
    """a machine is lost for good, and a new one replaces it"""
    cluster = drill.cluster
    cluster.kill("n2")
    drill.scrap("n2")
    new = cluster.add_node("n4")
    cluster.start("n4")
    drill.wait_until_loaded(new)
    eventually("the map has n4", lambda: '"n4"' in cluster.run("shardmap", "get"), drill.options.wait_seconds)
    cluster.run("node", "remove", "n2")


def lose_etcd(drill: Drill) -> None:
    """etcd comes back empty"""
    assert drill.cluster.etcd
    drill.cluster.etcd.lose_data()
    drill.run_load()
    drill.cluster.run("registry", "rebuild", "--yes")


def roll_etcd_back(drill: Drill) -> None:
    """etcd comes back from an old snapshot, and a node restarts beside it"""
    cluster = drill.cluster
    assert cluster.etcd
    cluster.etcd.take_snapshot()
    cluster.stop("n1")
    cluster.start("n1")
    drill.wait_until_loaded(cluster.nodes["n1"])
    drill.wait_ready()
    cluster.etcd.lose_data(restores_snapshot=True)
    drill.run_load()
    cluster.kill("n3")
    cluster.start("n3")
    drill.wait_until_loaded(cluster.nodes["n3"])
    drill.wait_for_problem("registry_fails", "n3")
    cluster.run("registry", "rebuild", "--yes")


def lose_two_hosts(drill: Drill) -> None:
    """two hosts are lost for good with their members of etcd, while the third keeps running"""
    cluster, lost = drill.cluster, [name for name in drill.cluster.nodes if name != "n3"]
    assert cluster.etcd
    cluster.kill(*lost)
    cluster.etcd.kill("e1", "e2")
    drill.scrap(*lost)
    drill.run_load()
    # The new hosts and the third one found an empty etcd.
    cluster.etcd.lose_data()
    cluster.run("registry", "rebuild", *(f"--without={name}" for name in lost), "--yes")
    for name in ("n5", "n6"):
        cluster.add_node(name)
        cluster.start(name)
        drill.wait_until_loaded(cluster.nodes[name])

    def has_new_nodes() -> bool:
        return {"n5", "n6"} <= json.loads(cluster.run("shardmap", "get"))["nodes"].keys()

    eventually("the map has the new nodes", has_new_nodes, drill.options.wait_seconds, pause=0.5)
    cluster.run("node", "remove", *lost)
    drill.wait_ready()
    # The survivor cannot know that the others acknowledged nothing without it. The ledger does, and checks that.
    cluster.run("recover", "--acknowledge", "--yes")


def exchange_all_machines(drill: Drill) -> None:
    """new machines take the places of all old ones, in turn, by `/readyz` and SIGTERM alone"""
    cluster = drill.cluster
    for number, old in enumerate(list(cluster.nodes), 7):
        new = cluster.add_node(f"n{number}")
        cluster.start(new.name)
        eventually(
            f"{new.name} is ready", partial(fetch, new.admin_url("/readyz")), drill.options.wait_seconds, pause=0.2
        )
        cluster.stop(old)
        drill.scrap(old)
    # The planner cannot tell the last stop from a restart, and would wait for five minutes.
    cluster.run("node", "remove", old)


def back_up(drill: Drill) -> None:
    """a backup"""
    drill.backup_began_at = monotonic()
    drill.cluster.run("backup", drill.backup)


def restore(drill: Drill) -> None:
    """the backup is restored into a second cluster"""
    with drill.new_cluster("second") as second:
        second.run("restore", drill.backup)
        drill.check(second, as_of=drill.backup_began_at, is_complete=True)


DISASTERS: list[Step] = [lose_etcd, roll_etcd_back, lose_two_hosts]
UNDER_LOAD: list[Step] = [
    kill_one,
    kill_all,
    restart_in_turn,
    cut_power,
    cut_power_and_lose_a_host,
    slow_a_disk,
    cut_power_and_destroy_a_disk,
    boot_with_flipped_bits_and_a_wrong_clock,
    let_a_clock_jump,
    fail_a_disk,
    replace_a_machine,
    *DISASTERS,
    exchange_all_machines,
    restore_a_prefix,
    export_into_valkey,
    back_up,
]
ONLY_IN_FULL: list[Step] = [cut_power, slow_a_disk, let_a_clock_jump, *DISASTERS, restore_a_prefix, export_into_valkey]
"""The small drill meets the three faults as parts of other steps. Tests of their own cover the others."""
SMALL: list[Step] = [step for step in UNDER_LOAD if step not in ONLY_IN_FULL]
WITHOUT_DISKS: list[Step] = [exchange_all_machines, back_up]
"""These take the place of UNDER_LOAD in a cluster that keeps its records in memory only."""
AFTERWARDS: list[Step] = [restore]
"""These run when the first cluster has ended, so that one machine need not hold two of them."""
