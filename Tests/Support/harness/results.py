"""The pages of docs/results. Each measurement owns one section of a page, and replaces only that section."""

from __future__ import annotations

import re
from pathlib import Path

from .programs import ROOT, call

RESULTS = ROOT / "docs/results"
PAGES = {
    "applications": ("Application behavior during failures", ["applications"]),
    "comparison": (
        "ShardKV compared with Valkey and etcd",
        ["workloads", "redis-saturated", "redis-scripts", "redis-collections"],
    ),
    "pauses": ("Pauses during failures and maintenance", ["pauses"]),
    "strain": ("CPU starvation", ["strain"]),
    "overload": ("Overload, and what the metrics show", ["overload"]),
    "repair": ("Repair of a wiped node under overload", ["repair"]),
    "capacity": ("Memory, restarts and growth", ["data", "loading", "nodes", "disk-writes"]),
    "experiments": ("Stress experiments", ["experiments"]),
    "drill": ("Disaster recovery test", ["drill"]),
    "upgrade": ("Upgrade and rollback", ["upgrade"]),
    "simulation": ("Deterministic simulation", ["simulation"]),
    "chaos": (
        "Chaos, fuzzing and sanitizers",
        ["chaos", "fuzz", "fuzz-address-sanitizer", "address-sanitizer", "thread-sanitizer"],
    ),
    "tests": ("Container and dashboard tests", ["containers", "dashboard"]),
    "instructions": ("Instructions per request", ["instructions"]),
}
"""The title and the sections of each page. A page with a single section is just that section's text."""
PAGE_OF = {section: page for page, (_, sections) in PAGES.items() for section in sections}


def revision() -> str:
    """The checkout's commit. It is marked as dirty if anything but documents has changed.

    It is "unknown" in a source archive. Raises HarnessError in a checkout that git cannot read.
    """
    if not (ROOT / ".git").exists():
        return "unknown"
    changes = call("git", "-C", ROOT, "status", "--porcelain", "--untracked-files=no", "--", ":!docs", ":!*.md")
    return call("git", "-C", ROOT, "rev-parse", "--short", "HEAD").strip() + ("-dirty" if changes else "")


def link(section: str) -> str:
    """The section's address, relative to docs/results."""
    return f"{PAGE_OF[section]}.md" + ("" if _is_whole_page(section) else f"#{section}")


def read_section(section: str, folder: Path = RESULTS) -> str:
    """The Markdown that was saved, or an empty string."""
    page = folder / f"{PAGE_OF[section]}.md"
    text = page.read_text() if page.exists() else ""
    if _is_whole_page(section):
        return text
    body = text.partition(_anchor(section))[2].partition("\n<a id=")[0]
    return re.sub(r"(?m)^##", "#", body)


def save_section(section: str, markdown: str, folder: Path = RESULTS) -> None:
    """Replaces a section by a document that begins with a first-level heading."""
    title, sections = PAGES[PAGE_OF[section]]
    if not _is_whole_page(section):
        bodies = {name: read_section(name, folder) for name in sections} | {section: markdown.strip() + "\n"}
        parts = [_anchor(name) + re.sub(r"(?m)^#", "##", body) for name, body in bodies.items() if body]
        markdown = "\n".join(
            [f"# {title}\n\nThe [index](README.md) compares the results with their targets.\n", *parts]
        )
    (folder / f"{PAGE_OF[section]}.md").write_text(markdown)


def _is_whole_page(section: str) -> bool:
    return PAGES[PAGE_OF[section]][1] == [section]


def _anchor(section: str) -> str:
    return f'<a id="{section}"></a>\n\n'
