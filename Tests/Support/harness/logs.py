"""Shortens the logs of servers for the report of a failure."""

from __future__ import annotations

import re
import signal
from pathlib import Path

BACKTRACE_START, BACKTRACE_END = "*** Signal ", "Backtrace took"
_BACKTRACE = re.compile(rf"{re.escape(BACKTRACE_START)}.*?(?:{BACKTRACE_END}[^\n]*|\Z)", re.DOTALL)
_THREAD = re.compile(r"^(Thread \d+[^\n]*:)\n\n(.*?)\n\n", re.DOTALL | re.MULTILINE)
_FUNCTION = re.compile(r"(?m)0x[0-9a-f]+ (?:closure #\d+ in |specialized |static )*(.+?)(?:[(<]| \+ \d| in | at |$)")


def stacks(text: str) -> list[str]:
    """A line for each thread in a backtrace of Swift's runtime, with its innermost functions."""
    threads = _THREAD.findall(re.sub(r".*\[thunk\].*\n", "", text))
    return [f"{title} {' < '.join(_FUNCTION.findall(frames)[:9])}" for title, frames in threads]


def end_of(text: str, count: int) -> str:
    """The last lines of a log. Of a backtrace only the thread that has crashed remains."""

    def shortened(backtrace: re.Match[str]) -> str:
        if backtrace[0].startswith(f"{BACKTRACE_START}{signal.SIGQUIT:d}:"):
            return "(a backtrace on request)"
        crashed = [stack for stack in stacks(backtrace[0]) if "crashed:" in stack]
        return "\n".join(re.findall(r"(?m)^\*\*\* .*", backtrace[0]) + crashed)

    return "\n".join(line[:400] for line in _BACKTRACE.sub(shortened, text).splitlines()[-count:])


def end_of_log(log: Path, count: int = 12) -> str:
    return f"== {log.name}\n{end_of(log.read_text(errors='replace'), count)}"
