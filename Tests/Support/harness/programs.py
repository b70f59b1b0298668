"""Finds the programs that the harness starts, and runs short commands."""

from __future__ import annotations

import os
import shutil
import subprocess
import unittest
import urllib.request
from collections.abc import Mapping
from pathlib import Path

ROOT = Path(__file__).resolve().parents[3]
TOOLS = ROOT / ".build/tools"


class HarnessError(Exception):
    """A program is missing or has failed, or something did not happen in time."""


class MissingToolError(HarnessError, unittest.SkipTest):
    """An optional tool is not installed. A test runner reports the test as skipped."""


def require_tool(name: str) -> str:
    """Returns the path of an optional tool. If it is missing, the calling test is skipped, or in CI fails."""
    if path := shutil.which(name) or shutil.which(name, path=TOOLS / "usr/bin"):
        return path
    error = HarnessError if os.environ.get("SHARDKV_STRICT") == "1" else MissingToolError
    raise error(f"{name} is not installed")


def call(
    *words: object, given: str = "", environment: Mapping[str, str] | None = None, timeout: float | None = None
) -> str:
    """Runs a program to its end, and returns its output. The error of a failure has the last lines that it printed."""
    command, variables = [str(word) for word in words], {**os.environ, **(environment or {})}
    try:
        ended = subprocess.run(
            command, input=given, capture_output=True, text=True, errors="replace", env=variables, timeout=timeout
        )
    except (OSError, subprocess.TimeoutExpired) as error:
        raise HarnessError(f"cannot run {command[0]}: {error}") from None
    if ended.returncode != 0:
        last = (ended.stdout + ended.stderr).splitlines()[-20:]
        raise HarnessError("\n".join([f"{' '.join(command)} exited with code {ended.returncode}:", *last]))
    return ended.stdout


def fetch(url: str, body: bytes | None = None, timeout: float = 60) -> bytes:
    """An HTTP GET, or a POST of the body, that ignores the environment's proxy."""
    with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(url, body, timeout) as answer:
        return bytes(answer.read())


def provide(*words: str) -> None:
    """Runs a function of scripts/lib/requirements.sh."""
    call("bash", "-c", 'cd "$0" && source scripts/lib/requirements.sh && "$@"', ROOT, *words)


def install(*requirements: str) -> None:
    """Installs the Debian packages whose command is missing. Each requirement is COMMAND:PACKAGE."""
    provide("install_missing", *requirements)


def server_program() -> Path:
    if not os.environ.get("SHARDKV_BINARY"):
        raise HarnessError("set SHARDKV_BINARY to the shardkv program, for example .build/debug/shardkv")
    return Path(os.environ["SHARDKV_BINARY"]).resolve()


def etcd_program() -> Path:
    """The installed etcd, or else that of Debian's package, unpacked into .build/tools."""
    program = TOOLS / "usr/bin/etcd"
    if not program.exists():
        provide("provide_etcd")
    return program
