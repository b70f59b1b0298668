"""Encodes protobuf fields for the requests that are sent by the thousand. The generated classes cost more."""

from __future__ import annotations

import struct

from . import kv_pb2

_SMALL_VARINTS = [bytes([number]) for number in range(128)]
_CONTINUED_BYTES = [bytes([0x80 | bits]) for bits in range(128)]
_KEY_PREFIXES = [b"\x0a" + length for length in _SMALL_VARINTS]
_ATTEMPT = struct.Struct("<BQBB")
"""The field `view`, and the tag and length of `call`."""
_FIXED_CALL_FIELDS = struct.Struct("<BQBQBQ")
_FIXED64, _LENGTH_DELIMITED = 1, 2


def varint(number: int) -> bytes:
    if number < 0x80:
        return _SMALL_VARINTS[number]
    if number < 0x4000:
        return _CONTINUED_BYTES[number & 0x7F] + _SMALL_VARINTS[number >> 7]
    return _CONTINUED_BYTES[number & 0x7F] + varint(number >> 7)


def key_field(key: bytes) -> bytes:
    """The key of a Get, a Set or a Delete. It is a whole GetRequest."""
    return _KEY_PREFIXES[len(key)] + key if len(key) < 0x80 else b"\x0a" + varint(len(key)) + key


def set_fields(values: dict[bytes, bytes], ttl_ms: int) -> dict[bytes, bytes]:
    """For each key, the fields of its SetRequest that follow the key."""
    ttl = kv_pb2.SetRequest(ttl_ms=ttl_ms).SerializeToString()
    return {key: b"\x12%b%b%b" % (varint(len(value)), value, ttl) for key, value in values.items()}


def call_id(client: int, number: int, first_open: int, began_ms: int, lane: int) -> bytes:
    """A CallId. Its fields of a fixed size come first."""
    fixed = _FIXED_CALL_FIELDS.pack(0x09, client, 0x21, began_ms, 0x29, lane)
    return b"%b\x10%b\x18%b" % (fixed, varint(number), varint(first_open))


class WriteEncoder:
    """Puts together requests of one type."""

    def __init__(self, kind: type[kv_pb2.SetRequest] | type[kv_pb2.DeleteRequest]) -> None:
        numbers = kind.DESCRIPTOR.fields_by_name
        self._view_tag = numbers["view"].number << 3 | _FIXED64
        self._call_tag = numbers["call"].number << 3 | _LENGTH_DELIMITED

    def attempt(self, key: bytes, fields: bytes, view: int, call: bytes) -> bytes:
        """`fields` and `call` are encoded already."""
        return key_field(key) + fields + _ATTEMPT.pack(self._view_tag, view, self._call_tag, len(call)) + call
