"""The planner: where it puts replicas and primaries, how much it moves, and how fast it repairs.

The real clusters are planned, and run on one machine with a directory as their registry. The large ones are a model, in
which a copy takes no time. PLANNER_BENCHMARK_BINARY=PROGRAM measures that program instead of building one.
"""

from __future__ import annotations

import json
import os
import time
from argparse import Namespace
from collections import Counter
from pathlib import Path
from typing import Any

from cluster import Cluster
from harness import call, flags
from programs import MeasureError, messages, shardkv, swift_program
from report import Report
from stress import Stress
from wire import GET_VIEW, Connection

WAIT_SECONDS = 5
"""The policy's --replace-after."""


class PlannedCluster(Cluster):
    """Nodes that join with no map file. `map` is a copy of the first map, for clients."""

    def __init__(self, size: int, shards: int) -> None:
        super().__init__(size, {})
        self._shards = shards

    def _layout(self) -> dict[str, Any]:
        return {"policy": {"shards": self._shards, "replace_after": f"{WAIT_SECONDS}s"}}

    def _routing(self) -> dict[str, object]:
        return {"shards": self._shards, "view": 0}

    def __enter__(self) -> PlannedCluster:
        super().__enter__()
        self.map.write_text(self.command("shardmap", "get"))
        return self

    def lists(self) -> dict[str, list[str]]:
        return json.loads(self.command("shardmap", "get"))["shards"]

    def members(self) -> list[list[str]]:
        """The members of each shard, with the primary first."""
        requests = [messages().GetViewRequest(shard=shard + 1).SerializeToString() for shard in range(self._shards)]
        with Connection(self.ports[next(iter(self.nodes))], GET_VIEW) as connection:
            return [
                [each.node for each in messages().View.FromString(view).members] for view in connection.call(requests)
            ]

    def wait_until(self, what: str, condition: Any) -> None:
        """The condition gets the members of all shards."""
        end = time.monotonic() + 120
        while not condition(self.members()):
            if time.monotonic() > end:
                raise MeasureError(f"not true after 120 s: {what}\n{self.command('plan')}")
            time.sleep(0.1)


def primaries(report: Report, options: Namespace) -> None:
    shards, seconds = (20, 5) if options.quick else (256, 30)
    with PlannedCluster(5, shards) as cluster:
        cluster.command("policy", "--replace-after", "1m")
        for event in ("a start", "a rolling restart"):
            if event != "a start":
                for node in list(cluster.nodes):
                    cluster.restart(node)
            time.sleep(seconds)
            most = max(Counter(members[0] for members in cluster.members()).values())
            cells = {"primaries of the busiest node": most, "mean": f"{shards / 5:.1f}"}
            report.row({f"five nodes, {seconds} s after": event, **cells})


def zones(report: Report, options: Namespace) -> None:
    """Maps of `shardmap make` with 4 to 9 nodes, with and without --stripe."""
    for hosts, zone_count in ((2, 0), (3, 0), (4, 2), (6, 3)):
        for replicas in (2, 3):
            place = {"address": ",".join(f"10.0.0.{host + 1}" for host in range(hosts))}
            place |= {"zones": ",".join(f"z{zone}" for zone in range(zone_count))} if zone_count else {}
            exposed = total = 0
            for nodes in range(4, 6 if options.quick else 10):
                for stripe in ([], ["--stripe"]):
                    size = {"nodes": nodes, "shards": 96, "replicas": replicas}
                    made = json.loads(call(shardkv(), "shardmap", "make", *flags(size | place), *stripe))
                    zone = {name: node.get("zone", node["address"]) for name, node in made["nodes"].items()}
                    exposed += sum(len({zone[name] for name in names}) == 1 for names in made["shards"].values())
                    total += len(made["shards"])
            cells = {"hosts": hosts, "zones": zone_count or "–", "replicas": replicas}
            report.row({**cells, "shards that one host or zone takes away": f"{exposed} of {total:,}"})


def death(report: Report, options: Namespace) -> None:
    """Five nodes under load, with three replicas. One is killed."""
    mebibytes, shards = (2, 20) if options.quick else (256, 256)
    with PlannedCluster(5, shards) as cluster:
        # Only a replica forwards a Set, so the keys go in while each node has each shard.
        cluster.command("policy", "--replicas", 5)
        cluster.wait_until("five replicas", lambda shards: set(map(len, shards)) == {5})
        cluster.nodes["n1"].fill(keys=mebibytes * 1024 * 5 // 3, value_bytes=1024, depth=16)
        cluster.command("policy", "--replicas", 3)
        cluster.wait_until("three replicas", lambda shards: set(map(len, shards)) == {3})
        time.sleep(5)
        load = {"get_qps": 1000, "set_qps": 500, "num_keys": 2000, "ttl": "0s", "duration": "600s"}
        load |= {"get_qps": 50, "set_qps": 50} if options.quick else {}
        before = cluster.lists()
        with Stress(cluster, **load) as stress:
            time.sleep(2)
            cluster.kill("n1")
            began = time.monotonic()
            cluster.wait_until("whole", lambda shards: all_whole(shards, "n1"))
            seconds = time.monotonic() - began
            time.sleep(3)
            stress.end()
        after = cluster.lists()
        moved = sum(len(set(after[shard]) - set(before[shard])) for shard in after)
        lost = sum("n1" in names for names in before.values())
    whole = {"whole again": f"the wait of {WAIT_SECONDS} s + {seconds - WAIT_SECONDS:.1f} s"}
    report.row({"": f"five nodes of {mebibytes} MiB, one dies", **whole, "moved": f"{moved} of {lost}", **stress.row()})
    report.text("Latencies are ms: p50, p99, longest.")


def all_whole(shards: list[list[str]], dead: str) -> bool:
    return all(len(members) >= 3 and dead not in members for members in shards)


def model(report: Report, options: Namespace) -> None:
    """Three zones and three replicas."""
    named = os.environ.get("PLANNER_BENCHMARK_BINARY")
    program = Path(named).resolve() if named else swift_program("planner-benchmark")
    for nodes, shards in [(9, 256)] + ([] if options.quick else [(1000, 16000)]):
        for line in call(program, nodes, shards).splitlines():
            event, moved, minimum, maps, seconds = line.split("\t")
            report.row(
                {
                    f"{nodes:,} nodes, {shards:,} shards": event,
                    "replicas moved": moved,
                    "beside the minimum": f"{int(moved) / int(minimum):.2f}" if int(minimum) else "–",
                    "maps": maps,
                    "longest plan, s of CPU": f"{float(seconds):.3f}",
                }
            )


PARTS = {"primaries": primaries, "zones": zones, "death": death, "model": model}
