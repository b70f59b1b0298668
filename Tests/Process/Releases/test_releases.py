"""The present program reads what each release has written. release.py describes those files."""

from __future__ import annotations

import json
import shutil
from pathlib import Path
from typing import Any

import pytest
from google.protobuf.json_format import MessageToDict
from harness import call, server_program
from release import (
    FORMAT_5,
    NUMBERS,
    REGISTRIES,
    SHARDED,
    contents,
    exchange,
    format_on_disk,
    native_client,
    new_cluster,
    releases,
    revive,
)

from shardkv import kv_pb2 as kv
from shardkv.frames import Frame, FrameParser, Method

RESPONSES = {Method.GET: kv.GetResponse, Method.SET: kv.SetResponse, Method.DELETE: kv.DeleteResponse}
VARYING = {"version", "view", "ticket", "ttlMsRemaining", "message", "serverTimeMs"}
"""The fields of responses that differ from one run to the next, or that no program reads."""
WITH_PROTOCOL = pytest.mark.parametrize(
    "release", [each for each in releases() if (each / "frames.json").exists()], ids=lambda folder: folder.name
)


@pytest.fixture(scope="module", params=releases(), ids=lambda folder: folder.name)
def release(request: pytest.FixtureRequest) -> Path:
    return Path(request.param)


@pytest.fixture(scope="module")
def files(release: Path, tmp_path_factory: pytest.TempPathFactory) -> Path:
    folder = tmp_path_factory.mktemp("files")
    shutil.unpack_archive(release / "files.tar.xz", folder)
    return folder


def read(file: Path) -> Any:
    return json.loads(file.read_text())


def is_kept(old: Any, new: Any) -> bool:
    """Whether a JSON value has only gained fields."""
    if isinstance(old, dict) and isinstance(new, dict):
        return all(name in VARYING or is_kept(value, new.get(name)) for name, value in old.items())
    if isinstance(old, list) and isinstance(new, list):
        return len(old) == len(new) and all(map(is_kept, old, new))
    return bool(old == new)


def parse(text: str) -> Frame:
    (frame,) = FrameParser(1 << 26).feed(bytes.fromhex(text))
    return Frame._make(frame)


def describe(response: Frame, method: int) -> dict[str, Any]:
    message = kv.Error if response.code else RESPONSES.get(Method(method), kv.WriteResponse)
    fields = MessageToDict(message.FromString(response.payload))
    return {"code": response.code, "request": response.request_id, "fields": fields}


def test_the_present_version_is_recorded() -> None:
    version = call(server_program(), "--version").split()[1].partition("+")[0]
    assert version in [folder.name for folder in releases()], "run scripts/test.sh releases --record"


@pytest.mark.parametrize("registry", REGISTRIES)
def test_a_cluster_at_format_5_is_refused_before_anything_is_written(registry: str, tmp_path: Path) -> None:
    shutil.unpack_archive(FORMAT_5 / "files.tar.xz", tmp_path)
    with revive(registry, tmp_path) as cluster:
        node = cluster.nodes["n1"]

        def state() -> object:
            files = [*node.data.iterdir(), *cluster.folder.glob("registry/writes/*")]
            return {file: file.stat().st_mtime_ns for file in files}, cluster.etcd and cluster.etcd.revision()

        before = state()
        cluster.start("n1")
        cluster.wait_for_exit("n1", codes=(2,))
        assert (
            "run release 0.3.0 on all nodes, and then run that release's shardkv settings --upgrade-format"
            in node.process.errors
        )
        assert state() == before


def test_a_cluster_starts_whose_format_was_raised_while_a_node_was_down(tmp_path: Path) -> None:
    shutil.unpack_archive(FORMAT_5 / "upgraded.tar.xz", tmp_path)
    with revive("etcd", tmp_path) as cluster:
        assert [format_on_disk(cluster, name) for name in cluster.nodes] == [6, 6, 5]
        cluster.start()
        cluster.wait_ready(90)
        assert contents(cluster) == read(FORMAT_5 / "contents.json")["etcd"]
        assert cluster.run("get", "upgraded", "--node", "n3") == "yes"
        assert cluster.problems("records_lost") == cluster.problems("replicas_differ") == []
        assert format_on_disk(cluster, "n3") == 6


@pytest.mark.parametrize(
    "release", [each for each in releases() if each != FORMAT_5], indirect=True, ids=lambda folder: folder.name
)
@pytest.mark.parametrize("registry", REGISTRIES)
def test_a_cluster_starts_from_its_disks_and_its_registry(release: Path, files: Path, registry: str) -> None:
    expected = read(release / "contents.json")[registry]
    with revive(registry, files) as cluster:
        cluster.start()
        cluster.wait_ready(90)
        assert contents(cluster) == expected
        assert cluster.problems("records_lost") == cluster.problems("registry_fails") == []
        assert "1MiB" in cluster.run("settings").replace(" ", "")
        with native_client(cluster) as client:
            assert client.increment("log:counter") == 42


@pytest.mark.parametrize("source", ["backup", "etcd/n1"])
def test_a_backup_or_a_disk_is_restored(release: Path, files: Path, source: str) -> None:
    expected = read(release / "contents.json")["etcd"]
    call(server_program(), "log", "check", files / source)
    with new_cluster("directory") as cluster:
        cluster.run("redis", "shard", SHARDED)
        cluster.run("restore", files / source, "--yes")
        found = contents(cluster)
    assert found.keys() == expected.keys()
    for key, old in expected.items():
        assert found[key].pop("version", 1) > old.pop("version", 0), key
        assert found[key] == old, key


@WITH_PROTOCOL
def test_a_clients_frames_get_the_same_answers(release: Path) -> None:
    recorded = read(release / "frames.json")
    with new_cluster("directory") as cluster:
        responses = list(exchange(cluster, [bytes.fromhex(pair["request"]) for pair in recorded]))
    for pair, response in zip(recorded, responses, strict=True):
        method = parse(pair["request"]).code
        old, new = describe(parse(pair["response"]), method), describe(response, method)
        assert is_kept(old, new), f"{Method(method).name}: {old} is now {new}"


@WITH_PROTOCOL
def test_the_protocol_keeps_its_numbers(release: Path) -> None:
    old, new = read(release / "numbers.json"), read(NUMBERS)
    del old["default_limits"]
    assert [name for name in old if not is_kept(old[name], new.get(name))] == []
