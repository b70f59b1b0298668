"""The programs of examples/ and their page, at three secure servers of which one is killed."""

from __future__ import annotations

import os
import re
import runpy
import signal
import subprocess
import sys
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest
from fakes import patient
from harness import WAIT_LIMIT_SECONDS, Cluster, reserved_port
from servers import BINARY, small_cluster

from shardkv import Client, Do, If

ROOT = Path(__file__).parents[3]
SWIFT_PROGRAMS = Path(os.environ.get("SHARDKV_FAKE_CLUSTER", str(BINARY))).absolute().parent
"""A whole build, which has the Swift examples. The server may come from another one."""
PAGE = (ROOT / "examples" / "README.md").read_text(encoding="utf-8")
SECTIONS = {part.partition("\n")[0]: part for part in PAGE.split("\n## ")[1:] if "$ python3 examples/" in part}
"""Tests/Process/Go/test_databases.py plays the section that has a Go program."""
DONE = "the command is done"


def blocks(language: str, text: str) -> list[str]:
    return re.findall(rf"^```{language}\n(.*?)^```", text, re.DOTALL | re.MULTILINE)


class Terminal:
    """A shell, whose programs in the background print into the same file."""

    def __init__(self, folder: Path, variables: dict[str, str]) -> None:
        self._path, self._seen = folder / "terminal", 0
        programs = f"{Path(sys.executable).parent}:{Path(str(BINARY)).absolute().parent}:{SWIFT_PROGRAMS}"
        environment = os.environ | variables | {"PATH": f"{programs}:{os.environ['PATH']}"}
        with self._path.open("ab") as output:
            self._shell = subprocess.Popen(
                ["bash"], stdin=subprocess.PIPE, stdout=output, cwd=ROOT, env=environment, start_new_session=True
            )

    def run(self, command: str, expected: list[str]) -> None:
        """Programs that run side by side may print their lines in any order."""
        assert self._shell.stdin
        self._shell.stdin.write(f"{command}\necho {DONE}\n".encode())
        self._shell.stdin.flush()
        end = time.monotonic() + WAIT_LIMIT_SECONDS
        while True:
            lines = self._path.read_text().split("\n")[self._seen : -1]
            if (DONE in lines and len(lines) > len(expected)) or time.monotonic() > end:
                break
            time.sleep(0.02)
        self._seen += len(lines)
        pattern = "\n".join(sorted(map(re.escape, [*expected, DONE]))).replace("…", "[0-9]+")
        assert re.fullmatch(pattern, "\n".join(sorted(lines))), f"{command} printed {lines}"

    def close(self) -> None:
        os.killpg(self._shell.pid, signal.SIGKILL)
        self._shell.communicate()


def play(session: str, variables: dict[str, str], folder: Path, halfway: Callable[[], None] = lambda: None) -> None:
    terminal = Terminal(folder, variables)
    with reserved_port() as web:
        session = session.replace("/tmp/", f"{folder}/").replace("8000", str(web.getsockname()[1]))
        steps = [step.splitlines() for step in f"\n{session}".split("\n$ ")[1:]]
        try:
            for number, (command, *expected) in enumerate(steps):
                if number == len(steps) // 2:
                    halfway()
                terminal.run(command, expected)
        finally:
            terminal.close()


def play_through_a_failover(session: str, folder: Path) -> None:
    """The node that is first in the URL dies in the middle."""
    with small_cluster(folder, secure=True) as cluster:
        play(session, cluster.environment | {"SHARDKV_URL": cluster.url}, folder, lambda: cluster.kill("n1"))


@pytest.mark.parametrize("title", SECTIONS)
def test_the_commands_print_what_the_page_says(title: str, tmp_path: Path) -> None:
    (session,) = blocks("console", SECTIONS[title])
    play_through_a_failover(session, tmp_path)


@pytest.mark.parametrize("title", [title for title, section in SECTIONS.items() if "swift run" in section])
def test_the_swift_program_prints_the_same(title: str, tmp_path: Path) -> None:
    (session,), (name,) = blocks("console", SECTIONS[title]), re.findall(r"`swift run (\S+)`", SECTIONS[title])
    if not BINARY or not (SWIFT_PROGRAMS / name).exists():
        pytest.skip(f"{name} is not built in {SWIFT_PROGRAMS}")
    play_through_a_failover(re.sub(r"python3 examples/\w+\.py", name, session), tmp_path)


def test_every_block_of_the_page_is_played() -> None:
    assert len(SECTIONS) == 5 and PAGE.count("```") == 2 * len(SECTIONS) + 2


def test_the_calls_of_the_table_run(healthy: Cluster) -> None:
    calls = re.findall(r"`([^`]*\bclient\.[^`]*)`", PAGE.partition("## Coming from Redis")[2])
    assert len(calls) > 20
    with Client(healthy.url, options=patient()) as client:
        for call in calls:
            eval(call, {"client": client, "If": If, "Do": Do})


def test_no_session_returns_after_log_out_everywhere(healthy: Cluster, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("SHARDKV_URL", healthy.url)
    program = runpy.run_path(str(ROOT / "examples" / "sessions.py"))
    log_in, user_of = program["log_in"], program["user_of"]
    with program["client"] as client, ThreadPoolExecutor(4) as pool:
        old = list(pool.map(log_in, ["eve"] * 4))
        assert [user_of(session) for session in old] == ["eve"] * 4
        renewals = pool.map(user_of, old * 10)
        program["log_out_everywhere"]("eve")
        assert set(renewals) <= {"eve", None}
        for _ in range(2):
            assert user_of(log_in("eve")) == "eve"
            assert [user_of(session) for session in old] == [None] * 4
            client.delete("generation:eve")  # As when its shard restarts empty.


def test_racing_retries_are_charged_once_and_refused_orders_leave_no_key(healthy: Cluster) -> None:
    charge = runpy.run_path(str(ROOT / "examples" / "quota.py"))["charge"]
    with Client(healthy.url, options=patient()) as client, ThreadPoolExecutor(8) as pool:
        answers = list(pool.map(lambda number: charge(client, "racer", 10, f"order-{number // 2}"), range(30)))
        assert client.get("{racer}:used") == b"100"
        assert len({item.key for item in client.scan("{racer}:order:")}) == 10
    assert sorted(answer.split()[0] for answer in answers) == ["already"] * 10 + ["charged,"] * 10 + ["refused,"] * 10


def test_many_callers_get_exactly_their_limit_and_their_balance_while_a_node_dies(real: Cluster) -> None:
    admit = runpy.run_path(str(ROOT / "examples" / "rate_limiter.py"))["admit"]
    deposit = runpy.run_path(str(ROOT / "examples" / "idempotency.py"))["deposit"]

    def call(number: int) -> str:
        if number == 60:
            real.kill("n1")
        deposit(client, f"user{number % 4}", 1, f"order-{number % 100}")
        return str(admit(client, f"user{number % 4}", 30))

    with Client(real.url, options=patient(retry_floor=1000)) as client, ThreadPoolExecutor(8) as pool:
        answers = list(pool.map(call, range(200)))
        assert [client.get(f"{{user{number}}}:balance") for number in range(4)] == [b"25"] * 4
    assert sum(answer.startswith("allowed") for answer in answers) == 120
