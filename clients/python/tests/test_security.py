"""Servers that speak TLS and want tokens."""

from __future__ import annotations

import ssl
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest
from fakes import patient
from servers import BINARY, RealCluster

from shardkv import Client, Options, ShardKVError
from shardkv.status import StatusCode

SCRIPT = Path(__file__).parents[3] / "scripts" / "make-certificates.sh"


class SecureCluster(RealCluster):
    """One node, a token that may read and write, one that may read, and a certificate that may read."""

    def __init__(self, folder: Path) -> None:
        super().__init__(folder, 1)
        self.certificates = folder / "certificates"
        subprocess.run([SCRIPT, self.certificates, "n1@127.0.0.1", "ops"], check=True)
        self.authority = str(self.certificates / "ca.pem")
        tokens = str(folder / "tokens")
        self.writer, self.reader = self._token(tokens, "web", "read,write"), self._token(tokens, "report", "read")
        with open(tokens, "a") as lines:
            lines.write("ops read certificate\n")
        files = {"--tls-certificate": "n1.pem", "--tls-key": "n1.key", "--tls-ca": "ca.pem"}
        options = [word for name, file in files.items() for word in (name, str(self.certificates / file))]
        self.options = {"n1": ["--tokens", tokens, *options]}
        self.environment |= {"SHARDKV_TLS_CA": self.authority, "SHARDKV_TOKEN": self.writer}

    def client(self, token: str | None, authority: str | None = None) -> Client:
        context = ssl.create_default_context(cafile=authority or self.authority)
        return Client(self.path, options=patient(tls=context, token=token))

    @staticmethod
    def _token(file: str, name: str, allow: str) -> str:
        command = [str(BINARY), "token", name, "--allow", allow, "--file", file]
        return subprocess.run(command, check=True, capture_output=True, text=True).stdout.strip()


@pytest.fixture
def secure(tmp_path: Path) -> Iterator[SecureCluster]:
    if not BINARY:
        pytest.skip("SHARDKV_BINARY does not name the server's program")
    cluster = SecureCluster(tmp_path)
    cluster.write_map(["n1"])
    try:
        cluster.start()
        yield cluster
    finally:
        cluster.stop()


def test_a_token_allows_what_it_says_over_tls(secure: SecureCluster) -> None:
    large = bytes(range(256)) * 20_000
    with secure.client(secure.writer) as client:
        client.set("color", "green")
        client.set("large", large)
    with secure.client(secure.reader) as client:
        assert client.get("color") == b"green"
        assert client.get("large") == large
        with pytest.raises(ShardKVError, match="needs the permission write") as refused:
            client.set("color", "red")
        assert refused.value.code is StatusCode.PERMISSION_DENIED
        assert not refused.value.is_indeterminate
    with secure.client(None) as client, pytest.raises(ShardKVError, match="has sent no token") as unknown:
        client.get("color")
    assert unknown.value.code is StatusCode.UNAUTHENTICATED


def test_a_server_of_another_authority_is_refused(secure: SecureCluster, tmp_path: Path) -> None:
    subprocess.run([SCRIPT, tmp_path / "others", "n1@127.0.0.1"], check=True)
    misled = secure.client(secure.writer, str(tmp_path / "others" / "ca.pem"))
    with misled, pytest.raises(ShardKVError, match="its certificate is from an unknown CA"):
        misled.get("color")
    plain = Client(secure.path, options=patient(token=secure.writer))
    with plain, pytest.raises(ShardKVError, match="the server speaks TLS at this port"):
        plain.get("color")


def test_a_foreign_certificate_of_the_client_is_named(secure: SecureCluster, tmp_path: Path) -> None:
    subprocess.run([SCRIPT, tmp_path / "others", "ops"], check=True)
    context = ssl.create_default_context(cafile=secure.authority)
    context.load_cert_chain(tmp_path / "others" / "ops.pem", tmp_path / "others" / "ops.key")
    foreign = Client(secure.path, options=patient(tls=context))
    with foreign, pytest.raises(ShardKVError, match="it refuses this side's certificate: unknown CA"):
        foreign.get("color")


def test_the_shell_takes_both_from_the_environment(secure: SecureCluster) -> None:
    assert secure.shell([sys.executable, "-m", "shardkv"], b"set color blue\nget color\n") == b"OK\nblue\n"


def test_the_shell_shows_a_certificate(secure: SecureCluster) -> None:
    shell = [sys.executable, "-m", "shardkv"]
    assert secure.shell(shell, b"set color blue\n") == b"OK\n"
    del secure.environment["SHARDKV_TOKEN"]
    own = [f"--tls-certificate={secure.certificates / 'ops.pem'}", f"--tls-key={secure.certificates / 'ops.key'}"]
    assert secure.shell(shell, b"get color\n", *own) == b"blue\n"
    assert b"blue" not in secure.shell(shell, b"get color\n")


def test_whitespace_around_a_token_is_removed() -> None:
    assert Options(token=" \tshardkv_7\r\n").token == "shardkv_7"
    assert Options().token is None


def test_a_token_is_not_printed() -> None:
    assert "shardkv_7" not in repr(Options(token="shardkv_7"))


@pytest.mark.parametrize("options", [{"tls": True}, {"token": b"shardkv_"}, {"tls_server_name": 7}])
def test_options_of_wrong_types_are_refused(options: dict[str, object]) -> None:
    with pytest.raises(TypeError):
        Options(**options)  # type: ignore[arg-type]
