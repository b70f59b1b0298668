"""What the reference cluster answers while members are missing from its commits.

These tests run side by side, so their clusters have one shard, and one member of etcd.
"""

from __future__ import annotations

import signal

import pytest
from direct import attempt, members_at
from harness import Cluster, HarnessError, eventually

from shardkv import kv_pb2 as kv


def test_a_lone_survivor_hides_its_tail_from_all_but_a_stale_backup() -> None:
    with Cluster(policy={"shards": 1}, etcd_members=1) as cluster:
        cluster.stop("n3")
        cluster.run("set", "committed", "value")
        survivor, other = members_at(cluster, "n1")
        cluster.send(signal.SIGSTOP, other)
        assert not attempt(cluster, survivor, kv.SetRequest(key=b"in doubt", value=b"value"), 1)
        cluster.kill(other)
        eventually("it is alone", lambda: members_at(cluster, survivor) == [survivor])

        assert cluster.run("get", "committed", "--timeout", "20s") == "value"
        with pytest.raises(HarnessError, match="they need 2 in-sync replicas"):
            cluster.run("get", "in doubt", "--timeout", "5s")
        with pytest.raises(HarnessError, match="--stale"):
            cluster.run("backup", cluster.folder / "backup", "--give-up-after", "2s")
        assert cluster.run("backup", cluster.folder / "backup", "--stale").startswith("2 records")
