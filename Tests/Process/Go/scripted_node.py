"""A node that gives the answers of a scenario of error_scenarios.txt, at a native port and at a gRPC port."""

from __future__ import annotations

import asyncio
import contextlib
import dataclasses
import time
from collections.abc import AsyncIterator
from pathlib import Path

import grpc
from fakes import Cut, FakeCluster, Refusal, hello
from google.protobuf.duration_pb2 import Duration
from google.protobuf.wrappers_pb2 import BytesValue

from shardkv import Reason, StatusCode, kv_pb2

NOT_READY = Refusal(StatusCode.UNAVAILABLE, Reason.NOT_READY, retry_after_ms=10)
REFUSALS = {
    "NOT_READY": NOT_READY,
    "NOT_READY for 3 s": NOT_READY,
    "NOT_READY with a long delay": dataclasses.replace(NOT_READY, retry_after_ms=60_000),
    "DRAINING": Refusal(StatusCode.UNAVAILABLE, Reason.DRAINING),
    "OVERLOADED": Refusal(StatusCode.RESOURCE_EXHAUSTED, Reason.OVERLOADED, retry_after_ms=20),
    "MEMORY_FULL": Refusal(StatusCode.RESOURCE_EXHAUSTED, Reason.MEMORY_FULL),
    "STEP_REFUSED": Refusal(
        StatusCode.FAILED_PRECONDITION, Reason.STEP_REFUSED, refused_step=kv_pb2.RefusedStep(index=1)
    ),
    "SHARDED_DATABASE": Refusal(StatusCode.FAILED_PRECONDITION, Reason.SHARDED_DATABASE),
    "UNSHARDED_DATABASE": Refusal(StatusCode.FAILED_PRECONDITION, Reason.UNSHARDED_DATABASE),
    "TOO_OLD": Refusal(StatusCode.FAILED_PRECONDITION, Reason.TOO_OLD),
    "INDETERMINATE": Refusal(StatusCode.UNAVAILABLE, Reason.INDETERMINATE),
    "UNKNOWN": Refusal(StatusCode.UNKNOWN, Reason.INDETERMINATE),
    "UNKNOWN with TOO_OLD": Refusal(StatusCode.UNKNOWN, Reason.TOO_OLD),
}
GRPC_CODES = {code.value[0]: code for code in grpc.StatusCode}


def encode_field(number: int, content: bytes) -> bytes:
    return bytes([number << 3 | 2]) + BytesValue(value=content).SerializeToString()[1:] if content else b""


def encode_status(refusal: Refusal, refused_for_ms: int) -> bytes:
    """Returns the google.rpc.Status that the gRPC port sends for a refusal."""
    delay = Duration()
    delay.FromMilliseconds(refusal.retry_after_ms)
    times = kv_pb2.Error(
        server_time_ms=refusal.server_time_ms, call_floor_ms=refusal.call_floor_ms, refused_for_ms=refused_for_ms
    )
    details = {
        b"google.rpc.ErrorInfo": encode_field(1, refusal.reason.name.encode()),
        b"google.rpc.RetryInfo": encode_field(1, delay.SerializeToString()),
        b"kv.Error": times.SerializeToString(),
    }
    return bytes([1 << 3, refusal.code]) + b"".join(
        encode_field(3, encode_field(1, b"type.googleapis.com/" + name) + encode_field(2, detail))
        for name, detail in details.items()
    )


class ScriptedNode:
    def __init__(self, cluster: FakeCluster) -> None:
        self._native = cluster["n1"]
        self._native.hello = hello(node="n1", max_payload_bytes=1 << 20)
        self._native.script = lambda request: self._answer(request.message)
        self.port = self._native.port
        self.grpc_port = 0
        self.play([])

    @classmethod
    @contextlib.asynccontextmanager
    async def running(cls, map_file: Path) -> AsyncIterator[ScriptedNode]:
        async with await FakeCluster(map_file).start(1) as cluster:
            node = cls(cluster)
            handler = grpc.unary_unary_rpc_method_handler
            services = {
                "kv.Kv": {"Increment": handler(node._increment)},
                "kv.AdminService": {"GetStatus": handler(node._get_status)},
            }
            server = grpc.aio.server(handlers=[grpc.method_handlers_generic_handler(*s) for s in services.items()])
            node.grpc_port = server.add_insecure_port("127.0.0.1:0")
            await server.start()
            try:
                yield node
            finally:
                await server.stop(None)

    def play(self, answers: list[str]) -> None:
        self.ids: list[bytes] = []
        """The call id of each attempt."""
        self._answers = list(answers)
        self._first_attempt_at = 0.0
        self._cutoff_ms = 0
        if answers == ["no handshake"]:
            self._native.hello = None

    async def _answer(self, request: kv_pb2.IncrementRequest) -> bytes | Refusal:
        self.ids.append(request.call.SerializeToString())
        self._first_attempt_at = self._first_attempt_at or time.monotonic()
        if request.call.began_ms <= self._cutoff_ms:
            return Refusal(StatusCode.INVALID_ARGUMENT)
        answer = self._answers[0]
        is_repeated = answer.endswith("for 3 s") and time.monotonic() < self._first_attempt_at + 3
        if len(self._answers) > 1 and not is_repeated:
            self._answers.pop(0)
        match answer:
            case "OK":
                return kv_pb2.WriteResponse(counter=1).SerializeToString()
            case "disconnect":
                raise Cut
            case "silence":
                await asyncio.Future()
            case "TOO_OLD":
                self._cutoff_ms = request.call.began_ms + 10_000
                now_ms = int(time.time() * 1000)
                return dataclasses.replace(REFUSALS[answer], server_time_ms=now_ms, call_floor_ms=self._cutoff_ms)
        return REFUSALS[answer]

    async def _get_status(self, *_: object) -> bytes:
        if self._native.hello is None:
            await asyncio.Future()
        return b""

    async def _increment(self, request: bytes, context: grpc.aio.ServicerContext) -> bytes:
        try:
            answer = await self._answer(kv_pb2.IncrementRequest.FromString(request))
        except Cut:
            # A gRPC client sees a lost connection as UNAVAILABLE without details.
            await context.abort(grpc.StatusCode.UNAVAILABLE)
        if isinstance(answer, Refusal):
            # A shard that refuses the first attempt has restarted long before. Any other has done so just now.
            status = encode_status(answer, refused_for_ms=3_600_000 if len(self.ids) == 1 else 0)
            await context.abort(GRPC_CODES[answer.code], "", (("grpc-status-details-bin", status),))
        return answer
