"""After a power cut, two of three nodes return. The reference cluster runs these tests, with four shards."""

from __future__ import annotations

import os
import signal
import time
from collections.abc import Iterator
from contextlib import contextmanager

import pytest
from direct import ALL, attempt, becomes, expect_unavailable, keys_of, members_at, read_all, wait_for_members
from harness import Cluster, Network, SimulatedDisk, eventually

from shardkv import Client, Options, ShardKVError
from shardkv import kv_pb2 as kv

pytestmark = pytest.mark.waits
SHARDS = range(1, 5)
KEYS = keys_of("key", 100)
SHORTER_THAN_THE_WAIT, LONGER_THAN_THE_WAIT = 24, 38
"""A shard gives an absent member 30 s."""


class Site:
    """A cluster whose nodes can lose their power."""

    def __init__(self, cluster: Cluster) -> None:
        self.cluster = cluster
        self._disks = {name: SimulatedDisk(node) for name, node in cluster.nodes.items()}

    def cut_power(self, *names: str) -> None:
        self.cluster.kill(*names)
        for name in names:
            self._disks[name].discard_unflushed()

    def write(self, value: bytes) -> bool:
        """Sets all keys with a new client. Returns whether all were acknowledged."""
        credentials = self.cluster.credentials
        assert credentials
        try:
            with Client(
                self.cluster.url, options=Options(tls=credentials.context(), token=credentials.token)
            ) as client:
                client.set_many(dict.fromkeys(KEYS, value))
        except ShardKVError:
            return False
        return True

    def expect(self, value: bytes, *names: str) -> None:
        for name in names:
            assert read_all(self.cluster, name, KEYS) == [value] * len(KEYS), name

    def expect_to_wait_for(self, absent: str, *present: str) -> None:
        expect_unavailable(self.cluster, present, KEYS[0], LONGER_THAN_THE_WAIT)
        (problem,) = self.cluster.problems("shards_await_absent")
        assert (problem["nodes"], problem["shards"]) == ([absent], list(SHARDS))


@contextmanager
def filled_site(network: Network | None = None) -> Iterator[Site]:
    with Cluster(policy={"shards": len(SHARDS)}, network=network, start=False) as cluster:
        site = Site(cluster)
        cluster.start()
        cluster.wait_ready(90)
        eventually("the keys are written", lambda: site.write(b"before"), 60)
        cluster.wait_ready(90)
        yield site


def wait_until_served(cluster: Cluster, name: str) -> None:
    for key in KEYS:
        eventually(f"{name} serves {key!r}", lambda key=key: attempt(cluster, name, kv.GetRequest(key=key)), 90, 0.5)


def test_two_of_three_go_on_by_themselves_although_one_stalls_now_and_then() -> None:
    def serves_before_the_next_stall() -> bool:
        if becomes(lambda: attempt(site.cluster, "n2", kv.GetRequest(key=KEYS[0])), SHORTER_THAN_THE_WAIT):
            return True
        site.cluster.send(signal.SIGSTOP, "n3")
        time.sleep(2)
        site.cluster.send(signal.SIGCONT, "n3")
        return False

    with filled_site() as site:
        site.cut_power(*ALL)
        site.cluster.start("n2", "n3")
        eventually("n2 serves", serves_before_the_next_stall)
        wait_until_served(site.cluster, "n2")
        site.expect(b"before", "n2", "n3")
        eventually("the shards take writes", lambda: site.write(b"after"), 60)
        site.cluster.start("n1")
        site.cluster.wait_ready(90)
        site.expect(b"after", *ALL)
        assert site.cluster.problems("records_lost") == []


def test_logs_that_have_lost_their_ends_do_not_count_as_whole_disks() -> None:
    with filled_site() as site:
        site.cut_power(*ALL)
        for name in ("n2", "n3"):
            logs = site.cluster.nodes[name].data.glob("log-*")
            os.truncate(max(logs, key=lambda path: int(path.name[4:])), 8192)
        site.cluster.start("n2", "n3")
        site.expect_to_wait_for("n1", "n2", "n3")
        site.cluster.start("n1")
        # One disk of three proves nothing, because a commit does not wait for the slowest.
        eventually("status names the damaged disks", lambda: site.cluster.problems("disks_missing"), 60)
        assert "continues with the disk of n1" in site.cluster.run("recover", "--without-disks", "--yes")
        site.cluster.wait_ready(90)
        site.expect(b"before", *ALL)
        assert site.cluster.problems("records_lost")


@pytest.mark.parametrize("is_clean", [False, True])
def test_a_node_that_stopped_first_cannot_stand_in_for_the_one_that_stopped_last(is_clean: bool) -> None:
    """n3 has missed the last writable view, so nobody can confirm that the disk of n2 is current."""
    with filled_site() as site:
        stop = site.cluster.stop if is_clean else site.cut_power
        stop("n3")
        eventually("the shards take writes without n3", lambda: site.write(b"before"), 60)
        stop("n2")
        for shard in SHARDS:
            wait_for_members(site.cluster, "n1", ["n1"], shard)
        stop("n1")
        site.cluster.start("n2", "n3")
        site.expect_to_wait_for("n1", "n2", "n3")
        assert "unless a disk was restored from a snapshot" in site.cluster.run("recover", "--without", "n1", "--yes")
        wait_until_served(site.cluster, "n2")
        site.expect(b"before", "n2", "n3")
        eventually("the shards take writes", lambda: site.write(b"after"), 60)
        site.cluster.start("n1")
        site.cluster.wait_ready(90)
        site.expect(b"after", *ALL)
        assert site.cluster.problems("records_lost") == []
        assert not list(site.cluster.nodes["n1"].data.glob("set-aside*"))


def test_a_third_member_that_is_only_cut_off_serves_nothing_stale(network: Network) -> None:
    with filled_site(network=network) as site:
        cluster = site.cluster
        # n1 is paused meanwhile, so that neither side drops the other before the faults are complete.
        cluster.send(signal.SIGSTOP, "n1")
        site.cut_power("n2", "n3")
        network.cut("n1", [address for host, address in network.addresses.items() if host != "n1"])
        cluster.send(signal.SIGCONT, "n1")
        cluster.start("n2", "n3")
        wait_until_served(cluster, "n2")
        site.expect(b"before", "n2", "n3")
        eventually("the shards take writes", lambda: site.write(b"after"), 60)

        assert all("n1" in members_at(cluster, "n1", shard) for shard in SHARDS), "n1 has not heard of the new views"
        for key in KEYS[:8]:
            assert not attempt(cluster, "n1", kv.GetRequest(key=key), seconds=0.3)
            assert not attempt(cluster, "n1", kv.SetRequest(key=b"at n1 " + key), seconds=0.3)
        network.mend("n1")
        cluster.wait_ready(90)
        site.expect(b"after", *ALL)
        assert cluster.problems("records_lost") == []
