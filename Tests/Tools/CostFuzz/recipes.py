"""Short descriptions of large requests, and their mutations. The methods and their fields come from kv.proto."""

from __future__ import annotations

import random
import re
from dataclasses import dataclass, replace
from typing import Any

from harness import ROOT

from shardkv import kv_pb2

PREFIX = b"{db0}:v"
"""The weakest token may only read the keys with this prefix."""
MAX_BYTES = 4 << 20
METHODS = {
    name: (int(number, 16), getattr(kv_pb2, request).DESCRIPTOR)
    for name, request, number in re.findall(r"rpc (\w+)\((\w+)\).*// (0x\w+)", (ROOT / "proto/kv.proto").read_text())
}
KEYS = [b"v", b"vlarge", b"vhash", b"vset", b"vlist", b"vzset"]
WORDS = [*KEYS, b"", b"0", b"1", b"-1", b"-inf", b"+inf", b"*", b"match", b"withscores", b"while true do end"]
COUNTS = [1, 1, 2, 128, 1000, 30_000, 2_000_000]


def varint(number: int) -> bytes:
    return bytes([number]) if number < 128 else bytes([number & 127 | 128]) + varint(number >> 7)


def delimited(field: int, content: bytes) -> bytes:
    return varint(field << 3 | 2) + varint(len(content)) + content


def bulk(word: bytes) -> bytes:
    return b"$%d\r\n%s\r\n" % (len(word), word)


def some_count(of: bytes) -> int:
    return max(1, min(random.choice(COUNTS), (MAX_BYTES - 1000) // max(1, len(of))))


def some_field(message: Any) -> bytes:
    """An encoded field of the message, or one that it lacks."""
    field = random.choice([*message.fields, None])
    if field is None:
        return delimited(15, b"") if 15 not in message.fields_by_number else delimited(99, b"")
    if field.message_type:
        inner = some_field(field.message_type)
        return delimited(field.number, inner * random.choice([0, 1, some_count(inner)]))
    if field.type in (field.TYPE_BYTES, field.TYPE_STRING):
        tail = random.choice([b"", b"x", b"{", "\u0301\u0316".encode()])
        return delimited(field.number, PREFIX[:-1] + random.choice(KEYS) + tail * some_count(tail))
    number = random.choice([0, 1, 2, 1 << 20, (1 << 31) - 1, (1 << 64) - 1])
    if field.type == field.TYPE_FIXED64:
        return varint(field.number << 3 | 1) + number.to_bytes(8, "little")
    return varint(field.number << 3) + varint(number)


def some_commands(arities: dict[bytes, int]) -> bytes:
    """A Redis command whose last argument is repeated if it may be, and which is repeated itself."""
    name, arity = random.choice(list(arities.items()))
    words = [name, random.choice(KEYS + WORDS[-1:]), *random.choices(WORDS, k=8)][: abs(arity)]
    extra = bulk(random.choice(WORDS))
    count = random.choice([0, some_count(extra)]) if arity < 0 else 0
    one = b"*%d\r\n" % (len(words) + count) + b"".join(map(bulk, words)) + extra * count
    return one * some_count(one)


@dataclass(frozen=True)
class Recipe:
    method: str
    token: str
    node: str
    parts: tuple[tuple[bytes, int], ...] = ()
    """Encoded fields, each with the number of its repetitions."""

    def __str__(self) -> str:
        parts = ", ".join(f"{count} of {part[:48]!r} ({len(part)} bytes)" for part, count in self.parts)
        return f"{self.method} by the {self.token} at {self.node}: {parts}"

    @property
    def payload(self) -> bytes:
        """It begins with a key that all tokens may read, so that most requests pass the first checks."""
        keys = [field for field in METHODS[self.method][1].fields if field.name in ("key", "prefix")]
        start = b"".join(delimited(field.number, PREFIX + b"large") for field in keys)
        payload = start + b"".join(part * count for part, count in self.parts)
        # A writer gets other keys, so that the large values stay.
        for key in KEYS[1:] if self.token == "writer" else []:
            payload = payload.replace(key, key.upper())
        return payload

    def mutated(self, arities: dict[bytes, int]) -> Recipe:
        message = METHODS[self.method][1]
        if self.method == "Run" and random.random() < 0.7:
            flags = {name: random.random() < 0.7 for name in ("atomic", "read_only")}
            parts = [(kv_pb2.RunRequest(commands=some_commands(arities), **flags).SerializeToString(), 1)]
        else:
            field = some_field(message)
            parts = [(field, random.choice([1, some_count(field)]))]
        for old in reversed(self.parts):
            if random.random() < 0.8 and sum(len(part) * count for part, count in [old, *parts]) <= MAX_BYTES:
                parts.insert(0, old)
        return replace(self, parts=tuple(parts))
