"""Tests that the link checker reports each kind of broken reference. The lint suite runs this file."""

from pathlib import Path

import pytest
from links import broken_links, unlisted_pages

# A variable, so that the checker does not take the examples in this file for mentions.
DOCS = "docs"


@pytest.fixture
def root(tmp_path: Path) -> Path:
    (tmp_path / DOCS / "results").mkdir(parents=True)
    (tmp_path / DOCS / "a.md").write_text("# A node's `--zone`\n## Undo\n## Undo\n```sh\n# comment\n```\n")
    return tmp_path


@pytest.mark.parametrize(
    ("name", "text", "errors"),
    [
        ("b.md", "[x](a.md#a-nodes---zone) [x](a.md#undo-1) [x](results) [x](https://example.com/x)", 0),
        ("b.md", "`[x](gone.md)`\n```\n[x](gone.md)\n```", 0),
        ("b.md", '[`two`\nlines](gone.md) ![x](gone.png) <img src="gone.svg">\n\n[x]: gone.md', 4),
        ("b.md", "[x](#undo) [x](a.md#undo-2) [x](a.md#comment)", 3),
        ("b.swift", f"See {DOCS}/a.md#undo. https://example.com/{DOCS}/gone.md", 0),
        ("b.swift", f"See {DOCS}/a.md#gone and ../{DOCS}/gone.md.", 2),
    ],
)
def test_broken_references_are_reported(root: Path, name: str, text: str, errors: int) -> None:
    (root / DOCS / name).write_text(text)
    assert len(list(broken_links(root))) == errors


def test_each_page_must_be_in_its_index(root: Path) -> None:
    pages = {"README": "[x](results/README.md)", "results/README": "[x](b.md)", "results/b": "", "results/c": ""}
    for name, text in pages.items():
        (root / DOCS / f"{name}.md").write_text(text)
    assert [error.split()[-1] for error in unlisted_pages(root)] == [f"{DOCS}/a.md", f"{DOCS}/results/c.md"]
