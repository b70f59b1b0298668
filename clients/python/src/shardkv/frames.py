"""Frames: bytes to headers and payloads, and back. No I/O."""

from __future__ import annotations

import enum
import struct
from typing import NamedTuple

PREFACE = b"ShardKV\x02"
HEADER_BYTES = 16
ACKNOWLEDGEMENT = 1
"""The flag of a PING that answers one."""
ROUTED = 2
"""The flag of a REQUEST that its recipient takes to the right replica."""
HEADER = struct.Struct("<IBBHII")
"""The payload's length, then the fields of `Frame`."""


class FrameType(enum.IntEnum):
    """What a frame is; numbers that are not listed are skipped."""

    HELLO = 1
    REQUEST = 2
    RESPONSE = 3
    CANCEL = 4
    PING = 5
    GOAWAY = 6


class Method(enum.IntEnum):
    """The methods that a client calls, with the numbers that the .proto files give them."""

    GET = 0x0000
    SET = 0x0001
    DELETE = 0x0002
    GET_SHARD_CONTENTS = 0x0003
    GET_STATUS = 0x0004
    GET_SHARD_MAP = 0x0005
    GET_VIEW = 0x0006
    AUTHENTICATE = 0x0008
    INCREMENT = 0x000B
    TOUCH = 0x000C
    TRANSACT = 0x000D
    LOCK = 0x000E
    SCAN = 0x000F
    WATCH = 0x0010
    RUN = 0x0016
    REPLICATE = 0x0017


class Frame(NamedTuple):
    type: int
    flags: int = 0
    code: int = 0
    request_id: int = 0
    auxiliary: int = 0
    payload: bytes = b""

    @property
    def load(self) -> int:
        """Of a RESPONSE: the requests that waited behind it."""
        return self.auxiliary & 0xFFFF

    @property
    def retry_after_ms(self) -> int:
        """The delay that a RESPONSE requests before a retry, or 0 if it names none."""
        return self.auxiliary >> 16

    def encode(self) -> bytes:
        """Header and payload."""
        header = HEADER.pack(len(self.payload), self.type, self.flags, self.code, self.request_id, self.auxiliary)
        return header + self.payload


class FrameTooLargeError(Exception):
    """A frame announced more bytes than are allowed; nothing of its payload was looked at."""


class FrameParser:
    """Cuts a stream into frames, however its bytes arrive."""

    def __init__(self, max_payload_bytes: int) -> None:
        self.max_payload_bytes = max_payload_bytes
        self.arriving_id = 0
        """The request id of the frame whose payload is incomplete, or 0 if there is none."""
        self._pieces: list[bytes] = []
        self._missing_bytes = 0

    def feed(self, data: bytes) -> list[tuple[int, int, int, int, int, bytes]]:
        """Takes more bytes. Returns the fields of each frame that is whole now, since a `Frame` costs more to make."""
        if self._pieces:
            self._pieces.append(data)
            self._missing_bytes -= len(data)
            if self._missing_bytes > 0:
                return []
            data = b"".join(self._pieces)
            self._pieces, self._missing_bytes, self.arriving_id = [], 0, 0
        frames = []
        start, size = 0, len(data)
        while size - start >= HEADER_BYTES:
            length, kind, flags, code, request_id, auxiliary = HEADER.unpack_from(data, start)
            if length > self.max_payload_bytes:
                raise FrameTooLargeError(f"frame too large: {length} bytes (limit {self.max_payload_bytes})")
            end = start + HEADER_BYTES + length
            if end > size:
                self._missing_bytes, self.arriving_id = end - size, request_id
                break
            frames.append((kind, flags, code, request_id, auxiliary, data[start + HEADER_BYTES : end]))
            start = end
        if start < size:
            self._pieces = [data[start:]]
        return frames
