"""The scenarios notice each fault of mutations.py. That the client passes without a fault is test_scenarios.py."""

from __future__ import annotations

import os
import re
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path

import pytest
from mutations import MUTATIONS, Mutation

PLAYER = os.environ.get("SHARDKV_FAKE_CLUSTER")
PACKAGE = Path(__file__).parents[1] / "src" / "shardkv"
SCENARIOS = Path(__file__).parents[3] / "proto" / "conformance" / "scenarios"
HOLD_UP_MS, HELD_UP_EXIT_CODE, MOST_PLAYS = 20, 3, 5
"""A client that is held up seems to wait as it should, and scenarios demand waits from 40 ms. The player reports such
a play, and only that one is repeated."""

each_mutation = pytest.mark.parametrize("mutation", MUTATIONS, ids=lambda mutation: mutation.fault)


def mutated_source(mutation: Mutation) -> str:
    source = (PACKAGE / mutation.file).read_text()
    assert source.count(mutation.right) == 1, f"{mutation.file} has changed; update the mutation"
    return source.replace(mutation.right, mutation.wrong)


def is_noticed(mutation: Mutation, report: str) -> bool:
    """Only the expected failure counts, and not that of a client that has crashed."""
    return mutation.failure in re.sub(r"\n {9}", ": ", report) and "the reply is missing" not in report


def play(mutation: Mutation) -> str:
    """The report on a copy of the client that has the fault."""
    with tempfile.TemporaryDirectory() as folder:
        copy = shutil.copytree(PACKAGE, Path(folder) / "shardkv")
        (copy / mutation.file).write_text(mutated_source(mutation))
        scenario = SCENARIOS / f"{mutation.scenario}.txt"
        command = [str(PLAYER), "--quiet", f"--report-hold-up={HOLD_UP_MS}", str(scenario)]
        command += ["--", sys.executable, "-m", "shardkv", "shell"]
        command += ["--timeout", "3s"]  # also for reads, which a fault often lets run to their end
        environment = os.environ | {"PYTHONPATH": folder}
        for _ in range(MOST_PLAYS):
            result = subprocess.run(command, env=environment, capture_output=True, text=True, timeout=240)
            if is_noticed(mutation, result.stdout) or result.returncode != HELD_UP_EXIT_CODE:
                break
    return result.stdout + result.stderr


def test_there_are_mutations() -> None:
    assert len(MUTATIONS) >= 20


@each_mutation
def test_it_applies(mutation: Mutation) -> None:
    compile(mutated_source(mutation), mutation.file, "exec")
    assert (SCENARIOS / f"{mutation.scenario}.txt").exists()


@pytest.mark.skipif(not PLAYER, reason="SHARDKV_FAKE_CLUSTER does not name the program that plays the scenarios")
@each_mutation
def test_its_scenario_notices_it(mutation: Mutation) -> None:
    report = play(mutation)
    assert is_noticed(mutation, report), report or f"{mutation.scenario} passes"
