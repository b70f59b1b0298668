"""How bytes stand in a line of the shell, and how a line is split."""

from __future__ import annotations

import re
import unicodedata

_ESCAPES = {b"a": b"\a", b"b": b"\b", b"t": b"\t", b"n": b"\n", b"r": b"\r", b'"': b'"', b"'": b"'", b"\\": b"\\"}
_HIDDEN = {"Cc", "Cf", "Zs", "Zl", "Zp"}
_SPACES = re.compile(rb"\s*")
_TOKEN = re.compile(rb"""([^\s"']*+)(?:"((?:[^"\\]++|\\.)*+)"|'((?:[^'\\]++|\\'?+)*+)')?""", re.DOTALL)
"""Bare text, and then perhaps the content of double quotes or that of single quotes."""
_ESCAPE = re.compile(rb"\\(?:x([0-9A-Fa-f]{2})|(.))", re.DOTALL)


class ShellSyntaxError(Exception):
    """A line that is no command."""


def reply(data: bytes) -> bytes:
    """Bare if that can be read in one way only, else in double quotes."""
    return data if _is_plain(data) else quoted(data)


def quoted(data: bytes) -> bytes:
    """In double quotes; text in UTF-8 stays readable, other bytes are escaped."""
    is_text = _is_readable(data)
    result = bytearray(b'"')
    for byte in data:
        if byte in b'"\\':
            result += b"\\" + bytes([byte])
        elif byte == 0x0A:
            result += b"\\n"
        elif 0x20 <= byte < 0x7F or (byte >= 0x80 and is_text):
            result.append(byte)
        else:
            result += b"\\x%02x" % byte
    return bytes(result + b'"')


def tokens(line: bytes) -> list[bytes]:
    """Splits a line as Redis does, but refuses an unknown escape."""
    found: list[bytes] = []
    position = 0
    while (spaces := _SPACES.match(line, position)) and spaces.end() < len(line):
        token = _TOKEN.match(line, spaces.end())
        assert token
        bare, in_double, in_single = token.groups()
        position = token.end()
        if line[position : position + 1].strip():
            is_closed = in_double is not None or in_single is not None
            raise ShellSyntaxError(
                "a closing quote must be followed by a space" if is_closed else "a quote is not closed"
            )
        found.append(bare + _ESCAPE.sub(_unescaped, in_double or b"") + (in_single or b"").replace(rb"\'", b"'"))
    return found


def _unescaped(escape: re.Match[bytes]) -> bytes:
    digits, letter = escape.groups()
    if digits:
        return bytes([int(digits, 16)])
    if letter == b"x":
        raise ShellSyntaxError("\\x must be followed by two hexadecimal digits")
    if letter not in _ESCAPES:
        raise ShellSyntaxError('unknown escape; known are \\n \\r \\t \\a \\b \\" \\\\ \\xNN')
    return _ESCAPES[letter]


def _is_plain(data: bytes) -> bool:
    if not data or re.search(rb"""[\x00-\x20"'\x7f]""", data) or not _is_readable(data):
        return False
    return data not in (b"(nil)", b"OK") and not data.startswith(b"ERROR")


def _is_readable(data: bytes) -> bool:
    """UTF-8 whose characters beyond ASCII neither break a line nor vanish from it."""
    if data.isascii():
        return True
    try:
        text = data.decode("utf-8")
    except UnicodeDecodeError:
        return False
    return all(character.isascii() or unicodedata.category(character) not in _HIDDEN for character in text)
