"""Nodes that hear each other can work together, although no new connection opens between them, or etcd is down."""

from __future__ import annotations

import signal
import struct
import time
from pathlib import Path

import pytest
from direct import ALL, attempt, call, keys_of, one_shard
from harness import Cluster, HarnessError, eventually, preload

from shardkv import Client, Options
from shardkv import kv_pb2 as kv

KEYS = keys_of("key", 24)
LARGE = bytes(3 << 20)


class Hosts(Cluster):
    """The nodes know each other by a host name."""

    def __init__(self, threads: int) -> None:
        super().__init__(policy={"shards": 6}, etcd_members=1, options={"threads": threads}, start=False)
        with self.starting():
            for node in self.nodes.values():
                preload(node, Path(__file__).with_name("failing_connections.c"))
                node.environment["FAULTS"] = str(node.folder / "faults")
                node.options["address"] = f"localhost:{node.port}"
                (node.folder / "faults").write_bytes(bytes(24))
            self.start()
            self.wait_ready()

    def fail(self, *names: str, clock_seconds: int = 0, closed_port: int = 0, dns_fails: bool = False) -> None:
        for name in names:
            with (self.nodes[name].folder / "faults").open("r+b", buffering=0) as file:
                file.write(struct.pack("3q", clock_seconds, closed_port, dns_fails))

    def expect_writes(self, *names: str, value: bytes = b"small") -> None:
        """Each of these nodes takes writes for all shards, most of which it must forward."""
        for name in names:
            for key in KEYS:
                request = kv.SetRequest(key=key, value=value if key in KEYS[:6] else b"small")
                eventually(f"{name} takes a write", lambda name=name, each=request: attempt(self, name, each), 30)

    def wait_for_failing_links(self, *links: list[str]) -> None:
        def is_reported() -> bool:
            return sorted(problem["nodes"] for problem in self.problems("cannot_connect")) == list(links)

        eventually(f"status reports {links}", is_reported, 60, pause=0.5)


def test_a_wrong_clock_invalidates_the_certificates() -> None:
    with Hosts(threads=1) as cluster:
        cluster.fail("n3", clock_seconds=-30 * 86400)
        cluster.expect_writes("n1", "n2")
        cluster.wait_for_failing_links(["n1", "n3"], ["n2", "n3"], ["n3", "n1"], ["n3", "n2"])


def test_a_firewall_lets_only_open_connections_pass() -> None:
    with Hosts(threads=2) as cluster:
        cluster.fail(*ALL, closed_port=cluster.nodes["n3"].port)
        cluster.expect_writes(*ALL, value=LARGE)
        cluster.wait_for_failing_links(["n1", "n3"], ["n2", "n3"])
        with pytest.raises(HarnessError, match="new connections fail between n2 and n3"):
            cluster.run("node", "may-stop", "n1")
        cluster.run("node", "may-stop", "n3", "--wait", "60s")
        cluster.fail(*ALL)
        cluster.wait_for_failing_links()


def test_dns_fails_and_then_a_node_pauses_and_another_dies() -> None:
    """The pause is long enough for the others to give up their connections. Then n2 must copy what it has missed."""
    with Hosts(threads=2) as cluster:
        cluster.fail(*ALL, dns_fails=True)
        cluster.send(signal.SIGSTOP, "n2")
        cluster.expect_writes("n1")
        time.sleep(4)
        cluster.send(signal.SIGCONT, "n2")
        cluster.expect_writes("n2")
        eventually("n2 is a member again", lambda: has_all_members(cluster, "n2"), 60)
        cluster.kill("n1")
        cluster.expect_writes("n2", "n3")


def has_all_members(cluster: Cluster, name: str) -> bool:
    views = (call(cluster, name, kv.GetViewRequest(shard=shard)) for shard in range(1, 7))
    return all(len(view.members) == 3 for view in views)


def test_scans_go_on_after_a_pause_while_etcd_is_down() -> None:
    """The others have proposed to drop the paused primary, and grant it no lease until they know the outcome."""
    with one_shard(etcd_members=3) as cluster:
        assert cluster.etcd
        cluster.run("set", "order", "paid")
        primary = call(cluster, "n1", kv.GetViewRequest(shard=1)).members[0].node
        cluster.etcd.kill("e1", "e2")
        cluster.send(signal.SIGSTOP, primary)
        time.sleep(4)
        cluster.send(signal.SIGCONT, primary)
        with Client(cluster.url, options=Options(timeout=20)) as client:
            assert [item.value for item in client.scan("")] == [b"paid"]
