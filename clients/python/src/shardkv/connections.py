"""The connections to all nodes, made when they are first needed."""

from __future__ import annotations

import asyncio
import ssl
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field

from . import kv_pb2, tls_errors
from .connection import Answer, Connection, ignore_outcome
from .dialing import Dialer
from .frames import Method
from .options import Options
from .replica_errors import ReplicaError
from .shard_map import Address
from .status import Reason, StatusCode

FIRST_PAUSE, LAST_PAUSE = 0.020, 1.0
"""A node that cannot be reached is not tried anew for 20 ms, doubling up to 1 s."""


@dataclass
class _Node:
    address: Address
    connection: Connection | None = None
    connecting: asyncio.Task[Connection] | None = None
    failures: int = 0
    retry_at: float = 0.0
    last_error: ReplicaError | None = None
    all_connections: set[Connection] = field(default_factory=set)

    def stop_connecting(self, error: ReplicaError) -> None:
        """Who waits for the connection is told why there will be none."""
        if self.connecting:
            self.last_error = error
            self.connecting.cancel()


class NodeConnections:
    """One connection to each node, by the node's name. The shard map's addresses win over those that servers told."""

    def __init__(self, check: Callable[[str, kv_pb2.Hello], None], options: Options) -> None:
        """`check` raises ReplicaError if a node's HELLO is a stranger's."""
        self._check = check
        self._options = options
        self._mapped: Mapping[str, Address] = {}
        self._learned: dict[str, Address] = {}
        self._nodes: dict[str, _Node] = {}
        self._dialer = Dialer()
        self._closed_by: ReplicaError | None = None

    def follow(self, nodes: Mapping[str, Address]) -> None:
        """Takes over a map's addresses; connections to other ones end when they have their answers."""
        self._mapped = nodes
        for name, node in list(self._nodes.items()):
            if self._address(name) != node.address:
                del self._nodes[name]
                self._retire(node, ReplicaError(StatusCode.UNAVAILABLE, "the node has moved", Reason.DRAINING))

    def learn(self, name: str, address: Address) -> None:
        """Takes in where a node is that the map may not list."""
        if address.host and address.port and self._learned.get(name) != address:
            self._learned[name] = address
            self.follow(self._mapped)

    def start(self, name: str, method: Method, payload: bytes, timeout: float) -> Answer:
        """Sends a request to a node, after connecting to it if need be; the answer may be a ReplicaError."""
        node = self._nodes.get(name)
        answer = Answer()
        answer.add_done_callback(ignore_outcome)
        if node and node.connection and node.connection.is_usable:
            node.connection.call(answer, method, payload, timeout)
        else:
            calling = asyncio.create_task(self._connect_and_call(answer, name, method, payload, timeout))
            answer.add_done_callback(lambda _: calling.cancel())
        return answer

    async def connect(self, name: str, timeout: float) -> Connection:
        """Returns once the node has said HELLO; raises ReplicaError."""
        if self._closed_by:
            raise self._closed_by.with_traceback(None)
        loop = asyncio.get_running_loop()
        node = self._node(name)
        if node.connection and node.connection.is_usable:
            return node.connection
        if node.connecting is None:
            if node.last_error and loop.time() < node.retry_at:
                raise node.last_error.with_traceback(None)
            node.connecting = loop.create_task(self._open(name, node))
            node.connecting.add_done_callback(ignore_outcome)
        connecting = node.connecting
        await asyncio.wait([connecting], timeout=timeout)
        if not connecting.done():
            raise ReplicaError(StatusCode.DEADLINE_EXCEEDED, f"no connection to {node.address} in time")
        if connecting.cancelled() and node.last_error:
            raise node.last_error
        return connecting.result()

    def end(self) -> list[asyncio.Task[Connection]]:
        """Fails what is under way, and all that comes. Returns what still has to end."""
        self._closed_by = error = ReplicaError(StatusCode.CANCELLED, "the client was closed")
        nodes, self._nodes = self._nodes, {}
        tasks = [node.connecting for node in nodes.values() if node.connecting]
        for node in nodes.values():
            node.stop_connecting(error)
            for connection in list(node.all_connections):
                connection.close(error)
        return tasks

    def leave_to_parent(self) -> None:
        """In a forked child: closes its copies of the sockets."""
        for node in self._nodes.values():
            for connection in node.all_connections:
                connection.leave_to_parent()

    async def _connect_and_call(
        self, answer: Answer, name: str, method: Method, payload: bytes, timeout: float
    ) -> None:
        loop = asyncio.get_running_loop()
        deadline = loop.time() + timeout
        try:
            connection = await self.connect(name, timeout)
            if not answer.done():
                connection.call(answer, method, payload, max(0.001, deadline - loop.time()))
        except Exception as error:  # nothing may leave a caller without an answer
            if not answer.done():
                known = isinstance(error, ReplicaError)
                answer.set_exception(error if known else ReplicaError(StatusCode.INTERNAL, repr(error)))

    async def _open(self, name: str, node: _Node) -> Connection:
        loop = asyncio.get_running_loop()

        def ended(connection: Connection) -> None:
            if node.connection is connection:
                node.connection = None
            if connection.is_closed:
                node.all_connections.discard(connection)

        options = self._options
        connection = Connection(name, ended, options.token)
        try:
            async with asyncio.timeout(options.connect_timeout):
                opened = await self._dialer.dial(node.address, options.connect_timeout)
                node.all_connections.add(connection)
                server_name = (options.tls_server_name or node.address.host) if options.tls else None
                await loop.create_connection(
                    lambda: connection, sock=opened, ssl=options.tls, server_hostname=server_name
                )
                self._check(name, await asyncio.shield(connection.hello))
        except Exception as cause:
            error = _unreachable(node.address, cause)
            connection.close(error)
            node.retry_at = loop.time() + min(FIRST_PAUSE * 2**node.failures, LAST_PAUSE)
            node.failures = min(node.failures + 1, 16)
            node.last_error = error
            raise error from cause
        except asyncio.CancelledError:
            connection.close(ReplicaError(StatusCode.CANCELLED, "nobody waits for the connection"))
            raise
        finally:
            node.connecting = None
        node.connection, node.failures, node.last_error = connection, 0, None
        return connection

    def _node(self, name: str) -> _Node:
        if name not in self._nodes:
            address = self._address(name)
            if address is None:
                raise ReplicaError(StatusCode.UNAVAILABLE, f"the address of {name} is not known", Reason.REFUSED)
            self._nodes[name] = _Node(address)
        return self._nodes[name]

    def _address(self, name: str) -> Address | None:
        return self._mapped.get(name) or self._learned.get(name)

    @staticmethod
    def _retire(node: _Node, error: ReplicaError) -> None:
        node.stop_connecting(error)
        for connection in list(node.all_connections):
            connection.drain(error)


def _unreachable(address: Address, cause: Exception) -> ReplicaError:
    if isinstance(cause, ReplicaError):
        if cause.reason is Reason.STRANGER:
            return cause
        return ReplicaError(StatusCode.UNAVAILABLE, f"no HELLO from {address}: {cause.message}", cause.reason)
    if isinstance(cause, TimeoutError) and not cause.args:
        return ReplicaError(StatusCode.UNAVAILABLE, f"no connection to {address} in time")
    if isinstance(cause, ssl.SSLError):
        why = tls_errors.describe(cause)
        return ReplicaError(StatusCode.UNAVAILABLE, f"no TLS with {address}: {why}", Reason.STRANGER)
    reason = Reason.REFUSED if isinstance(cause, ConnectionRefusedError) else Reason.NONE
    return ReplicaError(StatusCode.UNAVAILABLE, f"cannot connect to {address}: {cause}", reason)
