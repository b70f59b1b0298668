"""Sends the same random commands to the port and to a real Redis or Valkey, and demands equal replies.

SHARDKV_RANDOM_COMMANDS is their number for both protocols together, and SHARDKV_SEED chooses them. With
SHARDKV_ONE_NODE=1, they go to one node without a disk instead of the shared cluster, which is several times faster.
As many again go to such a node with tiny pages, where nearly every collection is a tree of several levels.
"""

from __future__ import annotations

import os
import socket
import time
from collections import Counter
from collections.abc import Iterator
from pathlib import Path
from typing import Any, NamedTuple

import pytest
from harness import Cluster, eventually, real_redis
from random_commands import Command, Generator
from servers import tree_records
from wire import Wire, encode

COUNT = int(os.environ.get("SHARDKV_RANDOM_COMMANDS", "20000"))
SEED = int(os.environ.get("SHARDKV_SEED", "1"))


class Reply(NamedTuple):
    kind: str
    """The first byte, which is the RESP type."""
    content: Any
    """Text, a list of replies, or None."""


class Connection:
    def __init__(self, connected: socket.socket, protocol: int) -> None:
        self._socket, self._replies = connected, connected.makefile("rb")
        hello, _ = self.ask([["HELLO", str(protocol)], ["FLUSHDB"]])
        self.server, self.version = hello.content[1].content, hello.content[3].content

    def ask(self, commands: list[Command]) -> list[Reply]:
        self._socket.sendall(b"".join(encode(*(word.encode("latin-1") for word in words)) for words in commands))
        return [self._read() for _ in commands]

    def _read(self) -> Reply:
        line = self._replies.readline().decode("latin-1")
        assert line.endswith("\r\n"), "the server closed the connection"
        kind, text = line[0], line[1:-2]
        if kind not in "$*~%":
            return Reply(kind, text)
        if text == "-1":
            return Reply(kind, None)
        if kind == "$":
            return Reply(kind, self._replies.read(int(text) + 2)[:-2].decode("latin-1"))
        return Reply(kind, [self._read() for _ in range(int(text) * (2 if kind == "%" else 1))])


def in_order(name: str, reply: Reply) -> Reply:
    """Sorts what Redis returns in no defined order."""
    if not isinstance(reply.content, list):
        return reply
    if name == "SSCAN":
        return Reply(reply.kind, [reply.content[0], in_order("SMEMBERS", reply.content[1])])
    is_unordered = name in ("SMEMBERS", "SPOP", "SUNION", "SINTER", "SDIFF", "KEYS")
    return Reply(reply.kind, sorted(reply.content)) if is_unordered else reply


def sorted_sample(command: Command, reply: Reply) -> Reply:
    """Sorts the items of SRANDMEMBER and its relatives, which the generator asks for all items or for none."""
    if "RAND" not in command[0].upper() or not isinstance(reply.content, list):
        return reply
    width = 2 if len(command) == 4 and all(item.kind == "$" for item in reply.content) else 1
    items = sorted(reply.content[start : start + width] for start in range(0, len(reply.content), width))
    return Reply(reply.kind, [word for item in items for word in item])


def are_equal(name: str, ours: Reply, theirs: Reply, elapsed: float) -> bool:
    """The servers ran the command up to `elapsed` seconds apart, so expiries may differ by as much."""
    if name in ("TTL", "PTTL", "EXPIRETIME", "PEXPIRETIME") and ours.kind == theirs.kind == ":":
        margin = 0 if int(theirs.content) < 0 else (elapsed + 1) * (1000 if name[0] == "P" else 1)
        return abs(int(ours.content) - int(theirs.content)) <= margin
    return in_order(name, ours) == in_order(name, theirs)


def have_equal_scores(ours: Reply, theirs: Reply) -> bool:
    if ours == theirs or ours.kind != theirs.kind:
        return ours == theirs
    if isinstance(ours.content, list) and isinstance(theirs.content, list):
        return len(ours.content) == len(theirs.content) and all(map(have_equal_scores, ours.content, theirs.content))
    try:
        return ours.content == f"{float(theirs.content):.17g}"
    except (TypeError, ValueError):
        return False


def change_since_redis_7_0(command: Command, ours: Reply, theirs: Reply) -> str | None:
    """Names a difference from "Newer servers" in docs/reference/redis.md. Beside Redis 7.0, none is accepted."""
    name = command[0].upper()
    if name.startswith("Z") and have_equal_scores(ours, theirs):
        return "digits of a score"
    if name == "GETEX" and theirs.kind == "-" and theirs.content.startswith(("ERR invalid expire", "ERR value is")):
        is_about_key = ours in (("$", None), ("_", "")) or ours.content.startswith("WRONGTYPE")
        return "GETEX checks its expiry first" if is_about_key else None
    if name in ("HSCAN", "ZSCAN") and theirs == ("-", "ERR invalid cursor") and command[2][:1] in ("", "-"):
        return "empty or negative cursor"
    return None


def difference_of_large_collections(command: Command, ours: Reply, theirs: Reply) -> str | None:
    """Redis, too, keeps the order of a hash, and scans a collection in one page, only while that is small."""

    def pairs(reply: Reply) -> list[tuple[Reply, Reply]]:
        return sorted(zip(reply.content[::2], reply.content[1::2], strict=True))

    name = command[0].upper()
    if ours.kind != theirs.kind or not isinstance(ours.content, list) or not isinstance(theirs.content, list):
        return None
    if name in ("HKEYS", "HVALS", "HGETALL"):
        arrange = pairs if name == "HGETALL" else lambda reply: sorted(reply.content)
        return "order of a hash" if arrange(ours) == arrange(theirs) else None
    if name not in ("HSCAN", "ZSCAN"):
        return None
    found, whole = pairs(ours.content[1]), dict(pairs(theirs.content[1]))
    is_same = have_equal_scores if name == "ZSCAN" else Reply.__eq__
    is_part = len(dict(found)) == len(found) and all(
        key in whole and is_same(value, whole[key]) for key, value in found
    )
    is_only_page = ours.content[0].content == "0" and command[2].lstrip("0") == ""
    return "page of a scan" if is_part and (len(found) == len(whole) or not is_only_page) else None


def executed(commands: list[Command], ours: list[Reply], theirs: list[Reply]) -> list[tuple[Command, Reply, Reply]]:
    """Pairs commands with their replies, also those within the reply to EXEC."""
    results, queued = [], []
    for command, our, their in zip(commands, ours, theirs, strict=True):
        if command == ["MULTI"]:
            queued = []
        elif their == ("+", "QUEUED"):
            queued.append(command)
        if command == ["EXEC"] and our.kind == their.kind == "*" and our.content and their.content:
            results += zip(queued, our.content, their.content, strict=True)
        else:
            results.append((command, our, their))
    return results


def one_node(**options: object) -> Cluster:
    return Cluster(1, redis=True, disks=False, etcd_members=0, policy={"shards": 1, "replicas": 1}, options=options)


@pytest.fixture(scope="module")
def target(request: pytest.FixtureRequest) -> Iterator[Cluster]:
    if os.environ.get("SHARDKV_ONE_NODE"):
        with one_node() as alone:
            yield alone
    else:
        yield request.getfixturevalue("cluster")


@pytest.mark.parametrize("protocol", [2, 3])
def test_replies_equal_those_of_redis(target: Cluster, tmp_path: Path, protocol: int) -> None:
    compare(target, tmp_path, protocol, has_tiny_pages=False)


def test_trees_of_tiny_pages_reply_alike_and_leave_no_page(tmp_path: Path) -> None:
    with one_node(redis_tiny_pages=True) as alone:
        for protocol in (2, 3):
            compare(alone, tmp_path, protocol, has_tiny_pages=True)
        eventually("no page is left", lambda: not tree_records(alone), pause=0.3)


def compare(target: Cluster, tmp_path: Path, protocol: int, has_tiny_pages: bool) -> None:
    tally: Counter[str] = Counter()
    # Only a hash in Redis' compact encoding keeps its order, and comes in one page.
    with (
        real_redis(tmp_path, "--hash-max-listpack-value", 10_000) as port,
        socket.create_connection(("127.0.0.1", port), timeout=60) as other,
        Wire(target, f"n{1 + protocol % len(target.nodes)}") as wire,
    ):
        shardkv, reference = Connection(wire.socket, protocol), Connection(other, protocol)
        is_newer = not reference.version.startswith("7.0.")
        is_valkey = reference.server == "valkey" and tuple(map(int, reference.version.split("."))) >= (9, 1)
        generator = Generator(2 * SEED + protocol, more_names=60 * has_tiny_pages, for_valkey=is_valkey)
        while tally["commands"] < COUNT / 2:
            commands, start = generator.round(1000), time.monotonic()
            results = executed(commands, shardkv.ask(commands), reference.ask(commands))
            elapsed = time.monotonic() - start
            tally["commands"] += len(commands)
            for index, (command, *replies) in enumerate(results):
                ours, theirs = (sorted_sample(command, reply) for reply in replies)
                tally["error replies"] += theirs.kind == "-"
                if are_equal(command[0].upper(), ours, theirs, elapsed):
                    continue
                change = change_since_redis_7_0(command, ours, theirs) if is_newer else None
                if has_tiny_pages and not change:
                    change = difference_of_large_collections(command, ours, theirs)
                if not change:
                    history = [f"{c} -> {r}" for c, r, _ in results[:index] if len(command) == 1 or command[1] in c]
                    pytest.fail("\n".join([*history[-20:], f"{command}: ours {ours}, theirs {theirs}"]))
                tally[change] += 1
    print(f"\nRESP{protocol} beside {reference.server} {reference.version}: {dict(tally)}")
    assert tally["error replies"] < tally["commands"] / 2
    assert tally["order of a hash"] or not has_tiny_pages
