"""Protobuf and frames from the documents alone: no library and no code of ours, so that a mistake there shows."""

import re
from pathlib import Path
from struct import Struct

SCHEMA_FILES = [Path(__file__).parents[2] / f"{name}.proto" for name in ("kv", "admin", "peer")]
FRAME_TYPES = {"HELLO": 1, "REQUEST": 2, "RESPONSE": 3, "CANCEL": 4, "PING": 5, "GOAWAY": 6}


class Schema:
    """The messages, enums and methods of the .proto files. A type within a message is called Outer.Inner."""

    STATEMENT = re.compile(
        r"reserved [^;]*;"
        r"|(?P<block>message|enum|service|oneof) (?P<name>\w+) \{"
        r"|rpc (?P<method>\w+)\((?P<request>\w+)\) returns \((?P<response>\w+)\); // (?P<code>0x\w+)"
        r"|(?P<many>repeated )?(?P<kind>[\w.]+) (?P<field>\w+) = (?P<number>\d+)( \[.*\])?;"
        r"|(?P<value>\w+) = (?P<value_number>\d+);"
        r"|\}"
    )

    def __init__(self, text):
        self.messages, self.enums, self.methods = {}, {}, {}
        self.choices = set()
        """The fields of a oneof, as (message, name). They are written also when they have the default value."""
        within, is_in_oneof = [], False
        for found in self.STATEMENT.finditer(re.sub(r"//(?! 0x)[^\n]*", "", text)):
            outer = ".".join(within)
            if found["block"] == "oneof" or (is_in_oneof and found[0] == "}"):
                is_in_oneof = not is_in_oneof
            elif found["block"]:
                within.append(found["name"])
                self._begin(found["block"], ".".join(within))
            elif found["method"]:
                number = int(found["code"], 16)
                self.methods[f"kv.{outer}.{found['method']}"] = (number, found["request"], found["response"])
            elif found["field"]:
                inner = f"{outer}.{found['kind']}"
                kind = inner if inner in self.messages or inner in self.enums else found["kind"]
                self.messages[outer].append((int(found["number"]), found["field"], kind, bool(found["many"])))
                if is_in_oneof:
                    self.choices.add((outer, found["field"]))
            elif found["value"]:
                self.enums[outer][found["value"]] = int(found["value_number"])
            elif found[0] == "}":
                within.pop()

    def _begin(self, block, name):
        if block == "message":
            self.messages[name] = []
        elif block == "enum":
            self.enums[name] = {}

    def encode(self, message, fields):
        """Fields in ascending order, defaults left out, as every protobuf library writes them."""
        unknown = set(fields) - {name for _, name, _, _ in self.messages[message]}
        assert not unknown, f"{message} has no {unknown}"
        return b"".join(
            self._value(number, kind, fields[name])
            if (message, name) in self.choices
            else self._field(number, kind, many, fields[name])
            for number, name, kind, many in sorted(self.messages[message])
            if name in fields
        )

    def _field(self, number, kind, many, value):
        if many and kind in ("int32", "uint32", "fixed64"):
            pack = Struct("<Q").pack if kind == "fixed64" else varint
            return key(number, 2) + prefixed(b"".join(pack(int(item)) for item in value)) if value else b""
        if many:
            return b"".join(self._value(number, kind, item) for item in value)
        if kind in self.messages or kind in ("bytes", "string"):
            return self._value(number, kind, value) if value or kind in self.messages else b""
        return self._value(number, kind, value) if self._number(kind, value) else b""

    def _value(self, number, kind, value):
        if kind in ("bytes", "string"):
            return key(number, 2) + prefixed(bytes.fromhex(value) if kind == "bytes" else value.encode())
        if kind == "fixed64":
            return key(number, 1) + Struct("<Q").pack(int(value))
        if kind in self.messages:
            return key(number, 2) + prefixed(self.encode(kind, value))
        return key(number, 0) + varint(self._number(kind, value))

    def _number(self, kind, value):
        if kind in self.enums:
            return self.enums[kind][value]
        return int(value) << 1 ^ int(value) >> 63 if kind == "sint64" else int(value)


def varint(value):
    value &= 2**64 - 1
    encoded = bytearray()
    while value > 127:
        encoded.append(value & 127 | 128)
        value >>= 7
    return bytes(encoded + bytes([value]))


def key(number, wire_type):
    return varint(number << 3 | wire_type)


def prefixed(data):
    return varint(len(data)) + data


def header(length, frame_type, flags=0, code=0, request_id=0, auxiliary=0):
    return Struct("<IBBHII").pack(length, frame_type, flags, code, request_id, auxiliary)


SCHEMA = Schema("".join(file.read_text() for file in SCHEMA_FILES))
