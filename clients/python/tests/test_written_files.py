"""A file or an option that a person writes is read as its clean form, or refused with the cause."""

from __future__ import annotations

import subprocess
import sys
from pathlib import Path

import pytest
from harness import call, require_tool

from shardkv import Client, Options, ShardKVError, ShardMapError
from shardkv.credentials import Credentials
from shardkv.shard_map_reader import parse_shard_map

TOKEN = "shardkv_" + "7" * 64
MAP = '{"numShards": 1,\n"nodes": {"Port": {"address": "127.0.0.1", "port": 1}}, "shards": {}}\n'
VARIABLES = ["SHARDKV_TOKEN_FILE", "SHARDKV_SHARDMAP", "SHARDKV_TLS_CA", "SHARDKV_TLS_CERTIFICATE"]


def certificate_and_key(*options: str) -> str:
    request = "req -x509 -newkey ed25519 -subj /CN=test -keyout -".split()
    return call(require_tool("openssl"), *request, *options)


def clean_text(variable: str) -> str:
    return {"SHARDKV_TOKEN_FILE": TOKEN + "\n", "SHARDKV_SHARDMAP": MAP}.get(variable) or certificate_and_key("-nodes")


@pytest.mark.parametrize("variable", VARIABLES)
def test_files_are_utf8(variable: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    file, text = tmp_path / "file", clean_text(variable).replace("\n", "\r\n")
    monkeypatch.setenv(variable, str(file))
    file.write_bytes(text.encode("utf-8-sig"))
    Client().close()
    assert Credentials(Options()).token == (TOKEN if variable == "SHARDKV_TOKEN_FILE" else "")
    for content in (text.encode("utf-16"), text.encode("utf-16-le"), text.encode() + b"\xe4"):
        file.write_bytes(content)
        with pytest.raises(ShardKVError, match=f"{file}: not UTF-8 text: save it as UTF-8"):
            Client()


@pytest.mark.parametrize("variable", VARIABLES)
def test_an_endless_file_is_refused(variable: str, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv(variable, "/dev/zero")
    with pytest.raises(ShardKVError, match=r"/dev/zero: (larger than|not a regular file)"):
        Client()


def test_unusable_credentials_are_explained(tmp_path: Path) -> None:
    encrypted, tokens = tmp_path / "encrypted.pem", tmp_path / "tokens"
    encrypted.write_text(certificate_and_key("-passout", "pass:secret"))
    tokens.write_text(f"{TOKEN}\n{TOKEN}\n")
    for options, cause in (
        (Options(tls_certificate=encrypted), "the key is encrypted"),
        (Options(tls_key=encrypted), "needs a certificate"),
        (Options(tls=tokens), "expected PEM certificates, with LF or CRLF"),
        (Options(token_file=tokens), "64 hexadecimal digits"),
        (Options(token=TOKEN.replace("7", "x")), "64 hexadecimal digits"),
    ):
        with pytest.raises(ShardKVError, match=cause):
            Client(options=options)


@pytest.mark.parametrize(
    "before, name, meant",
    [
        ("numShards", "hashtags", "hashTags"),
        ("numShards", "hash_tags", "hashTags"),
        ("numShards", "Min-Members ", "minMembers"),
        ("numShards", "NumShards", "numShards"),
        ("address", "Port", "port"),
        ("address", "ZONE", "zone"),
    ],
)
def test_a_misspelled_field_is_refused(before: str, name: str, meant: str) -> None:
    with pytest.raises(ShardMapError, match=f'"{name}": the field must be spelled "{meant}"'):
        parse_shard_map(MAP.replace(f'"{before}"', f'"{name}": 1, "{before}"').encode())


def test_other_fields_are_ignored() -> None:
    with_others = MAP.replace('"numShards"', '"Zone": {"Epoch": 1}, "numShards"')
    assert parse_shard_map(with_others.encode()) == parse_shard_map(MAP.encode())


def test_a_map_beside_a_url_is_refused_with_its_fault(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("SHARDKV_URL", "shardkv://127.0.0.1:2")
    monkeypatch.setenv("SHARDKV_SHARDMAP", str(file := tmp_path / "map.json"))
    for text, cause in ((MAP, "no node is at 127.0.0.1:2"), (MAP.replace("shards", "Shards"), "must be spelled")):
        file.write_text(text)
        with pytest.raises(ShardKVError, match=cause):
            Client()


@pytest.mark.parametrize(
    "words, cause",
    [(["--url=shardkv://127.0.0.1:1", "--shardmap=a"], "not allowed with"), (["--url=a:1"], "expected shardkv://")],
)
def test_the_shell_takes_one_cluster(words: list[str], cause: str) -> None:
    command = [sys.executable, "-m", "shardkv", "shell", *words]
    assert cause in subprocess.run(command, input="", capture_output=True, text=True).stderr
