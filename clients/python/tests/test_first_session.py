"""The project's README does what it says: its cluster, its first session and its programs."""

from __future__ import annotations

import os
import re
import subprocess
import sys
from contextlib import ExitStack
from pathlib import Path

import pytest
from harness import WAIT_LIMIT_SECONDS, require_tool, reserved_port
from servers import BINARY
from test_examples import PAGE, ROOT, SECTIONS, blocks, play

README = (ROOT / "README.md").read_text(encoding="utf-8")
MAP = "shardmaps/test-5-node.json"
MIGRATED_MAP = "shardmaps/migrated-5-node.json"


def without_measurements(output: str) -> str:
    """Drops the counts, rates and times that vary between runs, but not a rate of success of 100 %."""
    output = re.sub(r"Held back by --max-pending: \d+\n", "", output)  # only on a slow machine
    return re.sub(r'(?:(?<=[=/"])|(?<=[=:"] ))(?!100\.0+%)\d[\d.]*', "", output)


def with_long_timeouts(block: str) -> str:
    """Raises the timeouts of a page's commands, which may be too short on a busy machine."""
    commands = r"shardkv (get|set|incr|explain|contents|stress|shardmap publish)\b"
    block = re.sub(commands, rf"\g<0> --timeout {WAIT_LIMIT_SECONDS}s", block)
    return re.sub(r"(--wait-ready |socket_\w*timeout=|retries=)\d+", rf"\g<1>{WAIT_LIMIT_SECONDS}", block)


@pytest.mark.skipif(not BINARY, reason="SHARDKV_BINARY does not name the server's program")
@pytest.mark.core
def test_the_first_session_the_examples_and_the_python_program(tmp_path: Path) -> None:
    for tool in ("git", "curl", "pgrep"):
        require_tool(tool)
    with ExitStack() as stack:
        ports = [stack.enter_context(reserved_port()).getsockname()[1] for _ in range(5)]

        def here(text: str) -> str:
            """With free ports, and a name for the map that no other process has."""
            text = re.sub(r"\b900([0-4])\b", lambda found: str(ports[int(found[1])]), text)
            return text.replace("test-5-node", f"test-{ports[0]}")

        (tmp_path / "shardmaps").mkdir()
        for path in (MAP, MIGRATED_MAP):
            (tmp_path / here(path)).write_text(here((ROOT / path).read_text()))
        subprocess.run("git init --quiet && git add shardmaps", shell=True, cwd=tmp_path, check=True)
        (tmp_path / ".build").mkdir()
        (tmp_path / ".build/bin").symlink_to(Path(str(BINARY)).resolve().parent)
        environment = os.environ | {"XDG_STATE_HOME": str(tmp_path), "TMPDIR": str(tmp_path)}
        assert f"scripts/run-cluster.sh {MAP}" in README
        command = [str(ROOT / "scripts/run-cluster.sh"), here(MAP)]
        cluster = stack.enter_context(
            subprocess.Popen(command, cwd=tmp_path, env=environment, stdout=subprocess.PIPE, text=True)
        )
        stack.callback(cluster.terminate)
        assert cluster.stdout and cluster.stdout.readline() == "ready\n"

        def printed(*command: str) -> str:
            return subprocess.check_output(
                command, cwd=tmp_path, env=environment, text=True, timeout=WAIT_LIMIT_SECONDS
            )

        session = here("".join(blocks("console", README))).splitlines()
        script = "\n".join(line[2:] for line in session if line.startswith("$ "))
        script = with_long_timeouts(script)
        # A shorter load saves time.
        (tmp_path / "session").write_text(script.replace("sleep 3", "sleep 1").replace("duration 6s", "duration 2s"))
        expected = without_measurements("\n".join(line for line in session if not line.startswith("$ ")))
        output = without_measurements(printed("bash", "-e", "session"))
        # Only on a terminal does a line end after a value.
        assert re.fullmatch(re.escape(expected.replace("\n", "")).replace("…", ".*"), output.replace("\n", "")), output
        assert f"export SHARDKV_SHARDMAP={MAP}" in PAGE
        examples = "".join(blocks("console", "".join(SECTIONS.values())))
        play(examples, {"SHARDKV_SHARDMAP": str(tmp_path / here(MAP))}, tmp_path)
        assert README.count("```") == 2 * 6, "a new block needs a test; ReadmeTests.swift runs the Swift block"
        (program,) = blocks("python", here(README))
        assert printed(sys.executable, "-c", f"{program}print(color, visits)") == "b'green' 1\n"
        # The C examples, and all clients without a URL, know only the default address.
        assert printed(str(BINARY), "get", "color", "--url", here("shardkv://127.0.0.1:9000")) == "green"
        (restart,) = re.findall(r"`(shardkv server --shardmap [^`]*)`", here(README))
        environment["PATH"] = f"{tmp_path}/.build/bin:{environment['PATH']}"
        node = stack.enter_context(subprocess.Popen(restart.split(), cwd=tmp_path, env=environment))
        stack.callback(node.kill)
        printed("shardkv", "status", "--shardmap", here(MAP), "--wait-ready", f"{WAIT_LIMIT_SECONDS}s")
