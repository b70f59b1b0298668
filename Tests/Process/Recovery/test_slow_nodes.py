"""Callers ask for more than slowed nodes can do. `Benchmarks/measure overload` has the figures."""

from __future__ import annotations

import pytest
from direct import settled_members, three_ports
from harness import eventually
from harness.callers import RedisCaller
from harness.floods import command
from harness.metrics import MetricGrowth
from harness.overload import OpenLoad, SlowCores, mean, pipe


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
def test_a_burst_leaves_goodput(port: str) -> None:
    with three_ports(start=False) as cluster:
        cores = SlowCores(cluster)
        cluster.start()
        settled_members(cluster)
        with OpenLoad(cluster, port, connections=30) as load:
            load.offer(100, 2)
            cores.hold_to(0.1)
            capacity = load.capacity(callers=500, seconds=4)
            burst = load.offer(4 * capacity, 15)[-4:]
            assert mean(burst, "refused") > 0 and mean(burst, "good") > capacity / 3

            def is_calm() -> bool:
                seconds = load.offer(capacity / 2, 2)
                return mean(seconds, "good") > 0.9 * mean(seconds, "offered")

            eventually("half of the capacity is served again", is_calm)
