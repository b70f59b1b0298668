"""CPU starvation.

Each node gets a third of a core, like an exhausted CPU quota, under 200 Gets and 200 Sets per second. No node fails, so
every dropped node is a false alarm.

Details:

A node runs for 33 ms, and SIGSTOP suspends it for the other two thirds of the time. Each core also runs a busy loop at
the same priority as the nodes, etcd and the load generator. `shardkv stress` has the default timeout, and checks every
response.

Drops are read from etcd's history: a node counts each time that it leaves a shard after being an in-sync replica of all
shards. If `SHARDKV_BASELINE` names another binary, such as the last release, a cluster of that binary runs at the same
time.
"""

from __future__ import annotations

import base64
import json
import os
import signal
import time
from argparse import Namespace
from collections.abc import Iterable, Iterator, Mapping, Sequence
from contextlib import ExitStack, suppress
from itertools import cycle, takewhile
from pathlib import Path

from cluster import SHARDS, ReferenceCluster
from harness import call, fetch
from processes import Process
from programs import VERSIONS, shardkv
from report import Report
from stress import Stress

OPTIONS = {"seconds": (int, 600, 5, "of the strain"), "shards": SHARDS}
PARTS = {"strain": None}
LOAD = {"get_qps": 200, "set_qps": 200, "num_keys": 10_000, "ttl": "none"}
TURN_SECONDS = 1 / 30

Views = Mapping[str, set[str]]
"""The members of some shards, by their keys in the registry."""


def take_turns(clusters: Sequence[ReferenceCluster], seconds: int) -> float:
    """Lets one node of each cluster run at a time. Returns the longest time for which a node stood still, in s."""
    names, end = list(clusters[0].nodes), time.monotonic() + seconds
    stopped_at, longest = dict.fromkeys(names, time.monotonic()), 0.0
    for cluster in clusters:
        cluster.send(signal.SIGSTOP)
    for name in takewhile(lambda _: time.monotonic() < end, cycle(names)):
        for cluster in clusters:
            cluster.send(signal.SIGCONT, name)
        longest = max(longest, time.monotonic() - stopped_at[name])
        time.sleep(TURN_SECONDS)
        stopped_at[name] = time.monotonic()
        for cluster in clusters:
            # `send` would wait until the node stands still, and so lengthen the pauses of the others.
            os.kill(cluster.nodes[name].process.id, signal.SIGSTOP)
    for cluster in clusters:
        cluster.send(signal.SIGCONT)
    return longest


def views_since(cluster: ReferenceCluster, first: int) -> Iterator[Views]:
    """All views at a revision of etcd, and then those that each later revision has written."""
    keys = {"key": b"shardkv/shard/", "range_end": b"shardkv/shard0"}
    query = {name: base64.b64encode(key).decode() for name, key in keys.items()}
    for revision in range(first, cluster.etcd.revision() + 1):
        request = {**query, "revision": revision, "min_mod_revision": revision if revision > first else 0}
        answer = json.loads(fetch(f"http://{cluster.etcd.addresses['e1']}/v3/kv/range", json.dumps(request).encode()))
        views = {entry["key"]: json.loads(base64.b64decode(entry["value"])) for entry in answer.get("kvs", [])}
        yield {key: {member["node"] for member in view["members"]} for key, view in views.items()}


def count_drops(history: Iterable[Views]) -> int:
    """How often a node that was a member of all shards has left any."""
    views: dict[str, set[str]] = {}
    drops, whole = 0, set()
    for changes in history:
        views.update(changes)
        now_whole = set.intersection(*views.values())
        drops += len(whole - now_whole)
        whole = now_whole
    return drops


def measure(report: Report, options: Namespace, _: object) -> None:
    programs = {"measured": shardkv()}
    if baseline := os.environ.get("SHARDKV_BASELINE"):
        programs["baseline"] = Path(baseline).resolve()
        VERSIONS["baseline"] = f"the baseline is {call(programs['baseline'], '--version').strip()}"
    with ExitStack() as stack:
        clusters = [stack.enter_context(ReferenceCluster(options.shards, program=each)) for each in programs.values()]
        revisions = [cluster.etcd.revision() for cluster in clusters]
        with ExitStack() as strain:
            duration = f"{options.seconds + 60}s"
            loads = [strain.enter_context(Stress(cluster, **LOAD, duration=duration)) for cluster in clusters]
            time.sleep(1)
            for core in os.sched_getaffinity(0):
                strain.enter_context(Process("sh", "-c", "while :; do :; done", cores=[core]))
            # The busy loops must not delay the signals.
            with suppress(OSError):
                os.sched_setscheduler(0, os.SCHED_FIFO | os.SCHED_RESET_ON_FORK, os.sched_param(1))
            longest = take_turns(clusters, options.seconds)
            with suppress(OSError):
                os.sched_setscheduler(0, os.SCHED_OTHER, os.sched_param(0))
            for load in loads:
                load.end()
        for name, cluster, revision, load in zip(programs, clusters, revisions, loads):
            cluster.check_running()
            cells = {"seconds": options.seconds, "longest stop, ms": f"{1000 * longest:,.0f}"}
            cells["nodes dropped"] = count_drops(views_since(cluster, revision))
            report.row({"program": name, **cells, **load.row()})
