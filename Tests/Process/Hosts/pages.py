"""Result pages."""

import textwrap

from harness.results import revision, save_section


def save_page(name, title, text, header, rows):
    """Writes a section of docs/results."""
    table = [f"| {' | '.join(map(str, row))} |" for row in [header, ["---"] * len(header), *rows]]
    paragraphs = [textwrap.fill(" ".join(part.split()), 120) for part in text.split("\n\n")]
    save_section(name, "\n\n".join([f"# {title}", *paragraphs, "\n".join(table), f"This is revision {revision()}."]))
