"""Servers that answer as a test wants, and remember what they were asked."""

from __future__ import annotations

import asyncio
import json
import socket
import time
from collections.abc import Awaitable, Callable, Iterable
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from google.protobuf.message import Message
from harness import reserved_port

from shardkv import AsyncClient, Options, Reason, StatusCode, kv_pb2
from shardkv.connection import Waiter
from shardkv.frames import ACKNOWLEDGEMENT, PREFACE, ROUTED, Frame, FrameParser, FrameType, Method
from shardkv.links import Link

MESSAGES: dict[Method, type[Message]] = {
    Method.GET: kv_pb2.GetRequest,
    Method.SET: kv_pb2.SetRequest,
    Method.REPLICATE: kv_pb2.ReplicateRequest,
    Method.DELETE: kv_pb2.DeleteRequest,
    Method.INCREMENT: kv_pb2.IncrementRequest,
    Method.TOUCH: kv_pb2.TouchRequest,
    Method.TRANSACT: kv_pb2.TransactRequest,
    Method.LOCK: kv_pb2.LockRequest,
    Method.SCAN: kv_pb2.ScanRequest,
    Method.WATCH: kv_pb2.WatchRequest,
    Method.RUN: kv_pb2.RunRequest,
    Method.GET_SHARD_MAP: kv_pb2.GetShardMapRequest,
    Method.AUTHENTICATE: kv_pb2.AuthenticateRequest,
    Method.GET_VIEW: kv_pb2.GetViewRequest,
}
WRITES = (Method.SET, Method.DELETE, Method.INCREMENT, Method.TOUCH, Method.TRANSACT, Method.LOCK)
ONE_SHARD = b'{"numShards": 1, "nodes": {"n1": {"address": "127.0.0.1", "port": 9000}}, "shards": {"1": ["n1"]}}'
"""What a node answers to GetShardMap, unless a test gives it another map."""

EVERY_CALL: dict[str, tuple[Any, ...]] = {
    "get": ("key",),
    "get_entry": ("key",),
    "get_many": (["key", "other"],),
    "set": ("key", "1"),
    "set_if_absent": ("key", "1"),
    "compare_and_set": ("key", "1", "2"),
    "exists": ("key",),
    "get_and_set": ("key", "1"),
    "get_and_delete": ("key",),
    "touch": ("key", 60),
    "get_and_touch": ("key", 60),
    "increment": ("key",),
    "set_many": ({"key": "1", "other": "1"},),
    "delete": ("key",),
    "delete_many": (["key", "other"],),
}
"""The client's calls, each with arguments that it takes."""


@dataclass(frozen=True)
class Refusal:
    code: StatusCode
    reason: Reason = Reason.NONE
    retry_after_ms: int = 0
    server_time_ms: int = 0
    view: kv_pb2.View | None = None
    call_floor_ms: int = 0
    refused_step: kv_pb2.RefusedStep | None = None


@dataclass(frozen=True)
class Request:
    node: str
    method: Method
    message: Any
    timeout_ms: int
    request_id: int
    flags: int = 0

    @property
    def call(self) -> tuple[int, int, int]:
        return self.message.call.client, self.message.call.number, self.message.call.began_ms


class Cut(Exception):
    """Ends the connection in place of an answer."""


Answer = bytes | Refusal | None
"""None = no answer, ever."""
Script = Callable[[Request], Awaitable[Answer]]


def patient(**changes: Any) -> Options:
    """Options under which a busy machine changes nothing: long timeouts, and reads that ignore speed."""
    defaults: dict[str, Any] = {"timeout": 30, "attempt_timeout": 15, "connect_timeout": 30, "balancing": "round-robin"}
    defaults["hedge_after"] = None
    return Options(**defaults | changes)


def hello(**changes: Any) -> kv_pb2.Hello:
    defaults: dict[str, Any] = {"server_time_ms": int(time.time() * 1000), "protocol_version": 2}
    return kv_pb2.Hello(**defaults | changes)


class FakeNode:
    """Answers by its view as a server does; a script may say what it answers to reads and writes."""

    def __init__(self, name: str) -> None:
        self.name = name
        self.port = 0
        self._reservation: socket.socket | None = None
        self.reads = 0
        """How many reads of the socket brought requests."""
        self.accepted = self.greetings = 0
        self.requests: list[Request] = []
        self.cancelled: list[int] = []
        self.records: dict[bytes, kv_pb2.GetResponse] = {}
        self.results: dict[tuple[int, int, int], bytes] = {}
        """By call."""
        self.view: kv_pb2.View | None = None
        """None = it knows none, and takes any."""
        self.script: Script | None = None
        self.shard_map = ONE_SHARD
        self.map_epoch = 0
        self.hello: kv_pb2.Hello | None = hello(node=name)
        """None = never said."""
        self._server: asyncio.Server | None = None
        self._writers: set[asyncio.StreamWriter] = set()
        self._frozen: set[asyncio.StreamWriter] = set()
        self.tasks: set[asyncio.Task[None]] = set()

    def calls(self, *methods: Method) -> list[Request]:
        return [request for request in self.requests if request.method in methods]

    @property
    def has_connections(self) -> bool:
        return bool(self._writers)

    async def start(self) -> None:
        self._reservation = reserved_port()
        self.port = self._reservation.getsockname()[1]
        self._server = await asyncio.start_server(self._serve, "127.0.0.1", self.port)

    async def close(self) -> None:
        """Also gives up the port, at which a stopped node refuses connections."""
        await self.stop()
        if self._reservation:
            self._reservation.close()

    async def stop(self) -> None:
        if self._server:
            self._server.close()
            self._server = None
        for writer in list(self._writers):
            writer.transport.abort()
        for task in list(self.tasks):
            task.cancel()
        await asyncio.gather(*self.tasks, return_exceptions=True)

    def push(self, frame: Frame) -> None:
        """Sends a frame that nobody asked for, on all connections."""
        for writer in self._writers:
            writer.write(frame.encode())

    def freeze(self) -> None:
        """Nothing passes any more over the connections that there are, and nobody is told. New ones work."""
        self._frozen |= self._writers

    async def _serve(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        task = asyncio.current_task()
        assert task
        self.tasks.add(task)
        self._writers.add(writer)
        self.accepted += 1
        try:
            assert await reader.readexactly(len(PREFACE)) == PREFACE
            if self.hello is not None:
                self.greetings += 1
                writer.write(Frame(FrameType.HELLO, payload=self.hello.SerializeToString()).encode())
            parser = FrameParser(1 << 30)
            while data := await reader.read(1 << 16):
                if writer in self._frozen:
                    continue
                frames = [Frame(*fields) for fields in parser.feed(data)]
                self.reads += any(frame.type == FrameType.REQUEST for frame in frames)
                for frame in frames:
                    self._received(frame, writer)
        except (asyncio.IncompleteReadError, ConnectionError, asyncio.CancelledError):
            pass
        finally:
            self._writers.discard(writer)
            self.tasks.discard(task)
            writer.close()

    def _received(self, frame: Frame, writer: asyncio.StreamWriter) -> None:
        if frame.type == FrameType.CANCEL:
            self.cancelled.append(frame.request_id)
        if frame.type == FrameType.PING:
            writer.write(frame._replace(flags=ACKNOWLEDGEMENT).encode())
        if frame.type != FrameType.REQUEST:
            return
        method = Method(frame.code)
        message = MESSAGES[method].FromString(frame.payload)
        request = Request(self.name, method, message, frame.auxiliary, frame.request_id, frame.flags)
        self.requests.append(request)
        task = asyncio.create_task(self._answer(request, writer))
        self.tasks.add(task)
        task.add_done_callback(self.tasks.discard)

    async def _answer(self, request: Request, writer: asyncio.StreamWriter) -> None:
        try:
            is_scripted = self.script and request.method not in (Method.GET_SHARD_MAP, Method.GET_VIEW)
            answer = await (self.script if self.script and is_scripted else self.store)(request)
        except Cut:
            writer.transport.abort()
            return
        if isinstance(answer, Refusal):
            error = kv_pb2.Error(message="refused", server_time_ms=answer.server_time_ms, view=answer.view)
            error.call_floor_ms = answer.call_floor_ms
            if answer.refused_step is not None:
                error.refused_step.CopyFrom(answer.refused_step)
            code = answer.code | answer.reason << 8
            auxiliary = answer.retry_after_ms << 16
            payload = error.SerializeToString()
            writer.write(Frame(FrameType.RESPONSE, 0, code, request.request_id, auxiliary, payload).encode())
        elif answer is not None:
            writer.write(Frame(FrameType.RESPONSE, 0, 0, request.request_id, 0, answer).encode())

    async def store(self, request: Request) -> Answer:
        """What a healthy server answers."""
        if request.method is Method.GET_SHARD_MAP:
            views = [self.view] if self.view else []
            return kv_pb2.GetShardMapResponse(
                json=self.shard_map, epoch=self.map_epoch, views=views
            ).SerializeToString()
        if request.method is Method.GET_VIEW:
            return (self.view or kv_pb2.View(shard=1)).SerializeToString()
        message = request.message
        if request.method is Method.REPLICATE:
            return kv_pb2.Receipt(view=self.view.epoch if self.view else 0).SerializeToString()
        if request.flags & ROUTED:
            return self.execute(request)
        if self.view and self.name not in {member.node for member in self.view.members}:
            return Refusal(StatusCode.NOT_FOUND, Reason.NOT_HOSTED, view=self.view)
        if self.view and request.method in WRITES and message.view and self.view.members[0].node != self.name:
            return Refusal(StatusCode.ABORTED, Reason.WRONG_VIEW, view=self.view)
        return self.execute(request)

    def execute(self, request: Request) -> bytes:
        """What the primary answers."""
        message = request.message
        if request.method in (Method.TRANSACT, Method.SCAN, Method.WATCH):
            return b""
        record = self.records.get(message.key, kv_pb2.GetResponse())
        if request.method is Method.GET:
            return record.SerializeToString()
        if request.call not in self.results:
            self.results[request.call] = self._write(request, record).SerializeToString()
        return self.results[request.call]

    def _write(self, request: Request, record: kv_pb2.GetResponse) -> kv_pb2.WriteResponse:
        """As much as the tests of failures need. Real servers show what the calls mean."""
        message, version = request.message, len(self.results) + 1
        if request.method is Method.INCREMENT:
            return kv_pb2.WriteResponse(counter=message.amount)
        if request.method is Method.LOCK:
            if record.was_found and record.value != message.owner:
                return kv_pb2.WriteResponse(condition_failed=True, value=record.value, ticket=message.ticket or version)
            self.records[message.key] = kv_pb2.GetResponse(value=message.owner, was_found=True, version=version)
            return kv_pb2.WriteResponse(version=version)
        holds = {
            None: True,
            "absent": not record.was_found,
            "present": record.was_found,
            "version": record.version == message.condition.version,
            "value": record.was_found and record.value == message.condition.value,
        }
        if not holds[message.condition.WhichOneof("test")]:
            return kv_pb2.WriteResponse(condition_failed=True, version=record.version, was_found=record.was_found)
        if request.method is Method.DELETE:
            self.records.pop(message.key, None)
        if request.method in (Method.DELETE, Method.TOUCH):
            return kv_pb2.WriteResponse(was_found=record.was_found)
        self.records[message.key] = kv_pb2.GetResponse(
            value=message.value, was_found=True, version=version, ttl_ms_remaining=message.ttl_ms
        )
        return kv_pb2.WriteResponse(version=version if message.with_version else 0)


def always(*answers: Answer) -> Script:
    """The answers in turn, the last one for good."""
    left = list(answers)

    async def script(request: Request) -> Answer:
        return left.pop(0) if len(left) > 1 else left[0]

    return script


def then_store(node: FakeNode, *answers: Answer) -> None:
    """The answers in turn, then as a healthy server."""
    left = list(answers)

    async def script(request: Request) -> Answer:
        return left.pop(0) if left else await node.store(request)

    node.script = script


@dataclass
class FakeCluster:
    """One shard on fake nodes, which share its records, and the file of its map."""

    path: Path
    nodes: dict[str, FakeNode] = field(default_factory=dict)
    records: dict[bytes, kv_pb2.GetResponse] = field(default_factory=dict)
    results: dict[tuple[int, int, int], bytes] = field(default_factory=dict)
    number: int = 1
    """Of the newest view."""

    async def start(self, count: int = 3) -> FakeCluster:
        for number in range(1, count + 1):
            node = FakeNode(f"n{number}")
            node.records, node.results = self.records, self.results
            self.nodes[node.name] = node
            await node.start()
        self.write_map(list(self.nodes))
        return self

    async def __aenter__(self) -> FakeCluster:
        return self if self.nodes else await self.start()

    async def __aexit__(self, *_: object) -> None:
        for node in self.nodes.values():
            await node.close()

    def __getitem__(self, name: str) -> FakeNode:
        return self.nodes[name]

    def map_content(self, members: list[str], nodes: list[str] | None = None, epoch: int | None = None) -> bytes:
        listed = {name: {"address": "127.0.0.1", "port": self.nodes[name].port} for name in nodes or self.nodes}
        document: dict[str, object] = {"numShards": 1, "nodes": listed, "shards": {"1": members}}
        return json.dumps(document | ({} if epoch is None else {"epoch": epoch})).encode()

    def write_map(self, members: list[str], nodes: list[str] | None = None, epoch: int | None = None) -> None:
        """Changes the map's file; the nodes follow it with the next view."""
        self.serve(*members)
        replacement = self.path.with_suffix(".next")
        replacement.write_bytes(self.map_content(members, nodes, epoch))
        replacement.replace(self.path)

    def serve(self, *members: str, at: Iterable[str] = (), joining: Iterable[str] = ()) -> kv_pb2.View:
        """These nodes, all if none is named, have the next view of the shard from now on: the primary first."""
        self.number += 1
        view = kv_pb2.View(shard=1, epoch=self.number)
        for name in members:
            view.members.add(node=name, address="127.0.0.1", port=self.nodes[name].port, incarnation=1)
        for name in joining:
            view.joining.add(node=name, address="127.0.0.1", port=self.nodes[name].port, incarnation=1)
        for name in at or self.nodes:
            self.nodes[name].view = view if members else None
        return view

    def client(self, **arguments: Any) -> AsyncClient:
        return AsyncClient(self.path, **{"options": patient(), **arguments})

    async def connect(self, client: AsyncClient) -> None:
        """So that a short deadline is not spent on connecting."""
        for name in self.nodes:
            await exchange(client._session.link(), name, Method.GET_SHARD_MAP, b"")
            self.nodes[name].requests.pop()

    def tasks(self) -> set[asyncio.Task[None]]:
        """Those of the nodes."""
        return {task for node in self.nodes.values() for task in node.tasks}

    def requests(self, *methods: Method) -> list[Request]:
        """Of all nodes."""
        return [request for node in self.nodes.values() for request in node.calls(*methods)]


async def exchange(link: Link, node: str, method: Method, request: bytes) -> bytes:
    """One request to one node. Raises ReplicaError."""
    answer, end = link.start(node, method, request, 30, Waiter()), time.monotonic() + 30
    try:
        while answer.outcome is None and time.monotonic() < end:
            answer.waiter.due = 1
            await link.wait(answer.waiter, end)
    finally:
        answer.cancel()
    return answer.payload()


async def eventually(condition: Callable[[], bool], within: float = 30) -> None:
    """Waits for what has to come true; far longer than any healthy run takes."""
    deadline = time.monotonic() + within
    while not condition():
        assert time.monotonic() < deadline, "it did not come true"
        await asyncio.sleep(0.001)
