"""The connections to all nodes, made when they are first needed."""

from __future__ import annotations

from time import monotonic
from typing import NamedTuple

from .cluster import Cluster
from .connection import Answer, Connection
from .frames import Method
from .liveness import Step
from .loops import Callback, Loop
from .replica_errors import ReplicaError
from .status import Reason, StatusCode

FIRST_PAUSE, LAST_PAUSE = 0.020, 1.0
"""A node that cannot be reached is not retried for 20 ms, doubling up to 1 s."""
CLOSED = ReplicaError(StatusCode.CANCELLED, "the client was closed")


class _Pause(NamedTuple):
    seconds: float
    end: float
    error: ReplicaError


class NodeConnections:
    """One connection to each node, by the node's name, and those that still owe answers."""

    def __init__(self, loop: Loop, cluster: Cluster, dial_failed: Callback) -> None:
        self._dial_failed = dial_failed
        self._loop = loop
        self._cluster = cluster
        self._current: dict[str, Connection] = {}
        self._all: set[Connection] = set()
        self._pauses: dict[str, _Pause] = {}
        self.is_closed = False

    def send(self, node: str, method: Method, answers: list[Answer], timeout: float) -> None:
        """Sends the request of each answer, after connecting if need be. An answer may end at once, with an error."""
        connection = self._current.get(node) or self._connect(node)
        if isinstance(connection, Connection):
            connection.send(method, answers, timeout)
        else:
            for answer in answers:
                answer.end(connection)

    def look(self) -> bool:
        """Checks the credentials' files, and that the nodes live. Returns whether one has become suspect."""
        now = monotonic()
        self._cluster.credentials.reload(now)
        timeout = min(self._cluster.options.attempt_timeout, self._cluster.options.connect_timeout)
        for node, connection in self._current.items():
            if not connection.is_greeted and now - connection.dialled_at >= timeout:
                self._cluster.dial_failed(node, connection.address)
        return Step.SUSPECT in [connection.look(now) for connection in list(self._all)]

    def leave_old_addresses(self) -> None:
        """The connection to a node that has moved ends when it has its answers."""
        for node, connection in list(self._current.items()):
            if self._cluster.address(node) != connection.address:
                connection.drain(ReplicaError(StatusCode.UNAVAILABLE, "the node has moved", Reason.DRAINING))
                self._pauses.pop(node, None)

    def close(self) -> None:
        """Fails all pending and future requests."""
        self.is_closed = True
        for connection in list(self._all):
            connection.close(CLOSED)

    def leave_to_parent(self) -> None:
        """In a forked child: closes its copies of the sockets."""
        for connection in self._all:
            connection.leave_to_parent()

    def _connect(self, node: str) -> Connection | ReplicaError:
        if self.is_closed:
            return CLOSED
        if (pause := self._pauses.get(node)) and monotonic() < pause.end:
            return pause.error
        address = self._cluster.address(node)
        if address is None:
            return ReplicaError(StatusCode.UNAVAILABLE, f"the address of {node} is not known", Reason.REFUSED)
        self._current[node] = connection = Connection(self._loop, self._cluster, node, address, self._changed)
        self._all.add(connection)
        return connection

    def _changed(self, connection: Connection) -> None:
        node = connection.node
        if connection.is_closed:
            self._all.discard(connection)
        if self._current.get(node) is not connection:
            return
        if connection.end is None:
            self._pauses.pop(node, None)
            self._cluster.reached(node)
            return
        del self._current[node]
        if not connection.is_greeted and not self.is_closed:
            self._cluster.dial_failed(node, None if connection.end.reason is Reason.WRONG_PEER else connection.address)
            self._loop.call_soon(self._dial_failed)
        # If nobody waits, the failure proves nothing: a blocking client does not run between its calls.
        if connection.is_awaited:
            seconds = min(2 * self._pauses[node].seconds, LAST_PAUSE) if node in self._pauses else FIRST_PAUSE
            self._pauses[node] = _Pause(seconds, monotonic() + seconds, connection.end)
