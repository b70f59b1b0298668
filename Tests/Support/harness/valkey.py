"""A real Valkey or Redis, to compare the Redis port with, and to import exports."""

from __future__ import annotations

import shlex
import shutil
import socket
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from .processes import Process, eventually, free_port
from .programs import call, require_tool, server_program


def redis_program(name: str, may_be_valkey: bool = True) -> str:
    """Valkey's `server` or `cli` if it is on the PATH, and otherwise that of Redis."""
    valkey = shutil.which(f"valkey-{name}") if may_be_valkey else None
    return valkey or require_tool(f"redis-{name}")


def is_listening(port: int) -> bool:
    with socket.socket() as probe:
        return probe.connect_ex(("127.0.0.1", port)) == 0


@contextmanager
def real_redis(folder: Path, *options: object, may_be_valkey: bool = True) -> Iterator[int]:
    """Runs Valkey or Redis on 127.0.0.1, and yields its port."""
    port = free_port()
    folder.mkdir(exist_ok=True)
    program = redis_program("server", may_be_valkey)
    command = [program, "--bind", "127.0.0.1", "--port", port, "--dir", folder, "--save", ""]
    with Process(*command, *options, log=folder / "redis.log"):
        eventually("Redis listens", lambda: is_listening(port))
        yield port


def export_into_redis(backup: Path, port: int, *options: object) -> None:
    """Runs the manual's pipeline. It fails if the export does, or if Redis refuses a command."""
    export = shlex.join(map(str, [server_program(), "export", backup, "--format", "redis", *options]))
    call("bash", "-o", "pipefail", "-c", f"{export} | {shlex.quote(redis_program('cli'))} -p {port} --pipe")
