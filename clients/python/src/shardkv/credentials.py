"""A client's TLS contexts and token, from its options or else from the environment."""

from __future__ import annotations

import logging
import os
import ssl
import stat
from collections.abc import Callable
from pathlib import Path
from time import monotonic
from typing import Generic, TypeVar

from .errors import InvalidArgumentError
from .options import File, Options
from .tls import TLSSession

logger = logging.getLogger("shardkv")
TOKEN_PREFIX, TOKEN_LENGTH = "shardkv_", 72
RELOAD_SECONDS = 1.0
"""How often the files are checked while the client is in use."""
Value = TypeVar("Value")
Stamp = tuple[tuple[int, ...] | None, ...]
"""Changes whenever one of some files does."""


class _Followed(Generic[Value]):
    """What `load` has last made of some files. It takes no lock: threads that race only load the same files twice."""

    def __init__(self, files: list[str], load: Callable[[], Value]) -> None:
        self._files, self._load = files, load
        self.stamp = self._stamp()
        self.value = load()
        self._refused: Stamp | None = None
        self._is_reported = False

    def reload(self) -> None:
        """Unusable files are logged only if they stay so, because a certificate and its key change one by one."""
        stamp = self._stamp()
        if stamp == self.stamp:
            return
        try:
            self.value = self._load()
        except InvalidArgumentError as error:
            if stamp == self._refused and not self._is_reported:
                logger.warning(
                    "the changed credentials are refused, so the previous ones remain in use: %s", error.message
                )
            self._is_reported = stamp == self._refused
            self._refused = stamp
        else:
            self.stamp = stamp

    def _stamp(self) -> Stamp:
        return tuple(map(_identity, self._files))


class Credentials:
    """Reads the variables once, and follows the files. Raises InvalidArgumentError if one is unusable at first."""

    def __init__(self, options: Options) -> None:
        self._reload_at = monotonic() + RELOAD_SECONDS
        self._server_name = options.tls_server_name or os.environ.get("SHARDKV_TLS_SERVER_NAME")
        self._token = _follow_token(options)
        self._context = _follow_context(options)

    @property
    def token(self) -> str:
        """Empty if there is none."""
        return self._token.value

    @property
    def certificates(self) -> Stamp:
        """Changes when new connections get other certificates."""
        return self._context.stamp

    def reload(self, now: float) -> None:
        """Takes changed files, if it is time to check them."""
        if now >= self._reload_at:
            self._token.reload()
            self._context.reload()
            # Set last, so that no other thread goes on with the old files meanwhile.
            self._reload_at = now + RELOAD_SECONDS

    def tls_session(self, host: str) -> TLSSession | None:
        """Returns a new connection's TLS session, or None if TLS is off."""
        return TLSSession(context, self._server_name or host) if (context := self._context.value) else None


def _identity(file: str) -> tuple[int, ...] | None:
    """None for a pipe, which can be read only once."""
    try:
        status = os.stat(file)
    except (OSError, ValueError):
        return ()
    if not stat.S_ISREG(status.st_mode):
        return None
    return status.st_dev, status.st_ino, status.st_size, status.st_mtime_ns, status.st_ctime_ns


def _absolute(file: File | None) -> str | None:
    """The process may change its folder."""
    return str(Path(file).absolute()) if file else None


def _follow_token(options: Options) -> _Followed[str]:
    if options.token is not None:
        return _Followed([], lambda: _checked("token", options.token or ""))
    text = "" if options.token_file else os.environ.get("SHARDKV_TOKEN", "").strip()
    if not text and (file := _absolute(options.token_file or os.environ.get("SHARDKV_TOKEN_FILE"))):
        return _Followed([file], lambda: _read_token(file))
    return _Followed([], lambda: _checked("SHARDKV_TOKEN", text))


def _read_token(file: str) -> str:
    try:
        with open(file) as opened:
            token = opened.read(1 << 12).strip()
    except (OSError, ValueError) as error:
        raise InvalidArgumentError(f"the token cannot be read from {file}: {error}") from error
    if not token:
        raise InvalidArgumentError(f"{file} is empty: put the token into it")
    return _checked(f"token in {file}", token)


def _checked(name: str, token: str) -> str:
    if token and not (token.startswith(TOKEN_PREFIX) and len(token) == TOKEN_LENGTH):
        raise InvalidArgumentError(
            f"invalid {name}: a token begins with {TOKEN_PREFIX} and has {TOKEN_LENGTH} characters"
        )
    return token


def _follow_context(options: Options) -> _Followed[ssl.SSLContext | None]:
    if not isinstance(options.tls, str | os.PathLike | None):
        given = options.tls or None
        return _Followed([], lambda: given)
    authority = _absolute(options.tls or os.environ.get("SHARDKV_TLS_CA"))
    certificate = _absolute(options.tls_certificate or os.environ.get("SHARDKV_TLS_CERTIFICATE"))
    key = _absolute(options.tls_key or (None if options.tls_certificate else os.environ.get("SHARDKV_TLS_KEY")))
    if not authority and not certificate:
        return _Followed([], lambda: None)
    files = [file for file in (authority, certificate, key) if file]
    return _Followed(files, lambda: _context(authority, certificate, key))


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
