"""An etcd of three members to compare with, and the few messages of its rpc.proto that this needs."""

from __future__ import annotations

from collections.abc import Generator, Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path
from typing import Any

from harness import Etcd, Process, call, etcd_program, eventually, fetch
from processes import cores_for, prefer
from programs import VERSIONS, MeasureError, messages


def varint(number: int) -> bytes:
    return bytes([number]) if number < 128 else bytes([number & 127 | 128]) + varint(number >> 7)


def encode(fields: dict[int, Any]) -> bytes:
    """A message of numbers and bytes, from its fields by number. We have no generated code for etcd."""
    return b"".join(
        varint(number << 3 | 2) + varint(len(value)) + value
        if isinstance(value, bytes)
        else varint(number << 3) + varint(value)
        for number, value in fields.items()
    )


def decode(message: bytes) -> dict[int, Any]:
    """The fields by number: a message without fields keeps them all as unknown ones."""
    parsed = messages().GetShardMapRequest.FromString(message)
    # protobuf is there only once the messages are.
    from google.protobuf.unknown_fields import UnknownFieldSet

    return {field.field_number: field.data for field in UnknownFieldSet(parsed)}


def transactions(key: bytes, value: bytes) -> Generator[bytes, bytes, None]:
    """Yields TxnRequests, and is sent their answers: a put, if the key's mod_revision is that of the last answer."""
    revision, put = 0, encode({2: encode({1: key, 2: value})})
    while True:
        answer = decode((yield encode({1: encode({2: 2, 3: key, 6: revision}), 2: put})))
        if not answer.get(2):
            raise MeasureError(f"a transaction changed nothing: {answer}")
        revision = decode(answer[1])[3]


@contextmanager
def etcd(folder: str, wrapper: Sequence[object] = ()) -> Iterator[tuple[list[Process], int]]:
    """Three members, and the leader's port. One follower runs under the command `wrapper`."""
    VERSIONS["etcd"] = call(etcd_program(), "--version").partition("\n")[0]
    with Etcd(3, folder=Path(folder), cores=cores_for(1)[0]) as members:
        if wrapper:
            first = eventually("etcd has a leader", members.leader)
            follower = next(name for name in members.names if name != first)
            members.kill(follower)
            members.wrappers[follower] = wrapper
            members.start(follower)
            eventually("etcd's follower is back", lambda: fetch(f"http://{members.addresses[follower]}/health"))
        for process in members.processes.values():
            prefer(process.id)
        leader = members.addresses[eventually("etcd has a leader", members.leader)]
        yield list(members.processes.values()), int(leader.rpartition(":")[2])
