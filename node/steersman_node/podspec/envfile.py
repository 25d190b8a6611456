"""Parses the files that `fileKeyRef` names, in the kubelet's subset of shell syntax. Pure.

    # a comment
    NAME='a value, which may span lines'  # a comment

Values have no escapes or expansions. The first assignment of a name counts, and the text after it is not checked.
Errors never quote the file, because it may hold secrets.

Source: k8s.io/kubernetes/pkg/kubelet/util/env.
"""

from __future__ import annotations

from collections.abc import Iterator

BLANKS = " \t"


def value_of(text: str, key: str) -> str:
    """Return a key's value, or "" if the file does not assign it. Raises ValueError."""
    return next((value for name, value in _assignments(text) if name == key), "")


def _assignments(text: str) -> Iterator[tuple[str, str]]:
    lines = enumerate((line.removesuffix("\r") for line in text.split("\n")), start=1)
    for number, line in lines:
        statement = line.lstrip(BLANKS)
        if not statement or statement.startswith("#"):
            continue
        name, equals, rest = statement.partition("=")
        if not name or not equals or name[-1] in BLANKS:
            raise ValueError(f"line {number} is not of the form NAME='value'")
        if rest.startswith(tuple(BLANKS)):
            yield name, ""  # as in a shell
        elif rest.startswith("'"):
            yield name, _quoted(rest[1:], number, lines)
        else:
            raise ValueError(f"the value in line {number} must be enclosed in single quotes")


def _quoted(start: str, number: int, lines: Iterator[tuple[int, str]]) -> str:
    """Return the text up to the closing quote, which may be on one of the following `lines`."""
    parts = [start]
    while "'" not in parts[-1]:
        if (following := next(lines, None)) is None:
            raise ValueError(f"the single quote in line {number} is not closed")
        parts.append(following[1])
    value, _, after = "\n".join(parts).partition("'")
    if after.lstrip(BLANKS)[:1] not in ("", "#"):
        raise ValueError(f"line {number + len(parts) - 1} has text after the closing quote")
    return value
