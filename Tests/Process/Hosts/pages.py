"""Reads the commands in the guides."""

import re
import textwrap

from harness import ROOT


def guide(name):
    return (ROOT / f"docs/guides/{name}.md").read_text()


def blocks(page, heading, language="sh"):
    """The code blocks between a heading and the next one, without the indentation of their numbered steps."""
    section = page.split(f"# {heading}\n")[1].split("\n#")[0]
    fenced = re.findall(r"(?ms)^ *```(\w*)\n(.*?)^ *```", section)
    return [textwrap.dedent(text) for kind, text in fenced if kind == language]


def commands(page, heading):
    """All shell blocks of a section, as one script."""
    script = "".join(blocks(page, heading))
    assert script, f"the section {heading!r} has no commands"
    return script
