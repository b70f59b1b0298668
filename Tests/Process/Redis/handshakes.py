"""What Redis libraries send when they connect, and what they conclude from the replies.

A conclusion names no address, so that those at two servers can be compared.
"""

from __future__ import annotations

import re
import socket
import ssl
from collections.abc import Callable
from contextlib import ExitStack
from dataclasses import dataclass, replace
from typing import Any

from harness.floods import command as encode

HOST = "127.0.0.1"
Conclusions = dict[str, object]


@dataclass(frozen=True)
class Refusal:
    text: str


@dataclass(frozen=True)
class Server:
    port: int
    tls: ssl.SSLContext | None = None
    password: str | None = None


class Session(ExitStack):
    """A connection that has logged in: by HELLO in protocol 3, and by AUTH in protocol 2."""

    def __init__(self, server: Server, protocol: int = 2) -> None:
        super().__init__()
        self.server, self.protocol = server, protocol
        plain = socket.create_connection((HOST, server.port), timeout=60)
        self._socket = self.enter_context(server.tls.wrap_socket(plain, server_hostname=HOST) if server.tls else plain)
        self._replies = self.enter_context(self._socket.makefile("rb"))
        self.hello: dict[str, Any] = {}
        if protocol == 3:
            self.hello = self.ask(f"HELLO 3 AUTH default {server.password}" if server.password else "HELLO 3")
        elif server.password:
            assert self.ask(f"AUTH {server.password}") == "OK"

    def ask(self, command: str) -> Any:
        self._socket.sendall(encode(*command.split()))
        return self._read()

    def ask_at(self, port: int, command: str) -> Any:
        """Asks another server, with this session's settings."""
        with Session(replace(self.server, port=port), self.protocol) as other:
            return other.ask(command)

    def accepts(self, command: str) -> bool:
        return not isinstance(self.ask(command), Refusal)

    def _read(self) -> Any:
        line = self._replies.readline().decode().rstrip("\r\n")
        kind, rest = line[0], line[1:]
        if kind == "_" or (kind in "$*" and rest == "-1"):
            return None
        if kind in "$=":
            return self._replies.read(int(rest) + 2)[:-2].decode().removeprefix("txt:")
        if kind in "*~>":
            return [self._read() for _ in range(int(rest))]
        if kind == "%":
            return {self._read(): self._read() for _ in range(int(rest))}
        if kind == "-":
            return Refusal(rest)
        return int(rest) if kind == ":" else rest


def as_map(reply: Any) -> dict[str, Any]:
    return reply if isinstance(reply, dict) else dict(zip(reply[::2], reply[1::2], strict=True))


def fields(text: str) -> dict[str, str]:
    return dict(re.findall(r"(?m)^(\w+):(.*)\r$", text))


# Probes


def greeting(session: Session) -> Conclusions:
    return {f"HELLO {name}": session.hello[name] for name in ("proto", "mode", "role")}


def library_name(session: Session) -> Conclusions:
    """The libraries ignore the error of a server that lacks the subcommand, but only with the code ERR."""
    reply = session.ask("CLIENT SETINFO LIB-NAME test")
    return {"goes on after SETINFO": reply == "OK" or reply.text.startswith("ERR ")}


def maintenance(session: Session) -> Conclusions:
    reply = session.ask("CLIENT MAINT_NOTIFICATIONS ON moving-endpoint-type none")
    return {"MAINT_NOTIFICATIONS": reply.text.split()[0] if isinstance(reply, Refusal) else reply}


def tracking(session: Session) -> Conclusions:
    return {"may cache": session.accepts("CLIENT TRACKING ON OPTIN")}


def readiness(session: Session) -> Conclusions:
    info = fields(session.ask("INFO"))
    return {"PING": session.ask("PING"), "loading": info["loading"], "system": info["os"].split()[0]}


def role(session: Session) -> Conclusions:
    return {"ROLE": session.ask("ROLE")[0], "INFO role": fields(session.ask("INFO replication"))["role"]}


def mode(session: Session) -> Conclusions:
    info = fields(session.ask("INFO"))
    return {
        "INFO mode": info.get("redis_mode") or info["server_mode"],
        "cluster_enabled": info["cluster_enabled"],
        "cluster-enabled": as_map(session.ask("CONFIG GET cluster-enabled")),
    }


def sentinel(session: Session) -> Conclusions:
    return {"answers SENTINEL": session.accepts("SENTINEL MASTERS")}


def key_positions(session: Session) -> Conclusions:
    """Cluster clients route a command by its first key, and send it to a replica only if it is `readonly`."""
    table = {entry[0]: entry for entry in session.ask("COMMAND")}
    return {
        f"COMMAND {name}": (len(table[name]), table[name][1], "readonly" in table[name][2], table[name][3:6])
        for name in ("get", "set", "mset", "del", "ping")
    }


def cluster_state(session: Session) -> Conclusions:
    reply = session.ask("CLUSTER INFO")
    return {"CLUSTER INFO": reply if isinstance(reply, Refusal) else fields(reply)["cluster_state"]}


def topology(session: Session, command: str, slots: int, masters: set[int], replicas: set[int]) -> Conclusions:
    """Most clients refresh their topology from any listed server."""

    def answers(ports: set[int]) -> set[bool]:
        return {not isinstance(session.ask_at(port, command), Refusal) for port in ports}

    return {
        f"slots in {command}": slots,
        f"masters answer {command}": answers(masters),
        f"replicas answer {command}": answers(replicas),
        "replicas take READONLY": {session.ask_at(port, "READONLY") for port in replicas},
    }


def slots(session: Session) -> Conclusions:
    if isinstance(ranges := session.ask("CLUSTER SLOTS"), Refusal):
        return {"CLUSTER SLOTS": ranges}
    count = sum(last - first + 1 for first, last, *_ in ranges)
    masters, replicas = {each[2][1] for each in ranges}, {server[1] for each in ranges for server in each[3:]}
    return topology(session, "CLUSTER SLOTS", count, masters, replicas)


def nodes(session: Session) -> Conclusions:
    if isinstance(text := session.ask("CLUSTER NODES"), Refusal):
        return {"CLUSTER NODES": text}

    def ports(flag: str) -> set[int]:
        return set(map(int, re.findall(rf":(\d+)@\S+ \S*{flag} ", text)))

    count = sum(int(last) - int(first) + 1 for first, last in re.findall(r" (\d+)-(\d+)", text))
    is_itself = {"is `myself`": ports("myself,master") == {session.server.port}}
    return is_itself | topology(session, "CLUSTER NODES", count, ports("master"), ports("slave"))


def shards(session: Session) -> Conclusions:
    """Under TLS, valkey-swift uses only `tls-port`. A majority of all listed servers must give it the same reply."""
    if isinstance(reply := session.ask("CLUSTER SHARDS"), Refusal):
        return {"CLUSTER SHARDS": reply}

    def ports(role: str) -> set[int]:
        listed = [node for shard in reply for node in shard["nodes"] if node["role"] == role]
        return {node["tls-port" if session.server.tls else "port"] for node in listed}

    count = sum(sum(shard["slots"][1::2]) - sum(shard["slots"][::2]) + len(shard["slots"]) // 2 for shard in reply)
    return topology(session, "CLUSTER SHARDS", count, ports("master"), ports("replica"))


def slots_by_version(session: Session) -> Conclusions:
    """valkey-go and rueidis ask every server, and become Cluster clients unless it refuses with the word "cluster"."""
    is_recent = int(session.hello["version"].split(".")[0]) >= 8
    reply = session.ask("CLUSTER SHARDS" if is_recent else "CLUSTER SLOTS")
    if not isinstance(reply, Refusal):
        return {"becomes": "a Cluster client"}
    return {"becomes": "a standalone client" if "CLUSTER" in reply.text.upper() else reply}


def shards_as_a_probe(session: Session) -> Conclusions:
    """Before 1.0.49 they ask a server of version 7 for its shards, after they have given their name."""
    answers = set()
    for name in ("rueidis", "valkey"):
        session.ask(f"CLIENT SETINFO LIB-NAME {name}")
        answers.add(session.accepts("CLUSTER SHARDS"))
    return {"becomes a Cluster client": answers}


def identity(session: Session) -> Conclusions:
    return {"answers MYID": session.accepts("CLUSTER MYID")}


Probe = Callable[[Session], Conclusions]

LIBRARIES: dict[str, tuple[int, list[Probe]]] = {
    "redis-py": (3, [greeting, maintenance, library_name, slots, key_positions]),
    "GLIDE": (3, [greeting, library_name, role, slots]),
    "go-redis": (3, [greeting, maintenance, library_name, slots, key_positions]),
    "valkey-go and rueidis": (3, [greeting, tracking, library_name, slots_by_version]),
    "older valkey-go and rueidis": (3, [greeting, shards_as_a_probe]),
    "redigo": (2, [role]),
    "valkey-swift": (3, [greeting, library_name, role, shards]),
    "ioredis": (2, [library_name, readiness, cluster_state, slots]),
    "node-redis": (2, [library_name, slots]),
    "Jedis": (2, [library_name, slots]),
    "Lettuce": (3, [greeting, library_name, role, nodes]),
    "Redisson": (2, [readiness, role, nodes, cluster_state]),
    "StackExchange.Redis": (2, [library_name, sentinel, role, mode, nodes]),
    "phpredis and Predis": (2, [slots]),
    "redis-rb": (3, [greeting, role, nodes, key_positions]),
    "redis-cli": (2, [mode, cluster_state, identity]),
}
"""The protocol of each library, and its probes: those of its Cluster client too, which users may point at any port."""


def conclude(library: str, server: Server) -> Conclusions:
    protocol, probes = LIBRARIES[library]
    with Session(server, protocol) as session:
        return {name: value for probe in probes for name, value in probe(session).items()}
