"""A socket to a node that never blocks: it looks the host up, connects, starts TLS, reads and writes."""

from __future__ import annotations

import codecs
import contextlib
import os
import socket
import ssl
import sys
import threading
from collections.abc import Callable
from time import monotonic
from typing import Any

from .forks import close_copy
from .loops import Loop, Timer
from .shard_map import Address
from .tls import TLSSession

if sys.platform == "linux":
    import fcntl
    import termios

Target = tuple[Any, ...]
"""What getaddrinfo answers: family, kind, protocol, name, socket address."""
READ_BYTES = 1 << 16
BACKLOG_BYTES = 1 << 15
"""With so many unacknowledged bytes, a socket is waiting for the other end as a full one is."""
LOOK_UP_POLL_SECONDS = 0.002
KEEPALIVE_SECONDS = 30
"""Firewalls forget idle connections, and a blocking client sends nothing between its calls."""
_IDNA = codecs.lookup("idna")
"""Loaded now: a call in a signal's handler would not find a codec that the interrupted call is loading."""


class LookUp:
    """Finds the addresses of a host. A name needs a thread, for which neither a call nor the process has to wait."""

    def __init__(self, address: Address) -> None:
        self.outcome: list[Target] | OSError | None = None
        try:
            host = _IDNA.encode(address.host)[0]
            self.outcome = _targets(host, address.port, socket.AI_NUMERICHOST)
        except UnicodeError as error:
            self.outcome = OSError(f"not a host name: {error}")
        except socket.gaierror:
            threading.Thread(target=self._run, args=(host, address.port), name="shardkv-dns", daemon=True).start()

    def _run(self, host: bytes, port: int) -> None:
        try:
            self.outcome = _targets(host, port, 0)
        except OSError as error:
            self.outcome = error


def _targets(host: bytes, port: int, flags: int) -> list[Target]:
    return list(socket.getaddrinfo(host, port, type=socket.SOCK_STREAM, flags=flags))


class Stream:
    """All that is written in one turn of the loop leaves in one write, as far as the other end takes it.

    `lost` is called at most once, with None if the other end closed the connection, and never after `close`.
    If the host has several addresses, `turn` says with which to begin.
    """

    def __init__(
        self,
        loop: Loop,
        look_up: LookUp,
        turn: int,
        connect_timeout: float,
        new_tls: Callable[[], TLSSession | None],
        received: Callable[[bytes], None],
        lost: Callable[[OSError | None], None],
    ) -> None:
        self.tls: TLSSession | None = None
        self._loop, self._new_tls = loop, new_tls
        self.received, self._lost = received, lost
        self._turn = turn
        self._socket: socket.socket | None = None
        self._connect_end = monotonic() + connect_timeout
        self._timer: Timer = loop.call_later(0, lambda: self._await(look_up))
        self._is_open = self._is_closed = self._is_blocked = False
        self._waiting: list[bytes] = []
        self._sending: bytes | memoryview = b""
        self.unsent_bytes = 0
        self.sent_bytes = 0

    def write(self, data: bytes) -> None:
        if not self.unsent_bytes and self._is_open:
            self._loop.call_soon(self._flush)
        self._waiting.append(data)
        self.unsent_bytes += len(data)

    def progress(self) -> tuple[int, bool]:
        """Returns how many bytes have left the socket, and whether the rest waits for the other end to take them.

        A socket may hold megabytes, so on a slow link it can be busy for long without ever being full.
        """
        queued = _unacknowledged_bytes(self._socket) if self._socket and self._is_open else 0
        return self.sent_bytes - queued, self._is_blocked or queued >= BACKLOG_BYTES

    def close(self) -> None:
        self._is_open, self._is_closed = False, True
        self._waiting, self._sending = [], b""
        self._drop_socket()

    def leave_to_parent(self) -> None:
        """In a forked child: closes its copy of the socket."""
        if self._socket:
            close_copy(self._socket.fileno())

    def _await(self, look_up: LookUp) -> None:
        if look_up.outcome is None:
            self._timer = self._loop.call_later(LOOK_UP_POLL_SECONDS, lambda: self._await(look_up))
        elif isinstance(look_up.outcome, OSError):
            self._lose(look_up.outcome)
        else:
            first = self._turn % max(1, len(look_up.outcome))
            self._dial(look_up.outcome[first:] + look_up.outcome[:first], None)

    def _dial(self, targets: list[Target], first_error: OSError | None) -> None:
        """Tries each address of the host in turn, each with its share of the time."""
        self._drop_socket()
        if not targets:
            self._lose(first_error or OSError("the host has no address"))
            return

        def go_on(error: OSError) -> None:
            self._dial(targets[1:], first_error or error)

        def connected() -> None:
            if code := opened.getsockopt(socket.SOL_SOCKET, socket.SO_ERROR):
                go_on(OSError(code, os.strerror(code)))
            else:
                self._begin(opened)

        family, kind, protocol, _, socket_address = targets[0]
        try:
            self._socket = opened = socket.socket(family, kind, protocol)
            _configure(opened)
            with contextlib.suppress(BlockingIOError):
                opened.connect(socket_address)
        except OSError as error:
            go_on(error)
            return
        self._loop.add_writer(opened.fileno(), connected)
        share = (self._connect_end - monotonic()) / len(targets)
        self._timer = self._loop.call_later(share, lambda: go_on(TimeoutError()))

    def _begin(self, opened: socket.socket) -> None:
        self._unwatch()
        self._loop.add_reader(opened.fileno(), self._read)
        try:
            self.tls = self._new_tls()
        except ssl.SSLError as error:
            self._lose(error)
            return
        if self.tls:
            self._decrypt(self.tls, b"")
        else:
            self._is_open = True
            self._flush()

    def _decrypt(self, tls: TLSSession, data: bytes) -> None:
        try:
            tls.decrypt(data, self.received)
        except ssl.SSLError as error:
            if self._socket:
                with contextlib.suppress(OSError):
                    self._socket.send(tls.encrypt(b""))  # the alert tells the server's log why
            self._lose(error)
            return
        if not self._is_open and not self._is_closed:
            self._is_open = tls.is_established
            self._sending = bytes(self._sending) + (handshake := tls.encrypt(b""))
            self.unsent_bytes += len(handshake)
            self._flush()

    def _read(self) -> None:
        assert self._socket
        try:
            data = self._socket.recv(READ_BYTES)
        except BlockingIOError:
            return
        except OSError as error:
            self._lose(error)
            return
        if not data:
            self._lose(None)
        elif self.tls:
            self._decrypt(self.tls, data)
        else:
            self.received(data)

    def _take_waiting(self) -> bytes:
        data, self._waiting = b"".join(self._waiting), []
        if not self.tls:
            return data
        records = self.tls.encrypt(data)
        self.unsent_bytes += len(records) - len(data)
        return records

    def _flush(self) -> None:
        if not self._socket:
            return
        while self._sending or (self._waiting and self._is_open):
            try:
                self._sending = self._sending or self._take_waiting()
                sent = self._socket.send(self._sending)
            except BlockingIOError:
                if not self._is_blocked:
                    self._is_blocked = True
                    self._loop.add_writer(self._socket.fileno(), self._flush)
                return
            except OSError as error:
                self._read()  # the other end may have said why
                self._lose(error)
                return
            self._sending = memoryview(self._sending)[sent:] if sent < len(self._sending) else b""
            self.unsent_bytes -= sent
            self.sent_bytes += sent
        if self._is_blocked:
            self._is_blocked = False
            self._loop.remove_writer(self._socket.fileno())

    def _lose(self, error: OSError | None) -> None:
        if not self._is_closed:
            self.close()
            self._lost(error)

    def _unwatch(self) -> None:
        self._timer.cancel()
        if self._socket and self._socket.fileno() >= 0:
            self._loop.remove_reader(self._socket.fileno())
            self._loop.remove_writer(self._socket.fileno())

    def _drop_socket(self) -> None:
        self._unwatch()
        if self._socket:
            self._socket.close()
            self._socket = None


def _unacknowledged_bytes(opened: socket.socket) -> int:
    """0 if the system does not tell."""
    if sys.platform == "linux":
        with contextlib.suppress(OSError, ValueError):
            return int.from_bytes(fcntl.ioctl(opened.fileno(), termios.TIOCOUTQ, bytes(4)), sys.byteorder)
    return 0


def _configure(opened: socket.socket) -> None:
    opened.setblocking(False)
    opened.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    opened.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
    if hasattr(socket, "TCP_KEEPIDLE"):
        opened.setsockopt(socket.IPPROTO_TCP, socket.TCP_KEEPIDLE, KEEPALIVE_SECONDS)
