"""The scripts that run the project's tests, and the harness's reports."""

from __future__ import annotations

import os
import re
import shutil
import subprocess
import unittest
from pathlib import Path

import pytest
from harness import ROOT, HarnessError, eventually, require_tool
from servers import small_cluster

SUITES = ROOT / "scripts/lib/suites"
TIERS = {"core", "all", "release"}


def with_script_functions(commands: str) -> subprocess.CompletedProcess[str]:
    script = f"set -euo pipefail; source scripts/lib/requirements.sh; {commands}"
    return subprocess.run(["bash", "-c", script], cwd=ROOT, capture_output=True, text=True)


def test_each_suite_is_listed_and_has_help() -> None:
    listed = re.findall(r"^([a-z-]+)  ", with_script_functions("scripts/test.sh --help").stdout, re.MULTILINE)
    assert set(listed) == {file.stem for file in SUITES.iterdir()} - TIERS
    for suite in [*listed, "all", "release"]:
        assert f"  scripts/test.sh {suite}" in with_script_functions(f"scripts/test.sh {suite} --help").stdout
    unknown = with_script_functions("scripts/test.sh reddis")
    assert unknown.returncode == 1 and "no suite 'reddis'" in unknown.stderr


def test_a_failed_suite_fails_the_run_but_skips_no_other() -> None:
    run = with_script_functions("step first; check false; step second; check echo ran; finish")
    assert (run.returncode, run.stdout, re.findall("failed: (.*)", run.stderr)) == (1, "ran\n", ["first"])


def test_jobs_print_summaries_and_whole_failures_and_log_the_rest(tmp_path: Path) -> None:
    passed = ["◇ Test a() started.", "some noise", "✔ Test a() passed after 1 seconds."]
    failure = ["◇ Test b() started.", "✘ Test b() recorded an issue", "↳ a detail", "◇ Test crashes() started."]
    skips = ['➜ Test c() skipped: "slow; set SHARDKV_TEST_TIER=all"', "SKIPPED [1] no tool"]
    summary = "✔ Test run with 1 test passed"
    (tmp_path / "good").write_text("\n".join([*passed, *skips, summary, ""]), encoding="utf-8")
    (tmp_path / "bad").write_text("\n".join(["[1/2] Compiling", *passed, *failure, ""]), encoding="utf-8")
    run = with_script_functions(
        f"source scripts/lib/jobs.sh; cd {tmp_path}; max_jobs=1 progress_seconds=3600; "
        "start_job 'bad job' sh -c 'cat bad; exit 3'; start_job good cat good; await_jobs; summarize_jobs"
    )
    assert (run.returncode, run.stderr) == (1, "== failed: bad job\n")
    assert re.sub(r"\d+ s\b", "N s", run.stdout).splitlines() == [
        "== bad job",
        "== bad job: N s, exit code 3; the whole log is .build/test-logs/bad-job.log",
        *failure,
        "== good",
        "== good: N s",
        "",
        "Summary after N s, and N s of CPU",
        "-- bad job (N s, N s of CPU)",
        "-- good (N s, N s of CPU; 1 of its tests are left to a later tier)",
        "SKIPPED [1] no tool",
        summary,
    ]
    assert (tmp_path / ".build/test-logs/good.log").read_bytes() == (tmp_path / "good").read_bytes()


def test_the_cpu_time_of_a_job_is_the_sum_of_its_times_also_after_a_failure(tmp_path: Path) -> None:
    (tmp_path / "times").write_text("0m0.400s 0m0,200s\n2m3.000s 1m0.500s\n", encoding="utf-8")
    run = with_script_functions(
        f'source scripts/lib/jobs.sh; cd {tmp_path}; cpu_seconds times; with_cpu_time failed exit 3 || echo " $?"'
    )
    assert run.stdout == "184 3\n"
    assert re.fullmatch(r"(\d+m[\d.,]+s\s){4}", (tmp_path / "failed").read_text())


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


def test_each_suite_is_in_a_tier() -> None:
    scripts = [ROOT / "scripts/package.sh", *(SUITES / f"{tier}.sh" for tier in TIERS)]
    called = re.findall(r"(?m)^[^#\n]*scripts/test.sh ([a-z-]+)", "".join(file.read_text() for file in scripts))
    assert set(called) | TIERS == {file.stem for file in SUITES.iterdir()}


def test_the_release_tier_runs_the_long_tests_that_ci_leaves_out() -> None:
    left_out = re.findall(r'test.sh (\S+) -m "not long"', (SUITES / "all.sh").read_text())
    assert left_out
    assert set(left_out) == set(re.findall(r"test.sh (\S+) -m long", (SUITES / "release.sh").read_text()))


def test_the_readme_links_only_to_targets_of_the_core_tier() -> None:
    targets = set(re.findall(r"\(Tests/\w+/(\w+)/", (ROOT / "README.md").read_text()))
    assert targets
    assert targets <= set(re.findall(r"\w+Tests", (SUITES / "core.sh").read_text()))


@pytest.mark.parametrize(
    "command, cause",
    [
        ("scripts/package.sh out --deb", "unknown arguments: out --deb"),
        ("SHARDKV_STRICT=true scripts/test.sh --help", "SHARDKV_STRICT must be 0 or 1"),
        ("SHARDKV_RESTART_SECONDS=99999999999999999999 scripts/rolling-restart.sh map true", "from 1 to 999999"),
        ("scripts/rolling-restart.sh --url true", "unknown option '--url'"),
        ("packaging/shardkv-install --chek", "unknown option --chek"),
        ("id() { echo 1; }; PATH=/none as_root touch 'a b'", "run this as root: 'touch' 'a b'"),
    ],
)
def test_a_script_names_the_cause_of_a_refusal(command: str, cause: str) -> None:
    ended = with_script_functions(command)
    assert ended.returncode == 1 and cause in ended.stderr


def test_an_unknown_target_is_refused() -> None:
    run = with_script_functions("scripts/test.sh NoSuchTests")
    assert run.returncode == 1
    assert "SpecificationTests" in run.stderr


def test_the_release_tier_resumes_until_the_sources_change(tmp_path: Path) -> None:
    shutil.copytree(ROOT / "scripts", tmp_path / "scripts")
    (tmp_path / "Sources").mkdir()
    tier = tmp_path / "scripts/lib/suites/release.sh"
    fakes = """steps=("a fake a" "b fake b" "c fake c")
        fake() { echo "$1" >>ran; [ "$1" != "${HANG:-}" ] || { kill $$; sleep 300; }; [ "$1" != "${FAIL:-}" ]; true; }
        id() { echo 0; }
        micromamba() { :; }"""
    tier.write_text(re.sub(r"(?ms)^steps=\(.*?^\)", fakes, tier.read_text()))

    def run(*steps: str, **variables: str) -> tuple[bool, list[str]]:
        (tmp_path / "ran").write_text("")
        ended = subprocess.run([tmp_path / "scripts/test.sh", "release", *steps], env=os.environ | variables)
        return ended.returncode == 0, (tmp_path / "ran").read_text().split()

    assert run(HANG="b") == (False, ["a", "b"])
    assert run(FAIL="b") == (False, ["b", "c"])
    assert run() == (True, ["b"])
    assert run() == (True, [])
    assert run("a", FAIL="a") == (False, ["a"])
    assert run() == (True, ["a"])
    assert run("a", "unknown") == (False, [])
    (tmp_path / "Sources/changed").write_text("changed")
    assert run() == (True, ["a", "b", "c"])


@pytest.mark.parametrize("is_strict", [False, True])
def test_a_missing_optional_tool_is_an_error_only_in_ci(is_strict: bool, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("SHARDKV_STRICT", str(int(is_strict)))
    run = with_script_functions("id() { echo 1000; }; sudo() { false; }; install_optional no-such:tool || echo skipped")
    assert (run.returncode, run.stdout) == ((1, "") if is_strict else (0, "skipped\n"))
    assert run.stderr.startswith("error: install tool" if is_strict else "SKIPPED")
    with pytest.raises(HarnessError) as caught:
        require_tool("no-such")
    assert isinstance(caught.value, unittest.SkipTest) != is_strict


def test_a_readiness_timeout_reports_the_status_and_the_logs(tmp_path: Path) -> None:
    with small_cluster(tmp_path, nodes=2, start=False) as cluster:
        cluster.start("n1")
        eventually("n1 logs a line", lambda: cluster.nodes["n1"].process.errors)
        with pytest.raises(HarnessError, match=r"(?s)not answer.*== n1\.log\n."):
            cluster.wait_ready(1)
