"""TLS on buffers. No I/O.

An `SSLSocket` would not do: a context that was made before gevent patched `ssl` cannot wrap a socket afterwards.
"""

from __future__ import annotations

import ssl
from collections.abc import Callable

RECORD_BYTES = 1 << 14


class TLSSession:
    """The client's side of one connection. Its methods raise ssl.SSLError."""

    def __init__(self, context: ssl.SSLContext, host: str) -> None:
        self.is_established = False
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
