"""One connection to any of a node's three ports. Unlike a client library, it neither retries nor cancels a call."""

from __future__ import annotations

import contextlib
import ctypes
import secrets
import socket
import struct
import time
from typing import Any, NamedTuple
from urllib.parse import unquote

from .cluster import Cluster
from .floods import AUTHENTICATE, SET, command, field
from .programs import HarnessError

_CODE_NAMES = """OK CANCELLED UNKNOWN INVALID_ARGUMENT DEADLINE_EXCEEDED NOT_FOUND ALREADY_EXISTS PERMISSION_DENIED
RESOURCE_EXHAUSTED FAILED_PRECONDITION ABORTED OUT_OF_RANGE UNIMPLEMENTED INTERNAL UNAVAILABLE DATA_LOSS
UNAUTHENTICATED"""
CODES = _CODE_NAMES.split()
_METHODS = {
    "Get": 0x00,
    "Set": SET,
    "Delete": 0x02,
    "GetShardContents": 0x03,
    "Authenticate": AUTHENTICATE,
    "Increment": 0x0B,
    "Touch": 0x0C,
    "Transact": 0x0D,
    "Lock": 0x0E,
    "Scan": 0x0F,
    "Watch": 0x10,
}


class Answer(NamedTuple):
    code: str
    """OK, or the name of gRPC's status, or the first word of a Redis error."""
    content: Any
    """The text of an error, a protobuf message in bytes, or a Redis reply."""
    forbids_retry: bool = False
    """Whether a trailer tells gRPC's library not to retry."""


def new_request_id() -> bytes:
    return f"{int(time.time() * 1000):012x}{secrets.token_hex(10)}".encode()


class Caller(contextlib.ExitStack):
    """Needs a cluster with TLS. `seconds` is a call's timeout, which the Redis protocol cannot carry."""

    GET, SET = "Get", "Set"
    """The names of these calls in the metrics."""

    def __init__(self, cluster: Cluster, address: object, token: str, protocol: str | None = None) -> None:
        super().__init__()
        assert cluster.credentials
        self._token, context = cluster.credentials.tokens[token], cluster.credentials.context()
        if protocol:
            context.set_alpn_protocols([protocol])
        host, _, port = str(address).rpartition(":")
        plain = socket.create_connection((host, int(port)), 60)
        plain.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self.socket = self.enter_context(context.wrap_socket(plain, server_hostname=host))
        self._input = self.enter_context(self.socket.makefile("rb"))

    def send_get(self, key: str, seconds: float = 30) -> None:
        self.send_call("Get", field(1, key.encode()), seconds)

    def send_set(self, key: str, value: str, seconds: float = 30, request_id: bytes = b"") -> None:
        self.send_call("Set", field(1, key.encode()) + field(2, value.encode()) + field(12, request_id), seconds)

    def answer(self) -> Answer:
        """Waits for the next answer. Raises OSError if the connection ends."""
        raise NotImplementedError

    def get(self, key: str, seconds: float = 30) -> Answer:
        self.send_get(key, seconds)
        return self.answer()

    def set(self, key: str, value: str, seconds: float = 30, request_id: bytes = b"") -> Answer:
        self.send_set(key, value, seconds, request_id)
        return self.answer()

    def stop_sending(self) -> None:
        socket.socket.shutdown(self.socket, socket.SHUT_WR)

    def send_call(self, method: str, message: bytes, seconds: float) -> None:
        raise NotImplementedError

    def _read(self, count: int) -> bytes:
        if len(data := self._input.read(count)) < count:
            raise ConnectionResetError("the server has closed the connection")
        return data

    def _expect_login(self) -> None:
        if (answer := self.answer()).code != "OK":
            self.close()
            raise HarnessError(f"the token was refused: {answer}")


class NativeCaller(Caller):
    """By default its requests are routed, so any node takes them."""

    _HEADER = struct.Struct("<IBBHII")
    _REQUEST, _RESPONSE, _ROUTED = 2, 3, 2

    def __init__(self, cluster: Cluster, node: str, token: str = "operator", is_routed: bool = True) -> None:
        super().__init__(cluster, cluster.nodes[node].address, token)
        self._id, self._flags = 0, self._ROUTED if is_routed else 0
        self.socket.sendall(b"ShardKV\x02")
        self.send_call("Authenticate", field(1, self._token.encode()), 60)
        self._expect_login()

    def send_call(self, method: str, message: bytes, seconds: float) -> None:
        self._id += 1
        number = _METHODS[method]
        header = self._HEADER.pack(len(message), self._REQUEST, self._flags, number, self._id, int(1000 * seconds))
        self.socket.sendall(header + message)

    def answer(self) -> Answer:
        while True:
            length, kind, _, status, _, _ = self._HEADER.unpack(self._read(self._HEADER.size))
            payload = self._read(length)
            if kind == self._RESPONSE:
                return Answer(CODES[status & 0xFF], payload.decode(errors="replace") if status else payload)


class _HeaderField(ctypes.Structure):
    """`nghttp2_nv`."""

    _fields_ = (
        ("name", ctypes.c_void_p),
        ("value", ctypes.c_void_p),
        ("name_bytes", ctypes.c_size_t),
        ("value_bytes", ctypes.c_size_t),
        ("flags", ctypes.c_uint8),
    )


class _HeaderDecoder:
    """HPACK, by the library that the server needs too."""

    _FINAL, _HAS_FIELD = 1, 2

    def __init__(self) -> None:
        self._library, self._state = ctypes.CDLL("libnghttp2.so.14"), ctypes.c_void_p()
        self._library.nghttp2_hd_inflate_new(ctypes.byref(self._state))

    def close(self) -> None:
        self._library.nghttp2_hd_inflate_del(self._state)

    def decode(self, block: bytes) -> dict[str, str]:
        headers, found, flags = {}, _HeaderField(), ctypes.c_int()
        while not flags.value & self._FINAL:
            results = ctypes.byref(found), ctypes.byref(flags)
            used = self._library.nghttp2_hd_inflate_hd2(self._state, *results, block, ctypes.c_size_t(len(block)), 1)
            if used < 0:
                raise HarnessError(f"malformed headers: {block!r}")
            block = block[used:]
            if flags.value & self._HAS_FIELD:
                name = ctypes.string_at(found.name, found.name_bytes).decode()
                headers[name] = ctypes.string_at(found.value, found.value_bytes).decode()
        self._library.nghttp2_hd_inflate_end_headers(self._state)
        return headers


class GRPCCaller(Caller):
    """For small messages: it ignores the server's flow control."""

    _DATA, _HEADERS, _RESET, _SETTINGS, _WINDOW_UPDATE = 0, 1, 3, 4, 8
    _END_STREAM, _ACKNOWLEDGED, _END_HEADERS = 1, 1, 4
    _INDEXED, _STATIC_ENTRIES = 128, 61

    def __init__(self, cluster: Cluster, node: str, token: str = "operator") -> None:
        super().__init__(cluster, cluster.nodes[node].options["grpc_listen"], token, "h2")
        self._stream, self._decoder = -1, self.enter_context(contextlib.closing(_HeaderDecoder()))
        self._last_headers: dict[str, str] = {}
        self.socket.sendall(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n" + self._frame(self._SETTINGS, 0, 0, b""))
        self._read_frame()
        window = self._frame(self._WINDOW_UPDATE, 0, 0, struct.pack(">I", 1 << 30))
        self.socket.sendall(self._frame(self._SETTINGS, self._ACKNOWLEDGED, 0, b"") + window)

    @staticmethod
    def _frame(kind: int, flags: int, stream: int, payload: bytes) -> bytes:
        return struct.pack(">IBI", len(payload) << 8 | kind, flags, stream) + payload

    def _read_frame(self) -> tuple[int, bytes]:
        header = self._read(9)
        return header[3], self._read(int.from_bytes(header[:3], "big"))

    def _encode(self, headers: dict[str, str]) -> bytes:
        """HPACK, as in gRPC's libraries: new headers enter the server's table, and a repetition names their places."""
        if headers == self._last_headers:
            return bytes(self._INDEXED + self._STATIC_ENTRIES + place for place in range(len(headers), 0, -1))
        self._last_headers = headers
        fields = (f"\x40{len(name):c}{name}{len(value):c}{value}" for name, value in headers.items())
        return "".join(fields).encode("ascii")

    def send_call(self, method: str, message: bytes, seconds: float) -> None:
        headers = {":method": "POST", ":scheme": "https", ":path": f"/kv.Kv/{method}", ":authority": "kv"}
        headers |= {"te": "trailers", "content-type": "application/grpc", "authorization": f"Bearer {self._token}"}
        headers |= {"grpc-timeout": f"{int(1000 * seconds)}m"} if seconds else {}
        self._stream += 2
        head = self._frame(self._HEADERS, self._END_HEADERS, self._stream, self._encode(headers))
        body = self._frame(self._DATA, self._END_STREAM, self._stream, struct.pack(">BI", 0, len(message)) + message)
        self.socket.sendall(head + body)

    def answer(self) -> Answer:
        message = b""
        while True:
            kind, payload = self._read_frame()
            if kind == self._DATA:
                message += payload
            elif kind == self._RESET and any(payload):
                return Answer("CANCELLED", "the server has reset the stream")
            elif kind == self._HEADERS and "grpc-status" in (headers := self._decoder.decode(payload)):
                status = int(headers["grpc-status"])
                content = unquote(headers.get("grpc-message", "")) if status else message[5:]
                return Answer(CODES[status], content, headers.get("grpc-retry-pushback-ms") == "-1")


class RedisCaller(Caller):
    GET, SET = "GET", "SET"

    def __init__(self, cluster: Cluster, node: str, token: str = "operator") -> None:
        super().__init__(cluster, cluster.nodes[node].options["redis_listen"], token)
        self.send("AUTH", self._token)
        self._expect_login()

    def send(self, *words: object) -> None:
        self.socket.sendall(command(*words))

    def ask(self, *words: object) -> Answer:
        self.send(*words)
        return self.answer()

    def send_get(self, key: str, seconds: float = 30) -> None:
        self.send("GET", key)

    def send_set(self, key: str, value: str, seconds: float = 30, request_id: bytes = b"") -> None:
        self.send("SET", key, value)

    def answer(self) -> Answer:
        kind, line = self._read(1), self._input.readline().decode().rstrip()
        if kind == b"-":
            return Answer(line.split()[0], line)
        if kind == b"$":
            return Answer("OK", b"" if line == "-1" else self._read(int(line) + 2)[:-2])
        if kind == b"*":
            return Answer("OK", [self.answer().content for _ in range(int(line))])
        return Answer("OK", int(line) if kind == b":" else line)

    def slow_script(self, cluster: Cluster, key: str) -> list[object]:
        """A command that keeps the node's loop busy for about 25 ms on this machine."""
        source = "local n = 0 for i = 1, tonumber(ARGV[1]) do n = n + i end return redis.call('get', KEYS[1])"

        def seconds_of(steps: int) -> float:
            """The CPU time of a call in its worker. On a crowded machine, a cheap call takes long too."""
            before = [(node.process, node.process.children_cpu_seconds) for node in cluster.nodes.values()]
            for _ in range(5):
                self.ask("EVAL_RO", source, 1, key, steps)
            return max(process.children_cpu_seconds - seconds for process, seconds in before) / 5

        # It measures short scripts, because a crowded machine makes long ones exceed their time, which ends the worker.
        steps = 100_000
        while (seconds := min(seconds_of(steps) for _ in range(2))) < 0.003:
            steps = steps * 3 // 2
            if steps > 1 << 32:
                raise HarnessError(f"no script is slow: {self.ask('EVAL_RO', source, 1, key, 1)}")
        steps = int(steps * 0.025 / seconds)
        return ["EVAL_RO", source, 1, key, steps]


CALLERS: dict[str, Any] = {"native": NativeCaller, "grpc": GRPCCaller, "redis": RedisCaller}
"""By the name of their port in the metrics."""
