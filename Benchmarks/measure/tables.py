"""Reads figures back from the Markdown tables of docs/results."""

from __future__ import annotations

import re

Row = dict[str, str]


def rows(markdown: str, pattern: str = "") -> list[Row]:
    """The rows of all tables whose text matches. An empty first cell repeats the one above it."""
    found = []
    for table in re.findall(r"(?m)(?:^\|.*\n)+", markdown):
        header, _, *body = ([cell.strip() for cell in line.split("|")[1:-1]] for line in table.splitlines())
        first = ""
        for cells in body:
            cells[0] = first = cells[0] or first
            if re.search(pattern, " | ".join(cells)):
                found.append(dict(zip(header, cells)))
    return found


def number(cell: str) -> float:
    """The first number in a cell such as "1,204.5 [980–1,310]"."""
    return float(re.findall(r"\binf\b|\d+(?:,\d{3})*(?:\.\d+)?", cell)[0].replace(",", ""))
