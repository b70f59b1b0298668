"""One connection to a node, with many requests in flight."""

from __future__ import annotations

import ssl
from collections.abc import Callable
from time import monotonic

from google.protobuf.message import DecodeError

from . import kv_pb2, tls_errors
from .cluster import Cluster
from .frames import ACKNOWLEDGEMENT, HEADER, PREFACE, ROUTED, Frame, FrameParser, FrameTooLargeError, FrameType, Method
from .liveness import Liveness, Step
from .loops import Loop
from .replica_errors import ReplicaError
from .shard_map import Address
from .status import Reason, StatusCode
from .streams import Stream
from .tls import TLSSession

MAX_UNSENT_BYTES = 256 << 20
MAX_HELLO_BYTES = 1 << 16
HANDSHAKE_SECONDS = 10.0
"""How long a handshake may take. By default a server waits as long for it."""
DEFAULT_MAX_PAYLOAD_BYTES = 1 << 30
_MAX_TIMEOUT_MS = 2**32 - 1
_REQUEST, _RESPONSE = int(FrameType.REQUEST), int(FrameType.RESPONSE)
_ROUTABLE = {Method.GET, Method.SET, Method.DELETE, Method.INCREMENT, Method.TOUCH, Method.TRANSACT, Method.LOCK}
_NOT_AWAITED = ReplicaError(StatusCode.DEADLINE_EXCEEDED, "no answer in time")


class Waiter:
    """Waits for a number of answers."""

    __slots__ = ("due", "pieces", "wake")

    def __init__(self, due: int = 1) -> None:
        self.due = due
        """The answers that are still to come; the wait ends at 0."""
        self.pieces = 0
        """Grows while a large answer arrives."""
        self.wake: Callable[[], object] | None = None

    def end(self) -> None:
        """Ends the wait now."""
        self.due = 0
        if self.wake:
            self.wake()


class Answer:
    """A request's payload, and the payload or error that is to come for it."""

    __slots__ = ("connection", "outcome", "request", "request_id", "waiter")

    def __init__(self, request: bytes, waiter: Waiter) -> None:
        self.request = request
        self.waiter = waiter
        self.outcome: bytes | ReplicaError | None = None
        self.connection: Connection | None = None
        self.request_id = 0

    @property
    def has_left(self) -> bool:
        """The request was sent: from now on it may have been executed."""
        return self.request_id != 0

    def payload(self) -> bytes:
        """Returns the payload of a completed request. Raises ReplicaError."""
        if isinstance(self.outcome, bytes):
            return self.outcome
        assert self.outcome
        raise self.outcome.with_traceback(None)

    def end(self, outcome: bytes | ReplicaError) -> None:
        if self.outcome is None:
            self.outcome, waiter = outcome, self.waiter
            waiter.due -= 1
            if waiter.due <= 0 and waiter.wake:
                waiter.wake()

    def cancel(self) -> None:
        """Tells the server that nobody waits, unless the answer has come."""
        if self.outcome is None:
            self.outcome = _NOT_AWAITED
            if self.connection:
                self.connection.cancel(self.request_id)


class Connection:
    """Requests leave after HELLO only, so that a node which says none has certainly executed nothing.

    A slow server needs more time for its handshake, but only a new socket escapes a hung one behind a load balancer or
    a DNS name. So while the first handshake is late, a spare one runs beside it, and the first on which the server
    speaks wins. The first spare starts after `connect_timeout`. The pause before each replacement doubles, because
    handshakes add load to a server that is already slow.

    `changed` is called after HELLO, when the connection takes no more requests, and when it is closed.
    """

    def __init__(
        self, loop: Loop, cluster: Cluster, node: str, address: Address, changed: Callable[[Connection], None]
    ) -> None:
        self.node, self.address = node, address
        self.is_greeted = self.is_closed = False
        self.end: ReplicaError | None = None
        """The reason why the connection accepts no more requests, if any."""
        self.dialled_at = monotonic()
        self._is_seed = node in cluster.fallback.seeds
        self._loop, self._cluster = loop, cluster
        self._changed = changed
        self._parser = FrameParser(MAX_HELLO_BYTES)
        self._unsent: list[tuple[Method, list[Answer], float]] = []
        """The requests that wait for HELLO, with their deadlines."""
        self._calls: dict[int, Answer] = {}
        self._last_id = 0
        self._liveness = Liveness(monotonic())
        self._max_payload_bytes = DEFAULT_MAX_PAYLOAD_BYTES
        self._token = ""
        self._certificates = cluster.credentials.certificates
        self._hello_timer = loop.call_later(cluster.options.connect_timeout, self._hello_is_late)
        self._dials = 0
        self._timeouts_until_spare = 1
        self._stream = self._dial(max(HANDSHAKE_SECONDS, cluster.options.connect_timeout))
        self._spare: Stream | None = None

    @property
    def is_suspect(self) -> bool:
        """The node is late with the answer to a probe."""
        return self._liveness.is_suspect

    @property
    def is_awaited(self) -> bool:
        """A request waits for HELLO."""
        return any(answer.outcome is None for _, answers, _ in self._unsent for answer in answers)

    def send(self, method: Method, answers: list[Answer], timeout: float) -> None:
        """Sends the request of each answer. The server is told the timeout; the caller has to keep it."""
        if not self.is_greeted:
            self._unsent.append((method, answers, monotonic() + timeout))
            return
        if self._stream.unsent_bytes > MAX_UNSENT_BYTES:
            message = f"more than {MAX_UNSENT_BYTES} bytes are waiting to be sent"
            for answer in answers:
                answer.end(ReplicaError(StatusCode.RESOURCE_EXHAUSTED, message, Reason.OVERLOADED))
            return
        timeout_ms = int(timeout * 1000)
        if not 0 < timeout_ms <= _MAX_TIMEOUT_MS:
            timeout_ms = min(max(1, timeout_ms), _MAX_TIMEOUT_MS)
        flags = ROUTED if self._is_seed and method in _ROUTABLE else 0
        calls, request_id, frames = self._calls, self._last_id, []
        for answer in answers:
            request = answer.request
            if len(request) > self._max_payload_bytes:
                message = f"request too large: {len(request)} bytes (limit {self._max_payload_bytes})"
                answer.end(ReplicaError(StatusCode.RESOURCE_EXHAUSTED, message, Reason.TOO_LARGE))
                continue
            request_id = request_id % 0xFFFFFFFF + 1
            while request_id in calls:
                request_id = request_id % 0xFFFFFFFF + 1
            calls[request_id] = answer
            answer.connection, answer.request_id = self, request_id
            frames.append(HEADER.pack(len(request), _REQUEST, flags, method, request_id, timeout_ms) + request)
        self._last_id = request_id
        self._stream.write(b"".join(frames))
        self._liveness.sent(monotonic())

    def cancel(self, request_id: int) -> None:
        if self._calls.pop(request_id, None):
            self._stream.write(Frame(FrameType.CANCEL, request_id=request_id).encode())
            self._close_if_done()

    def look(self, now: float) -> Step:
        """Follows changed credentials, probes a silent node, and ends a connection that died without a word."""
        if not self.is_greeted:
            return Step.NOTHING
        self._authenticate()
        if self._certificates != self._cluster.credentials.certificates:
            self.drain(ReplicaError(StatusCode.UNAVAILABLE, "the client's certificates have changed", Reason.DRAINING))
        step = self._liveness.look(now, *self._stream.progress())
        if step is Step.GIVE_UP:
            self.close(ReplicaError(StatusCode.UNAVAILABLE, "the node was silent, and did not answer a PING"))
        elif step is Step.PROBE:
            self._stream.write(Frame(FrameType.PING).encode())
        return step

    def drain(self, error: ReplicaError) -> None:
        """Takes no more requests; closes when those that were sent are answered."""
        if self.end is None:
            self.end = error
            self._changed(self)
        self._close_if_done()

    def close(self, error: ReplicaError) -> None:
        """Fails all pending requests."""
        if self.is_closed:
            return
        self.is_closed, self.end = True, self.end or error
        self._hello_timer.cancel()
        self._stream.close()
        self._close_spare()
        self._changed(self)
        calls, self._calls = self._calls, {}
        self._fail_unsent(error)
        message = f"{error.message}; the request may or may not have been executed"
        for answer in calls.values():
            answer.end(ReplicaError(error.code, message, Reason.INDETERMINATE))

    def leave_to_parent(self) -> None:
        """In a forked child: closes its copies of the sockets."""
        self._stream.leave_to_parent()
        if self._spare:
            self._spare.leave_to_parent()

    def _dial(self, seconds: float) -> Stream:
        def received(data: bytes) -> None:
            if stream is self._spare:
                self._stream, self._spare = stream, self._stream
            self._close_spare()
            stream.received = self._read
            self._read(data)

        def lost(cause: OSError | None) -> None:
            if stream is self._stream:
                self._lost(cause)

        def new_tls() -> TLSSession | None:
            return self._cluster.credentials.tls_session(self.address.host)

        stream = Stream(self._loop, self._cluster.look_up(self.address), self._dials, seconds, new_tls, received, lost)
        stream.write(PREFACE)
        self._dials += 1
        return stream

    def _hello_is_late(self) -> None:
        """Releases the requests that wait, so that their calls can turn to other nodes."""
        seconds = self._cluster.options.connect_timeout
        if monotonic() - self.dialled_at >= HANDSHAKE_SECONDS:
            self._lost(TimeoutError())
            return
        self._hello_timer = self._loop.call_later(seconds, self._hello_is_late)
        self._timeouts_until_spare -= 1
        if self._timeouts_until_spare == 0 and self._stream.received != self._read:
            self._close_spare()
            self._timeouts_until_spare = 2**self._dials
            self._spare = self._dial(seconds * self._timeouts_until_spare)
        message = f"no connection to {self.address} in time"
        self._fail_unsent(ReplicaError(StatusCode.UNAVAILABLE, message, is_connecting=True))

    def _close_spare(self) -> None:
        if self._spare:
            self._spare.close()
            self._spare = None

    def _fail_unsent(self, error: ReplicaError) -> None:
        unsent, self._unsent = self._unsent, []
        for _, answers, _ in unsent:
            for answer in answers:
                answer.end(error)

    def _read(self, data: bytes) -> None:
        try:
            frames = self._parser.feed(data)
        except FrameTooLargeError as error:
            self.close(ReplicaError(StatusCode.UNAVAILABLE, str(error)))
            return
        for frame in frames:
            kind, _, code, request_id, _, payload = frame
            if kind != _RESPONSE:
                self._received(Frame(*frame))
            elif answer := self._calls.pop(request_id, None):
                answer.end(ReplicaError.from_frame(Frame(*frame)) if code else payload)
        if self._parser.arriving_id in self._calls:
            self._calls[self._parser.arriving_id].waiter.pieces += 1
        self._liveness.heard(monotonic(), bool(self._calls))
        if self.end:
            self._close_if_done()

    def _received(self, frame: Frame) -> None:
        if frame.type == FrameType.HELLO and not self.is_greeted and not self.is_closed:
            self._greeted(frame.payload)
        elif frame.type == FrameType.PING and not frame.flags & ACKNOWLEDGEMENT:
            self._stream.write(Frame(FrameType.PING, ACKNOWLEDGEMENT, request_id=frame.request_id).encode())
        elif frame.type == FrameType.GOAWAY:
            cause = ReplicaError.from_frame(frame)
            message = f"the node closed the connection: {cause.message}"
            if not self.is_greeted:
                self.close(self._no_hello(message, cause.reason))
            self.drain(ReplicaError(StatusCode.UNAVAILABLE, message, Reason.DRAINING))

    def _greeted(self, payload: bytes) -> None:
        try:
            hello = kv_pb2.Hello.FromString(payload)
            self._cluster.welcome(self.node, hello)
        except (DecodeError, ReplicaError) as error:
            self.close(error if isinstance(error, ReplicaError) else self._no_hello("it is not valid"))
            return
        self.is_greeted = True
        self._hello_timer.cancel()
        self._parser.max_payload_bytes = self._max_payload_bytes = hello.max_payload_bytes or self._max_payload_bytes
        self._changed(self)
        self._authenticate()
        unsent, self._unsent = self._unsent, []
        for method, answers, deadline in unsent:
            self.send(method, [answer for answer in answers if answer.outcome is None], deadline - monotonic())

    def _authenticate(self) -> None:
        """Presents the token if it is new. If the node does not know it, the answers to the calls behind it say so."""
        token = self._cluster.credentials.token
        if token == self._token:
            return
        self._token = token

        def close_if_shed() -> None:
            """A busy node may drop the request. It would then refuse every call of this connection."""
            error = answer.outcome
            if isinstance(error, ReplicaError) and (error.is_transient or error.is_silence):
                self.close(ReplicaError(StatusCode.UNAVAILABLE, f"the node did not check the token: {error.message}"))

        answer = Answer(kv_pb2.AuthenticateRequest(token=token).SerializeToString(), Waiter())
        answer.waiter.wake = close_if_shed
        self.send(Method.AUTHENTICATE, [answer], self._cluster.options.timeout)

    def _lost(self, cause: OSError | None) -> None:
        why = tls_errors.describe(cause) if cause else "closed by the node"
        if self.is_greeted:
            error = ReplicaError(StatusCode.UNAVAILABLE, f"the connection was lost: {why}")
        elif isinstance(cause, TimeoutError):
            error = ReplicaError(StatusCode.UNAVAILABLE, f"no connection to {self.address} in time")
        elif isinstance(cause, ssl.SSLError):
            error = ReplicaError(StatusCode.UNAVAILABLE, f"no TLS with {self.address}: {why}", Reason.WRONG_PEER)
        elif self._stream.sent_bytes:
            error = self._no_hello(f"the connection was lost: {why}")
        else:
            reason = Reason.REFUSED if isinstance(cause, ConnectionRefusedError) else Reason.NONE
            error = ReplicaError(StatusCode.UNAVAILABLE, f"cannot connect to {self.address}: {why}", reason)
        self.close(error)

    def _no_hello(self, why: str, reason: Reason = Reason.NONE) -> ReplicaError:
        return ReplicaError(StatusCode.UNAVAILABLE, f"no HELLO from {self.address}: {why}", reason)

    def _close_if_done(self) -> None:
        if self.end and not self._calls:
            self.close(self.end)
