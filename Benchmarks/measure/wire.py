"""Requests that the load generator does not have, in ShardKV's protocol and over gRPC: proto/PROTOCOL.md."""

from __future__ import annotations

import socket
import struct
from collections.abc import Sequence
from typing import Any

from programs import MeasureError, messages

SET, DELETE, GET_VIEW, INCREMENT, TOUCH, LOCK = 1, 2, 6, 11, 12, 14


class Connection:
    """Calls one method at a port of 127.0.0.1, until the `with` ends."""

    PREFACE = b"ShardKV\x02"
    HEADER, REQUEST, RESPONSE = struct.Struct("<IBxHI4x"), 2, 3

    def __init__(self, port: int, method: Any) -> None:
        self._method, self._socket = method, socket.create_connection(("127.0.0.1", port), timeout=60)
        self._socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self._socket.sendall(self.PREFACE)
        self._input = self._socket.makefile("rb")

    def __enter__(self) -> Connection:
        return self

    def __exit__(self, *_: object) -> None:
        self._input.close()
        self._socket.close()

    def _read(self, count: int) -> bytes:
        data = self._input.read(count)
        if len(data) < count:
            raise MeasureError("the server closed a connection")
        return data

    def call(self, requests: Sequence[bytes]) -> list[bytes]:
        """Sends all in one write; returns the answers in the same order."""
        headers = (self.HEADER.pack(len(each), self.REQUEST, self._method, at) for at, each in enumerate(requests))
        self._socket.sendall(b"".join(header + request for header, request in zip(headers, requests)))
        answers: dict[int, bytes] = {}
        while len(answers) < len(requests):
            length, kind, status, place = self.HEADER.unpack(self._read(self.HEADER.size))
            payload = self._read(length)
            if status != 0:
                raise MeasureError(f"a request failed: {messages().Error.FromString(payload).message}")
            if kind == self.RESPONSE:
                answers[place] = payload
        return [answers[place] for place in range(len(requests))]


def grpc_message(message: bytes) -> bytes:
    return struct.pack(">xI", len(message)) + message


def frame(kind: int, flags: int, stream: int, payload: bytes = b"") -> bytes:
    """Encodes an HTTP/2 frame."""
    return struct.pack(">IBI", len(payload) << 8 | kind, flags, stream) + payload


class GRPCConnection(Connection):
    """The method is a path. For small messages only: one write must fit into the server's flow control window."""

    DATA, HEADERS, RESET, SETTINGS, PING, GO_AWAY, WINDOW = 0, 1, 3, 4, 6, 7, 8
    END_STREAM, ACK, END_HEADERS = 1, 1, 4
    PREFACE = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n" + frame(SETTINGS, 0, 0) + frame(WINDOW, 0, 0, b"\x7f\0\0\0")
    _stream = -1

    def _headers(self) -> bytes:
        """HPACK: the first call puts the headers into the server's table, and later ones name their places."""
        headers = {":method": "POST", ":scheme": "http", ":path": self._method, ":authority": "localhost"}
        headers |= {"content-type": "application/grpc", "te": "trailers"}
        if self._stream > 1:
            return bytes(range(128 + 61 + len(headers), 128 + 61, -1))
        return "".join(f"\x40{len(name):c}{name}{len(text):c}{text}" for name, text in headers.items()).encode()

    def call(self, requests: Sequence[bytes]) -> list[bytes]:
        output, answers, waiting = b"", dict[int, bytes](), len(requests)
        for request in requests:
            self._stream += 2
            answers[self._stream] = b""
            output += frame(self.HEADERS, self.END_HEADERS, self._stream, self._headers())
            output += frame(self.DATA, self.END_STREAM, self._stream, grpc_message(request))
        self._socket.sendall(output)
        while waiting:
            word, flags, stream = struct.unpack(">IBI", self._read(9))
            kind, payload = word & 255, self._read(word >> 8)
            if kind == self.DATA:
                answers[stream] += payload
            elif kind in (self.SETTINGS, self.PING) and not flags & self.ACK:
                self._socket.sendall(frame(kind, self.ACK, 0, payload if kind == self.PING else b""))
            elif kind == self.GO_AWAY or (kind == self.RESET and any(payload)):
                raise MeasureError(f"the server ended {self._method}: {payload!r}")
            elif kind == self.HEADERS and flags & self.END_STREAM:
                if not answers[stream]:
                    raise MeasureError(f"{self._method} failed: {payload!r}")
                waiting -= 1
        return [answer[5:] for answer in answers.values()]
