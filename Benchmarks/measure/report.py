"""A section of docs/results, printed while it is written."""

from __future__ import annotations

import os
import platform
import shlex
import sys
from collections.abc import Iterable, Mapping, Sequence
from pathlib import Path

from harness.results import Section, save_section
from programs import VERSIONS, note

DETAILS = "\nDetails:\n"
"""In a step's docstring, the rest of the method follows this line. Only `--help` prints that part."""


class Report:
    """Markdown: text, pictures, and tables that grow by rows."""

    def __init__(self, about: str) -> None:
        """Begins with the title and the method, which `about` has in the form of a docstring."""
        title, _, method = about.partition(DETAILS)[0].partition("\n")
        self._lines: list[str] = []
        self._pictures: dict[str, tuple[str, str]] = {}
        self._previous_row: Mapping[str, object] = {}
        self._load = os.getloadavg()[0]
        self._write(f"# {title.rstrip('.')}", *(["", method.strip()] if method.strip() else []))

    def _write(self, *lines: str) -> None:
        self._lines += lines
        print(*lines, sep="\n", flush=True)

    def text(self, text: str) -> None:
        self._previous_row = {}
        self._write("", text)

    def row(self, cells: Mapping[str, object]) -> None:
        """Adds a row from cells by column name. Different column names begin a new table."""
        if list(cells) != list(self._previous_row):
            self.text(header(cells))
        self._write(line(cells, self._previous_row))
        self._previous_row = cells

    def picture(self, name: str, title: str, svg: str) -> None:
        """Adds a picture, which appears after all tables. It replaces an earlier one with that name."""
        self._pictures[name] = (title, svg)

    def finish(self) -> None:
        """Shows the pictures, and says where this comes from."""
        if self._pictures:
            self.text("\n".join(f"![{title}]({name}.svg)" for name, (title, _) in self._pictures.items()))
        self.text(f"Command: `{shlex.join(['python3', 'Benchmarks/measure', *sys.argv[1:]])}`")
        note("\n".join(["", *environment(), f"load average {self._load:.1f} before, {os.getloadavg()[0]:.1f} after"]))

    def save(self, folder: Path, name: str) -> None:
        """Replaces the section and its pictures."""
        for old in folder.glob(f"{name}-*.svg"):
            old.unlink()
        for picture, (_, svg) in self._pictures.items():
            (folder / f"{picture}.svg").write_text(svg)
        save_section(name, Section("\n".join(self._lines), environment()), folder)


def markdown(cells: Iterable[object]) -> str:
    return f"| {' | '.join(map(str, cells))} |"


def header(cells: Mapping[str, object]) -> str:
    return f"{markdown(cells)}\n{markdown(['---'] * len(cells))}"


def line(cells: Mapping[str, object], previous: Mapping[str, object]) -> str:
    """A table's row. Its first cell is empty if it repeats that of the previous row."""
    (column, first), *others = cells.items()
    return markdown(["" if previous.get(column) == first else first, *(cell for _, cell in others)])


def table(rows: Sequence[Mapping[str, object]]) -> str:
    return "\n".join([header(rows[0]), *map(line, rows, [{}, *rows])]) if rows else ""


def environment() -> list[str]:
    return [machine(), *VERSIONS.values()]


def machine() -> str:
    models = [line for line in Path("/proc/cpuinfo").read_text().splitlines() if line.startswith("model name")]
    model = models[0].partition(":")[2].strip() if models else platform.machine()
    return f"{os.cpu_count()} × {model}, Linux {platform.release()}"
