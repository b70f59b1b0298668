"""An etcd of three members to compare with, and the few messages of its rpc.proto that this needs."""

from __future__ import annotations

import signal
from collections.abc import Generator, Iterator
from contextlib import ExitStack, contextmanager
from typing import Any

from processes import Process, cores_for, eventually, flags, free_port
from programs import MeasureError, debian_program, messages
from wire import GRPCConnection

NODES = ("e1", "e2", "e3")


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
    parsed = messages().GetStatusRequest.FromString(message)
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


def is_leader(port: int) -> bool:
    with GRPCConnection(port, "/etcdserverpb.Maintenance/Status") as connection:
        status = decode(connection.call([b""])[0])
    return status.get(4) == decode(status[1])[2]


@contextmanager
def etcd(folder: str) -> Iterator[tuple[list[Process], int]]:
    """Three members, and the leader's port."""
    ports, peers = [free_port() for _ in NODES], {node: f"http://127.0.0.1:{free_port()}" for node in NODES}
    command = [*debian_program("etcd", "etcd-server"), "--initial-cluster", ",".join(map("=".join, peers.items()))]
    with ExitStack() as stack:
        members = []
        for node, port in zip(NODES, ports):
            own = {"name": node, "data_dir": f"{folder}/etcd-{node}"}
            own |= dict.fromkeys(["listen_client_urls", "advertise_client_urls"], f"http://127.0.0.1:{port}")
            own |= dict.fromkeys(["listen_peer_urls", "initial_advertise_peer_urls"], peers[node])
            members.append(stack.enter_context(Process(*command, *flags(own), cores=cores_for(1)[0])))
            # After SIGTERM a leader waits for a successor.
            stack.callback(members[-1].send, signal.SIGKILL)
        yield members, eventually("etcd has a leader", lambda: next(filter(is_leader, ports), None))
