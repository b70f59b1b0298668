"""How the keys and strings of a Redis database are stored, as proto/PROTOCOL.md specifies. No I/O."""

from __future__ import annotations

from binascii import crc_hqx
from collections.abc import Iterator
from dataclasses import dataclass
from typing import Any, TypeVar

from google.protobuf.message import Message

from . import kv_pb2
from .errors import InvalidArgumentError

Request = TypeVar("Request", bound=Message)
SLOT_COUNT = 16384
_MARK = b"\xffRDS"
"""A collection begins with these bytes and its type. So a string that begins with them gets a header too."""
_STRING_HEADER = _MARK + b"\0"
_COLLECTION_HEADERS = tuple(_MARK + bytes([kind]) for kind in range(1, 5))


def slot_of(name: bytes) -> int:
    """The hash slot of a key, as in Redis Cluster."""
    tag, closing, _ = name.partition(b"{")[2].partition(b"}")
    return crc_hqx(tag if tag and closing else name, 0) % SLOT_COUNT


def is_marked(value: bytes) -> bool:
    """Any other value is stored as it is shown."""
    return value.startswith(_MARK)


def stored_string(string: bytes) -> bytes:
    return _STRING_HEADER + string if string.startswith(_MARK) else string


def shown_value(stored: bytes) -> bytes:
    """The string that a record holds, or the stored bytes of a collection."""
    return stored.removeprefix(_STRING_HEADER)


def is_collection(stored: bytes) -> bool:
    return stored.startswith(_COLLECTION_HEADERS)


@dataclass(frozen=True)
class Keyspace:
    """A database in one layout. The name `cart` of database 0 is the record `{db0}:cart`, or `{db0.SLOT}:cart`.

    The page tokens and cursors that it shows begin with a byte that names the layout in which they are valid.
    """

    database: int
    is_sharded: bool

    @property
    def other_layout(self) -> Keyspace:
        return Keyspace(self.database, not self.is_sharded)

    def record(self, name: bytes) -> bytes:
        if self.is_sharded:
            return b"{db%d.%d}:%b" % (self.database, slot_of(name), name)
        return b"{db%d}:%b" % (self.database, name)

    def name(self, record: bytes) -> bytes | None:
        """None if the record holds no key of this keyspace."""
        name = record.partition(b"}")[2][1:]
        return name if self.record(name) == record else None

    def has_issued(self, position: bytes) -> bool:
        """Whether a page token or a cursor is valid in this layout."""
        return position.startswith(self._layout_mark)

    def stored(self, request: Request) -> Request:
        """A copy of a request, for the records. Raises InvalidArgumentError for a transaction across slots."""
        copy = type(request)()
        copy.CopyFrom(request)
        if isinstance(copy, kv_pb2.ScanRequest):
            copy.prefix, copy.name_prefix = self._prefixes(copy.prefix)
            copy.page_token = copy.page_token[1:] if self.has_issued(copy.page_token) else b""
        elif isinstance(copy, kv_pb2.WatchRequest):
            copy.key, copy.name_prefix = self._prefixes(copy.key) if copy.is_prefix else (self.record(copy.key), b"")
            copy.cursor = copy.cursor[1:]
        elif isinstance(copy, kv_pb2.TransactRequest):
            self._store_transaction(copy)
        else:
            self._store(copy)
        return copy

    def show(self, response: Any, request: Any) -> None:
        """Changes a response into the answer to the caller's own request."""
        if isinstance(response, kv_pb2.ScanResponse):
            self._show_items(response.items, request.prefix)
            if response.next_page_token:
                response.next_page_token = self._layout_mark + response.next_page_token
        elif isinstance(response, kv_pb2.WatchResponse):
            self._show_items(response.changes, request.key)
            response.cursor = self._layout_mark + response.cursor
        else:
            for each in (response, *getattr(response, "results", ())):
                each.value = shown_value(each.value)

    @property
    def _layout_mark(self) -> bytes:
        return b"\1" if self.is_sharded else b"\0"

    def _prefixes(self, prefix: bytes) -> tuple[bytes, bytes]:
        """The prefix of the records, and the `name_prefix`."""
        return (b"{db%d." % self.database, prefix) if self.is_sharded else (self.record(prefix), b"")

    def _store_transaction(self, request: kv_pb2.TransactRequest) -> None:
        parts = list(parts_of(request))
        if self.is_sharded and len({slot_of(part.key) for part in parts}) > 1:
            raise InvalidArgumentError(
                f"database {self.database} is sharded, so a transaction's keys must be in one hash slot: give them "
                "the same tag, as in {user:7}:cart and {user:7}:orders"
            )
        for part in parts:
            self._store(part)

    def _store(self, part: Any) -> None:
        """Changes a check, or a request for one key."""
        part.key = self.record(part.key)
        if isinstance(part, kv_pb2.SetRequest):
            part.value = stored_string(part.value)
        elif isinstance(part, kv_pb2.LockRequest):
            part.owner = stored_string(part.owner)
        if hasattr(part, "condition") and part.condition.HasField("value"):
            part.condition.value = stored_string(part.condition.value)

    def _show_items(self, items: Any, prefix: bytes) -> None:
        foreign = []
        for index, item in enumerate(items):
            name = self.name(item.key)
            if name is None or not name.startswith(prefix):
                foreign.append(index)
                continue
            item.key = name
            if is_marked(value := item.value):
                item.value = shown_value(value)
        for index in reversed(foreign):
            del items[index]


def parts_of(request: kv_pb2.TransactRequest) -> Iterator[Any]:
    """The checks of a transaction, and the requests of its operations. Each has a key."""
    yield from request.checks
    for operation in (*request.then, *request.otherwise):
        yield getattr(operation, str(operation.WhichOneof("request")))
