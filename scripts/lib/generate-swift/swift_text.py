"""Builds Swift source, as lists of lines."""


def indented(lines):
    return ["    " + line if line else "" for line in lines]


def block(head, lines):
    return [head + " {", *indented(lines), "}"]
