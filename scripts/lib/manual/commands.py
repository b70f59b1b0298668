"""Builds the references of commands and server options from `shardkv --experimental-dump-help`."""

import json
import re
import subprocess
import textwrap
from collections import Counter
from collections.abc import Iterable, Iterator
from typing import Any, NamedTuple

from pages import code_block, inline, page, paragraph, table

SOURCE = "the help texts in Sources/Command"
COMMANDS_INTRODUCTION = """
This page lists every `shardkv` command and option. `shardkv COMMAND --help` prints the same information, and
`shardkv --version` prints the version. For exit codes, units and environment variables, see
[Command-line conventions](command-line.md), which also lists the [confirmations](command-line.md#confirmations).
"""
SERVER_INTRODUCTION = """
This page lists the configuration options of [`shardkv server`](commands.md#shardkv-server).

You can set each option on the command line or with its environment variable. The command line takes precedence. To
enable a flag, set its variable to `true`. A variable that is empty or `false` is ignored. For the syntax of values, see
[Durations](command-line.md#durations) and [Sizes](command-line.md#sizes).
"""
# An option is described only once if at least this many commands define it identically.
MIN_SHARING_COMMANDS = 5
# Shared options that commands accept as a set, with a pattern for their names.
GROUPS = {
    "Connection options": r"--(url|shardmap|timeout|node|tls|token-file)",
    "Registry options": r"--(registry|etcd)",
}
# A default that the help text describes replaces the computed value, which can depend on the machine.
DESCRIBED_DEFAULT = re.compile(r" \(default: (.*)\)$| The default is (.*)\.$")


class Argument(NamedTuple):
    name: str
    syntax: str
    default: str
    description: str


def parse_argument(argument: Any) -> Argument:
    name = syntax = f"<{argument['valueName']}>"
    if argument["kind"] != "positional":
        names = [("--" if each["kind"] == "long" else "-") + each["name"] for each in argument["names"]]
        name = max(names, key=len)
        syntax = ", ".join(names) + (f" {syntax}" if argument["kind"] == "option" else "")

    text = argument.get("abstract", "")
    if described := DESCRIBED_DEFAULT.search(text):
        text, default = text[: described.start()], inline(described[1] or described[2])
    elif argument.get("defaultValue"):
        default = f"`{argument['defaultValue']}`"
    else:
        default = "" if argument["isOptional"] else "(required)"

    sentences = [text, argument.get("discussion")]
    values = argument.get("allValues", [])
    if not all(value in text for value in values):
        sentences.append("Values: " + ", ".join(f"`{value}`" for value in values) + ".")
    return Argument(name, syntax, default, " ".join(filter(None, sentences)))


def visible_arguments(command: Any) -> list[Any]:
    return [
        argument
        for argument in command.get("arguments", [])
        if argument["shouldDisplay"] and argument.get("preferredName", {}).get("name") not in ("help", "version")
    ]


def descendants(command: Any) -> Iterator[tuple[str, Any]]:
    for child in sorted(command.get("subcommands", []), key=lambda child: child["commandName"]):
        if child["commandName"] != "help":
            yield " ".join([*child["superCommands"], child["commandName"]]), child
            yield from descendants(child)


def link(text: str, heading: str) -> str:
    return f"[{text}](#{heading.lower().replace(' ', '-')})"


class CommandReference:
    def __init__(self, program: str) -> None:
        self.program = program
        self.commands = dict(descendants(json.loads(self.run("--experimental-dump-help"))["command"]))
        self.command_name = re.compile(rf"\b({'|'.join(sorted(self.commands, reverse=True))})\b( --[a-z-]+)*")
        uses = Counter(
            parse_argument(each) for command in self.commands.values() for each in visible_arguments(command)
        )
        shared = [each for each, count in uses.items() if count >= MIN_SHARING_COMMANDS and each.name.startswith("--")]
        self.groups = {
            title: [each for each in shared if re.match(names, each.name)] for title, names in GROUPS.items()
        }
        self.other_shared = sorted(set(shared).difference(*self.groups.values()))

    def run(self, *arguments: str) -> str:
        return subprocess.check_output([self.program, *arguments], encoding="utf-8", stdin=subprocess.DEVNULL)

    def markdown(self, text: str) -> str:
        return inline(self.command_name.sub(r"`\g<0>`", text))

    def usage(self, name: str) -> str:
        """The JSON lacks handwritten usage lines, so this reads the plain help."""
        usage = self.run("help", *name.split()[1:]).split("USAGE:")[1].split("\n\n")[0]
        return textwrap.fill(" ".join(usage.split()), 110, subsequent_indent="    ", break_on_hyphens=False)

    def argument_table(self, arguments: Iterable[Argument]) -> str:
        rows: list[list[str]] = []
        for each in arguments:
            # An inverted flag repeats the description of the flag before it, so they share a row.
            if rows and rows[-1][0] == f"`{each.name.replace('--no-', '--')}`":
                rows[-1][0] += f" / `{each.name}`"
            else:
                rows.append([f"`{each.syntax}`", each.default, self.markdown(each.description)])
        return table(["Argument", "Default", "Description"], rows)

    def discussion(self, command: Any) -> Iterator[str]:
        for block in filter(None, re.split(r"\n\n(?! )", command.get("discussion", ""))):
            title, _, body = block.partition("\n")
            if title.isupper():
                yield f"{title.capitalize()}:"
                yield code_block("console" if "  $ " in body else "sh" if title == "EXAMPLES" else "text", body)
            else:
                yield paragraph(self.markdown(block))

    def options(self, command: Any) -> Iterator[str]:
        arguments = [parse_argument(each) for each in visible_arguments(command)]
        links = []
        for title, group in self.groups.items():
            if set(group) <= set(arguments):
                arguments = [each for each in arguments if each not in group]
                links.append(link(title.lower(), title))
        links += [link(f"`{each.name}`", "Other shared options") for each in self.other_shared if each in arguments]
        if own := [each for each in arguments if each not in self.other_shared]:
            yield self.argument_table(own)
        if links:
            yield paragraph(f"Shared options: {', '.join(links)}.")

    def commands_page(self) -> str:
        index = ([link(f"`{name}`", name), self.markdown(each["abstract"])] for name, each in self.commands.items())
        blocks = [COMMANDS_INTRODUCTION, table(["Command", "Description"], index)]
        blocks += [
            "## Shared options",
            "The section of each command lists the shared options that the command accepts.",
        ]
        for title, group in [*self.groups.items(), ("Other shared options", self.other_shared)]:
            blocks += [f"### {title}", self.argument_table(group)]
        for name, command in self.commands.items():
            blocks += [f"{'#' * len(name.split())} {name}", paragraph(self.markdown(command["abstract"]))]
            blocks += [code_block("text", self.usage(name)), *self.discussion(command)]
            blocks += (
                ["See [Server options](server-options.md)."] if name == "shardkv server" else self.options(command)
            )
        return page("Commands", SOURCE, blocks)

    def server_options_page(self) -> str:
        sections: dict[str, list[list[str]]] = {}
        for argument in visible_arguments(self.commands["shardkv server"]):
            option = parse_argument(argument)
            variable = "SHARDKV_SERVER_" + option.name[2:].upper().replace("-", "_")
            row = [f"`{option.syntax}`<br>`{variable}`", option.default, self.markdown(option.description)]
            sections.setdefault(argument.get("sectionTitle") or "General", []).append(row)
        blocks = [SERVER_INTRODUCTION]
        for title, rows in sections.items():
            blocks += [f"## {title}", table(["Option and environment variable", "Default", "Description"], rows)]
        return page("Server options", SOURCE, blocks)
