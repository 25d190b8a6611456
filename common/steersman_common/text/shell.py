"""Formats the commands that messages suggest, so that pasting one never runs text that another user wrote."""

from __future__ import annotations

import os
import shlex
from collections.abc import Iterable
from itertools import islice
from typing import Final

# Single quotes are not enough for these: a backtick ends the command in a message, and fish reads the others differently.
_ESCAPED: Final = "`'\\"


def shell_command(template: str, *values: object, namespace: str | None = None) -> str:
    """Split a literal template into arguments, put a value at each "{}", and quote the arguments.

    A list of values becomes one argument for each. A value never becomes a flag: after a leading space, the program
    rejects it as a name. Write "--flag={}" for a value that may start with a dash.

    >>> print(shell_command("steer why pv/{}", "$(id)"))
    steer why 'pv/$(id)'
    >>> print(shell_command("steer delete pod {}", ["a", "--all"], namespace="shop"))
    steer delete pod a ' --all' -n shop
    """
    if namespace:
        template, values = f"{template} -n {{}}", (*values, namespace)
    if template.count("{}") != len(values):
        raise TypeError(f"{template!r} does not take {len(values)} values")
    remaining, arguments = iter(values), []
    for word in template.split():
        taken = list(islice(remaining, word.count("{}")))
        if not taken:
            arguments.append(word)  # may be shell syntax, such as "&&"
            continue
        texts = map(word.format, taken[0]) if isinstance(taken[0], list) else [word.format(*taken)]
        arguments += [_quote(f" {text}" if text.startswith("-") and word[0] != "-" else text) for text in texts]
    return " ".join(arguments)


def shell_join(arguments: Iterable[object]) -> str:
    """Quote a complete argument list, which includes its flags."""
    return " ".join(_quote(str(argument)) for argument in arguments)


def _quote(text: str) -> str:
    if all(map(_is_plain, text)):
        return shlex.quote(text)
    return "$'" + "".join(char if _is_plain(char) else _escape(char) for char in text) + "'"


def _is_plain(char: str) -> bool:
    return char.isprintable() and (char not in _ESCAPED or char == os.sep)


def _escape(char: str) -> str:
    return "".join(f"\\{byte:03o}" for byte in char.encode(errors="replace"))
