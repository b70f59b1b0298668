"""`plan`, `policy` and `node` with nothing but a token and one address."""

from __future__ import annotations

import json
from pathlib import Path
from typing import Any

import pytest
from harness import Cluster, HarnessError, Network, call


@pytest.mark.skipif(not Network.is_available(), reason="needs root, for network namespaces")
def test_a_token_and_one_address_are_enough() -> None:
    with (
        Network() as network,
        Cluster(4, policy={"shards": 8}, etcd_members=1, network=network, start=False) as cluster,
    ):
        assert cluster.credentials
        assert cluster.etcd
        application = {"SHARDKV_TOKEN": cluster.credentials.add_token("application", "read,write")}
        cluster.start()
        cluster.wait_ready()
        network.add_host("operator")
        network.cut("operator", [network.addresses[name] for name in ("e1", "n1", "n3", "n4")])

        def run(words: str, **variables: str) -> Any:
            command = [cluster.program, *words.split(), "--json", "--nodes", cluster.nodes["n2"].address]
            return json.loads(call(*network.on("operator"), *command, environment=cluster.environment | variables))

        for words in ("plan", "policy", "policy --replicas 1", "node remove n4", "node add n4"):
            with pytest.raises(HarnessError, match="PERMISSION_DENIED"):
                run(words, **application)
        assert run("policy --replace-after 1m")["replace_after_ms"] == 60_000
        assert [move["from"] for move in run("plan --without n4")["moves"]] == ["n4"] * 6
        assert run("node may-stop n4 --wait 60s")["may_stop"]
        assert run("node remove n4") == {"nodes": ["n4"], "may_stop": True}
        assert run("policy")["removed"] == ["n4"]
        assert run("node add n4")["removed"] == []

        cluster.kill()
        stopped = json.loads(cluster.run("policy", "--replicas", 2, "--json", "--registry", cluster.etcd.url))
        assert (stopped["replicas"], stopped["replace_after_ms"]) == (2, 60_000)
        cluster.run("node", "remove", "n3", "--wait", 0, "--registry", cluster.etcd.url)
        assert json.loads(cluster.run("policy", "--json", "--registry", cluster.etcd.url))["removed"] == ["n3"]


def test_tls_works_until_a_command_has_exited() -> None:
    with Cluster(1, policy={"shards": 1, "replicas": 1}, etcd_members=0) as cluster:
        library = cluster.folder / "late_handshake.so"
        call("cc", "-shared", "-fPIC", "-o", library, Path(__file__).with_name("late_handshake.c"))
        cluster.environment["LD_PRELOAD"] = str(library)
        assert cluster.run("plan", "--json")
