"""Callers ask for more than slowed nodes can do. `Benchmarks/measure overload` has the figures."""

from __future__ import annotations

import shutil

import pytest
from direct import settled_members, three_ports
from harness import Cluster
from harness.callers import RedisCaller
from harness.floods import command
from harness.metrics import MetricGrowth
from harness.overload import OpenLoad, SlowCores, SlowMotion, mean, pipe


@pytest.mark.parametrize("count", [30_000, pytest.param(300_000, marks=pytest.mark.long)])
def test_a_deep_pipeline_is_only_slowed_and_its_backlog_shows(count: int) -> None:
    with three_ports(start=False) as cluster:
        cores = SlowCores(cluster)
        cluster.start()
        members = settled_members(cluster)
        cores.hold_to(0.1)
        growth = MetricGrowth(cluster)
        for node in members[:2]:
            assert pipe(cluster, node, [command("INCR", "count")] * count) == (0, count)
        with RedisCaller(cluster, members[0]) as caller:
            assert int(caller.get("count").content) == 2 * count
        assert growth.total("requests_total", method="INCR") == 2 * count
        assert growth.quantile(0.99, method="INCR") > 0.025


@pytest.mark.long
@pytest.mark.parametrize("port", ["native", "grpc"])
def test_a_flood_wastes_little_work_and_leaves_no_backlog(port: str) -> None:
    with Cluster(etcd_members=0, grpc=True, options={"threads": 1}, start=False) as cluster:
        motion = SlowMotion(cluster)
        cluster.start()
        cluster.wait_ready()
        motion.begin(factor=5)
        with OpenLoad(cluster, port, 30, motion.environment) as load:
            capacity = load.offer(-3000, 2)[1]["good"]
            flood = load.offer(6 * capacity, 6)[2:]
            after = load.offer(capacity / 2, 4)[2:]
    assert mean(flood, "refused") > 0
    assert mean(flood, "good") > 0.4 * capacity
    assert mean(flood, "late") < 0.25 * capacity
    assert mean(after, "good") > 0.8 * mean(after, "offered")


@pytest.mark.long
@pytest.mark.parametrize("loops", [1, 4])
def test_a_wiped_node_is_repaired_during_an_overload(loops: int) -> None:
    """One shard has the Redis database. The load's request ids are spread over all shards."""
    with Cluster(policy={"shards": 8}, etcd_members=1, redis=True, options={"threads": loops}, start=False) as cluster:
        cores = SlowCores(cluster)
        cluster.start()
        primary, _, wiped = settled_members(cluster)
        assert pipe(cluster, primary, (command("SET", key, "v" * 200) for key in range(30_000))) == (0, 30_000)
        with OpenLoad(cluster, "native", connections=36) as load:
            load.offer(50, 2)
            cores.hold_to(0.07)
            rate = 2 * load.capacity(callers=3000, seconds=2)
            cluster.kill(wiped)
            shutil.rmtree(cluster.nodes[wiped].data)
            assert mean(load.offer(rate, 3), "refused") > 0
            cluster.start(wiped)
            cluster.wait_ready()
            assert cluster.nodes[wiped].metric("copy_received_bytes_total") > 30_000 * 200
