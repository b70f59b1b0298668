"""Requests that the load generator does not have, in ShardKV's protocol and over gRPC: proto/PROTOCOL.md."""

from __future__ import annotations

import socket
import struct
from collections.abc import Sequence
from typing import Any

from programs import MeasureError

SET, GET_SHARD_CONTENTS, GET_STATUS, GET_VIEW = 1, 3, 4, 6


class Fixed64(int):
    """A number that protobuf writes as 8 bytes."""


def varint(number: int) -> bytes:
    return bytes([number]) if number < 128 else bytes([number & 127 | 128]) + varint(number >> 7)


def encode(fields: dict[int, Any]) -> bytes:
    """A protobuf message, from its fields by number."""
    message = b""
    for number, value in fields.items():
        if isinstance(value, bytes):
            message += varint(number << 3 | 2) + varint(len(value)) + value
        elif isinstance(value, Fixed64):
            message += varint(number << 3 | 1) + value.to_bytes(8, "little")
        else:
            message += varint(number << 3) + varint(value)
    return message


def decode(message: bytes) -> dict[int, Any]:
    """The fields by number; of a repeated one, the first."""
    fields, place = dict[int, Any](), 0

    def take(count: int) -> bytes:
        nonlocal place
        place += count
        return message[place - count : place]

    def number() -> int:
        byte = take(1)[0]
        return byte if byte < 128 else byte & 127 | number() << 7

    while place < len(message):
        field, kind = divmod(number(), 8)
        value = Fixed64.from_bytes(take(8), "little") if kind == 1 else take(number()) if kind == 2 else number()
        fields.setdefault(field, value)
    return fields


class Connection:
    """Calls one method at a port of 127.0.0.1, until the `with` ends."""

    PREFACE = b"ShardKV\x01"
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
                raise MeasureError(f"a request failed: {decode(payload)[1].decode()}")
            if kind == self.RESPONSE:
                answers[place] = payload
        return [answers[place] for place in range(len(requests))]
