"""Runs `shardkv redis import`, and reads databases for comparing them."""

from __future__ import annotations

import json
import signal
from typing import Any

import redis
from harness import WAIT_LIMIT_SECONDS, Cluster, Process, eventually, redis_program, server_program

HOUR = 3600


class Import:
    """The command, in the background."""

    def __init__(self, cluster: Cluster, source: object, *options: object) -> None:
        """`source` is a port of 127.0.0.1, a URL or a file."""
        source = f"redis://127.0.0.1:{source}" if isinstance(source, int) else source
        program = ["--server-program", redis_program("server")]
        self.process = cluster.launch("redis", "import", source, "--json", *program, *options)

    def messages(self, event: str) -> list[str]:
        lines = map(json.loads, self.process.output.split("\n")[:-1])
        return [line["message"] for line in lines if line["event"] == event]

    def wait_for(self, event: str, count: int = 1, seconds: float = WAIT_LIMIT_SECONDS) -> str:
        eventually(event, lambda: not self.process.is_running or len(self.messages(event)) >= count, seconds, 0.01)
        assert len(self.messages(event)) >= count, self.process.output + self.process.errors
        return self.messages(event)[count - 1]

    def ask_to_switch(self) -> None:
        self.process.send(signal.SIGUSR1)

    def switch(self) -> None:
        self.ask_to_switch()
        self.succeed()

    def succeed(self) -> None:
        self.wait_for("switched")
        assert self.process.finish() == 0

    def failure(self) -> str:
        assert self.process.finish(WAIT_LIMIT_SECONDS) == 2 and not self.messages("switched")
        return self.process.errors


def dry_run(*sources: object, exit_code: int) -> str:
    """Returns all that it prints."""
    options = ("--dry-run", "--server-program", redis_program("server"))
    with Process(server_program(), "redis", "import", *sources, *options) as process:
        assert process.finish(WAIT_LIMIT_SECONDS) == exit_code, process.output + process.errors
        return process.output + process.errors


def contents(client: redis.Redis) -> dict[bytes, object]:
    """The type, the value and the TTL in hours of each key."""
    readers: dict[bytes, Any] = {
        b"string": client.get,
        b"hash": client.hgetall,
        b"list": lambda key: client.lrange(key, 0, -1),
        b"set": client.smembers,
        b"zset": lambda key: client.zrange(key, 0, -1, withscores=True),
    }
    kinds = {key: client.type(key) for key in client.scan_iter()}
    return {key: (kind, readers[kind](key), round(client.ttl(key) / HOUR)) for key, kind in kinds.items()}


def numbered(first: int, end: int) -> dict[str, bytes]:
    """Keys in one hash slot for each hundred, so that MSET and MGET are quick in a sharded database too."""
    return {f"{{{number // 100}}}:{number}": b"%0100d" % number for number in range(first, end)}


def count_wrong(client: redis.Redis, count: int) -> int:
    """How many of the keys of `numbered(0, count)` are missing or have other values."""
    wrong = 0
    for first in range(0, count, 1000):
        expected = numbered(first, min(first + 1000, count))
        wrong += sum(
            found != value for found, value in zip(client.mget(list(expected)), expected.values(), strict=True)
        )
    return wrong
