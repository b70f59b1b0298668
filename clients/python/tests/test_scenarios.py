"""The scenarios of proto/conformance, played by `shardkv-fake-cluster` to this client's shell."""

from __future__ import annotations

import os
import subprocess
import sys
import warnings
from pathlib import Path

import pytest

PLAYER = os.environ.get("SHARDKV_FAKE_CLUSTER")
pytestmark = pytest.mark.skipif(not PLAYER, reason="SHARDKV_FAKE_CLUSTER does not name the program that plays them")
FOLDER = Path(__file__).parents[3] / "proto" / "conformance" / "scenarios"
SCENARIOS = sorted(FOLDER.rglob("*.txt"))


def test_there_are_scenarios() -> None:
    assert len(SCENARIOS) >= 15


@pytest.mark.parametrize("scenario", SCENARIOS, ids=lambda scenario: scenario.stem)
@pytest.mark.filterwarnings("always:.*played again")
def test_the_shell_passes(scenario: Path) -> None:
    command = [str(PLAYER), "--quiet", str(scenario), "--", sys.executable, "-m", "shardkv", "shell"]
    if scenario.parent.name == "replicating":
        command.append("--replicate")
    result = subprocess.run(command, capture_output=True, text=True, timeout=240)
    assert (result.returncode, result.stderr) == (0, ""), result.stdout
    if result.stdout:
        assert result.stdout == f"{scenario}: held up, and played again\n"
        warnings.warn(result.stdout, stacklevel=1)
