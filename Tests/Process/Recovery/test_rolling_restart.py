"""scripts/rolling-restart.sh believes the cluster, and not its command."""

from __future__ import annotations

from collections.abc import Iterator

import pytest
from harness import ROOT, Cluster, Process, eventually


@pytest.fixture
def cluster() -> Iterator[Cluster]:
    with Cluster(3, shard_map=[["n1", "n2", "n3"]], etcd_members=0) as cluster:
        yield cluster


def script(cluster: Cluster, command: str, seconds: int) -> Process:
    variables = cluster.environment | {"SHARDKV_BINARY": str(cluster.program), "SHARDKV_RESTART_SECONDS": str(seconds)}
    return Process(ROOT / "scripts/rolling-restart.sh", cluster.url, command, environment=variables)


@pytest.mark.core
def test_a_command_that_returns_early(cluster: Cluster) -> None:
    with script(cluster, "true", 600) as run:

        def expect_wait(name: str, reason: str) -> None:
            eventually(reason, lambda: f"{name} {reason}" in run.errors or not run.is_running)
            assert run.output.endswith(f"restarting {name}\n"), run.errors

        for name in cluster.nodes:
            expect_wait(name, "is still the same process")
            assert cluster.status()["obstacles"] == []
            cluster.stop(name)
            expect_wait(name, "does not answer")
            cluster.start(name)
        assert run.finish() == 0, run.errors
        assert run.output.endswith("all nodes are restarted\n")


def test_a_command_that_does_nothing_or_fails(cluster: Cluster) -> None:
    for command, reason in (("true", "n1 is still the same process"), ("false", "the command for n1 has failed")):
        with script(cluster, command, 3) as run:
            assert (run.finish(), run.output) == (1, "restarting n1\n"), run.errors
            assert f"error: {reason}" in run.errors


def test_no_node_restarts_while_an_etcd_member_is_down() -> None:
    with Cluster(policy={"shards": 2}) as cluster:
        assert cluster.etcd
        eventually("the nodes know the members", lambda: cluster.status()["etcd_members"])
        follower = min(set(cluster.etcd.names) - {cluster.etcd.leader()})
        cluster.etcd.kill(follower)
        with script(cluster, "false", 600) as run:
            eventually("it waits", lambda: f"etcd member {follower} is down" in run.errors or not run.is_running)
            with script(cluster, "false", 1) as impatient:
                assert (impatient.finish(), impatient.output) == (1, "")
                assert f"error: etcd member {follower} is down" in impatient.errors
            assert run.output == ""
            cluster.etcd.start(follower)
            assert (run.finish(), run.output) == (1, "restarting n1\n"), run.errors
