"""The status is critical while calls fail, and names the real cause."""

from __future__ import annotations

import contextlib
import signal
import time
from collections.abc import Iterator
from pathlib import Path

import pytest
from direct import one_shard, wait_settled
from harness import Cluster, HarnessError, eventually, fetch, preload
from harness.callers import RedisCaller
from harness.overload import OpenLoad, SlowCores

pytestmark = pytest.mark.waits


@contextlib.contextmanager
def with_interruptible_flushes(nodes: list[str]) -> Iterator[Cluster]:
    with Cluster(len(nodes), shard_map=[nodes], etcd_members=1, secure=False, start=False) as cluster:
        for node in cluster.nodes.values():
            preload(node, Path(__file__).with_name("interrupted_flush.c"), f'-DFOLDER="{node.folder}"')
        cluster.start()
        cluster.wait_ready()
        yield cluster


def severities(cluster: Cluster, kind: str) -> list[str]:
    return [problem["severity"] for problem in cluster.problems(kind)]


def test_hung_disks_are_critical_once_writes_wait_for_them() -> None:
    with with_interruptible_flushes(["n1", "n2", "n3"]) as cluster:
        first, second = (cluster.nodes[name].folder / "hang" for name in ("n2", "n3"))
        first.touch()
        cluster.run("set", "key", "1")
        eventually("one disk is behind", lambda: severities(cluster, "disk_behind") == ["warning"])
        assert not cluster.problems("writes_wait")
        second.touch()
        with pytest.raises(HarnessError):
            cluster.run("set", "key", "2", "--timeout", "1s")
        eventually("writes wait", lambda: "the disks of n2 and n3" in str(cluster.problems("writes_wait")))
        first.unlink()
        second.unlink()
        eventually("the problem ends", lambda: not cluster.problems("writes_wait"))


def test_a_pause_during_a_flush_is_not_blamed_on_the_disk() -> None:
    with with_interruptible_flushes(["n1"]) as cluster:
        node = cluster.nodes["n1"]
        pause = node.folder / "pause"
        with cluster.launch("stress", "--duration", "5m", "--get-qps", 1, "--set-qps", 50, "--no-check"):
            eventually("writes are flushed", lambda: node.metric("log_flush_seconds_count") > 5)
            before = node.metric("log_flush_seconds_sum")
            pause.touch()
            eventually("the process pauses", lambda: not pause.exists())
        time.sleep(6)
        cluster.send(signal.SIGCONT, "n1")
        assert not cluster.problems("disk_behind")
        cluster.run("set", "key", "value")
        assert node.metric("log_flush_seconds_sum") - before < 6, "the pause counts as a flush"
        assert "stall" in [event["kind"] for event in cluster.status()["events"]]


@pytest.mark.parametrize("seconds", [0.45, 1.5])
def test_repeated_pauses_are_not_blamed_on_the_network(seconds: float) -> None:
    def pause_and_diagnose() -> bool:
        cluster.send(signal.SIGSTOP, "n3")
        time.sleep(seconds)
        cluster.send(signal.SIGCONT, "n3")
        time.sleep(0.4)
        problems = cluster.problems()
        assert not [problem for problem in problems if problem["kind"] == "link_unstable" and "n3" in problem["nodes"]]
        return "n3 was paused or busy" in str(problems)

    with one_shard() as cluster:
        wait_settled(cluster)
        eventually("the status names the paused node", pause_and_diagnose)


def test_refusing_connections_is_critical_while_it_lasts() -> None:
    def connect_and_diagnose() -> bool:
        for _ in range(4):
            with contextlib.suppress(HarnessError, OSError):
                pool.enter_context(RedisCaller(cluster, "n1"))
        time.sleep(0.3)
        return 'kind="overloaded",severity="critical"' in fetch(cluster.nodes["n1"].admin_url("/metrics")).decode()

    with Cluster(1, shard_map=[["n1"]], etcd_members=0, redis=True, options={"max_connections": 20}) as cluster:
        with contextlib.ExitStack() as pool:
            eventually("the problem is critical", connect_and_diagnose)
        eventually("the problem ends", lambda: cluster.status()["ready"])


@pytest.mark.long
def test_a_flood_is_critical_while_it_lasts() -> None:
    with Cluster(policy={"shards": 4}, etcd_members=1, start=False) as cluster:
        cores = SlowCores(cluster)
        cluster.start()
        cluster.wait_ready()
        with OpenLoad(cluster, "native", 12) as load:
            cores.hold_to(0.05)
            load.offer(4 * load.capacity(192, 2), 8)
            eventually("the problem is critical", lambda: "critical" in severities(cluster, "overloaded"))
            assert "is shedding load" in str(cluster.problems("overloaded"))
            assert not cluster.problems("link_unstable")
        cores.hold_to(1)
        eventually("the problem ends", lambda: not cluster.problems("overloaded"))
