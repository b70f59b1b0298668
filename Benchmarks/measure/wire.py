"""Connections to the three ports that send a request and read its reply in separate steps: see proto/PROTOCOL.md."""

from __future__ import annotations

import socket
import struct
from typing import TypeVar

import harness
from harness.floods import AUTHENTICATE, command, field
from programs import MeasureError

Self = TypeVar("Self", bound="Connection")


def fixed_field(number: int, value: int) -> bytes:
    """A protobuf field of the type fixed64."""
    return struct.pack("<BQ", number << 3 | 1, value)


def shard_of(key: bytes, shards: int) -> int:
    """The shard of a key without a hash tag, from 1."""
    value = 2166136261
    for byte in key:
        value = (value * 16777619 & 0xFFFFFFFF) ^ byte
    return value % shards + 1


class Connection:
    """A TLS connection to a port of 127.0.0.1, until the `with` ends. `receive` raises an error for a failed call."""

    def __init__(self, cluster: harness.Cluster, port: int) -> None:
        assert cluster.credentials
        plain = socket.create_connection(("127.0.0.1", port), timeout=60)
        plain.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        context = cluster.credentials.context()
        context.set_alpn_protocols(["h2"] if isinstance(self, GRPCConnection) else [])
        self._socket = context.wrap_socket(plain, server_hostname="127.0.0.1")
        self._input = self._socket.makefile("rb")

    def __enter__(self: Self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self._input.close()
        self._socket.close()

    def _read(self, count: int) -> bytes:
        data = self._input.read(count)
        if len(data) < count:
            raise MeasureError("the server closed a connection")
        return data


class NativeConnection(Connection):
    HEADER, REQUEST, RESPONSE, TIMEOUT_MILLISECONDS = struct.Struct("<IBxHII"), 2, 3, 5000

    def __init__(self, cluster: harness.Cluster, node: str, token: str) -> None:
        super().__init__(cluster, cluster.nodes[node].port)
        self._socket.sendall(b"ShardKV\x02")
        self.send(AUTHENTICATE, field(1, token.encode()))
        self.receive()

    def send(self, method: int, message: bytes) -> None:
        header = self.HEADER.pack(len(message), self.REQUEST, method, 1, self.TIMEOUT_MILLISECONDS)
        self._socket.sendall(header + message)

    def receive(self) -> bytes:
        while True:
            length, kind, status, *_ = self.HEADER.unpack(self._read(self.HEADER.size))
            payload = self._read(length)
            if status != 0:
                raise MeasureError(f"a request failed: {payload!r}")
            if kind == self.RESPONSE:
                return payload


class RedisConnection(Connection):
    def __init__(self, cluster: harness.Cluster, node: str, token: str) -> None:
        super().__init__(cluster, cluster.nodes[node].redis_port)
        self.call("AUTH", token)

    def send(self, *commands: list[object]) -> None:
        self._socket.sendall(b"".join(command(*words) for words in commands))
        self._owed = len(commands)

    def receive(self) -> list[bytes]:
        """The values of all replies. A nil reply counts as a failure."""
        return [value for _ in range(self._owed) for value in self._reply()]

    def call(self, *words: object) -> list[bytes]:
        self.send(list(words))
        return self.receive()

    def _reply(self) -> list[bytes]:
        line = self._input.readline().strip()
        kind, rest = line[:1], line[1:]
        if kind in (b"", b"-") or rest == b"-1":
            raise MeasureError(f"a command failed: {line!r}")
        if kind == b"*":
            return [value for _ in range(int(rest)) for value in self._reply()]
        return [self._read(int(rest) + 2)[:-2] if kind == b"$" else rest]


def redis_primary(cluster: harness.Cluster) -> str:
    """The node that is the primary of Redis database 0."""
    assert cluster.credentials
    with RedisConnection(cluster, "n1", cluster.credentials.token) as sentinel:
        port = int(sentinel.call("SENTINEL", "GET-MASTER-ADDR-BY-NAME", "db0")[1])
    return next(node.name for node in cluster.nodes.values() if node.redis_port == port)


def frame(kind: int, flags: int, stream: int, payload: bytes = b"") -> bytes:
    """Encodes an HTTP/2 frame."""
    return struct.pack(">IBI", len(payload) << 8 | kind, flags, stream) + payload


class GRPCConnection(Connection):
    """Calls one method. All requests together must fit into the server's flow control window."""

    DATA, HEADERS, RESET, SETTINGS, PING, GO_AWAY, WINDOW = 0, 1, 3, 4, 6, 7, 8
    END_STREAM, ACK, END_HEADERS = 1, 1, 4
    PREFACE = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n" + frame(SETTINGS, 0, 0) + frame(WINDOW, 0, 0, b"\x7f\0\0\0")

    def __init__(self, cluster: harness.Cluster, node: str, token: str, method: str) -> None:
        super().__init__(cluster, cluster.nodes[node].grpc_port)
        self._socket.sendall(self.PREFACE)
        self._stream = -1
        self._headers = {":method": "POST", ":scheme": "https", ":path": f"/kv.Kv/{method}", ":authority": "localhost"}
        self._headers |= {"content-type": "application/grpc", "te": "trailers", "authorization": f"Bearer {token}"}

    def _header_block(self) -> bytes:
        """HPACK: the first call puts the headers into the server's table, and later ones name their places."""
        if self._stream > 1:
            return bytes(range(128 + 61 + len(self._headers), 128 + 61, -1))
        return "".join(f"\x40{len(name):c}{name}{len(text):c}{text}" for name, text in self._headers.items()).encode()

    def send(self, message: bytes) -> None:
        self._stream += 2
        headers = frame(self.HEADERS, self.END_HEADERS, self._stream, self._header_block())
        data = frame(self.DATA, self.END_STREAM, self._stream, struct.pack(">xI", len(message)) + message)
        self._socket.sendall(headers + data)

    def receive(self) -> bytes:
        answer = b""
        while True:
            word, flags, _ = struct.unpack(">IBI", self._read(9))
            kind, payload = word & 255, self._read(word >> 8)
            if kind == self.DATA:
                answer += payload
            elif kind in (self.SETTINGS, self.PING) and not flags & self.ACK:
                self._socket.sendall(frame(kind, self.ACK, 0, payload if kind == self.PING else b""))
            elif kind == self.GO_AWAY or (kind == self.RESET and any(payload)):
                raise MeasureError(f"the server ended a gRPC call: {payload!r}")
            elif kind == self.HEADERS and flags & self.END_STREAM:
                if not answer:
                    raise MeasureError(f"a gRPC call failed: {payload!r}")
                return answer[5:]
