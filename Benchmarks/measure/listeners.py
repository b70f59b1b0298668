"""The subscribers and watchers for the counts of instructions. They are all at the first of the nodes.

They connect when they are made, because a node that takes turns would not answer their handshakes.
"""

from __future__ import annotations

from callgrind import CountedCluster
from harness.callers import NativeCaller, RedisCaller
from harness.floods import field
from programs import MeasureError


class Listeners:
    def __init__(self, cluster: CountedCluster, nodes: list[str]) -> None:
        self._cluster, self._nodes = cluster, nodes

    def begin(self) -> None:
        """Returns when all of them listen."""
        raise NotImplementedError

    def hear(self) -> None:
        """Checks that each of them has heard of one request, and returns when they all listen again."""
        raise NotImplementedError


class Subscribers(Listeners):
    """Connections that subscribe to one channel."""

    COUNT, CHANNEL = 50, "news"

    def __init__(self, cluster: CountedCluster, nodes: list[str]) -> None:
        super().__init__(cluster, nodes)
        self._connections = [cluster.enter_context(RedisCaller(cluster, nodes[0])) for _ in range(self.COUNT)]

    def begin(self) -> None:
        for connection in self._connections:
            connection.send("SUBSCRIBE", self.CHANNEL)
        self._cluster.run_until_idle(self._nodes)
        self._expect(b"subscribe")

    def hear(self) -> None:
        self._expect(b"message")

    def _expect(self, kind: bytes) -> None:
        for connection in self._connections:
            if (answer := connection.answer()).content[0] != kind:
                raise MeasureError(f"a subscriber got {answer}")


class Watchers(Listeners):
    """Native watches on one connection, of a prefix that spans all shards."""

    COUNT, PREFIX = 50, b"session:"
    _CHANGES, _CURSOR = 1, 2

    def __init__(self, cluster: CountedCluster, nodes: list[str]) -> None:
        super().__init__(cluster, nodes)
        self._connection = cluster.enter_context(NativeCaller(cluster, nodes[0]))

    def begin(self) -> None:
        self._watch([b""] * self.COUNT)
        self._watch([self._read()[self._CURSOR] for _ in range(self.COUNT)])

    def hear(self) -> None:
        answers = [self._read() for _ in range(self.COUNT)]
        if not all(self._CHANGES in answer for answer in answers):
            raise MeasureError("a watcher got an answer without a change")
        self._watch([answer[self._CURSOR] for answer in answers])

    def _watch(self, cursors: list[bytes]) -> None:
        for cursor in cursors:
            self._connection.send_call("Watch", field(1, self.PREFIX) + field(2, 1) + field(3, cursor), seconds=0)
        self._cluster.run_until_idle(self._nodes)

    def _read(self) -> dict[int, bytes]:
        answer = self._connection.answer()
        if answer.code != "OK":
            raise MeasureError(f"a watch failed: {answer}")
        return byte_fields(answer.content)


def byte_fields(message: bytes) -> dict[int, bytes]:
    """The fields of a protobuf message that have a length. All others must be varints."""
    offset, fields = 0, {}

    def varint() -> int:
        nonlocal offset
        start = offset
        while message[offset] & 0x80:
            offset += 1
        offset += 1
        return sum((byte & 0x7F) << 7 * place for place, byte in enumerate(message[start:offset]))

    while offset < len(message):
        tag, number = varint(), varint()
        if tag & 7 == 2:
            fields[tag >> 3] = message[offset : offset + number]
            offset += number
    return fields
