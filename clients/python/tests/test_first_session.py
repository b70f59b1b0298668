"""The project's README does what it says: its cluster, its first session and its programs."""

from __future__ import annotations

import os
import re
import subprocess
import sys
from contextlib import ExitStack
from pathlib import Path

import pytest
from harness import reserved_port
from servers import BINARY
from test_examples import PAGE, ROOT, blocks, play

README = (ROOT / "README.md").read_text(encoding="utf-8")
MAP = "shardmaps/test-5-node.json"
MIGRATED_MAP = "shardmaps/migrated-5-node.json"


def without_measurements(output: str) -> str:
    """Drops the counts, rates and times that vary between runs, but not a rate of success of 100 %."""
    output = re.sub(r"Held back by --max-pending: \d+\n", "", output)  # only on a slow machine
    return re.sub(r'(?:(?<=[=/"])|(?<=[=:"] ))(?!100\.0+%)\d[\d.]*', "", output)


@pytest.mark.skipif(not BINARY, reason="SHARDKV_BINARY does not name the server's program")
def test_the_first_session_the_examples_and_the_python_program(tmp_path: Path) -> None:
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
            return subprocess.check_output(command, cwd=tmp_path, env=environment, text=True, timeout=120)

        session = here("".join(blocks("console", README))).splitlines()
        script = "\n".join(line[2:] for line in session if line.startswith("$ "))
        # A shorter load saves time.
        (tmp_path / "session").write_text(script.replace("sleep 3", "sleep 1").replace("duration 6s", "duration 2s"))
        expected = without_measurements("\n".join(line for line in session if not line.startswith("$ ")))
        output = without_measurements(printed("bash", "-e", "session"))
        # Only on a terminal does a line end after a value.
        assert re.fullmatch(re.escape(expected.replace("\n", "")).replace("…", ".*"), output.replace("\n", "")), output
        assert f"export SHARDKV_SHARDMAP={MAP}" in PAGE
        play("".join(blocks("console", PAGE)), {"SHARDKV_SHARDMAP": str(tmp_path / here(MAP))}, tmp_path)
        (restart,) = re.findall(r"`(shardkv server --shardmap [^`]*)`", here(README))
        environment["PATH"] = f"{tmp_path}/.build/bin:{environment['PATH']}"
        node = stack.enter_context(subprocess.Popen(restart.split(), cwd=tmp_path, env=environment))
        stack.callback(node.kill)
        printed("shardkv", "status", "--shardmap", here(MAP), "--wait-ready", "60s")
        assert README.count("```") == 2 * 6, "a new block needs a test; ReadmeTests.swift runs the Swift block"
        (program,) = blocks("python", here(README))
        assert printed(sys.executable, "-c", f"{program}print(color, visits)") == "b'green' 1\n"


def with_script_functions(commands: str) -> subprocess.CompletedProcess[str]:
    script = f"set -euo pipefail; source scripts/lib/requirements.sh; {commands}"
    return subprocess.run(["bash", "-c", script], cwd=ROOT, capture_output=True, text=True)


def test_each_suite_is_listed_and_has_help() -> None:
    listed = re.findall(r"^([a-z-]+)  ", with_script_functions("scripts/test.sh --help").stdout, re.MULTILINE)
    assert sorted(listed) == sorted(file.stem for file in (ROOT / "scripts/lib/suites").iterdir())
    for suite in set(listed) - {"main"}:
        assert f"  scripts/test.sh {suite}" in with_script_functions(f"scripts/test.sh {suite} --help").stdout
    unknown = with_script_functions("scripts/test.sh reddis")
    assert unknown.returncode == 1 and "no suite 'reddis'" in unknown.stderr


def test_a_failed_suite_fails_the_run_but_skips_no_other() -> None:
    run = with_script_functions("step first; check false; step second; check echo ran; finish")
    assert (run.returncode, run.stdout, re.findall("failed: (.*)", run.stderr)) == (1, "ran\n", ["first"])


def test_jobs_print_summaries_and_whole_failures_and_log_the_rest(tmp_path: Path) -> None:
    passed = ["◇ Test a() started.", "some noise", "✔ Test a() passed after 1 seconds."]
    failure = ["◇ Test b() started.", "✘ Test b() recorded an issue", "↳ a detail", "◇ Test crashes() started."]
    summary = "✔ Test run with 1 test passed"
    (tmp_path / "good").write_text("\n".join([*passed, summary, ""]), encoding="utf-8")
    (tmp_path / "bad").write_text("\n".join(["[1/2] Compiling", *passed, *failure, ""]), encoding="utf-8")
    run = with_script_functions(
        f"source scripts/lib/jobs.sh; cd {tmp_path}; max_jobs=1 progress_seconds=3600; "
        "start_job 'bad job' sh -c 'cat bad; exit 3'; start_job good cat good; await_jobs; finish"
    )
    assert (run.returncode, run.stderr) == (1, "== failed: bad job\n")
    assert re.sub(r"\d+ s\b", "N s", run.stdout).splitlines() == [
        "== bad job",
        "== bad job: N s, exit code 3; the whole log is .build/test-logs/bad-job.log",
        *failure,
        "== good",
        "== good: N s",
        summary,
    ]
    assert (tmp_path / ".build/test-logs/good.log").read_bytes() == (tmp_path / "good").read_bytes()


def test_ci_ends_with_the_output_of_the_failed_steps(tmp_path: Path) -> None:
    passed = ["◇ Test a() started.", "error: noise", "✔ Test a() passed after 1 seconds."]
    crashed = ["◇ Test crashes() started.", "== failed: CrashTests"]
    (tmp_path / "swift").write_text("\n".join([*passed, *crashed, *passed, ""]), encoding="utf-8")
    run = with_script_functions(
        f"source scripts/lib/jobs.sh; cd {tmp_path}; echo 'error: no tools' >ended; "
        "(step good; echo 'error: noise'; step long; echo 'E  cause'; seq 100; check false; "
        "step swift; cat swift; check false; finish) >steps 2>&1 || true; "
        "(start_job job sh -c 'echo cause; false'; await_jobs; finish) >jobs 2>&1 || true; "
        "explain_failures 24 steps jobs ended"
    )
    assert run.stdout.splitlines() == [
        *("== failed: long; see steps", "E  cause", "…", "98", "99", "100"),
        *("== failed: swift; see steps", *crashed),
        *("== failed: job; see jobs", "cause"),
        *("== failed: a suite has ended early; see ended", "error: no tools"),
    ]


@pytest.mark.parametrize("state, package", [("installed", "libluajit2"), ("not-installed", "libluajit")])
def test_the_scripts_keep_the_installed_luajit_and_remove_no_package(state: str, package: str) -> None:
    host = f'dpkg-query() {{ echo {state}; }}; pkg-config() {{ [ "$2" != luajit ]; }}; apt-get() {{ :; }}'
    run = with_script_functions(f'{host}; as_root() {{ echo "$@"; }}; install_missing')
    assert re.search(f"apt-get install .*--no-remove .* {package}-5.1-dev", run.stderr)
