"""Runs every code block of docs/tutorials in order, and compares the output with the page.

A block's language says where it runs. `sh` is the terminal of the cluster, in which the reader first presses Ctrl-C.
`console` is another terminal, and `pycon` is a Python prompt.
"""

from __future__ import annotations

import doctest
import os
import re
import subprocess
from contextlib import ExitStack
from pathlib import Path
from typing import Any

import pytest
from harness import ROOT, WAIT_LIMIT_SECONDS, eventually, require_tool, reserved_port
from servers import BINARY
from test_first_session import with_long_timeouts


class Reader:
    """Follows a tutorial in a stand-in for the repository, whose shard maps have free ports."""

    def __init__(self, folder: Path, stack: ExitStack) -> None:
        self._folder = folder
        self._environment = os.environ | {"XDG_STATE_HOME": str(folder), "TMPDIR": str(folder)}
        self._python_variables: dict[str, Any] = {}
        self._redis_ports: list[str] = []
        ports = [str(stack.enter_context(reserved_port()).getsockname()[1]) for _ in range(5)]
        self._cluster = stack.enter_context(ExitStack())
        (folder / "shardmaps").mkdir()
        for path in ROOT.glob("shardmaps/*-5-node.json"):
            shard_map = re.sub(r"\b900([0-4])\b", lambda found: ports[int(found[1])], path.read_text())
            (folder / "shardmaps" / path.name).write_text(shard_map)
        (folder / "scripts").symlink_to(ROOT / "scripts")
        (folder / ".build/bin").mkdir(parents=True)
        (folder / ".build/bin/shardkv").symlink_to(Path(str(BINARY)).resolve())
        (folder / "variables").touch()

    def run_in_cluster_terminal(self, block: str) -> None:
        self._cluster.close()
        for command in block.splitlines():
            if command.startswith("scripts/run-cluster.sh"):
                self._start_cluster(command)
            else:
                self._run(command)

    def run_in_terminal(self, block: str) -> None:
        assert block.startswith("$ ")
        for step in f"\n{block}".split("\n$ ")[1:]:
            command, _, expected = step.partition("\n")
            output = self._run(command)
            pattern = re.escape(expected.strip()).replace("…", ".*")
            assert re.fullmatch(pattern, output.strip(), re.DOTALL), f"{command} printed {output}"

    def run_in_python(self, block: str) -> None:
        block = re.sub(r"\b930([0-4])\b", lambda found: self._redis_ports[int(found[1])], block)
        session = doctest.DocTestParser().get_doctest(block, self._python_variables, "tutorial", None, None)
        result = doctest.DocTestRunner().run(session, clear_globs=False)
        assert result.attempted and not result.failed
        self._python_variables = session.globs

    def _run(self, command: str) -> str:
        """Runs a command that must succeed, and keeps its shell variables for the next command."""
        script = f"set -a; source ./variables; {{ {command}; }} && export -p >variables"
        return subprocess.check_output(
            ["bash"], input=script, cwd=self._folder, env=self._environment, text=True, timeout=WAIT_LIMIT_SECONDS
        )

    def _start_cluster(self, command: str) -> None:
        log = self._folder / "cluster.log"
        with log.open("w") as output:
            script = subprocess.Popen(command.split(), cwd=self._folder, env=self._environment, stdout=output)
        self._cluster.enter_context(script)
        self._cluster.callback(script.terminate)
        eventually("the cluster starts", lambda: "Ctrl-C" in log.read_text() or script.poll() is not None)
        assert log.read_text().startswith("ready\n")
        self._redis_ports = re.findall(r"redis://127\.0\.0\.1:(\d+)", log.read_text())


@pytest.mark.skipif(not BINARY, reason="SHARDKV_BINARY does not name the server's program")
@pytest.mark.parametrize("page", sorted(ROOT.glob("docs/tutorials/*.md")), ids=lambda page: page.stem)
def test_tutorial_prints_what_the_page_shows(page: Path, tmp_path: Path) -> None:
    require_tool("pgrep")
    text = page.read_text(encoding="utf-8").replace("/tmp/", f"{tmp_path}/")
    blocks = re.findall(r"^```(\w+)\n(.*?)^```", text, re.DOTALL | re.MULTILINE)
    assert blocks and text.count("```") == 2 * len(blocks), "a block is indented, or has no language"
    with ExitStack() as stack:
        reader = Reader(tmp_path, stack)
        run = {"sh": reader.run_in_cluster_terminal, "console": reader.run_in_terminal, "pycon": reader.run_in_python}
        for language, block in blocks:
            run[language](with_long_timeouts(block))
