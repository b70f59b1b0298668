"""Result pages."""

import textwrap

from harness import ROOT


def save_page(name, title, text, header, rows):
    """Writes a page of docs/results."""
    table = [f"| {' | '.join(map(str, row))} |" for row in [header, ["---"] * len(header), *rows]]
    paragraphs = [textwrap.fill(" ".join(part.split()), 120) for part in text.split("\n\n")]
    (ROOT / "docs/results" / name).write_text("\n\n".join([f"# {title}", *paragraphs, "\n".join(table)]) + "\n")
