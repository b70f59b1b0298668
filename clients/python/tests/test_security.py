"""Servers that speak TLS and want tokens."""

from __future__ import annotations

import asyncio
import contextlib
import ssl
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest
from fakes import eventually, hello, patient
from harness import Cluster, Credentials, make_certificates
from servers import BINARY, shell, small_cluster

from shardkv import AsyncClient, Client, Options, ShardKVError
from shardkv.frames import PREFACE, Frame, FrameType
from shardkv.status import StatusCode


@pytest.fixture
def secure(tmp_path: Path) -> Iterator[Cluster]:
    """One node with TLS and tokens."""
    with small_cluster(tmp_path, nodes=1, shards=1, secure=True, start=False) as cluster:
        assert cluster.credentials
        cluster.credentials.add_token("report", "read")
        cluster.credentials.add_certificate("ops", "read")
        cluster.start()
        cluster.wait_ready()
        yield cluster


@pytest.fixture
def credentials(secure: Cluster) -> Credentials:
    assert secure.credentials
    return secure.credentials


def connect(cluster: Cluster, context: ssl.SSLContext | None, token: str | None) -> Client:
    return Client(cluster.map, options=patient(tls=context, token=token))


def test_a_token_allows_what_it_says_over_tls(secure: Cluster, credentials: Credentials) -> None:
    large = bytes(range(256)) * 16_000
    with connect(secure, credentials.context(), credentials.token) as client:
        client.set("color", "green")
        client.set("large", large)
    with connect(secure, credentials.context(), credentials.tokens["report"]) as client:
        assert client.get("color") == b"green"
        assert client.get("large") == large
        with pytest.raises(ShardKVError, match="needs the permission write") as refused:
            client.set("color", "red")
        assert refused.value.code is StatusCode.PERMISSION_DENIED
        assert not refused.value.is_indeterminate
    with (
        connect(secure, credentials.context(), None) as client,
        pytest.raises(ShardKVError, match="has sent no token") as unknown,
    ):
        client.get("color")
    assert unknown.value.code is StatusCode.UNAUTHENTICATED


def test_a_server_of_another_authority_is_refused(secure: Cluster, credentials: Credentials, tmp_path: Path) -> None:
    make_certificates(tmp_path / "others", "n1@127.0.0.1")
    misled = connect(secure, ssl.create_default_context(cafile=tmp_path / "others" / "ca.pem"), credentials.token)
    with misled, pytest.raises(ShardKVError, match="its certificate is from an unknown CA"):
        misled.get("color")
    plain = connect(secure, None, credentials.token)
    with plain, pytest.raises(ShardKVError, match="the server requires TLS on this port"):
        plain.get("color")


def test_a_foreign_certificate_of_the_client_is_named(
    secure: Cluster, credentials: Credentials, tmp_path: Path
) -> None:
    make_certificates(tmp_path / "others", "ops")
    context = credentials.context()
    context.load_cert_chain(tmp_path / "others" / "ops.pem", tmp_path / "others" / "ops.key")
    foreign = connect(secure, context, None)
    with foreign, pytest.raises(ShardKVError, match="the peer rejected the local certificate: unknown CA"):
        foreign.get("color")


def test_the_shell_takes_both_from_the_environment(secure: Cluster) -> None:
    assert shell(secure, [sys.executable, "-m", "shardkv"], b"set color blue\nget color\n") == b"OK\nblue\n"


def test_the_shell_shows_a_certificate(secure: Cluster, credentials: Credentials) -> None:
    python = [sys.executable, "-m", "shardkv"]
    assert shell(secure, python, b"set color blue\n") == b"OK\n"
    del secure.environment["SHARDKV_TOKEN"]
    own = [f"--tls-certificate={credentials.folder / 'ops.pem'}", f"--tls-key={credentials.folder / 'ops.key'}"]
    assert shell(secure, python, b"get color\n", *own) == b"blue\n"
    assert b"blue" not in shell(secure, python, b"get color\n")


def test_arguments_win_over_variables(
    secure: Cluster, credentials: Credentials, monkeypatch: pytest.MonkeyPatch
) -> None:
    for name, value in (secure.environment | {"SHARDKV_URL": secure.url}).items():
        monkeypatch.setenv(name, value)
    with Client(options=patient()) as client:
        client.set("color", "green")
    for options, error in ((patient(tls=False), "requires TLS"), (patient(token=""), "no token")):
        with Client(options=options) as client, pytest.raises(ShardKVError, match=error):
            client.get("color")
    for name, error in (
        ("SHARDKV_TLS_CA", "TLS cannot be set up from /.*/wrong"),
        ("SHARDKV_TOKEN", "invalid SHARDKV_TOKEN"),
    ):
        monkeypatch.setenv(name, "wrong")
        with pytest.raises(ValueError, match=error):
            Client()
    with Client(options=patient(tls=credentials.authority, token=credentials.token)) as client:
        assert client.get("color") == b"green"


@pytest.mark.skipif(not BINARY, reason="SHARDKV_BINARY does not name the program that makes certificates")
@pytest.mark.parametrize(
    "name, ca, server_name, error",
    [
        ("n1@10.0.0.1", "file", None, "set SHARDKV_TLS_SERVER_NAME"),
        ("n1@10.0.0.1", "file", "n1", None),
        ("n2@127.0.0.1", "file", None, None),
        ("n2@127.0.0.1", "file", "n1", "for another name"),
        ("n1@127.0.0.1", "foreign", None, "unknown CA"),
        ("n1@10.0.0.1", "system", None, "for another name"),
        ("n1@127.0.0.1", "system", None, None),
    ],
)
async def test_a_seed_gets_the_token_only_with_a_certificate_for_its_host_or_the_given_name(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, name: str, ca: str, server_name: str | None, error: str | None
) -> None:
    async def serve(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        with contextlib.closing(writer), contextlib.suppress(OSError):
            await reader.readexactly(len(PREFACE))
            writer.write(Frame(FrameType.HELLO, payload=hello(node="n1").SerializeToString()).encode())
            received.extend(await reader.read(4096))
        writer.transport.abort()

    make_certificates(tmp_path, name)
    make_certificates(tmp_path / "foreign", "web")
    received, token = bytearray(), "shardkv_" + "7" * 64
    files = tmp_path / f"{name[:2]}.pem", tmp_path / f"{name[:2]}.key"
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(*files)
    monkeypatch.setenv("SSL_CERT_FILE", str(tmp_path / "ca.pem"))
    tls = {"file": tmp_path / "ca.pem", "foreign": tmp_path / "foreign/ca.pem", "system": None}[ca]
    options = patient(tls=tls, token=token, tls_certificate=files[0], tls_key=files[1], tls_server_name=server_name)
    async with await asyncio.start_server(serve, "127.0.0.1", 0, ssl=context) as server:
        async with AsyncClient(f"shardkv://127.0.0.1:{server.sockets[0].getsockname()[1]}", options=options) as client:
            with pytest.raises(ShardKVError, match=error or "was lost"):
                await client.connect()
        await eventually(lambda: len(asyncio.all_tasks()) == 1)
    assert (token.encode() in received) == (error is None)


def test_whitespace_around_a_token_is_removed() -> None:
    assert Options(token=" \tshardkv_7\r\n").token == "shardkv_7"
    assert Options().token is None


def test_a_token_is_not_printed() -> None:
    assert "shardkv_7" not in repr(Options(token="shardkv_7"))


@pytest.mark.parametrize("options", [{"tls": True}, {"token": b"shardkv_"}, {"tls_server_name": 7}])
def test_options_of_wrong_types_are_refused(options: dict[str, object]) -> None:
    with pytest.raises(TypeError):
        Options(**options)  # type: ignore[arg-type]
