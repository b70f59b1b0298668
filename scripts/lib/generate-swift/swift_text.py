"""Builds Swift source, as lists of lines."""


def indented(lines):
    return ["    " + line if line else "" for line in lines]


def block(head, lines):
    return [head + " {", *indented(lines), "}"]


def switch(subject, cases, default=None):
    return [f"switch {subject} {{", *cases, *([f"default: {default}"] if default else []), "}"]


def member(comment, head, lines):
    """A member of a type, with its documentation and the empty line before it."""
    return ["", *(f"/// {line}" for line in comment.splitlines()), *block(head, lines)]
