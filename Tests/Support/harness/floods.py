"""Callers that ask for more than a cluster can do. They speak TLS, and use no client library, to save CPU."""

from __future__ import annotations

import contextlib
import selectors
import socket
import ssl
import struct
import threading
from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass

from .cluster import Cluster, Node
from .programs import HarnessError

SET, AUTHENTICATE = 1, 8
_REQUEST, _RESPONSE, _ROUTED, _ID = 2, 3, 2, 0xA1B2C3D4


def field(number: int, value: bytes | int) -> bytes:
    """One field of a protobuf message."""

    def varint(rest: int) -> bytes:
        return bytes([rest]) if rest < 128 else bytes([rest & 127 | 128]) + varint(rest >> 7)

    if isinstance(value, int):
        return varint(number << 3) + varint(value)
    return varint(number << 3 | 2) + varint(len(value)) + value


def request(method: int, message: bytes) -> bytes:
    """A frame that any node answers, with a timeout of 5 s."""
    return struct.pack("<IBBHII", len(message), _REQUEST, _ROUTED, method, _ID, 5000) + message


def command(*words: object) -> bytes:
    """A Redis command."""
    parts = [word if isinstance(word, bytes) else str(word).encode() for word in words]
    return b"*%d\r\n" % len(parts) + b"".join(b"$%d\r\n%s\r\n" % (len(part), part) for part in parts)


@dataclass
class _Link:
    connection: ssl.SSLSocket
    unsent: memoryview
    owed: int


class Flood:
    """Connections that repeat a batch of native requests or of Redis commands, in a thread, until the `with` ends.

    The reply to a Redis command must have one line. A connection that breaks is not replaced.
    """

    def __init__(
        self,
        cluster: Cluster,
        token: str,
        batch: Sequence[bytes],
        connections: int,
        *,
        waits: bool = True,
        nodes: Sequence[str] = (),
    ) -> None:
        """waits: a connection sends the batch again when it has all answers. Otherwise it sends without a pause.
        nodes: those that get the connections; by default all.
        """
        self.succeeded = self.failed = 0
        self._batch, self._count, self._waits = memoryview(b"".join(batch)), len(batch), waits
        self._is_redis = batch[0].startswith(b"*") and batch[0].endswith(b"\r\n")
        self._selector, self._end = selectors.DefaultSelector(), threading.Event()
        self._thread = threading.Thread(target=self._run)
        assert cluster.credentials
        context, targets = cluster.credentials.context(), [cluster.nodes[name] for name in nodes or cluster.nodes]
        with ThreadPoolExecutor(16) as pool:
            opened = [pool.submit(self._open, targets[at % len(targets)], context, token) for at in range(connections)]
        self._sockets = [each.result() for each in opened]

    def __enter__(self) -> Flood:
        for link in self._sockets:
            events = selectors.EVENT_READ | selectors.EVENT_WRITE
            self._selector.register(link, events, _Link(link, self._batch, self._count))
        self._thread.start()
        return self

    def __exit__(self, *_: object) -> None:
        self._end.set()
        self._thread.join()
        for link in self._sockets:
            link.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
            link.close()

    def _open(self, node: Node, context: ssl.SSLContext, token: str) -> ssl.SSLSocket:
        plain = socket.create_connection((node.host, node.redis_port if self._is_redis else node.port), 60)
        plain.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        plain.setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, 64 << 10)
        link = context.wrap_socket(plain, server_hostname=node.host)
        if self._is_redis:
            link.sendall(command("AUTH", token))
        else:
            link.sendall(b"ShardKV\x02" + request(AUTHENTICATE, field(1, token.encode())))
        while not (counts := self._tally(answer := link.recv(4096)))[0]:
            if not answer:
                raise HarnessError(f"{node.name} has closed a connection")
        if counts[1]:
            raise HarnessError(f"{node.name} has refused the token: {answer!r}")
        link.setblocking(False)
        return link

    def _tally(self, answers: bytes) -> tuple[int, int]:
        """The number of all answers, and of the errors among them."""
        if self._is_redis:
            return answers.count(b"\n"), answers.count(b"\n-") + answers.startswith(b"-")
        count = answers.count(struct.pack("<I", _ID))
        return count, count - answers.count(struct.pack("<BBHI", _RESPONSE, 0, 0, _ID))

    def _run(self) -> None:
        while not self._end.is_set():
            for key, events in self._selector.select(0.05):
                self._serve(key.data, events)

    def _serve(self, link: _Link, events: int) -> None:
        try:
            self._advance(link, events)
        except OSError:
            self._selector.unregister(link.connection)

    def _advance(self, link: _Link, events: int) -> None:
        connection, was_sending = link.connection, bool(link.unsent)
        with contextlib.suppress(ssl.SSLWantReadError):
            while events & selectors.EVENT_READ:
                if not (answers := connection.recv(1 << 16)):
                    raise ConnectionResetError
                count, errors = self._tally(answers)
                self.succeeded, self.failed = self.succeeded + count - errors, self.failed + errors
                link.owed -= count
        if not link.unsent and (link.owed <= 0 or not self._waits):
            link.unsent, link.owed = self._batch, self._count
        with contextlib.suppress(ssl.SSLWantWriteError):
            if link.unsent:
                link.unsent = link.unsent[connection.send(link.unsent) :]
        if self._waits and was_sending != bool(link.unsent):
            self._selector.modify(connection, selectors.EVENT_READ | selectors.EVENT_WRITE * bool(link.unsent), link)


def client_hello(cluster: Cluster, host: str) -> bytes:
    """The first message of a TLS handshake."""
    assert cluster.credentials
    hello = ssl.MemoryBIO()
    with contextlib.suppress(ssl.SSLWantReadError):
        cluster.credentials.context().wrap_bio(ssl.MemoryBIO(), hello, server_hostname=host).do_handshake()
    return hello.read()


class Handshakes:
    """Connections to a port that all begin their TLS handshakes when the `with` begins, and never finish them."""

    def __init__(self, cluster: Cluster, node: str, port: int, count: int) -> None:
        host = cluster.nodes[node].host
        self._hello = client_hello(cluster, host)
        self._sockets = [socket.create_connection((host, port), 60) for _ in range(count)]

    def __enter__(self) -> Handshakes:
        for link in self._sockets:
            with contextlib.suppress(OSError):
                link.send(self._hello)
        return self

    def __exit__(self, *_: object) -> None:
        for link in self._sockets:
            link.close()
