"""Running programs with each of the clients, which count on request."""

from __future__ import annotations

import asyncio
import contextlib
import os
import sys
from collections.abc import AsyncIterator, Mapping
from pathlib import Path

from harness import ROOT, call, server_program

SOURCES = Path(__file__).parent / "clients"
GO_PROGRAMS = ROOT / ".build/go/bin"
STUBS = ROOT / ".build/tools/grpc-stubs"
STUB_PYTHON = ["env", f"PYTHONPATH={STUBS}:{ROOT}/examples/grpc", ROOT / ".build/python/bin/python", "-Bu"]
DEFAULT_TIMEOUT = 3
IS_MEASURING = bool(os.environ.get("SHARDKV_MEASURE"))
"""The machine is quiet, so the tests may insist on times."""


def build_c_program(folder: Path) -> None:
    client, stubs = ROOT / "clients/c/src", ROOT / "Sources/C/CKeyValueProto"
    sources = [SOURCES / "shell.c", *client.glob("*.c"), stubs / "kv.pb-c.c"]
    libraries = ["-lprotobuf-c", "-lssl", "-lcrypto"]
    call("cc", "-I", client, "-I", stubs / "include", "-o", folder / "c-shell", *sources, *libraries)


def command_of(client: str, folder: Path, timeout: int = DEFAULT_TIMEOUT) -> list[object]:
    """The program in C is the one that was built in `folder`. It and those for gRPC keep their default timeouts."""
    return {
        "Swift": [server_program(), "shell", "--timeout", f"{timeout}s"],
        "Python": [sys.executable, SOURCES / "shell.py", "blocking", timeout],
        "asyncio": [sys.executable, SOURCES / "shell.py", "asyncio", timeout],
        "C": [folder / "c-shell"],
        # `scripts/test.sh go` provides these two. They must resolve names with the C library, which network.c replaces.
        "Go": ["env", "GODEBUG=netdns=cgo", GO_PROGRAMS / "shell"],
        "Python stubs": ["env", "GRPC_DNS_RESOLVER=native", *STUB_PYTHON, SOURCES / "stub_shell.py"],
    }[client]


class Program:
    """Each of its writes increments a new key, so a counter above 1 shows that a write was applied twice."""

    def __init__(self, name: str, process: asyncio.subprocess.Process) -> None:
        self.name = name
        self.keys: dict[str, bool] = {}
        """Whether each write was acknowledged."""
        self.errors: list[str] = []
        self._process = process

    async def count(self) -> bool:
        """Writes a key, and reads it. Returns whether both calls have succeeded."""
        key = f"{self.name.replace(' ', '-')}:{len(self.keys)}"
        self.keys[key] = False
        self.keys[key] = await self._call(f"incr {key}")
        return self.keys[key] and await self._call(f"get {key}")

    async def ask(self, command: str) -> str:
        """Sends a command, and returns the reply."""
        assert self._process.stdin and self._process.stdout
        self._process.stdin.write(f"{command}\n".encode())
        return (await self._process.stdout.readline()).decode().strip()

    async def _call(self, command: str) -> bool:
        reply = await self.ask(command)
        if reply.startswith("ERROR"):
            self.errors.append(reply)
            return False
        assert reply == "1", f"{self.name}: {command}: {reply or 'the program has ended'}"
        return True


@contextlib.asynccontextmanager
async def running(name: str, command: list[object], variables: Mapping[str, object]) -> AsyncIterator[Program]:
    environment = {key: value for key, value in os.environ.items() if not key.startswith("SHARDKV_")}
    environment |= {key: str(value) for key, value in variables.items()}
    pipe = asyncio.subprocess.PIPE
    # Linux shares the CPU among sessions. In the test's own session, the programs would starve its relays.
    process = await asyncio.create_subprocess_exec(
        *map(str, command), stdin=pipe, stdout=pipe, env=environment, start_new_session=True
    )
    try:
        yield Program(name, process)
    finally:
        with contextlib.suppress(ProcessLookupError):
            process.kill()
        await process.communicate()
