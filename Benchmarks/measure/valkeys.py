"""Valkey to compare with: one server, or a primary with two replicas."""

from __future__ import annotations

import socket
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import replace

from harness import eventually, flags, free_port, make_certificates
from harness.processes import Resources
from processes import Process, load_core, server_core
from programs import MeasureError, shardkv, valkey_server
from servers import Server


def ask(server: Server, *words: object) -> str:
    """The one-line reply to a command, at the port without TLS."""
    with socket.create_connection(("127.0.0.1", server.port)) as connection, connection.makefile() as replies:
        connection.sendall(f"{' '.join(map(str, words))}\r\n".encode())
        line = replies.readline().strip()
        if line.startswith("-"):
            raise MeasureError(f"Valkey refuses {words[0]}: {line}")
        return line[1:]


@contextmanager
def single_valkey(options: Mapping[str, object] | None = None, wrapper: Sequence[object] = ()) -> Iterator[Server]:
    """A server that runs under the command `wrapper`. Without options it keeps everything in memory only."""
    port = free_port()
    words = flags({"port": port, "bind": "127.0.0.1", "save": "", **(options or {})})
    with Process(*wrapper, *valkey_server(), *words, cores=server_core()) as process:
        server = Server(process, "resp", port, load_core())
        eventually("Valkey answers", lambda: not process.is_running or ask(server, "PING"))
        if not process.is_running:
            raise MeasureError(f"Valkey does not start: {process.output}{process.errors}")
        yield server


class Valkeys(Resources):
    """A primary with two replicas. No replica is dropped for falling behind, and no AOF is rewritten."""

    def __init__(self, appendfsync: str | None = None, tls: bool = False, wrapper: Sequence[object] = ()) -> None:
        """Without `appendfsync` there is no AOF. `tls` is for the load, and for all traffic between the servers.

        One replica runs under the command `wrapper`.
        """
        super().__init__()
        options: dict[str, object] = {"repl_diskless_sync_delay": 0, "repl_diskless_load": "swapdb"}
        options |= {"client_output_buffer_limit": "replica 0 0 0", "auto_aof_rewrite_percentage": 0}
        options |= {"appendonly": "yes", "appendfsync": appendfsync} if appendfsync else {}
        with self.starting():
            folder = self.folder_or_temporary(None)
            if tls:
                make_certificates(folder, "valkey@127.0.0.1", program=shardkv())
                options |= {"tls_cert_file": folder / "valkey.pem", "tls_key_file": folder / "valkey.key"}
                options |= {"tls_ca_cert_file": folder / "ca.pem", "tls_auth_clients": "no", "tls_replication": "yes"}
            servers, ports = [], []
            for number in range(3):
                own = {"dir": folder / str(number), "tls_port": free_port() if tls else 0}
                own["dir"].mkdir()
                servers.append(self.enter_context(single_valkey(options | own, wrapper if number == 1 else ())))
                ports.append(own["tls_port"] or servers[-1].port)
            self._primary, self.processes = servers[0], [server.process for server in servers]
            self.routed = replace(self._primary, port=ports[0], routing={"tls": True} if tls else {})
            """For a load at the primary."""
            for replica in servers[1:]:
                ask(replica, "REPLICAOF 127.0.0.1", ports[0])
            self.wait_for_replicas()

    def wait_for_replicas(self) -> None:
        eventually("Valkey's replicas have caught up", self._has_replicated)

    def _has_replicated(self) -> bool:
        """WAIT needs a write of its own connection. This one changes no key."""
        with socket.create_connection(("127.0.0.1", self._primary.port)) as connection, connection.makefile() as lines:
            connection.sendall(b"FUNCTION FLUSH\r\nWAIT 2 1000\r\n")
            return lines.readline() + lines.readline() == "+OK\n:2\n"
