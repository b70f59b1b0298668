"""The present program reads what each release has written. release.py describes those files."""

from __future__ import annotations

import json
import shutil
from pathlib import Path
from typing import Any

import pytest
from google.protobuf.json_format import MessageToDict
from harness import call, server_program
from release import NUMBERS, REGISTRIES, SHARDED, contents, exchange, native_client, new_cluster, releases, revive

from shardkv import kv_pb2 as kv
from shardkv.frames import Frame, FrameParser, Method

RESPONSES = {Method.GET: kv.GetResponse, Method.SET: kv.SetResponse, Method.DELETE: kv.DeleteResponse}
VARYING = {"version", "view", "ticket", "ttlMsRemaining", "message", "serverTimeMs"}
"""The fields of responses that differ from one run to the next, or that no program reads."""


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


def test_a_backup_is_restored(release: Path, files: Path) -> None:
    expected = read(release / "contents.json")["etcd"]
    call(server_program(), "log", "check", files / "backup")
    with new_cluster("directory") as cluster:
        cluster.run("redis", "shard", SHARDED)
        cluster.run("restore", files / "backup", "--yes")
        found = contents(cluster)
    assert found.keys() == expected.keys()
    for key, old in expected.items():
        assert found[key].pop("version", 1) > old.pop("version", 0), key
        assert found[key] == old, key


def test_a_clients_frames_get_the_same_answers(release: Path) -> None:
    recorded = read(release / "frames.json")
    with new_cluster("directory") as cluster:
        responses = list(exchange(cluster, [bytes.fromhex(pair["request"]) for pair in recorded]))
    for pair, response in zip(recorded, responses, strict=True):
        method = parse(pair["request"]).code
        old, new = describe(parse(pair["response"]), method), describe(response, method)
        assert is_kept(old, new), f"{Method(method).name}: {old} is now {new}"


def test_the_protocol_keeps_its_numbers(release: Path) -> None:
    old, new = read(release / "numbers.json"), read(NUMBERS)
    del old["default_limits"]
    assert [name for name in old if not is_kept(old[name], new.get(name))] == []
