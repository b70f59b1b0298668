"""A revocation holds at every port of every node, although only n1 ever gets the new tokens file."""

from __future__ import annotations

import base64
import contextlib
import json
import shutil
import signal
from collections.abc import Iterator

import pytest
from direct import three_ports
from harness import Cluster, HarnessError, call, eventually, fetch
from harness.callers import GRPCCaller, NativeCaller, RedisCaller

PORTS = (NativeCaller, GRPCCaller, RedisCaller)


@pytest.fixture
def cluster() -> Iterator[Cluster]:
    with three_ports(start=False) as own:
        assert own.credentials
        own.credentials.add_token("leaked", "read,write,administer")
        for node in own.nodes.values():
            node.options["tokens"] = shutil.copy(own.credentials.folder / "tokens", node.folder / "tokens")
        own.start()
        own.wait_ready()
        own.run("set", "balance", "100", "--timeout", "60s")
        yield own


def is_served(cluster: Cluster, node: str, token: str) -> list[bool]:
    """Whether each of the node's ports answers a read."""

    def reads(port: type[NativeCaller | GRPCCaller | RedisCaller]) -> bool:
        with contextlib.suppress(HarnessError), port(cluster, node, token) as caller:
            return caller.get("balance").code == "OK"
        return False

    return [reads(port) for port in PORTS]


def revoke_at_n1(cluster: Cluster, *followers: str) -> None:
    """Returns when n1 and these other nodes refuse the token."""
    call(cluster.program, "token", "revoke", "leaked", "--file", cluster.nodes["n1"].options["tokens"])
    for name in ("n1", *followers):
        process = cluster.nodes[name].process
        eventually(f"{name} knows", lambda: "revoked a token of leaked" in process.errors)  # noqa: B023


def expect_revoked(cluster: Cluster) -> None:
    for node in cluster.nodes:
        assert not any(is_served(cluster, node, "leaked")), node
        eventually(f"{node} serves the operator", lambda: all(is_served(cluster, node, "operator")))  # noqa: B023


def await_registry(cluster: Cluster) -> None:
    assert cluster.etcd
    url, everything = f"http://{cluster.etcd.addresses['e1']}/v3/kv/range", b'{"key": "AA==", "range_end": "AA=="}'
    eventually("the registry has the hash", lambda: any("/revoked/" in key for key in keys_in(fetch(url, everything))))


def keys_in(answer: bytes) -> list[str]:
    return [base64.b64decode(entry["key"]).decode() for entry in json.loads(answer)["kvs"]]


def test_it_spreads_while_etcd_is_down_and_valid_tokens_keep_working(cluster: Cluster) -> None:
    assert cluster.etcd
    assert all(is_served(cluster, "n3", "leaked"))
    cluster.etcd.kill("e1")
    revoke_at_n1(cluster, "n2", "n3")
    expect_revoked(cluster)
    cluster.etcd.start("e1")
    await_registry(cluster)


@pytest.mark.parametrize("has_etcd", [True, False])
def test_a_node_that_wakes_refuses_the_calls_that_have_waited(cluster: Cluster, has_etcd: bool) -> None:
    assert cluster.etcd
    with contextlib.ExitStack() as stack:
        readers, writers = ([stack.enter_context(port(cluster, "n3", "leaked")) for port in PORTS] for _ in range(2))
        if not has_etcd:
            cluster.etcd.kill("e1")
        cluster.send(signal.SIGSTOP, "n3")
        revoke_at_n1(cluster, "n2")
        eventually("n3 is missed", lambda: cluster.problems("node_down"))
        for reader, writer in zip(readers, writers, strict=True):
            reader.send_get("balance")
            writer.send_set("balance", "0")
        cluster.send(signal.SIGCONT, "n3")
        assert {caller.answer().code for caller in readers + writers} <= {"UNAUTHENTICATED", "NOAUTH"}
    expect_revoked(cluster)
    assert cluster.run("get", "balance", "--timeout", "60s") == "100"


def test_it_outlasts_its_line_a_restart_of_all_nodes_and_a_rebuild(cluster: Cluster) -> None:
    assert cluster.etcd
    cluster.kill("n3")
    revoke_at_n1(cluster, "n2")
    await_registry(cluster)
    # The disks then have the registry's entry.
    cluster.run("set", "flushed", "yes", "--timeout", "60s")
    shutil.copy(cluster.nodes["n2"].folder / "tokens", cluster.nodes["n1"].folder / "tokens")
    cluster.kill("n1", "n2")
    cluster.etcd.lose_data()
    cluster.start("n1", "n2")
    for name in ("n1", "n2"):
        eventually("it waits", lambda: "the start waits: " in cluster.nodes[name].process.errors)  # noqa: B023
    cluster.start("n3")
    eventually("n3 waits", lambda: "the start waits: " in cluster.nodes["n3"].process.errors)
    for name in cluster.nodes:
        with pytest.raises(HarnessError, match="the token was refused"):
            NativeCaller(cluster, name, "leaked")
    cluster.run("registry", "rebuild", "--yes")
    cluster.wait_ready()
    expect_revoked(cluster)
    cluster.kill()
    cluster.start()
    cluster.wait_ready()
    expect_revoked(cluster)
