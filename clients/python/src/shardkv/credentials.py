"""A client's TLS contexts and token, from its options or else from the environment."""

from __future__ import annotations

import os
import ssl

from .errors import InvalidArgumentError
from .options import File, Options
from .tls import TLSSession

TOKEN_PREFIX, TOKEN_LENGTH = "shardkv_", 72


class Credentials:
    """Reads the variables and the files once. Raises InvalidArgumentError if one of them is unusable."""

    def __init__(self, options: Options) -> None:
        self.token = os.environ.get("SHARDKV_TOKEN", "").strip() if options.token is None else options.token
        if self.token and not (self.token.startswith(TOKEN_PREFIX) and len(self.token) == TOKEN_LENGTH):
            name = "SHARDKV_TOKEN" if options.token is None else "token"
            raise InvalidArgumentError(
                f"invalid {name}: a token begins with {TOKEN_PREFIX} and has {TOKEN_LENGTH} characters"
            )
        self._server_name = options.tls_server_name or os.environ.get("SHARDKV_TLS_SERVER_NAME")
        self._context: ssl.SSLContext | None = None
        if not isinstance(options.tls, str | os.PathLike | None):
            self._context = options.tls or None
            return
        authority = options.tls or os.environ.get("SHARDKV_TLS_CA")
        certificate = options.tls_certificate or os.environ.get("SHARDKV_TLS_CERTIFICATE")
        key = options.tls_key or (None if options.tls_certificate else os.environ.get("SHARDKV_TLS_KEY"))
        if authority or certificate:
            self._context = _context(authority, certificate, key)

    def tls_session(self, host: str) -> TLSSession | None:
        """Returns a new connection's TLS session, or None if TLS is off."""
        return TLSSession(self._context, self._server_name or host) if self._context else None


def _context(authority: File | None, certificate: File | None, key: File | None) -> ssl.SSLContext:
    files = [os.fspath(file) for file in (authority, certificate, key) if file]
    try:
        for file in files:
            open(file).close()  # ssl does not say which file it cannot open
        context = ssl.create_default_context(cafile=authority or None)
        context.verify_flags |= ssl.VERIFY_X509_PARTIAL_CHAIN  # the file may hold an issuing CA alone
        if certificate:
            context.load_cert_chain(certificate, key or None)
    except (OSError, ValueError) as error:
        raise InvalidArgumentError(f"TLS cannot be set up from {', '.join(files)}: {error}") from error
    return context
