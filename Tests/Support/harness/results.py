"""The pages of docs/results. Each measurement owns one section of a page, and replaces only that section."""

from __future__ import annotations

import re
from pathlib import Path
from typing import NamedTuple

from .programs import ROOT, call

RESULTS = ROOT / "docs/results"
PAGES = {
    "comparison": (
        "ShardKV compared with Valkey and etcd",
        ["workloads", "features", "redis-saturated", "redis-scripts", "redis-collections"],
    ),
    "failures": ("Failures", ["applications", "pauses", "strain", "recoveries"]),
    "capacity": (
        "Capacity",
        ["data", "loading", "nodes", "disk-writes", "overload", "repair", "instructions", "moves"],
    ),
    "correctness": ("Correctness", ["random-tests", "planted-bugs", "redis"]),
    "experiments": ("Stress experiments", ["experiments"]),
}
"""The title and the sections of each page. The sections moves, planted-bugs and redis are written by hand."""
PAGE_OF = {section: page for page, (_, sections) in PAGES.items() for section in sections}
ENVIRONMENT = "\n## Test environment\n\n"


class Section(NamedTuple):
    text: str
    """Markdown that begins with a first-level heading, or nothing."""
    environment: list[str]
    """The machine and the programs' versions. A page lists each once, with its sections unless it applies to all."""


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
    return f"{PAGE_OF[section]}.md#{section}"


def read_section(section: str, folder: Path = RESULTS) -> Section:
    page = folder / f"{PAGE_OF[section]}.md"
    sections, _, environment = (page.read_text() if page.exists() else "").partition(ENVIRONMENT)
    body = sections.partition(_anchor(section))[2].partition("\n<a id=")[0]
    facts = re.findall(r"(?m)^- (.*?)(?: \(for (.*)\))?$", environment)
    own = [fact for fact, names in facts if body and (not names or section in names.split(", "))]
    return Section(re.sub(r"(?m)^##", "#", body), own)


def save_section(section: str, content: Section, folder: Path = RESULTS) -> None:
    title, names = PAGES[PAGE_OF[section]]
    saved = {name: content if name == section else read_section(name, folder) for name in names}
    saved = {name: each for name, each in saved.items() if each.text}
    parts = [_anchor(name) + re.sub(r"(?m)^#", "##", each.text.strip()) + "\n" for name, each in saved.items()]
    page = "\n".join([f"# {title}\n", *parts]) + ENVIRONMENT
    for fact in dict.fromkeys(fact for each in saved.values() for fact in each.environment):
        users = [name for name, each in saved.items() if fact in each.environment]
        page += f"- {fact}\n" if len(users) == len(saved) else f"- {fact} (for {', '.join(users)})\n"
    (folder / f"{PAGE_OF[section]}.md").write_text(page)


def _anchor(section: str) -> str:
    return f'<a id="{section}"></a>\n\n'
