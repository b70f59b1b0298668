"""The network between one client and its cluster, with the faults that such a network can have."""

from __future__ import annotations

import asyncio
import contextlib
import itertools
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from pathlib import Path

from harness import Credentials


@dataclass(eq=False)
class _Connection:
    writers: list[asyncio.StreamWriter]
    is_forgotten: bool = False


class ClientNetwork:
    """Relays the client's connections at loopback addresses of its own, which clients/network.c makes it use."""

    NAME = Credentials.SHARED_NAME
    NODES = 1
    """The host at which the client finds the nodes' own ports."""

    def __init__(self, subnet: str, folder: Path) -> None:
        self.handshake_seconds = 0.0
        self.is_balancing = False
        """Until this is set, a load balancer always chooses its first node."""
        self._subnet = subnet
        self._name_file = folder / f"name-in-{subnet}"
        self.variables = {"NODES_AT": f"{subnet}.{self.NODES}", "NAME_FILE": self._name_file}
        self._servers: list[asyncio.Server] = []
        self._silent: set[asyncio.Server] = set()
        self._connections: set[_Connection] = set()

    async def relay(self, host: int, port: int, targets: Sequence[int]) -> None:
        """Passes connections on to the nodes with these ports, in turn."""

        async def accept(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
            with contextlib.suppress(OSError):
                await self._serve(reader, writer, turns if self.is_balancing else iter(targets), server in self._silent)

        turns = itertools.cycle(targets)
        server = await asyncio.start_server(accept, f"{self._subnet}.{host}", port)
        self._servers.append(server)

    def name(self, *hosts: int) -> None:
        """From now on the DNS name has the addresses of these hosts."""
        new = self._name_file.with_name(self._name_file.name + ".new")
        new.write_text("".join(f"{self._subnet}.{host}\n" for host in hosts))
        new.replace(self._name_file)

    def forget(self) -> None:
        """Each open connection passes one more request, whose answer is lost, and then nothing. Nobody is told."""
        for connection in self._connections:
            connection.is_forgotten = True

    def fall_silent(self) -> None:
        """All relays so far stop working, also for new connections."""
        self.forget()
        self._silent.update(self._servers)

    def cut(self) -> None:
        for connection in self._connections:
            for writer in connection.writers:
                writer.transport.abort()

    def close(self) -> None:
        for server in self._servers:
            server.close()
        self.cut()

    async def _serve(
        self, requests: asyncio.StreamReader, client: asyncio.StreamWriter, targets: Iterator[int], is_silent: bool
    ) -> None:
        connection = _Connection([client])
        self._connections.add(connection)
        try:
            held = b""
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(None if is_silent else self.handshake_seconds):
                    while data := await requests.read(1 << 16):
                        held += data
                    return
            answers, node = await asyncio.open_connection("127.0.0.1", next(targets))
            connection.writers.append(node)
            node.write(held)
            answering = asyncio.create_task(self._pass_answers(answers, client, connection))
            try:
                is_passing = True
                while data := await requests.read(1 << 16):
                    if is_passing:
                        node.write(data)
                    is_passing = not connection.is_forgotten
            finally:
                answering.cancel()
        finally:
            self._connections.discard(connection)
            for writer in connection.writers:
                writer.close()

    @staticmethod
    async def _pass_answers(answers: asyncio.StreamReader, client: asyncio.StreamWriter, of: _Connection) -> None:
        with contextlib.suppress(OSError):
            while (data := await answers.read(1 << 16)) and not of.is_forgotten:
                client.write(data)
        if not of.is_forgotten:
            client.close()
