"""`python -m shardkv shell`: commands in, a line each; a line out for each. The basics of `shardkv shell`."""

from __future__ import annotations

import codecs
import re
import sys
from typing import BinaryIO

from .blocking import Client
from .errors import ShardKVError
from .quoting import ShellSyntaxError, reply, tokens
from .text_files import NOT_UTF8

MAX_LINE_BYTES = 100 << 20
READ_TIMEOUT = 10.0
WRITE_TIMEOUT = 3.0
WRITE_BYTES_PER_SECOND = 8 << 20
HELP = rb"""get KEY                  prints the value, or (nil)
set KEY VALUE [TTL_MS]   stores a value, for TTL_MS milliseconds; without it, or with none, for ever
add KEY VALUE            stores a value if the key has none, or prints (exists)
delete KEY               removes a key
help, quit
A KEY or VALUE with spaces goes in "...", with \n \" \\ and \xNN for a newline, a quote, a backslash, any byte.
In '...', only \' is an escape.
"""


class Shell:
    """Performs lines with a client."""

    def __init__(self, client: Client, timeout: float | None, output: BinaryIO) -> None:
        self._client = client
        self._timeout = timeout
        self._output = output
        self.has_failed = False
        """A command did."""

    def run(self, source: BinaryIO) -> None:
        """Until the input ends, says quit, or has a line that may never end."""
        mark = codecs.BOM_UTF8
        while line := source.readline(MAX_LINE_BYTES + 2):
            if not line.endswith(b"\n") and len(line) > MAX_LINE_BYTES:
                self._fail("INVALID_ARGUMENT", "the line is longer than 100 MiB")
                return
            if not self._perform(line.removeprefix(mark)):
                return
            mark = b""

    def _perform(self, line: bytes) -> bool:
        """Returns whether to continue."""
        try:
            words = tokens(line)
            command = words[0][:32].lower() if words else b""
            match command, len(words):
                case b"", _:
                    pass
                case b"get", 2:
                    value = self._client.get(words[1], timeout=self._timeout or READ_TIMEOUT)
                    self._write((b"(nil)" if value is None else reply(value)) + b"\n")
                case b"set", 3 | 4:
                    self._set(words[1], words[2], words[3] if len(words) == 4 else b"none")
                case b"add", 3:
                    added = self._client.set_if_absent(words[1], words[2], timeout=self._time_to_write(words[2]))
                    self._write(b"OK\n" if added else b"(exists)\n")
                case b"delete", 2:
                    self._client.delete(words[1], timeout=self._timeout or WRITE_TIMEOUT)
                    self._write(b"OK\n")
                case b"help", 1:
                    self._write(HELP)
                case b"quit" | b"exit", 1:
                    return False
                case _:
                    raise ShellSyntaxError(_usage(command))
        except ShellSyntaxError as error:
            self._fail("INVALID_ARGUMENT", str(error))
        except ShardKVError as error:
            self._fail(error.code.name, error.message)
        return True

    def _fail(self, code: str, message: str) -> None:
        self.has_failed = True
        self._write(f"ERROR {code} {' '.join(message.split())}\n".encode())

    def _set(self, key: bytes, value: bytes, ttl_ms: bytes) -> None:
        ttl = None
        if ttl_ms != b"none":
            if not re.fullmatch(rb"[+-]?[0-9]{1,19}", ttl_ms) or not -(2**63) <= int(ttl_ms) < 2**63:
                raise ShellSyntaxError("the TTL must be a whole number of milliseconds, or none")
            ttl = int(ttl_ms) / 1000
        self._client.set(key, value, ttl=ttl, timeout=self._time_to_write(value))
        self._write(b"OK\n")

    def _time_to_write(self, value: bytes) -> float:
        return self._timeout or WRITE_TIMEOUT + len(value) / WRITE_BYTES_PER_SECOND

    def _write(self, data: bytes) -> None:
        self._output.write(data)
        self._output.flush()


def _usage(command: bytes) -> str:
    match command:
        case b"get" | b"delete":
            return f"usage: {command.decode()} KEY"
        case b"set":
            return "usage: set KEY VALUE [TTL_MS]"
        case b"add":
            return "usage: add KEY VALUE"
        case b"help" | b"quit" | b"exit":
            return f"usage: {command.decode()}"
    return f"the input is {NOT_UTF8}" if b"\0" in command else "unknown command; try help"


def run_shell(client: Client, timeout: float | None) -> int:
    """On standard input and output. The exit code: 2 if a command failed, but for those that a person typed."""
    shell = Shell(client, timeout, sys.stdout.buffer)
    shell.run(sys.stdin.buffer)
    return 2 if shell.has_failed and not sys.stdin.isatty() else 0
