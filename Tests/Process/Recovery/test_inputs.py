"""What people type and save gives the result of its clean form, or a message with the cause. Each input has a limit."""

from __future__ import annotations

import json
import os
import shlex
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest
from harness import Cluster, Process, eventually, free_port, server_program

MARK = b"\xef\xbb\xbf"


def run(script: str, folder: Path, **variables: str) -> subprocess.CompletedProcess[str]:
    """Runs a shell script in which `shardkv` is the program under test."""
    script = f'shardkv() {{ {shlex.quote(str(server_program()))} "$@"; }}; {script}'
    environment = os.environ | {"XDG_STATE_HOME": str(folder / ".state")} | variables
    return subprocess.run(
        ["sh", "-c", script], cwd=folder, env=environment, capture_output=True, text=True, check=False
    )


@pytest.fixture
def cluster() -> Iterator[Cluster]:
    with Cluster(1, policy={"shards": 2}, etcd_members=0, secure=False) as running:
        yield running


@pytest.mark.parametrize(
    ("words", "cause"),
    [
        ("init --nodes 3 --registry http://127.0.0.1:1", "etcd://HOST:PORT"),
        ("init --nodes 3 --registry 127.0.0.1:1", "etcd://HOST:PORT"),
        ("init --nodes 3 --registry=~/registry", "no shell has interpreted the ~"),
        ("init --nodes 3 --registry 127.0.0.1", "etcd://HOST:PORT"),
        ("setup certificates s3://bucket/kv n1", "another machine"),
        ("server --max-memory 8", "add a unit"),
        ("recover --without n1 --without n2 --url shardkv://127.0.0.1:1", "takes one node"),
        ("backup '~/kv' --url shardkv://127.0.0.1:1", "no shell has interpreted the ~"),
        ("setup create '$HOME/kv' 127.0.0.1 127.0.0.2 127.0.0.3", "no shell has interpreted the $"),
        ("setup create kv 127.0.0.1 127.0.0.2 127.0.0.3 --shards 4097", "1…4096"),
        ("server --data-dir '\"data\"'", "must be a local directory"),
        ("server --max-memory 8,5GiB", "KiB, MiB, GiB or TiB"),
        ("server --redis-listen 6379", "HOST:PORT"),
        ("server --drain-timeout 10", "ms, s, m, h or d"),
        ("server --drain-timeout 999999d", "292 years"),
        ("restore backups --at '2027-01-05 10:00'", "has no time zone"),
        ("restore backups --at 2027-02-30T10:00Z", "not a valid date"),
        ("token create web --allow rw --file tokens", "read, write, administer or backup"),
        ("token create \"$(printf 'a\\033[2J')\" --allow read --file tokens", "control characters"),
    ],
)
def test_a_wrong_argument_gets_its_cause_and_creates_nothing(words: str, cause: str, tmp_path: Path) -> None:
    result = run(f"shardkv {words}", tmp_path)
    assert result.returncode == 64
    assert cause in result.stderr
    assert list(tmp_path.iterdir()) == []


def test_a_misspelled_variable_is_named(tmp_path: Path) -> None:
    errors = run("shardkv server --threads 0", tmp_path, SHARDKV_MAX_MEMORY="1GiB", SHARDKV_URI="x").stderr
    assert "SHARDKV_MAX_MEMORY is ignored; did you mean SHARDKV_SERVER_MAX_MEMORY?" in errors
    assert "SHARDKV_URI is ignored; did you mean SHARDKV_URL?" in errors
    assert run("shardkv --version", tmp_path, SHARDKV_PORT="tcp://127.0.0.1:9000").stderr == ""


def test_a_server_refuses_a_variable_with_a_carriage_return(tmp_path: Path) -> None:
    result = run("shardkv server --threads 0", tmp_path, SHARDKV_SERVER_DATA_DIR="data\r")
    assert "SHARDKV_SERVER_DATA_DIR begins or ends with a space or a carriage return" in result.stderr


def test_an_edited_inventory_is_refused_with_its_mistake(tmp_path: Path) -> None:
    run("shardkv setup create kv 127.0.0.1 127.0.0.2 127.0.0.3", tmp_path)
    file = tmp_path / "kv/operator/inventory.json"
    clean = file.read_text()
    for old, new, cause in [
        ('"member" : 3', '"Member" : 3', '"Member" must be spelled "member"'),
        ("256", '"256"', "shards is missing or not valid"),
        ("{\n", "{\n// a comment\n", "line 2, column 1"),
    ]:
        file.write_text(clean.replace(old, new, 1))
        assert cause in run("shardkv setup renew kv", tmp_path).stderr


def test_json_has_no_raw_control_character(cluster: Cluster) -> None:
    cluster.run("set", "a\x9b\x7f", "b")
    line = cluster.run("keys", "--json")
    assert line.isascii()
    assert json.loads(line)["key"] == "a\x9b\x7f"


def test_a_tokens_file_may_come_from_any_editor(tmp_path: Path) -> None:
    file = tmp_path / "tokens"
    lines = f"web read {'a' * 64}\r\n\r\nadmin administer {'b' * 64}\r\n"
    file.write_bytes(MARK + lines.encode())
    assert run("shardkv token revoke web --file tokens", tmp_path).returncode == 0
    assert file.read_text() == f"\nadmin administer {'b' * 64}\n# revoked {'a' * 64}\n"
    for content, cause in [
        (lines.encode("utf-16"), "line 1: the file is UTF-16"),
        (lines.encode() + b"# caf\xe9\n", "line 4: the text is not UTF-8"),
        (f"admin administer {'b' * 64}\n\n\ufeffweb read {'a' * 64}\n".encode(), "line 3: the name has"),
    ]:
        file.write_bytes(content)
        assert cause in run("shardkv token revoke web --file tokens", tmp_path).stderr
        assert file.read_bytes() == content


def test_a_server_reads_marked_files_and_keeps_the_revocations_of_a_bad_one() -> None:
    with Cluster(1, policy={"shards": 2}, etcd_members=0, start=False) as cluster:
        file = Path(str(cluster.nodes["n1"].options["tokens"]))
        created = run(f"shardkv token create web --allow write --file {file}", cluster.folder).stdout
        (cluster.folder / "web").write_bytes(MARK + created.encode().replace(b"\n", b"\r\n"))
        *others, own = file.read_bytes().splitlines(keepends=True)
        file.write_bytes(MARK + b"".join([own, *others]))
        cluster.start()
        cluster.wait_ready()

        def may_write() -> bool:
            script = f"shardkv set a b --url {cluster.url} --token-file web"
            return run(script, cluster.folder, **cluster.environment).returncode == 0

        assert may_write()
        file.write_bytes(MARK + b"# revoked " + own.split()[2] + b"\n# caf\xe9\n" + b"".join(others))
        eventually("the token is refused", lambda: not may_write())


def test_a_comment_is_not_taken_for_a_secret(tmp_path: Path) -> None:
    (tmp_path / "secret").write_text(f"# This is the secret of the production cluster\n{'a' * 64}\n")
    result = run(f"shardkv server --listen 127.0.0.1:{free_port()} --cluster-secret-file secret", tmp_path)
    assert "secret: line 1 is a comment" in result.stderr


def test_the_shell_reads_a_saved_file_as_redis_cli_does(cluster: Cluster) -> None:
    lines = ["set session:1 active", "delete 'session:1'", "get session:1", "", "set cart '{\"items\":2}'", "get it's"]
    (cluster.folder / "script").write_bytes(MARK + "\r\n".join(lines).encode())
    result = run("shardkv shell <script; shardkv get cart", cluster.folder, SHARDKV_URL=f"{cluster.url}\r")
    replies = result.stdout.splitlines()
    assert replies[:4] == ["OK", "OK", "(nil)", "OK"]
    assert replies[4].startswith("ERROR INVALID_ARGUMENT a quote is not closed")
    assert replies[5:] == ['{"items":2}']
    assert "the first in line 6" in result.stderr


def test_endless_and_huge_inputs_are_refused(cluster: Cluster) -> None:
    cluster.run("backup", cluster.folder / "backup")
    for name in ("huge", "backup/manifest", "backup/manifest.copy"):
        with (cluster.folder / name).open("ab") as file:
            file.truncate(3 << 30)
    for words, cause in [
        ("shell </dev/zero", "line 1 is longer than 100MiB"),
        ("set key - </dev/zero", "larger than 128 MiB"),
        ("shardmap check huge", "larger than 128 MiB"),
        ("get key --token-file huge", "larger than 4 KiB"),
        ("get key --tls-ca huge", "larger than 1 MiB"),
        ("get key --tls-ca /dev/zero", "not a regular file"),
        ("get key --tls-key /dev/null/key", "needs its certificate"),
        ("log check backup", "manifest"),
    ]:
        result = run(f"shardkv {words}", cluster.folder, SHARDKV_URL=cluster.url)
        assert (result.returncode, cause in result.stderr) == (2, True), (words, result.stderr)


def test_a_new_cluster_cannot_have_too_many_shards(tmp_path: Path) -> None:
    assert "1…4096" in run("shardkv init --registry registry --nodes 1 --shards 4097", tmp_path).stderr
    nodes = {"n1": {"address": "127.0.0.1", "port": free_port()}}
    (tmp_path / "map.json").write_text(json.dumps({"numShards": 16_385, "nodes": nodes, "shards": {}}))
    assert "at most 16384" in run("shardkv server --shardmap map.json --node n1", tmp_path).stderr


def test_a_server_names_the_fields_of_its_map_that_it_ignores(tmp_path: Path) -> None:
    nodes = {"n1": {"address": "127.0.0.1", "port": free_port(), "rack": "a"}}
    (tmp_path / "map.json").write_text(json.dumps({"numShards": 1, "nodes": nodes, "shards": {"1": ["n1"]}}))
    words = ["--shardmap", tmp_path / "map.json", "--node", "n1", "--registry", tmp_path / "registry"]
    with Process(server_program(), "server", *words) as server:
        eventually("it warns", lambda: '"rack": unknown field' in server.errors)


def test_advice_quotes_its_arguments_and_controls_no_terminal(tmp_path: Path) -> None:
    advice = run('shardkv setup create "it\'s \\$(here)" 127.0.0.1 127.0.0.2 127.0.0.3', tmp_path).stdout
    assert shlex.split(advice.splitlines()[-1]) == ["next:", "shardkv", "setup", "install", "it's $(here)"]
    errors = run("shardkv shardmap check \"$(printf 'a\\033[2J')\"", tmp_path).stderr
    assert errors.startswith("a\\u001b[2J: cannot be read")
