"""Nodes that stand still, as a whole or in part."""

from __future__ import annotations

import signal

from direct import one_shard, wait_settled
from harness import eventually


def test_an_overdue_failover_is_logged_and_shown() -> None:
    with one_shard("durable", etcd_members=1) as cluster:
        wait_settled(cluster)
        cluster.etcd.kill(*cluster.etcd.addresses)
        cluster.kill("n1")
        eventually("n2 logs it", lambda: "the failover from n1 is overdue" in cluster.nodes["n2"].process.errors)
        assert ["n1"] in [problem["nodes"] for problem in cluster.problems("failover_overdue")]
        cluster.etcd.start(*cluster.etcd.addresses)
        eventually("the report goes", lambda: not cluster.problems("failover_overdue"))
