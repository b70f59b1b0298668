"""Checks Markdown links, mentions of manual pages in all text files, and the manual's indexes.

Usage: links.py [DIRECTORY]. The directory defaults to the repository, and does not need to be a git checkout.
"""

import os
import re
import sys
from collections import Counter
from collections.abc import Iterator
from functools import cache
from pathlib import Path
from urllib.parse import unquote

from pages import ROOT

IGNORED = re.compile(r"\.(?!ci$|github$).*|build|chaos-failures|node_modules|__pycache__|.*\.(egg-info|log)")
FENCE = re.compile(r"(?ms)^[ >]*(```+|~~~+).*?^[ >]*\1")
CODE_SPAN = re.compile(r"(`+)(?:[^\n]|\n(?!\n))+?\1")
# Inline links and images, reference definitions, and HTML attributes.
TARGET = re.compile(r'(?m)(?:\]\(\s*|^\[[^\]^]+\]: +|\b(?:href|src|srcset)=")([^\s)"]+)')
MENTION = re.compile(r"(?<![\w-])docs/[\w./-]+\.md(?:#[\w-]+)?")
# URLs, and files of an earlier revision in git's REVISION:PATH syntax.
EXTERNAL = re.compile(r"https?://[^\s)]+|\b[0-9a-f]{7,40}:docs/\S+")


def files(root: Path) -> Iterator[Path]:
    for folder, folders, names in os.walk(root):
        folders[:] = sorted(name for name in folders if not IGNORED.fullmatch(name))
        paths = (Path(folder, name) for name in sorted(names) if not IGNORED.fullmatch(name))
        yield from filter(Path.is_file, paths)


def without(pattern: re.Pattern[str], text: str) -> str:
    """Removes the matches, but preserves line numbers."""
    return pattern.sub(lambda match: " " + "\n" * match[0].count("\n"), text)


def line_number(match: re.Match[str]) -> int:
    return match.string.count("\n", 0, match.start()) + 1


@cache
def anchors(page: Path) -> set[str]:
    """The page's explicit anchors, and those that GitHub derives from its headings."""
    text = without(FENCE, page.read_text())
    headings = re.findall(r"(?m)^#{1,6} +(.*\S)", text)
    slugs = Counter(re.sub(r"\]\(.*?\)|[^\w -]", "", heading).lower().replace(" ", "-") for heading in headings)
    repeated = (f"{slug}-{number}" for slug, count in slugs.items() for number in range(1, count))
    return {*slugs, *repeated, *re.findall(r'<a (?:id|name)="(.*?)"', text)}


def relative_links(page: Path) -> Iterator[tuple[int, str]]:
    for match in TARGET.finditer(without(CODE_SPAN, without(FENCE, page.read_text()))):
        if not re.match(r"<?\w+:", match[1]):
            yield line_number(match), match[1]


def destination(page: Path, link: str) -> Path:
    path = unquote(link.partition("#")[0])
    return (page.parent / path).resolve() if path else page


def references(root: Path, file: Path) -> Iterator[tuple[int, str, Path]]:
    """Yields the line, text and destination of each link and each mention of a page."""
    if file.suffix == ".md":
        for line, link in relative_links(file):
            yield line, link, destination(file, link)
    text = file.read_text(errors="replace")
    if "docs/" in text and "\0" not in text:
        for match in MENTION.finditer(without(EXTERNAL, text)):
            yield line_number(match), match[0], root / match[0].partition("#")[0]


def broken_links(root: Path) -> Iterator[str]:
    for file in files(root):
        for line, link, target in sorted(set(references(root, file))):
            anchor = unquote(link.partition("#")[2])
            if not target.exists() or not target.is_relative_to(root):
                yield f"{file.relative_to(root)}:{line}: no such file: {link}"
            elif anchor and target.suffix == ".md" and anchor not in anchors(target):
                yield f"{file.relative_to(root)}:{line}: no such heading: {link}"


def unlisted_pages(root: Path) -> Iterator[str]:
    docs = root / "docs"
    results = set((docs / "results").rglob("*.md")) - {docs / "results/README.md"}
    indexes = {docs / "README.md": set(docs.rglob("*.md")) - results, docs / "results/README.md": results}
    for index, pages in indexes.items():
        listed = {destination(index, link) for _, link in relative_links(index)} if index.exists() else set()
        for page in sorted(pages - listed - {index}):
            yield f"{index.relative_to(root)}: no link to {page.relative_to(root)}"


if __name__ == "__main__":
    directory = Path(sys.argv[1]).resolve() if sys.argv[1:] else ROOT
    sys.exit("\n".join([*broken_links(directory), *unlisted_pages(directory)]) or 0)
