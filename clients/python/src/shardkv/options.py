"""How a client behaves."""

from __future__ import annotations

import os
from dataclasses import dataclass, field
from ssl import SSLContext
from typing import Literal

from .arguments import Duration, number, seconds
from .errors import InvalidArgumentError

File = str | os.PathLike[str]


@dataclass(frozen=True, kw_only=True)
class Options:
    """How a client behaves. Times are in seconds; a `timedelta` is converted."""

    timeout: float = 3.0
    """The timeout of a whole call, including retries. Each call can override it."""
    attempt_timeout: float = 0.25
    """How long a call waits for one replica before it turns to others."""
    connect_timeout: float = 1.0
    """How long calls wait for a new connection before they try other ways. Its handshake may go on for 10 s."""
    replicate: bool = False
    """Sends each write to all replicas at once, and returns on their receipts. That saves one of a write's four network
    hops between replicas in different zones; elsewhere it only costs CPU."""
    balancing: Literal["least-cost", "round-robin"] = "least-cost"
    """How reads are spread over a shard's replicas. "least-cost" takes the faster of two, if they differ clearly."""
    hedge_after: float | None = 0.02
    """When a read also asks the next replica, if the first has not answered. None disables hedged reads.

    Where reads usually take over half as long, the client waits for twice their latency instead.
    """
    retry_ratio: float = 0.1
    """How many retries and hedges each request allows."""
    retry_floor: float = 10.0
    """How many retries per second are always allowed."""
    max_concurrent_keys: int = 1024
    """How many keys of one call with many are in flight at once."""

    tls: File | SSLContext | Literal[False] | None = None
    """The PEM file of the servers' CA, or a context of your own.

    The default is the file in SHARDKV_TLS_CA, if that variable is set. False disables TLS, whatever the variables say.
    The client follows changes of this file, the certificate and the key. A context is used as it is.
    """
    tls_certificate: File | None = None
    """The client's PEM certificate, for servers that require one.

    The default is SHARDKV_TLS_CERTIFICATE with SHARDKV_TLS_KEY.
    """
    tls_key: File | None = None
    """The certificate's private key, if it is in a file of its own."""
    tls_server_name: str | None = None
    """The name in the servers' certificates, as behind a forwarded port.

    The default is SHARDKV_TLS_SERVER_NAME, or else the host that is dialled.
    """
    token: str | None = field(default=None, repr=False)
    """A token that `shardkv token` printed; whitespace around it is removed.

    The default is SHARDKV_TOKEN. An empty string sends no token.
    """
    token_file: File | None = None
    """The file that holds the token, in place of `token`. The client follows its changes.

    The default is SHARDKV_TOKEN_FILE, unless SHARDKV_TOKEN is set.
    """

    def __post_init__(self) -> None:
        """Raises TypeError and InvalidArgumentError."""
        if self.balancing not in ("least-cost", "round-robin"):
            raise InvalidArgumentError(f"balancing must be 'least-cost' or 'round-robin', not {self.balancing!r}")
        if not isinstance(self.replicate, bool):
            raise TypeError(f"replicate must be a bool, not {type(self.replicate).__name__}")
        if self.tls is not False and not isinstance(self.tls, str | os.PathLike | SSLContext | None):
            raise TypeError(f"tls must be the CA's file name or an ssl.SSLContext, not {type(self.tls).__name__}")
        if self.tls == "":
            raise InvalidArgumentError("tls is empty: give the CA's file name, or False for no TLS")
        for name in ("tls_certificate", "tls_key"):
            if not isinstance(getattr(self, name), str | os.PathLike | None):
                raise TypeError(f"{name} must be a file name, not {type(getattr(self, name)).__name__}")
            if getattr(self, name) and isinstance(self.tls, SSLContext | bool):
                raise InvalidArgumentError(f"{name} needs a file name as tls; for a context, call its load_cert_chain")
        for name in ("tls_server_name", "token"):
            if not isinstance(getattr(self, name), str | None):
                raise TypeError(f"{name} must be a str, not {type(getattr(self, name)).__name__}")
        if not isinstance(self.token_file, str | os.PathLike | None):
            raise TypeError(f"token_file must be a file name, not {type(self.token_file).__name__}")
        if self.token is not None and self.token_file is not None:
            raise InvalidArgumentError("give token or token_file, but not both")
        if self.token is not None:
            object.__setattr__(self, "token", self.token.strip())
        for name in ("timeout", "attempt_timeout", "connect_timeout", "hedge_after"):
            value = getattr(self, name)
            if name == "hedge_after" and value is None:
                continue
            if seconds(name, value) <= 0:
                raise InvalidArgumentError(f"{name} must be above 0 s, not {value}")
            object.__setattr__(self, name, seconds(name, value))
        for name in ("retry_ratio", "retry_floor"):
            if number(name, getattr(self, name)) < 0:
                raise InvalidArgumentError(f"{name} must be 0 or above, not {getattr(self, name)}")
        if type(self.max_concurrent_keys) is not int:
            raise TypeError(f"max_concurrent_keys must be an int, not {type(self.max_concurrent_keys).__name__}")
        if self.max_concurrent_keys < 1:
            raise InvalidArgumentError(f"max_concurrent_keys must be 1 or above, not {self.max_concurrent_keys}")

    def timeout_of(self, timeout: Duration | None) -> float:
        """The seconds of a call with this argument."""
        return self.timeout if timeout is None else seconds("timeout", timeout)
