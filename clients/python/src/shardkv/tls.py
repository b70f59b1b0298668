"""TLS on buffers. No I/O.

An `SSLSocket` would not do: a context that was made before gevent patched `ssl` cannot wrap a socket afterwards.
"""

from __future__ import annotations

import ssl
from collections.abc import Callable, Iterable
from ipaddress import ip_address
from typing import Any

RECORD_BYTES = 1 << 14


class TLSSession:
    """The client's side of one connection. Its methods raise ssl.SSLError."""

    def __init__(self, context: ssl.SSLContext, host: str, accepts_node_name: bool = False) -> None:
        self.is_established = False
        self._host, self._accepts_node_name = host, accepts_node_name
        self._incoming, self._outgoing = ssl.MemoryBIO(), ssl.MemoryBIO()
        try:
            self._tls = context.wrap_bio(self._incoming, self._outgoing, server_hostname=host)
        except (TypeError, ValueError) as error:
            raise ssl.SSLError(str(error)) from error

    def decrypt(self, data: bytes, received: Callable[[bytes], None]) -> None:
        """Advances the handshake, which begins without data. Then passes on the plaintext of each whole record."""
        self._incoming.write(data)
        try:
            if not self.is_established:
                self._tls.do_handshake()
                self.is_established = True
            while self._incoming.pending and (plaintext := self._tls.read(RECORD_BYTES)):
                received(plaintext)
        except ssl.SSLWantReadError:
            pass

    def encrypt(self, plaintext: bytes) -> bytes:
        """The bytes to send, with those of the handshake. The plaintext must be empty until that is complete."""
        records = []
        for start in range(0, len(plaintext), RECORD_BYTES):  # a MemoryBIO never shrinks
            self._tls.write(plaintext[start : start + RECORD_BYTES])
            records.append(self._outgoing.read())
        return b"".join(records) or self._outgoing.read()

    def is_certified(self, node: str) -> bool:
        """Whether the certificate fits a server that calls itself `node`. Ask before sending a token or a request."""
        if not self._accepts_node_name:
            return True  # the handshake has checked the host
        certificate: dict[str, Any] = self._tls.getpeercert() or {}
        names = [(kind, str(name).lower()) for kind, name in certificate.get("subjectAltName", ())]
        return ("DNS", node.lower()) in names or has_host(names, self._host.lower())


def has_host(names: Iterable[tuple[str, str]], host: str) -> bool:
    """Whether these subject alternative names cover a host. A wildcard stands for the first label (RFC 9525)."""
    try:
        address = ip_address(host)
    except ValueError:
        return any(kind == "DNS" and name in (host, f"*.{host.partition('.')[2]}") for kind, name in names)
    return any(kind == "IP Address" and name != "<invalid>" and ip_address(name) == address for kind, name in names)
