"""The certificates and tokens of a cluster."""

from __future__ import annotations

import ssl
from pathlib import Path

from .programs import call, server_program


def make_certificates(folder: Path, *names: str, program: Path | None = None) -> None:
    """Writes NAME.pem and NAME.key for each NAME[@ADDRESS], and ca.pem unless the folder has it."""
    call(program or server_program(), "setup", "certificates", folder, *names)


class Credentials:
    """A CA and a token file. Servers notice a change of that file within a second."""

    SHARED_NAME = "kv.example"
    """A name in all nodes' certificates, as for a load balancer."""

    def __init__(self, folder: Path, program: Path) -> None:
        folder.mkdir(exist_ok=True)
        self.folder, self.authority = folder, folder / "ca.pem"
        self._file, self._program = folder / "tokens", program
        self.tokens: dict[str, str] = {}
        """By name."""
        self.token = self.add_token("operator", "read,write,administer")

    def add_node(self, name: str, host: str) -> dict[str, object]:
        """Returns the options of its server."""
        make_certificates(self.folder, f"{name}@{host},{self.SHARED_NAME}", program=self._program)
        own = {"tls_certificate": self.folder / f"{name}.pem", "tls_key": self.folder / f"{name}.key"}
        return {"tokens": self._file, "tls_ca": self.authority, **own}

    def add_token(self, name: str, permissions: str, *prefixes: str) -> str:
        options = ["--allow", permissions, *(f"--prefix={prefix}" for prefix in prefixes)]
        if name in self.tokens:
            options.append("--yes")
        self.tokens[name] = call(self._program, "token", name, *options, "--file", self._file).strip()
        return self.tokens[name]

    def add_certificate(self, name: str, permissions: str) -> None:
        """Makes a client's certificate, NAME.pem with NAME.key."""
        make_certificates(self.folder, name, program=self._program)
        with self._file.open("a") as tokens:
            tokens.write(f"{name} {permissions} certificate\n")

    def revoke(self, name: str) -> None:
        lines = self._file.read_text().splitlines(keepends=True)
        self._file.write_text("".join(line for line in lines if not line.startswith(name + " ")))

    def context(self) -> ssl.SSLContext:
        """For a client."""
        return ssl.create_default_context(cafile=self.authority)
