"""Reads the table of cases from a Go test function. It understands literals, and calls of functions that it is given."""

from __future__ import annotations

import re
from collections import deque
from collections.abc import Mapping
from typing import Any, NamedTuple

from tests.integration.cel.textproto import unescape

_TOKEN = re.compile(r"""//.*|`[^`]*`|"(?:[^"\\]|\\.)*"|interface\{\}|\[\]|map\[\w+\]|[\w.]+|\S""")
_TYPE_PREFIXES = ("&", "*", "[]")


class Unknown(NamedTuple):
    """A value that only Go can compute."""

    name: str


def read_table(source: str, function: str, names: Mapping[str, Any]) -> list[dict[str, Any]]:
    """Return the cases of a test function. `names` has the value of each constant, function and struct type."""
    body = source[source.index(f"func {function}(") :]
    start = re.search(r"^\t\}\{|:= \[\]\w+\{", body, re.MULTILINE)
    assert start is not None, f"{function} has no table"
    tokens = deque(token for token in _TOKEN.findall(body[start.end() :]) if not token.startswith("//"))
    return _Reader(tokens, names).elements("}")


def is_known(value: Any) -> bool:
    if isinstance(value, dict):
        return is_known([*value, *value.values()])
    if isinstance(value, list):
        return all(map(is_known, value))
    return not isinstance(value, Unknown)


class _Reader:
    def __init__(self, tokens: deque[str], names: Mapping[str, Any]) -> None:
        self.tokens = tokens
        self.names = names

    def take(self, token: str) -> bool:
        if self.tokens[0] != token:
            return False
        self.tokens.popleft()
        return True

    def elements(self, end: str) -> Any:
        """Read up to a closing bracket. Return a dict if the elements have keys, and otherwise a list."""
        items, fields = [], {}
        while not self.take(end):
            is_field = self.tokens[1] == ":" and self.tokens[0].isidentifier()
            value = self.tokens.popleft() if is_field else self.expression()
            if self.take(":"):
                fields[value] = self.expression()
            else:
                items.append(value)
            self.take(",")
        return fields or items

    def expression(self) -> Any:
        value = self.operand()
        while self.tokens[0] in "+-*/":
            operator, other = self.tokens.popleft(), self.operand()
            value = value + other if operator == "+" and is_known([value, other]) else Unknown(operator)
        return value

    def operand(self) -> Any:
        token = self.tokens.popleft()
        if token == "-":
            return -self.operand()
        is_map = token.startswith("map[")
        while token in _TYPE_PREFIXES or token.startswith("map["):
            token = self.tokens.popleft()
        if token == "{":
            return self.elements("}")
        if token[0] == "`":
            return token[1:-1]
        if token[0] == '"':
            return unescape(token[1:-1]).decode()
        if token[0].isdigit():
            return int(token) if token.isdigit() else float(token)
        if self.take("{"):
            elements = self.elements("}")
            if is_map:
                return elements or {}
            return self.names[token](elements) if token in self.names and isinstance(elements, dict) else elements
        if self.take("("):
            arguments = self.elements(")")
            return self.names[token](*arguments) if token in self.names and is_known(arguments) else Unknown(token)
        return self.names.get(token, Unknown(token))
