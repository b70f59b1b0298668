"""Counts user-space instructions with callgrind: unlike times, the counts are repeatable."""

from __future__ import annotations

import re
from functools import cache
from pathlib import Path

from harness import ROOT, call, install


def counting(program: Path, folder: Path, *options: object) -> list[object]:
    """The command that runs the program, and counts its instructions into files of the folder."""
    install("valgrind:valgrind", "strip:binutils", "cc:gcc")
    # Valgrind up to 3.19 cannot read the debug information of Swift's programs.
    call("strip", "-g", "-o", folder / "program", program)
    call("cc", "-shared", "-fPIC", "-O1", "-o", folder / "preload.so", ROOT / "Benchmarks/Preload/sigsuspend.c")
    valgrind = ["valgrind", "--quiet", "--tool=callgrind", f"--callgrind-out-file={folder}/counted", *options]
    return ["env", f"LD_PRELOAD={folder}/preload.so", *valgrind, folder / "program"]


def counted(folder: Path) -> int:
    """The instructions of all parts that callgrind has written so far."""
    return sum(_total(path, path.stat().st_size) for path in folder.glob("counted*"))


@cache
def _total(part: Path, size: int) -> int:
    """The total is the last line. A part that is still being written has none, and will have another size."""
    with part.open("rb") as file:
        file.seek(max(0, size - 100))
        return sum(map(int, re.findall(rb"\ntotals: (\d+)\n", file.read())))
