"""What one replica answered in place of a response."""

from __future__ import annotations

from dataclasses import dataclass, field
from typing import TypeVar

from google.protobuf.message import DecodeError, Message

from . import kv_pb2
from .frames import Frame
from .status import Reason, StatusCode

AnyMessage = TypeVar("AnyMessage", bound=Message)


@dataclass(eq=False)
class ReplicaError(Exception):
    """What a server answered in place of a response, or what became of a request to it."""

    code: StatusCode
    message: str
    reason: Reason = Reason.NONE
    retry_after_ms: int = 0
    server_time_ms: int = 0
    call_floor_ms: int = 0
    view: kv_pb2.View | None = field(default=None, repr=False)
    refused_step: kv_pb2.RefusedStep | None = field(default=None, repr=False)
    is_connecting: bool = False
    """The request has stopped waiting for a handshake that goes on."""

    def __str__(self) -> str:
        return f"{self.code.name}: {self.message}"

    @classmethod
    def from_frame(cls, frame: Frame) -> ReplicaError:
        """The error in a RESPONSE or a GOAWAY."""
        try:
            details = kv_pb2.Error.FromString(frame.payload)
        except DecodeError:
            details = kv_pb2.Error()
        return cls(
            StatusCode(frame.code & 0xFF),
            details.message,
            Reason(frame.code >> 8),
            retry_after_ms=frame.retry_after_ms,
            server_time_ms=details.server_time_ms,
            call_floor_ms=details.call_floor_ms,
            view=details.view if details.HasField("view") else None,
            refused_step=details.refused_step if details.HasField("refused_step") else None,
        )

    @property
    def ends_call(self) -> bool:
        """The request itself is at fault, or its caller left: no other node would answer otherwise."""
        return self.reason.is_wrong_layout or self.code in (
            StatusCode.INVALID_ARGUMENT,
            StatusCode.CANCELLED,
            StatusCode.PERMISSION_DENIED,
            StatusCode.UNAUTHENTICATED,
        )

    @property
    def is_redirect(self) -> bool:
        """The shard is served elsewhere, or will be in a moment: following the redirect is not a retry."""
        return self.reason in (Reason.WRONG_VIEW, Reason.NOT_HOSTED, Reason.NOT_READY)

    @property
    def is_transient(self) -> bool:
        """The node reported a temporary failure."""
        return self.is_redirect or self.reason in (Reason.DRAINING, Reason.OVERLOADED) or self.retry_after_ms > 0

    @property
    def is_silence(self) -> bool:
        """The node did not answer: it is hung, dead or cut off."""
        return self.code in (StatusCode.DEADLINE_EXCEEDED, StatusCode.UNAVAILABLE) and not self.is_transient

    @property
    def may_have_executed(self) -> bool:
        return self.reason is Reason.INDETERMINATE

    @property
    def is_unsent(self) -> bool:
        """The request certainly did not leave for the node, so that another attempt adds no load."""
        return self.code is StatusCode.UNAVAILABLE and not self.may_have_executed


def decoded(message: type[AnyMessage], payload: bytes) -> AnyMessage:
    """A response's message; raises ReplicaError if the payload is none."""
    try:
        return message.FromString(payload)
    except DecodeError as error:
        raise ReplicaError(StatusCode.INTERNAL, f"the payload is not a {message.__name__}") from error


@dataclass(frozen=True)
class ReplicaFailure:
    """One replica's part in a call that failed."""

    node: str
    code: StatusCode
    reason: Reason
    message: str

    @classmethod
    def of(cls, node: str, error: ReplicaError) -> ReplicaFailure:
        return cls(node, error.code, error.reason, error.message)

    def __str__(self) -> str:
        return f"{self.node}: {self.code.name}: {self.message}"
