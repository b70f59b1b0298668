"""Each host has a tokens file of its own. The commands and `status` say where those differ."""

from __future__ import annotations

import json
import shutil
import subprocess
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
from direct import three_ports
from harness import Cluster, HarnessError, Process, call, eventually, fetch, server_program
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


def listed(cluster: Cluster, name: str, file: Path | None = None) -> list[dict[str, Any]]:
    command = cluster.launch("token", "list", "--file", file or operators_file(cluster), "--json")
    command.finish()
    return [row for row in json.loads(command.output)["tokens"] if row["name"] == name]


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


def test_a_revocation_that_misses_a_host_holds_there_and_is_reported(cluster: Cluster) -> None:
    cluster.kill("n3")
    output = cluster.run("token", "revoke", "leaked", "--file", operators_file(cluster))
    assert f"n1 ({cluster.nodes['n1'].address}) still has other tokens" in output
    assert f"n3 ({cluster.nodes['n3'].address}) may lack these tokens" in output
    install(cluster, "n1", "n2")
    eventually("n1 has the file", lambda: not accepts(cluster, "n1", "leaked"))
    cluster.start("n3")
    cluster.wait_ready()
    eventually("status names n3", lambda: [found["nodes"] for found in cluster.problems("tokens_differ")] == [["n3"]])
    assert [accepts(cluster, node, "leaked") for node in cluster.nodes] == [False, False, False]
    assert states(cluster) == ["current", "current", "differs"] and not cluster.status()["ready"]
    eventually("a metric has it", lambda: b'kind="tokens_differ"' in fetch(cluster.nodes["n1"].admin_url("/metrics")))
    assert "revoked a token of leaked (read,write,administer)" in cluster.nodes["n1"].process.errors
    assert listed(cluster, "leaked", cluster.nodes["n3"].folder / "tokens")[0]["revoked"]
    agree(cluster)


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


def test_a_line_that_is_merely_missing_revokes_nothing_for_good(cluster: Cluster) -> None:
    assert cluster.credentials
    cluster.credentials.add_token("paused", "read")
    agree(cluster)
    complete = operators_file(cluster).read_text()
    cluster.credentials.revoke("paused")
    agree(cluster)
    assert not accepts(cluster, "n1", "paused")
    operators_file(cluster).write_text(complete)
    agree(cluster)
    assert all(accepts(cluster, node, "paused") for node in cluster.nodes)


def test_a_rotation_shows_the_older_token_in_use_and_asks(cluster: Cluster) -> None:
    assert cluster.credentials
    file, tokens = operators_file(cluster), cluster.credentials.tokens
    tokens["older"] = cluster.credentials.add_token("shop", "read,write")
    for name in ("shop", "idle", "idle"):
        cluster.credentials.add_token(name, "read,write")
    agree(cluster)
    cluster.run("token", "revoke", "idle", "--older", "--file", file)
    agree(cluster)
    before = file.read_text()
    with RedisCaller(cluster, "n2", "older"):
        older, newer = listed(cluster, "shop")
        assert older["connections"] == 1 and older["last_use_age_ms"] > 0
        assert newer["connections"] == 0 and "last_use_age_ms" not in newer
        with pytest.raises(HarnessError, match=r"older token of shop, which is in use \(.*1 connection\); add --yes"):
            cluster.run("token", "revoke", "shop", "--older", "--file", file)
        assert file.read_text() == before
        cluster.run("token", "revoke", "shop", "--older", "--yes", "--file", file)
    agree(cluster)
    assert not accepts(cluster, "n1", "older")
    with RedisCaller(cluster, "n2", "shop"):
        cluster.run("token", "revoke", "shop", "--file", file)
    agree(cluster)
    eventually("no node counts the closed connections", lambda: listed(cluster, "idle")[0]["connections"] == 0)


def test_a_rotation_asks_unless_every_node_reports_on_the_older_token(cluster: Cluster) -> None:
    assert cluster.credentials
    file = operators_file(cluster)
    for name in ("quiet", "quiet", "reader"):
        cluster.credentials.add_token(name, "read")
    agree(cluster)
    before = file.read_text()

    def last_uses(variables: dict[str, str]) -> list[str]:
        """Also expects that the revocation asks."""
        environment = cluster.environment | {"SHARDKV_URL": cluster.url} | variables
        with pytest.raises(HarnessError, match=r"older token of quiet, whose use is unknown .*add --yes"):
            call(cluster.program, "token", "revoke", "quiet", "--older", "--file", file, environment=environment)
        assert file.read_text() == before
        with Process(cluster.program, "token", "list", "--file", file, environment=environment) as command:
            command.finish()
            return [line.split()[-1] for line in command.output.splitlines() if line.startswith("quiet ")]

    assert last_uses({"SHARDKV_TOKEN": cluster.credentials.tokens["reader"]}) == ["unknown"] * 2
    assert last_uses({"SHARDKV_URL": "shardkv://127.0.0.1:1"}) == ["unknown"] * 2
    cluster.kill("n3")
    assert last_uses({}) == ["unknown"] * 2
    cluster.start("n3")
    cluster.wait_ready()
    cluster.run("token", "revoke", "quiet", "--older", "--file", file)
    agree(cluster)


def test_a_refused_file_still_revokes(cluster: Cluster) -> None:
    assert cluster.credentials
    cluster.credentials.add_token("stolen", "read")
    agree(cluster)
    cluster.run("token", "revoke", "stolen", "--file", operators_file(cluster))
    (cluster.nodes["n1"].folder / "tokens").write_text("invalid line\n" + operators_file(cluster).read_text())
    eventually("the file is refused", lambda: cluster.problems("file_refused"))
    eventually("no node accepts it", lambda: not any(accepts(cluster, node, "stolen") for node in cluster.nodes))
    assert accepts(cluster, "n1", "operator")
    assert "revoked a token of stolen" in cluster.nodes["n1"].process.errors
    agree(cluster)


def test_a_revocation_that_no_node_has_is_not_in_effect(cluster: Cluster) -> None:
    with operators_file(cluster).open("a") as file:
        file.write(f"# revoked {64 * 'e'}\n")
    assert states(cluster) == ["differs"] * 3
    agree(cluster)


@pytest.mark.parametrize("options", [["--allow", "read,write"], ["--all-keys"], ["--prefix", "ap"]])
def test_a_new_token_asks_before_it_widens_other_credentials(tmp_path: Path, options: list[str]) -> None:
    file, before = tmp_path / "tokens", f"app read {64 * 'a'} prefix=app:\napp read certificate prefix=app:\n"
    file.write_text(before)
    command = [str(server_program()), "token", "app", *options, "--file", str(file)]
    with pytest.raises(HarnessError, match=r"widen the token aaaaaaaa of app .*the certificate of app .*add --yes"):
        call(*command)
    assert file.read_text() == before
    errors = subprocess.run([*command, "--yes"], capture_output=True, text=True, check=True).stderr
    assert "changed the token aaaaaaaa of app from read (prefix app:) to " in errors
    assert "changed the certificate of app from read (prefix app:) to " in errors
    file.write_text(before)
    call(server_program(), "token", "app", "--prefix", "app:orders:", "--file", file)


def test_a_name_has_one_set_of_rights(tmp_path: Path) -> None:
    file = tmp_path / "tokens"
    file.write_text(f"app read,write {64 * 'a'} # since May\napp read,write certificate\n")
    call(server_program(), "token", "app", "--allow", "read", "--prefix", "app:", "--file", file)
    older, certificate, newer = file.read_text().splitlines()
    assert older == f"app read {64 * 'a'} prefix=app: # since May"
    assert certificate == "app read certificate prefix=app:"
    assert newer.startswith("app read ") and newer.endswith(" prefix=app:")


def test_only_its_owner_can_read_a_redirected_token(tmp_path: Path) -> None:
    with (tmp_path / "app.token").open("w") as output:
        (tmp_path / "app.token").chmod(0o664)
        words = [str(server_program()), "token", "app", "--allow", "read", "--file", str(tmp_path / "tokens")]
        subprocess.run(words, stdout=output, check=True)
    assert (tmp_path / "app.token").stat().st_mode & 0o777 == 0o600


def test_the_last_administrator_stays(cluster: Cluster, tmp_path: Path) -> None:
    file = tmp_path / "tokens"
    kept = f"ops administer {64 * 'a'}\nops read {64 * 'b'}\n"
    file.write_text(f"{kept}web read {64 * 'c'}\nweb write {64 * 'd'}\n")
    for words in (["revoke", "ops"], ["revoke", "ops", "--older"], ["ops"], ["ops", "--allow", "read"]):
        with pytest.raises(HarnessError, match="ops is the last administrator"):
            call(cluster.program, "token", *words, "--file", file)
    with pytest.raises(HarnessError, match="does not list wbe"):
        call(cluster.program, "token", "revoke", "wbe", "--file", file)
    cluster.run("token", "revoke", "web", "--older", "--yes", "--file", file)
    assert file.read_text() == f"{kept}web write {64 * 'd'}\n# revoked {64 * 'c'}\n"


def test_a_token_under_two_names_counts_once(cluster: Cluster, tmp_path: Path) -> None:
    file, first = tmp_path / "tokens", f"ops administer {64 * 'a'}\n"
    file.write_text(f"{first}old administer {64 * 'b'}\nrenamed read {64 * 'b'}\n")
    with pytest.raises(HarnessError, match="ops is the last administrator"):
        call(cluster.program, "token", "revoke", "ops", "--file", file)
    cluster.run("token", "revoke", "renamed", "--file", file)
    assert file.read_text() == f"{first}# revoked {64 * 'b'}\n"
