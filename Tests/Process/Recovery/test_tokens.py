"""Each host has a tokens file of its own. The commands and `status` say where those differ."""

from __future__ import annotations

import json
import shutil
from collections.abc import Iterator
from pathlib import Path

import pytest
from direct import three_ports
from harness import Cluster, HarnessError, call, eventually, fetch
from harness.callers import RedisCaller

pytestmark = pytest.mark.xdist_group("tokens")


def operators_file(cluster: Cluster) -> Path:
    assert cluster.credentials
    return cluster.credentials.folder / "tokens"


def install(cluster: Cluster, *names: str) -> None:
    for name in names or cluster.nodes:
        folder = cluster.nodes[name].folder
        shutil.copy(operators_file(cluster), folder / "tokens.new")
        cluster.nodes[name].options["tokens"] = (folder / "tokens.new").replace(folder / "tokens")


def accepts(cluster: Cluster, node: str, token: str) -> bool:
    try:
        with RedisCaller(cluster, node, token):
            return True
    except HarnessError:
        return False


def states(cluster: Cluster) -> list[str]:
    command = cluster.launch("token", "list", "--file", operators_file(cluster), "--json")
    code = command.finish()
    found = [node["state"] for node in json.loads(command.output)["rollout"]["nodes"]]
    assert code == (0 if set(found) == {"current"} else 1)
    return found


def agree(cluster: Cluster) -> None:
    install(cluster)
    eventually("all nodes have the file", lambda: states(cluster) == ["current"] * 3)
    assert not cluster.problems("tokens_differ")


@pytest.fixture(scope="module")
def cluster() -> Iterator[Cluster]:
    with three_ports(start=False) as shared:
        assert shared.credentials
        shared.credentials.add_token("leaked", "read,write,administer")
        install(shared)
        shared.start()
        shared.wait_ready()
        yield shared


def test_a_revocation_that_misses_a_host_is_reported(cluster: Cluster) -> None:
    cluster.kill("n3")
    output = cluster.run("token", "revoke", "leaked", "--file", operators_file(cluster))
    assert f"n1 ({cluster.nodes['n1'].address}) still has other tokens" in output
    assert f"n3 ({cluster.nodes['n3'].address}) may lack these tokens" in output
    install(cluster, "n1", "n2")
    cluster.start("n3")
    cluster.wait_ready()
    eventually("status names n3", lambda: [found["nodes"] for found in cluster.problems("tokens_differ")] == [["n3"]])
    assert [accepts(cluster, node, "leaked") for node in cluster.nodes] == [False, False, True]
    assert states(cluster) == ["current", "current", "differs"] and not cluster.status()["ready"]
    eventually("a metric has it", lambda: b'kind="tokens_differ"' in fetch(cluster.nodes["n1"].admin_url("/metrics")))
    assert "revoked a token of leaked (read,write,administer)" in cluster.nodes["n1"].process.errors
    agree(cluster)
    assert not accepts(cluster, "n3", "leaked")


def test_a_new_token_that_misses_a_host_is_reported(cluster: Cluster) -> None:
    assert cluster.credentials
    cluster.credentials.add_token("web", "read")
    install(cluster, "n2", "n3")
    eventually("status names n1", lambda: [found["nodes"] for found in cluster.problems("tokens_differ")] == [["n1"]])
    assert "added a token of web (read)" in cluster.nodes["n2"].process.errors
    agree(cluster)


def test_a_running_node_refuses_an_empty_list(cluster: Cluster) -> None:
    (cluster.nodes["n2"].folder / "tokens").write_text("# nobody\n")
    (problem,) = eventually("the file is refused", lambda: cluster.problems("file_refused"))
    assert problem["nodes"] == ["n2"] and "the old tokens still work" in problem["summary"]
    assert accepts(cluster, "n2", "operator")
    install(cluster)
    eventually("the problem has ended", lambda: not cluster.problems("file_refused"))


def test_the_last_administrator_stays(cluster: Cluster, tmp_path: Path) -> None:
    file = tmp_path / "tokens"
    for name, allow in (("ops", "administer"), ("ops", "read"), ("web", "read"), ("web", "write")):
        call(cluster.program, "token", name, "--allow", allow, "--file", file)
    before = file.read_text().splitlines()
    for words in (["revoke", "ops"], ["revoke", "ops", "--older"], ["ops"]):
        with pytest.raises(HarnessError, match="ops is the last administrator"):
            call(cluster.program, "token", *words, "--file", file)
    with pytest.raises(HarnessError, match="does not list wbe"):
        call(cluster.program, "token", "revoke", "wbe", "--file", file)
    cluster.run("token", "revoke", "web", "--older", "--file", file)
    assert file.read_text().splitlines() == before[:2] + before[3:]
