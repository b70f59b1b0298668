"""When a read is hedged, and what hedges may cost."""

from __future__ import annotations

import asyncio

import pytest
from fakes import Answer, Cut, FakeCluster, Request, always, eventually, patient

from shardkv import Options, health
from shardkv.frames import Method
from shardkv.health import NodeHealth
from shardkv.hedging import Hedging
from shardkv.retries import RetryBudget


def test_the_delay_follows_the_distance_to_the_nodes() -> None:
    hedging, delays = Hedging(Options().hedge_after), []
    for second, latency in enumerate([0.001, 0.05, 0.05, 0.05, 0.05, 0.001]):
        hedging.observe(second, second + latency)
        delays.append(hedging.delay)
    assert delays == pytest.approx([0.02, 0.04, 0.08, 0.1, 0.1, 0.02])


def test_reads_that_wait_for_one_failover_count_once() -> None:
    hedging = Hedging(0.02)
    for number in range(50):
        hedging.observe(number / 100, 0.6)
    assert hedging.delay == 0.04


def test_hedges_leave_a_part_of_the_budget_to_retries() -> None:
    budget = RetryBudget(monotonic=lambda: 0.0)
    assert sum(budget.withdraw(is_hedge=True) for _ in range(20)) == 5
    assert sum(budget.withdraw() for _ in range(20)) == 5


def test_a_node_that_answers_others_is_not_avoided_for_a_request_that_waits() -> None:
    nodes = NodeHealth(monotonic=lambda: 5.0)
    nodes.answered("n1")
    for node in ("n1", "n2"):
        nodes.was_late(node, sent_at=4.0)
    for node in ("n1", "n3"):
        nodes.was_overtaken(node, sent_at=4.0)
    assert nodes.well(["n1", "n2", "n3"]) == ["n1"]


async def test_a_node_that_a_hedge_has_overtaken_is_avoided_at_once(
    cluster: FakeCluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(health, "PROBE_SECONDS", 600)
    async with cluster, cluster.client(options=patient(attempt_timeout=600, hedge_after=0.02)) as client:
        cluster.serve("n1", "n2")
        await client.set("key", "value")
        cluster["n1"].script = always(None)
        known = client._session.link().cluster
        while not known.health.is_avoided("n1"):
            await asyncio.wait_for(client.get("key"), 10)
        assert {known.read_order(("n1", "n2"))[0] for _ in range(4)} == {"n2"}


async def test_the_reads_that_a_dying_node_has_cut_need_no_budget(
    cluster: FakeCluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(health, "AVOID_SECONDS", 600)

    async def die(_: Request) -> Answer:
        await eventually(lambda: len(cluster["n1"].calls(Method.GET)) == 20)
        raise Cut

    async with cluster, cluster.client(options=patient(retry_ratio=0, retry_floor=0)) as client:
        cluster["n1"].script = die
        assert await asyncio.gather(*(client.get("key") for _ in range(60))) == [None] * 60
