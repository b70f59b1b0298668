"""Validates and normalizes the callers' arguments before anything is sent.

A wrong type raises TypeError. A wrong value raises InvalidArgumentError, which is a ValueError too.
"""

from __future__ import annotations

import math
import operator
from collections.abc import Iterable, Mapping, Sequence
from contextlib import suppress
from datetime import timedelta
from enum import Enum
from typing import Any, SupportsIndex

from .errors import InvalidArgumentError

Key = str | bytes | bytearray | memoryview
Value = str | bytes | bytearray | memoryview
Duration = float | timedelta
"""A number counts seconds."""
"""When a write must be on the disks of all replicas: never, within a second, or before it returns."""
LONGEST_SECONDS = (2**32 - 1) / 1000
"""49 days, the longest time that a request can name. Longer times, including `math.inf`, are clamped to it."""
MAX_TTL_MS = 2**63 - 1
MAX_BYTES = 1 << 30
"""The size above which no server accepts a key or value. Most clusters have a lower limit."""


class Omitted(Enum):
    """The default of an argument for which None would be a mistake."""

    OMITTED = "omitted"


OMITTED = Omitted.OMITTED


def data(what: str, value: object) -> bytes:
    """The bytes of a key or a value: text as UTF-8, and everything that files and sockets take too."""
    if isinstance(value, str):
        try:
            value = value.encode()
        except UnicodeEncodeError as error:
            raise InvalidArgumentError(f"the {what} is not valid text: {error}") from error
    if type(value) is bytes and len(value) <= MAX_BYTES:
        return value
    try:
        view = memoryview(value)  # type: ignore[arg-type]
    except TypeError:
        raise TypeError(f"the {what} must be str or bytes, not {type(value).__name__}; convert it first") from None
    except ValueError as error:
        raise InvalidArgumentError(f"the {what} cannot be read: {error}") from error
    if view.nbytes > MAX_BYTES:
        raise InvalidArgumentError(f"the {what} is too large: {view.nbytes} bytes (limit {MAX_BYTES})")
    return view.tobytes()


def key(value: object) -> bytes:
    """The bytes of a key."""
    found = data("key", value)
    if not found:
        raise InvalidArgumentError("the key is empty")
    return found


def keys(given: Iterable[Key]) -> dict[str | bytes, bytes]:
    """Maps each key to its bytes. Buffers cannot be keys of a dict, so they become bytes. A single key is rejected."""
    if isinstance(given, (str, bytes, bytearray, memoryview)) or not isinstance(given, Iterable):
        raise TypeError(f"the keys must be a list or another iterable, not {type(given).__name__}")
    listed = list(given)
    names = _each_key(listed)
    return {each if isinstance(each, str) else name: name for each, name in zip(listed, names, strict=True)}


def items(given: Mapping[Any, Value]) -> dict[bytes, bytes]:
    """Keys with their values."""
    if not isinstance(given, Mapping):
        raise TypeError(f"the values must be a dict or another mapping, not {type(given).__name__}")
    pairs = list(given.items())
    names = _each_key([name for name, _ in pairs])
    return dict(zip(names, _each_data("value", [value for _, value in pairs]), strict=True))


def _each_data(what: str, given: list[Any]) -> list[bytes]:
    """As `data` for each element. A list of only text or only bytes needs no call for each."""
    kinds = set(map(type, given))
    found = None
    if kinds == {bytes}:
        found = given
    elif kinds == {str}:
        with suppress(UnicodeEncodeError):
            found = list(map(str.encode, given))
    return found if found and max(map(len, found)) <= MAX_BYTES else [data(what, each) for each in given]


def _each_key(given: list[Any]) -> list[bytes]:
    found = _each_data("key", given)
    return found if all(found) else [key(each) for each in found]


def number(what: str, value: Any) -> float:
    """Any real number but NaN; huge ones become infinite."""
    if isinstance(value, bool) or not hasattr(value, "__float__"):
        raise TypeError(f"{what} must be a number, not {type(value).__name__}")
    try:
        result = float(value)
    except OverflowError:
        result = math.inf if value > 0 else -math.inf
    except ValueError as error:
        raise InvalidArgumentError(f"{what} must be a number: {error}") from error
    if math.isnan(result):
        raise InvalidArgumentError(f"{what} must be a number, not NaN")
    return result


def seconds(what: str, value: object) -> float:
    """A duration; see LONGEST_SECONDS."""
    return min(_seconds(what, value), LONGEST_SECONDS)


def _seconds(what: str, value: object) -> float:
    return value.total_seconds() if isinstance(value, timedelta) else number(what, value)


def optional_seconds(timeout: object) -> float | None:
    """A call's own timeout."""
    return None if timeout is None else seconds("timeout", timeout)


def ttl_ms(ttl: object) -> int:
    """Converts a TTL to milliseconds, rounded up. None becomes 0, which means no expiry on the wire."""
    if ttl is None:
        return 0
    milliseconds = _seconds("ttl", ttl) * 1000
    if milliseconds < 0:
        raise InvalidArgumentError(f"the TTL is negative: {milliseconds:g} ms")
    if milliseconds == 0:
        raise InvalidArgumentError("the TTL is 0; leave it out for a value that never expires")
    return MAX_TTL_MS if milliseconds >= MAX_TTL_MS else max(1, math.ceil(round(milliseconds, 3)))


def slack_ms(slack: object, ttl: object) -> int:
    """Converts the slack of a Touch to milliseconds, rounded up."""
    seconds = _seconds("slack", slack)
    if seconds < 0 or (seconds > 0 and ttl is None):
        raise InvalidArgumentError("slack must not be negative, and requires a TTL")
    return ttl_ms(seconds) if seconds else 0


def integer(what: str, value: object) -> int:
    """A whole number of 64 bits."""
    if isinstance(value, bool) or not isinstance(value, SupportsIndex):
        raise TypeError(f"{what} must be an int, not {type(value).__name__}")
    result = operator.index(value)
    if not -(2**63) <= result < 2**63:
        raise InvalidArgumentError(f"{what} must be a 64-bit integer: from {-(2**63)} to {2**63 - 1}")
    return result


def flag(what: str, value: object) -> bool:
    if not isinstance(value, bool):
        raise TypeError(f"{what} must be True or False, not {type(value).__name__}")
    return value


def version(what: str, value: object) -> int:
    """Validates a version. None is rejected, because a write whose condition failed returns it."""
    if value is None:
        raise TypeError(
            f"{what} must be an int, not None; check whether the write that returned it has happened, "
            f"or leave {what} out"
        )
    if isinstance(value, bool) or not isinstance(value, int):
        raise TypeError(f"{what} must be an int, not {type(value).__name__}")
    if not 0 < value < 2**64:
        raise InvalidArgumentError(f"{what} is not a valid version: it must be from 1 to 2**64 - 1")
    return value


def addresses(nodes: Sequence[str]) -> list[str]:
    """Validates the bootstrap addresses from which a client fetches the shard map."""
    if isinstance(nodes, (str, bytes)) or not isinstance(nodes, Iterable):
        raise TypeError(f'nodes must be a list as ["host:port"], not {type(nodes).__name__}')
    found = list(nodes)
    if wrong := [node for node in found if not isinstance(node, str)]:
        raise TypeError(f'a node must be a str as "host:port", not {type(wrong[0]).__name__}')
    return found
