"""A client's TLS contexts and token, from its options or else from the environment."""

from __future__ import annotations

import logging
import os
import re
import ssl
import stat
from collections.abc import Callable
from pathlib import Path
from time import monotonic
from typing import Generic, NoReturn, TypeVar

from .errors import InvalidArgumentError
from .options import File, Options
from .text_files import read_text
from .tls import TLSSession

logger = logging.getLogger("shardkv")
TOKEN = re.compile("shardkv_[0-9a-fA-F]{64}")
MAX_TOKEN_FILE_BYTES = 4 << 10
MAX_PEM_FILE_BYTES = 1 << 20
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
        token = read_text(file, MAX_TOKEN_FILE_BYTES).strip()
    except ValueError as error:
        raise InvalidArgumentError(f"the token cannot be read from {error}") from error
    if not token:
        raise InvalidArgumentError(f"{file} is empty: put the token into it")
    return _checked(f"token in {file}", token)


def _checked(name: str, token: str) -> str:
    if token and not TOKEN.fullmatch(token):
        raise InvalidArgumentError(f"invalid {name}: a token begins with shardkv_, followed by 64 hexadecimal digits")
    return token


def _follow_context(options: Options) -> _Followed[ssl.SSLContext | None]:
    if not isinstance(options.tls, str | os.PathLike | None):
        given = options.tls or None
        return _Followed([], lambda: given)
    authority = _absolute(options.tls or os.environ.get("SHARDKV_TLS_CA"))
    certificate = _absolute(options.tls_certificate or os.environ.get("SHARDKV_TLS_CERTIFICATE"))
    key = _absolute(options.tls_key or (None if options.tls_certificate else os.environ.get("SHARDKV_TLS_KEY")))
    if key and not certificate:
        raise InvalidArgumentError(f"the key {key} needs a certificate: set tls_certificate or SHARDKV_TLS_CERTIFICATE")
    if not authority and not certificate:
        return _Followed([], lambda: None)
    files = [file for file in (authority, certificate, key) if file]
    return _Followed(files, lambda: _context(authority, certificate, key))


def _context(authority: str | None, certificate: str | None, key: str | None) -> ssl.SSLContext:
    for file in filter(None, (authority, certificate, key)):
        _check_pem_file(file)
    try:
        context = ssl.create_default_context(cafile=authority)
    except OSError as error:
        raise InvalidArgumentError(
            f"TLS cannot be set up from {authority}: expected PEM certificates, with LF or CRLF: {error}"
        ) from error
    context.verify_flags |= ssl.VERIFY_X509_PARTIAL_CHAIN  # the file may hold an issuing CA alone
    try:
        if certificate:
            context.load_cert_chain(certificate, key, password=_refuse_password)
    except (OSError, ValueError) as error:
        files = f"{certificate}, {key}" if key else certificate
        raise InvalidArgumentError(
            f"TLS cannot be set up from {files}: expected a matching PEM pair, with LF or CRLF: {error}"
        ) from error
    return context


def _check_pem_file(file: str) -> None:
    """ssl has no limit, and does not name a file's fault. A pipe can be read only once, so it is skipped."""
    try:
        if not Path(file).is_fifo():
            read_text(file, MAX_PEM_FILE_BYTES)
    except (OSError, ValueError) as error:
        raise InvalidArgumentError(f"TLS cannot be set up from {error}") from error


def _refuse_password() -> NoReturn:
    """OpenSSL would ask on the terminal, also when a running program reloads the key."""
    raise ValueError("the key is encrypted")
