"""A node at its connection limit leaves an event."""

import contextlib

from harness import Cluster, HarnessError, eventually
from harness.callers import RedisCaller


def test_an_idle_pool_that_gets_no_slots_is_an_event() -> None:
    with Cluster(1, shard_map=[["n1"]], etcd_members=0, redis=True, options={"max_connections": 20}) as cluster:
        with contextlib.ExitStack() as pool:
            # Five slots are reserved. The last three clients get some of those, and are closed without a request.
            for _ in range(18):
                with contextlib.suppress(HarnessError, OSError):
                    pool.enter_context(RedisCaller(cluster, "n1"))
            eventually("they are counted", lambda: cluster.nodes["n1"].metric("connections_ended_total"), 20)
        eventually("status says so", lambda: any(e["kind"] == "connection_limit" for e in cluster.status()["events"]))
