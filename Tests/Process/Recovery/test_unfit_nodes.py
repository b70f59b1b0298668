"""Nodes that answer but cannot do their work, and machines that come and go, in planned clusters."""

from __future__ import annotations

import json
import signal
import threading
import time
from pathlib import Path
from typing import Any
from urllib.error import HTTPError

import pytest
from harness import Cluster, HarnessError, SimulatedDisk, eventually, fetch, preload

from shardkv import BatchError, Client, Options

VALUES = {b"key-%d" % number: b"x" for number in range(200)}


def planned(
    nodes: int, *, replace_after: str = "5m", replicas: int = 3, disks: bool = False, **departures: Any
) -> Cluster:
    """These tests run side by side, so the cluster has 12 shards, no TLS, and one member of etcd."""
    policy = {"shards": 12, "replicas": replicas, "replace_after": replace_after}
    return Cluster(nodes, policy=policy, disks=disks, secure=False, etcd_members=1, **departures)


def client_of(cluster: Cluster) -> Client:
    return Client(cluster.url, options=Options(timeout=20))


def members(cluster: Cluster) -> list[list[str]]:
    return [shard["members"] for shard in cluster.status()["shards"]]


def is_whole_without(cluster: Cluster, name: str) -> bool:
    return all(len(each) == 3 and name not in each for each in members(cluster))


@pytest.mark.parametrize("is_removed", [False, True])
def test_a_node_with_a_failed_disk_is_replaced(is_removed: bool) -> None:
    replace_after = "5m" if is_removed else "5s"
    with planned(4, replace_after=replace_after, disks=True, start=False) as cluster:
        disk = SimulatedDisk(cluster.nodes["n2"])
        cluster.start()
        cluster.wait_ready()
        disk.set_failing(True)
        with client_of(cluster) as client:
            client.set_many(VALUES)
            eventually("status reports the disk", lambda: cluster.problems("disk_fails"), pause=0.5)
            if is_removed:
                cluster.run("node", "remove", "n2", "--wait", "60s")
            eventually("the others have all shards", lambda: is_whole_without(cluster, "n2"), pause=0.5)
            assert client.get_many(VALUES) == VALUES


def test_a_removal_refuses_what_cannot_finish_and_a_removed_node_shows() -> None:
    with planned(5) as cluster:
        cluster.kill("n5")
        with pytest.raises(HarnessError, match=r"nothing was changed.*shardkv node remove n5 n4"):
            cluster.run("node", "remove", "n4")
        cluster.run("node", "remove", "n5", "n4")
        eventually(
            "status names n4",
            lambda: any("n4 runs, but was removed" in each["summary"] for each in cluster.problems()),
            pause=0.5,
        )


@pytest.mark.parametrize("is_clean", [False, True])
def test_the_plan_brakes_only_for_nodes_that_did_not_stop_cleanly(is_clean: bool) -> None:
    with planned(6) as cluster:
        cluster.run("policy", "--pause", "10m")
        for name in ("n5", "n6"):
            cluster.stop(name) if is_clean else cluster.kill(name)
        plan = json.loads(cluster.run("plan", "--json"))
        assert plan["silent"] == ["n5", "n6"]
        assert any("2 of 6 nodes are not responding" in note for note in plan["notes"]) != is_clean, plan


def test_a_node_that_can_get_no_shards_is_not_ready() -> None:
    def obstacle(name: str) -> str:
        try:
            return fetch(cluster.nodes[name].admin_url("/readyz")).decode()
        except HTTPError as error:
            return error.read().decode()

    with planned(4) as cluster:
        cluster.run("node", "remove", "n4")
        cluster.stop("n4")
        cluster.run("policy", "--pause", "10m")
        cluster.add_node("n5")
        cluster.start("n4", "n5")
        # Longer than a new node waits for a planner that does nothing.
        time.sleep(5)
        eventually("n4 names its removal", lambda: "shardkv node add n4" in obstacle("n4"))
        eventually("n5 names the pause", lambda: "shardkv policy --resume" in obstacle("n5"))


def test_a_node_that_stops_does_not_leave_its_shards_to_a_node_that_has_just_failed() -> None:
    with planned(3, replicas=2, options={"drain_timeout": "60s"}) as cluster, client_of(cluster) as client:
        client.set_many(VALUES)
        cluster.send(signal.SIGSTOP, "n1")
        cluster.stop("n3")
        cluster.kill("n1")
        assert client.get_many(VALUES) == VALUES


def test_machines_that_are_exchanged_by_readiness_lose_nothing() -> None:
    with planned(3) as cluster:
        with client_of(cluster) as client:
            client.set_many(VALUES)
        for old, new in (("n1", "n4"), ("n2", "n5"), ("n3", "n6")):
            url = cluster.add_node(new).admin_url("/readyz")
            cluster.start(new)
            eventually(f"{new} is ready", lambda url=url: fetch(url), pause=0.2)
            assert any(new in each for each in members(cluster))
            cluster.stop(old)
            del cluster.nodes[old]
        with client_of(cluster) as client:
            assert client.get_many(VALUES) == VALUES


@pytest.mark.waits
def test_a_new_node_is_not_ready_while_the_planner_waits_after_a_restart() -> None:
    with planned(3, replace_after="60s") as cluster:
        cluster.stop("n2")
        # The planner overlooks a shorter absence.
        time.sleep(3)
        cluster.start("n2")
        cluster.wait_ready()
        url = cluster.add_node("n4").admin_url("/readyz")
        cluster.start("n4")
        eventually("n4 is ready", lambda: fetch(url), 120, pause=0.2)
        assert any("n4" in each for each in members(cluster))


def test_nodes_that_stop_hand_over_what_would_fall_below_its_minimum() -> None:
    with planned(5, options={"drain_timeout": "60s"}) as cluster, client_of(cluster) as client:
        client.set_many(VALUES)
        assert cluster.run("node", "may-stop", "n1") == "n1 may stop\n"
        # The path must not answer from what this request has learned.
        fetch(cluster.nodes["n2"].admin_url("/metrics"))
        cluster.stop("n1")
        for path in ("/may-stop", "/may-stop?wait=1"):
            with pytest.raises(OSError, match="503"):
                fetch(cluster.nodes["n2"].admin_url(path))
        with pytest.raises(HarnessError, match=r"code 1:\nn2 must not stop now: .* because n1"):
            cluster.run("node", "may-stop", "n2")
        for name in ("n2", "n3"):
            cluster.stop(name)
        assert all(sorted(each) == ["n4", "n5"] for each in members(cluster))
        client.set("another", "value")
        cluster.stop("n4")
        assert client.get_many(VALUES) == VALUES
        cluster.send(signal.SIGTERM, "n5")
        cluster.wait_for_exit("n5", codes=[3])


def test_a_restart_moves_nothing_and_a_new_node_stands_in_at_once() -> None:
    with planned(4) as cluster:
        before = cluster.run("shardmap", "get")
        cluster.stop("n1")
        time.sleep(4)
        cluster.start("n1")
        assert fetch(cluster.nodes["n2"].admin_url("/may-stop?wait=50")) == b"n2 may stop\n"
        cluster.wait_ready()
        assert cluster.run("shardmap", "get") == before
        cluster.kill("n1")
        cluster.add_node("n5")
        cluster.start("n5")
        eventually("n5 has the shards of n1", lambda: is_whole_without(cluster, "n1"), pause=0.5)


def test_shards_leave_a_node_that_is_nearly_full() -> None:
    with planned(4, options={"max_memory": "128MiB", "max_value_bytes": "1MiB"}, start=False) as cluster:
        cluster.nodes["n4"].options["max_memory"] = "16MiB"
        cluster.start()
        cluster.wait_ready()

        def writes(batch: int) -> bool:
            try:
                client.set_many({f"key-{batch}-{number}": bytes(4000) for number in range(200)})
            except BatchError:
                return False
            return True

        with client_of(cluster) as client:
            for batch in range(28):
                eventually("all writes are taken", lambda batch=batch: writes(batch), pause=0.5)


def test_status_names_a_shard_that_fills_its_nodes() -> None:
    with planned(3, options={"max_memory": "16MiB", "max_value_bytes": "1MiB"}) as cluster:
        with client_of(cluster) as client, pytest.raises(BatchError):
            for batch in range(40):
                client.set_many({f"{{hot}}{batch}-{number}": bytes(4000) for number in range(100)}, timeout=5)
        with client_of(cluster) as client:
            shard = client.shard_map.shard_of(b"{hot}")
        assert {tuple(problem["shards"]) for problem in cluster.problems("memory_full")} == {(shard,)}


@pytest.mark.long
def test_a_shard_that_does_not_fit_a_node_stops_no_other_shard() -> None:
    """The shard is below its minimum, so n3 tries to copy it again and again."""
    options = {"max_memory": "64MiB", "max_value_bytes": "1MiB"}
    with planned(3, options=options) as cluster, client_of(cluster) as client:
        for batch in range(40):
            client.set_many({f"{{large}}{batch}-{number}": bytes(4000) for number in range(100)})
        large = client.shard_map.shard_of(b"{large}")
        cluster.kill("n3")
        cluster.nodes["n3"].options |= {"max_memory": "16MiB", "copy_rate": "4MiB"}
        cluster.start("n3")
        eventually("n3 has the other shards", lambda: sum("n3" in each for each in members(cluster)) == 11)
        cluster.kill("n1")

        def count_failed_copies() -> int:
            return cluster.nodes["n3"].process.errors.count("failed: the memory limit")

        def writes_until_two_more_copies_fail() -> bool:
            key = b"key-%d" % time.monotonic_ns()
            if client.shard_map.shard_of(key) != large:
                client.set(key, "x")
            return count_failed_copies() >= earlier + 2

        earlier = count_failed_copies()
        eventually("n3 has tried twice more", writes_until_two_more_copies_fail, pause=0.02)


@pytest.mark.long
@pytest.mark.parametrize("cause", ["cpu", "disk"])
def test_a_slow_node_is_named_and_gives_up_its_primaries(cause: str) -> None:
    with planned(4, disks=cause == "disk", start=False) as cluster:
        if cause == "disk":
            preload(cluster.nodes["n3"], Path(__file__).with_name("slow_flush.c"))
        cluster.start()
        cluster.wait_ready()
        is_over = threading.Event()

        def throttle() -> None:
            while cause == "cpu" and not is_over.is_set():
                for number, seconds in ((signal.SIGSTOP, 0.09), (signal.SIGCONT, 0.01)):
                    cluster.send(number, "n3")
                    time.sleep(seconds)

        def has_given_up() -> bool:
            client.set_many(VALUES)
            is_named = [problem["nodes"] for problem in cluster.problems("node_slow")] == [["n3"]]
            return is_named and all(each[0] != "n3" for each in members(cluster))

        thread = threading.Thread(target=throttle)
        thread.start()
        try:
            with client_of(cluster) as client:
                eventually("n3 is named, and leads no shard", has_given_up, pause=0.2)
        finally:
            is_over.set()
            thread.join()
