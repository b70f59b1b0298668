"""redis.json: the records that hold the keys and strings of a Redis database."""

import binascii
import random

MARK = bytes.fromhex("ff524453")


def slot(name: bytes) -> int:
    tag, closed, _ = name.partition(b"{")[2].partition(b"}")
    return binascii.crc_hqx(tag if tag and closed else name, 0) % 16384


def redis() -> dict[str, object]:
    texts = ["", "cart", "123456789", "{user:7}:cart", "a{}b", "{}{x}", "{{x}}", "{x", "x}{y}", "{db1}:a", "é", "\0"]
    draws = random.Random(1)
    names = [text.encode() for text in texts] + [draws.randbytes(length) for length in (1, 2, 7, 40, 300)]
    keys = [
        {
            "database": database,
            "name": name.hex(),
            "slot": slot(name),
            "unsharded": (b"{db%d}:%b" % (database, name)).hex(),
            "sharded": (b"{db%d.%d}:%b" % (database, slot(name), name)).hex(),
        }
        for name, database in zip(names, [0, 9, 15] * len(names), strict=False)
    ]
    other_records = [b"cart", b"{db0}!layout", b"{db0.0}!guard", b"{db0.1}:cart", b"{db1}:cart", b"{db00}:a", b"{db0}"]
    strings = [b"", b"text", MARK[:3], MARK, MARK + b"\0", MARK + b"\1hash", b"x" + MARK]
    return {
        "keys": keys,
        "no_keys_of_database_0": [record.hex() for record in other_records],
        "strings": [
            {"string": string.hex(), "stored": (MARK + b"\0" + string if string.startswith(MARK) else string).hex()}
            for string in strings
        ],
        "read_unchanged": [MARK.hex(), (MARK + b"\5").hex()],
        "collections": [(MARK + bytes([kind]) + b"items").hex() for kind in range(1, 5)],
    }
