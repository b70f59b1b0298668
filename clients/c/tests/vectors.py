"""The conformance vectors as lines of words, which conformance_test.c reads.

    python3 tests/vectors.py PROTO_DIRECTORY

    header HEX LENGTH TYPE FLAGS CODE REQUEST_ID AUXILIARY
    status HEX METHOD CODE REASON RETRY_AFTER
                                                  the whole frame; the call that it answers, of kv.Kv; numbers
    message TYPE HEX FIELDS ENCODES               ENCODES: 1 = the fields encode to these bytes
    malformed TYPE HEX
    skipped HEX                                   the whole frame
    method NAME NUMBER                            of kv.Kv

"-" stands for no bytes. FIELDS has no spaces: {name=value,...}, names in ascending order, defaults left out; bytes and
text in hexadecimal digits, lists as [value,...]. Only the messages of kv.proto are included.
"""

import json
import re
import sys
from pathlib import Path

HEADER_DIGITS = 32
directory = Path(sys.argv[1])


def read_types():
    """The types of the fields of each message of kv.proto."""
    types, open_messages = {}, []
    for line in (directory / "kv.proto").read_text().splitlines():
        if message := re.match(r"\s*(?:message|enum) (\w+) \{(\}?)", line):
            types[message[1]] = {}
            open_messages += [] if message[2] else [message[1]]
        elif re.match(r"\s*oneof ", line):
            open_messages.append(open_messages[-1])
        elif re.match(r"\s*\}", line) and open_messages:
            open_messages.pop()
        elif (field := re.match(r"\s*(?:repeated )?(\w+) (\w+) = \d+", line)) and open_messages:
            types[open_messages[-1]][field[2]] = field[1]
    return types


def read(name):
    return json.loads((directory / "conformance" / name).read_text())


def canonical(value, kind):
    """A value of a type of kv.proto."""
    if isinstance(value, dict):
        return "{" + ",".join(f"{name}={canonical(value[name], types[kind][name])}" for name in sorted(value)) + "}"
    if isinstance(value, list):
        return "[" + ",".join(canonical(element, kind) for element in value) + "]"
    if isinstance(value, bool):
        return str(int(value))
    return value.encode().hex() if kind == "string" else str(value)


types = read_types()
numbers = read("numbers.json")
codes = numbers["statuses"]
reasons = {name: reason["number"] for name, reason in numbers["reasons"].items()}
frames = read("frames.json")
for frame in frames["frames"] + frames["tolerated"]:
    encoded = frame["bytes"]
    payload = encoded[HEADER_DIGITS:] or "-"
    if "header" in frame:
        header = frame["header"]
        names = ("length", "type", "flags", "code", "request_id", "auxiliary")
        print("header", encoded[:HEADER_DIGITS], *(header[name] for name in names))
    if frame.get("frame") == "skipped":
        print("skipped", encoded)
    service, method = frame.get("method", "kv.Kv.Get").rsplit(".", 1)
    if frame.get("frame", "RESPONSE") == "RESPONSE" and "status" in frame and service == "kv.Kv":
        status = codes[frame["status"]], reasons[frame["reason"]]
        print("status", encoded, method, *status, frame.get("retry_after_ms", 0))
    if frame.get("message") in types:
        fields = canonical(frame["fields"], frame["message"])
        print("message", frame["message"], payload, fields, int("header" in frame))
for vector in frames["malformed"]:
    if vector["message"] in types:
        print("malformed", vector["message"], vector["payload"])
for name, method in numbers["methods"].items():
    if name.startswith("kv.Kv."):
        print("method", name.removeprefix("kv.Kv."), method["number"])
