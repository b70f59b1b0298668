"""Requests to one chosen node, with none of a client's routing and retries, and the clusters of these tests."""

from __future__ import annotations

import contextlib
import itertools
import socket
import time
from collections.abc import Callable, Iterable, Sequence
from typing import Any

import pytest
from harness import Cluster, HarnessError, eventually

from shardkv import StatusCode
from shardkv import admin_pb2 as admin
from shardkv import kv_pb2 as kv
from shardkv.frames import PREFACE, Frame, FrameParser, FrameType, Method

ALL = ["n1", "n2", "n3"]
CHANGE_SETTINGS = 0x0011
CALLS: dict[type, tuple[int, Any]] = {
    kv.AuthenticateRequest: (Method.AUTHENTICATE, kv.AuthenticateResponse),
    kv.GetRequest: (Method.GET, kv.GetResponse),
    kv.SetRequest: (Method.SET, kv.SetResponse),
    kv.DeleteRequest: (Method.DELETE, kv.DeleteResponse),
    kv.IncrementRequest: (Method.INCREMENT, kv.WriteResponse),
    kv.TransactRequest: (Method.TRANSACT, kv.WriteResponse),
    kv.GetShardContentsRequest: (Method.GET_SHARD_CONTENTS, kv.GetShardContentsResponse),
    kv.GetViewRequest: (Method.GET_VIEW, kv.View),
    kv.ReplicateRequest: (Method.REPLICATE, kv.Receipt),
    admin.GetStatusRequest: (Method.GET_STATUS, admin.GetStatusResponse),
    admin.ChangeSettingsRequest: (CHANGE_SETTINGS, admin.Settings),
}
PIPELINED = 100


def one_shard(**departures: Any) -> Cluster:
    """A map file puts one shard on three nodes, so that a test knows its primary.

    These tests run side by side, so the cluster has no TLS, and one member of etcd.
    """
    usual = {"shard_map": [ALL], "etcd_members": 1, "secure": False}
    return Cluster(**usual | departures)


def three_ports(**departures: Any) -> Cluster:
    """A planned cluster with TLS and all ports. Its only shard has the Redis databases too."""
    return Cluster(policy={"shards": 1}, etcd_members=1, grpc=True, redis=True, **departures)


def settled_members(cluster: Cluster) -> list[str]:
    """Waits until the first shard has its planned primary. Returns its members, of which that is the first."""

    def members() -> list[str]:
        shard = cluster.status()["shards"][0]
        return shard["members"] if len(shard["members"]) == 3 and shard["members"][0] == shard["wanted"][0] else []

    cluster.wait_ready()
    return eventually("the planned primary leads", members, pause=0.3)


def becomes(condition: Callable[[], object], seconds: float) -> bool:
    """For a state that a schedule waits for, and that a correct server need not reach."""
    with contextlib.suppress(HarnessError):
        return bool(eventually("", condition, seconds))
    return False


class RefusedError(HarnessError):
    def __init__(self, code: StatusCode, message: str) -> None:
        super().__init__(f"{code.name}: {message}")
        self.code = code


class Connection(contextlib.ExitStack):
    """Calls raise RefusedError for an error of the server, and OSError if it does not answer."""

    def __init__(self, cluster: Cluster, name: str, seconds: float = 20) -> None:
        super().__init__()
        node, self._parser = cluster.nodes[name], FrameParser(1 << 26)
        self._socket = self.enter_context(socket.create_connection((node.host, node.port), seconds))
        self._socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        if cluster.credentials:
            context = cluster.credentials.context()
            self._socket = self.enter_context(context.wrap_socket(self._socket, server_hostname=node.host))
        self._socket.sendall(PREFACE)
        if cluster.credentials:
            self.call(kv.AuthenticateRequest(token=cluster.credentials.token))

    def call(self, request: Any) -> Any:
        return self.call_all([request])[0]

    def call_all(self, requests: Sequence[Any]) -> list[Any]:
        parts = (requests[first : first + PIPELINED] for first in range(0, len(requests), PIPELINED))
        return [response for part in parts for response in self._pipeline(part)]

    def _pipeline(self, requests: Sequence[Any]) -> list[Any]:
        frames = (
            Frame(FrameType.REQUEST, code=CALLS[type(each)][0], request_id=number, payload=each.SerializeToString())
            for number, each in enumerate(requests, 1)
        )
        self._socket.sendall(b"".join(frame.encode() for frame in frames))
        answers: dict[int, Frame] = {}
        while len(answers) < len(requests):
            if not (data := self._socket.recv(1 << 16)):
                raise ConnectionResetError("the server closed the connection")
            received = map(Frame._make, self._parser.feed(data))
            answers |= {frame.request_id: frame for frame in received if frame.type == FrameType.RESPONSE}
        for answer in answers.values():
            if answer.code:
                raise RefusedError(StatusCode(answer.code & 0xFF), kv.Error.FromString(answer.payload).message)
        return [CALLS[type(each)][1].FromString(answers[number].payload) for number, each in enumerate(requests, 1)]


def call(cluster: Cluster, name: str, request: Any, seconds: float = 3) -> Any:
    with Connection(cluster, name, seconds) as connection:
        return connection.call(request)


def attempt(cluster: Cluster, name: str, request: Any, seconds: float = 3) -> bool:
    """Whether the node acknowledges the request in time."""
    with contextlib.suppress(RefusedError, OSError):
        return call(cluster, name, request, seconds) is not None
    return False


def keys_of(prefix: str, count: int) -> list[bytes]:
    return [f"{prefix}-{number}".encode() for number in range(count)]


def write_all(cluster: Cluster, name: str, keys: Iterable[bytes], value: bytes | None) -> None:
    """Sets the keys, or deletes them if the value is None."""
    requests = [kv.DeleteRequest(key=key) if value is None else kv.SetRequest(key=key, value=value) for key in keys]
    with Connection(cluster, name) as connection:
        connection.call_all(requests)


def read_all(cluster: Cluster, name: str, keys: Sequence[bytes]) -> list[bytes | None]:
    """Waits until the node answers. It is a member before it has a lease."""

    def read() -> list[Any]:
        with Connection(cluster, name) as connection:
            return connection.call_all([kv.GetRequest(key=key) for key in keys])

    return [each.value if each.was_found else None for each in eventually(f"{name} answers Gets", read, 30)]


def transaction(*steps: kv.IncrementRequest | kv.SetRequest) -> kv.TransactRequest:
    fields = ({"set" if isinstance(step, kv.SetRequest) else "increment": step} for step in steps)
    return kv.TransactRequest(then=[kv.TransactRequest.Operation(**field) for field in fields])


def shard_at(cluster: Cluster, name: str, shard: int = 1) -> admin.ShardStatus:
    """What one node says about a shard."""
    shards = call(cluster, name, admin.GetStatusRequest(), 10).shards
    return next((each for each in shards if each.shard == shard), admin.ShardStatus())


def members_at(cluster: Cluster, name: str, shard: int = 1) -> list[str]:
    return [member.node for member in shard_at(cluster, name, shard).members]


def wait_for_members(cluster: Cluster, name: str, members: list[str], shard: int = 1) -> None:
    eventually(f"{name} sees the members {members}", lambda: members_at(cluster, name, shard) == members, 60)


def wait_settled(cluster: Cluster, shard: int = 1) -> None:
    """Waits until the cluster is ready, and n1 is the primary as the map wishes. No handover is due then."""
    cluster.wait_ready(90)
    eventually("n1 is the primary", lambda: members_at(cluster, "n1", shard)[:1] == ["n1"], 60)
    eventually("n1 takes writes", lambda: attempt(cluster, "n1", kv.SetRequest(key=b"settled")), 60)


def restart_all(cluster: Cluster) -> None:
    """Starts the nodes, which must all have exited."""
    cluster.start()
    cluster.wait_ready(90)


def wait_until_listening(cluster: Cluster, *names: str) -> None:
    for name in names:
        eventually(f"{name} answers", lambda name=name: call(cluster, name, admin.GetStatusRequest()))


def expect_unavailable(cluster: Cluster, names: Sequence[str], key: bytes, seconds: float) -> None:
    """For so long, these nodes must refuse every read and write with UNAVAILABLE."""
    wait_until_listening(cluster, *names)
    requests = [kv.GetRequest(key=key), kv.GetRequest(key=b"never written"), kv.SetRequest(key=key, value=b"refused")]
    end = time.monotonic() + seconds
    while time.monotonic() < end:
        for name, request in itertools.product(names, requests):
            with pytest.raises(RefusedError) as refusal:
                call(cluster, name, request, 30)
            assert refusal.value.code is StatusCode.UNAVAILABLE, f"{name}: {refusal.value}"
        time.sleep(0.5)
