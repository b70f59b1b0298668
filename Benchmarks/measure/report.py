"""A section of docs/results, printed while it is written."""

from __future__ import annotations

import os
import platform
import shlex
import sys
import time
from collections.abc import Iterable, Mapping
from pathlib import Path

from harness.results import save_section
from programs import VERSIONS


class Report:
    """Markdown: text, pictures, and tables that grow by rows."""

    def __init__(self, about: str) -> None:
        """Begins with the title and the method, which `about` has in the form of a docstring."""
        title, _, method = about.partition("\n")
        self._lines: list[str] = []
        self._pictures: dict[str, tuple[str, str]] = {}
        self._columns: list[str] = []
        self._began, self._load = time.time(), os.getloadavg()[0]
        self._write(f"# {title.rstrip('.')}", *(["", method.strip()] if method.strip() else []))

    def _write(self, *lines: str) -> None:
        self._lines += lines
        print(*lines, sep="\n", flush=True)

    def text(self, text: str) -> None:
        self._columns = []
        self._write("", text)

    def row(self, cells: Mapping[str, object]) -> None:
        """Adds a row from cells by column name. Different column names begin a new table."""
        if list(cells) != self._columns:
            self.text(markdown(cells))
            self._write(markdown(["---"] * len(cells)))
            self._columns = list(cells)
        self._write(markdown(cells.values()))

    def picture(self, name: str, title: str, svg: str) -> None:
        """Adds a picture, which appears after all tables."""
        self._pictures[name] = (title, svg)

    def finish(self) -> None:
        """Shows the pictures, and says where this comes from."""
        if self._pictures:
            self.text("\n".join(f"![{title}]({name}.svg)" for name, (title, _) in self._pictures.items()))
        minutes, load = (time.time() - self._began) / 60, f"{self._load:.1f} before, {os.getloadavg()[0]:.1f} after"
        command = shlex.join(["python3", "Benchmarks/measure", *sys.argv[1:]])
        facts = [
            f"`{command}`, {time.strftime('%Y-%m-%d')}, {minutes:.1f} minutes",
            f"{machine()}; load average {load}",
        ]
        self.text("\n".join(["## Test environment", "", *(f"- {fact}" for fact in [*facts, *VERSIONS.values()])]))

    def save(self, folder: Path, name: str) -> None:
        """Replaces the section and its pictures."""
        for old in folder.glob(f"{name}-*.svg"):
            old.unlink()
        for picture, (_, svg) in self._pictures.items():
            (folder / f"{picture}.svg").write_text(svg)
        save_section(name, "\n".join(self._lines) + "\n", folder)


def markdown(cells: Iterable[object]) -> str:
    return f"| {' | '.join(map(str, cells))} |"


def machine() -> str:
    models = [line for line in Path("/proc/cpuinfo").read_text().splitlines() if line.startswith("model name")]
    model = models[0].partition(":")[2].strip() if models else platform.machine()
    return f"{os.cpu_count()} × {model}, Linux {platform.release()}"
