"""Finds the `shardkv` commands in the program's messages, and checks them against its command-line grammar."""

from __future__ import annotations

import re
from collections.abc import Iterator
from pathlib import Path
from typing import Any

INTERPOLATION = re.compile(r"\\\((?:[^()]|\((?:[^()]|\([^()]*\))*\))*\)")
HELP_TEXT = re.compile(r'(?:discussion:|usage:|abstract:|help:|ArgumentHelp\()\s*(?:""".*?"""|"[^\n]*")', re.DOTALL)
VALUE = re.compile(r"[A-Z0-9'/]")
"""How a value or a placeholder begins, unlike the next word of a sentence."""


def messages(path: Path) -> str:
    """The text of a Swift file without comments and help texts. Literals are joined, and interpolations become X."""
    text = HELP_TEXT.sub("", re.sub(r"(?m)^\s*//.*", "", path.read_text()))
    text = re.sub(r'"\s*\+ "|\\\n\s*', "", text)
    return INTERPOLATION.sub(lambda match: match[0] if "shardkv " in match[0] else "X", text)


def commands(text: str) -> Iterator[tuple[str, list[str]]]:
    """For each `shardkv` in the text, yields the preceding word, and the words up to the end of the clause."""
    for match in re.finditer(
        r'(?<![\w./-])(\w*) ?(?<![\w./-])shardkv (?=([a-z].*?)(?:[,;:.]?["\\\n]|[,;:.] |\)|$))', text
    ):
        yield match[1], match[2].split()


def fault(command: Any, words: list[str], *, must_be_complete: bool = True) -> str | None:
    """Why the words are no valid arguments of a command of `--experimental-dump-help`. Prose may follow them."""
    for subcommand in command.get("subcommands", []):
        if words[:1] == [subcommand["commandName"]]:
            return fault(subcommand, words[1:], must_be_complete=must_be_complete)
    for subcommand in command.get("subcommands", []):
        if subcommand["commandName"] == command.get("defaultSubcommand"):
            return fault(subcommand, words, must_be_complete=must_be_complete)
    if command.get("subcommands") and must_be_complete:
        return "no such command"
    arguments = command.get("arguments", [])
    options = {f"--{name['name']}": argument for argument in arguments for name in argument.get("names", [])}
    positionals = [argument for argument in arguments if argument["kind"] == "positional"]
    given = []
    rest = (word for word in words if word != "--")
    for word in rest:
        if word.startswith("--"):
            if not (option := options.get(word)):
                return f"no option {word}"
            given.append(option)
            if option["kind"] == "option":
                value = next(rest, "")
                if must_be_complete and not VALUE.match(value) and value not in option.get("allValues", []):
                    return f"{word} lacks its value"
        elif not VALUE.match(word):
            break
        elif positionals:
            given.append(positionals.pop(0))
    missing = [argument["valueName"] for argument in arguments if not argument["isOptional"] and argument not in given]
    return f"lacks {', '.join(missing)}" if missing and must_be_complete else None
