"""`shardkv registry prepare-etcd`, with which the Helm chart starts each member of etcd."""

from __future__ import annotations

import json
import shutil
from functools import partial
from pathlib import Path

from harness import Cluster, Etcd, Process, eventually, fetch, free_port, server_program

WAITS = "does not say that it is new"


def prepare(folder: Path, registry: str, nodes: list[object], peer_url: str = "http://127.0.0.1:1") -> Process:
    (folder / "nodes").write_text("".join(f"{address}\n" for address in nodes))
    words = ["registry", "prepare-etcd", folder / "etcd.yaml", "--registry", registry, "--nodes-file", folder / "nodes"]
    variables = {"ETCD_DATA_DIR": str(folder / "etcd-e1"), "ETCD_INITIAL_ADVERTISE_PEER_URLS": peer_url}
    return Process(server_program(), *words, environment=variables)


def test_only_new_nodes_let_a_member_found_etcd(tmp_path: Path) -> None:
    nowhere = f"127.0.0.1:{free_port()}"
    registry = f"etcd://{nowhere}"
    with Cluster(2, etcd_members=0, secure=False, start=False) as cluster:
        for node in cluster.nodes.values():
            node.options["registry"] = registry
        cluster.nodes["n2"].data.mkdir()
        cluster.start()
        for node in cluster.nodes.values():
            eventually("the admin port", partial(fetch, node.admin_url("/healthz")))
        new, used = (node.options["admin_listen"] for node in cluster.nodes.values())
        for other in (used, nowhere):
            # The verdict of an earlier start must not count.
            (tmp_path / "etcd.yaml").write_text("initial-cluster-state: new\n")
            with prepare(tmp_path, registry, [new, other]) as member:
                eventually("it waits", lambda: f"{other} {WAITS}" in member.errors)  # noqa: B023
                assert not (tmp_path / "etcd.yaml").exists()
        with prepare(tmp_path, registry, [new]) as member:
            assert member.finish(120) == 0
        assert "initial-cluster-state: new\n" in (tmp_path / "etcd.yaml").read_text()


def test_a_member_without_data_joins_through_a_quorum(tmp_path: Path) -> None:
    with Etcd(folder=tmp_path) as etcd:

        def members() -> dict[str | None, dict[str, str]]:
            listed = json.loads(fetch(f"http://{etcd.addresses['e2']}/v3/cluster/member/list", b"{}"))["members"]
            return {member.get("name"): member for member in listed}

        eventually("all members have started", lambda: all("clientURLs" in m for m in members().values()))
        before = members()["e1"]
        etcd.kill("e1", "e3")
        shutil.rmtree(tmp_path / "etcd-e1")
        with prepare(tmp_path, etcd.url, [f"127.0.0.1:{free_port()}"], before["peerURLs"][0]) as member:
            eventually("it waits", lambda: WAITS in member.errors)
            etcd.start("e3")
            assert member.finish(300) == 0
        assert "initial-cluster-state: existing\n" in (tmp_path / "etcd.yaml").read_text()
        etcd.options["e1"]["initial_cluster_state"] = "existing"
        eventually("the member is listed", lambda: None in members())
        etcd.start("e1")
        assert eventually("it has joined", lambda: members().get("e1"))["ID"] != before["ID"]
