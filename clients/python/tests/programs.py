"""Programs that use the client in a process of their own, since they fork, end, or might hang."""

from __future__ import annotations

import asyncio
import subprocess
import sys
import textwrap

from fakes import FakeCluster

SECONDS = 120
"""Far longer than any of them takes."""
PRELUDE = """
from shardkv import Options
PATIENT = Options(timeout=60, attempt_timeout=30, connect_timeout=60)
"""


async def play(program: str, cluster: FakeCluster, *arguments: str) -> list[str]:
    """The lines that it prints. It must end by itself, without an error and without a word of complaint."""
    # Python 3.12 and later warn when a program with threads forks.
    python = [sys.executable, "-W", "ignore::DeprecationWarning", "-W", "always::ResourceWarning", "-c"]
    command = [*python, PRELUDE + textwrap.dedent(program), str(cluster.path), *arguments]
    result = await asyncio.to_thread(subprocess.run, command, capture_output=True, text=True, timeout=SECONDS)
    assert result.returncode == 0 and not result.stderr, f"exit code {result.returncode}\n{result.stderr}"
    return result.stdout.splitlines()
