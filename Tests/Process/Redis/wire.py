"""A connection to the Redis port without a client library."""

from __future__ import annotations

import socket

from harness import Cluster
from harness.floods import command as encode


class Wire:
    def __init__(
        self, cluster: Cluster, node: str = "n1", *, token: bool = True, tls: bool = True, port: int = 0
    ) -> None:
        host = cluster.nodes[node].host
        self.socket = socket.create_connection((host, port or cluster.nodes[node].redis_port), timeout=60)
        assert cluster.credentials
        if tls:
            self.socket = cluster.credentials.context().wrap_socket(self.socket, server_hostname=host)
        self._replies = self.socket.makefile("rb")
        if token:
            assert self.ask(f"AUTH {cluster.credentials.token}") == ["+OK"]

    def __enter__(self) -> Wire:
        return self

    def __exit__(self, *_: object) -> None:
        self._replies.close()
        self.socket.close()

    def send(self, *commands: str) -> None:
        self.socket.sendall(b"".join(encode(*command.split()) for command in commands))

    def read_line(self) -> bytes:
        return self._replies.readline()

    def read(self) -> str:
        """One reply: a bulk string as its content, an array as "[a b]", and others as their line. "" at the end."""
        line = self.read_line().decode().rstrip("\r\n")
        if not line or line[0] not in "$*>%" or line[1] == "-":
            return line
        if line[0] == "$":
            return self._replies.read(int(line[1:]) + 2)[:-2].decode()
        items = [self.read() for _ in range(int(line[1:]) * (2 if line[0] == "%" else 1))]
        return f"{line[0].strip('*')}[{' '.join(items)}]"

    def ask(self, *commands: str) -> list[str]:
        """Sends a pipeline. An error is cut down to its code."""
        self.send(*commands)
        replies = [self.read() for _ in commands]
        return [reply.split()[0] if reply.startswith("-") else reply for reply in replies]

    def stop_sending(self) -> None:
        socket.socket.shutdown(self.socket, socket.SHUT_WR)
