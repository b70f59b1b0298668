"""Valkey with three copies of each key: a primary with two replicas, or a Valkey Cluster of several such primaries."""

from __future__ import annotations

import socket
from collections.abc import Sequence
from dataclasses import replace
from functools import partial

from harness import eventually, flags, free_port, make_certificates
from harness.processes import Resources
from processes import Process, cores_for
from programs import MeasureError, shardkv
from servers import Server, command_of, listed

SLOTS = 16384


def ask(server: Server, *words: object) -> str:
    """The reply to one command, at the port without TLS."""
    with socket.create_connection(("127.0.0.1", server.port)) as connection, connection.makefile("rb") as replies:
        connection.sendall(f"{' '.join(map(str, words))}\r\n".encode())
        line = replies.readline().decode()
        if line.startswith("-"):
            raise MeasureError(f"Valkey refuses {words[0]}: {line.strip()}")
        return replies.read(int(line[1:])).decode() if line.startswith("$") else line[1:].strip()


class Valkeys(Resources):
    """Starts them, and waits until they serve. No replica is dropped for falling behind, and no AOF is rewritten."""

    def __init__(
        self, primaries: int = 1, appendfsync: str | None = None, tls: bool = False, wrapper: Sequence[object] = ()
    ) -> None:
        """Without `appendfsync` there is no AOF. `tls` is for the load, and for all traffic between the servers.

        One replica runs under the command `wrapper`.
        """
        super().__init__()
        options: dict[str, object] = {"repl_diskless_sync_delay": 0, "repl_diskless_load": "swapdb"}
        options |= {"client_output_buffer_limit": "replica 0 0 0", "auto_aof_rewrite_percentage": 0}
        options |= {"appendonly": "yes", "appendfsync": appendfsync} if appendfsync else {}
        options |= {"cluster_enabled": "yes"} if primaries > 1 else {}
        with self.starting():
            folder = self.folder_or_temporary(None)
            if tls:
                make_certificates(folder, "valkey@127.0.0.1", program=shardkv())
                options |= {"tls_cert_file": folder / "valkey.pem", "tls_key_file": folder / "valkey.key"}
                options |= {"tls_ca_cert_file": folder / "ca.pem", "tls_auth_clients": "no"}
                options |= {"tls_replication": "yes", "tls_cluster": "yes"}
            servers, ports, buses = [], [], []
            for number in range(3 * primaries):
                own = {"dir": folder / str(number), "cluster_port": free_port(), "tls_port": free_port() if tls else 0}
                own["dir"].mkdir()
                servers.append(self._start(options | own, wrapper if number == primaries else ()))
                ports.append(own["tls_port"] or servers[-1].port)
                buses.append(own["cluster_port"])
            self._primaries, self.processes = servers[:primaries], [server.process for server in servers]
            routing = {"primaries": listed(ports[:primaries]), **({"tls": True} if tls else {})}
            self.routed = replace(servers[0], routing=routing)
            """For a load whose clients send each request to its key's primary."""
            if primaries > 1:
                self._form_cluster(servers, list(zip(ports, buses)))
            else:
                for replica in servers[1:]:
                    ask(replica, "REPLICAOF 127.0.0.1", ports[0])
            self.wait_for_replicas()

    def _start(self, options: dict[str, object], wrapper: Sequence[object]) -> Server:
        """`serving` would wait for a Get, which a node of a Cluster refuses until the slots are assigned."""
        port, (cores, load_cores) = free_port(), cores_for(1)
        protocol, command = command_of("valkey", port, threads=1)
        process = self.enter_context(Process(*wrapper, *command, *flags(options), cores=cores))
        server = Server(process, protocol, port, load_cores)
        eventually("Valkey answers", lambda: not server.process.is_running or ask(server, "PING"))
        if not server.process.is_running:
            raise MeasureError(f"Valkey does not start: {server.process.output}{server.process.errors}")
        return server

    def _form_cluster(self, servers: list[Server], addresses: list[tuple[int, int]]) -> None:
        """Each primary gets the range of slots that the load generator expects."""
        count = len(self._primaries)
        firsts = [-(-SLOTS * number // count) for number in range(count + 1)]
        for number, primary in enumerate(self._primaries):
            ask(primary, "CLUSTER ADDSLOTSRANGE", firsts[number], firsts[number + 1] - 1)
        for number, server in enumerate(servers):
            for address in addresses[:number]:
                ask(server, "CLUSTER MEET 127.0.0.1", *address)
        for replica, primary in zip(servers[count:], self._primaries * 2):
            follow = partial(ask, replica, "CLUSTER REPLICATE", ask(primary, "CLUSTER MYID"))
            eventually("a replica of Valkey knows its primary", follow)
        eventually("Valkey Cluster is up", lambda: all("state:ok" in ask(each, "CLUSTER INFO") for each in servers))

    def wait_for_replicas(self) -> None:
        """Waits until the replicas have caught up with their primaries."""
        for primary in self._primaries:
            eventually("Valkey's replicas have caught up", partial(_has_replicated, primary))


def _has_replicated(primary: Server) -> bool:
    """WAIT needs a write of its own connection. A Cluster accepts this one at any primary, because it has no key."""
    with socket.create_connection(("127.0.0.1", primary.port)) as connection, connection.makefile() as replies:
        connection.sendall(b"FUNCTION FLUSH\r\nWAIT 2 1000\r\n")
        return replies.readline() + replies.readline() == "+OK\n:2\n"
