"""Reads protobuf's text format without a schema. A message is a dict that maps each field to the list of its values."""

from __future__ import annotations

import codecs
import re
from collections import deque
from typing import Any

Message = dict[str, list[Any]]

_TOKEN = re.compile(r"""#.*|"(?:[^"\\]|\\.)*"|'(?:[^'\\]|\\.)*'|\[[\w./]+\]|[-+\w.]+|[{}<>\[\]]""")
_UNICODE_ESCAPE = re.compile(r"\\u(\w{4})|\\U(\w{8})|\\.")


def parse(text: str) -> Message:
    """Parse a file. Strings become bytes, and all other scalars stay text."""
    return _message(deque(token for token in _TOKEN.findall(text) if not token.startswith("#")))


def _message(tokens: deque[str]) -> Message:
    message: Message = {}
    while tokens and (name := tokens.popleft()) not in "}>":
        values = message.setdefault(name, [])
        if tokens[0] != "[":
            values.append(_value(tokens))
            continue
        tokens.popleft()
        while tokens[0] != "]":
            values.append(_value(tokens))
        tokens.popleft()
    return message


def _value(tokens: deque[str]) -> Any:
    if tokens[0] in "{<":
        tokens.popleft()
        return _message(tokens)
    if tokens[0][0] not in "'\"":
        return tokens.popleft()
    content = b""
    while tokens and tokens[0][0] in "'\"":
        content += unescape(tokens.popleft()[1:-1])
    return content


def unescape(text: str) -> bytes:
    """Resolve the escape sequences of a string, which are also Go's."""

    def resolve(match: re.Match[str]) -> str:
        if digits := match[1] or match[2]:
            return chr(int(digits, 16))
        return "?" if match[0] == r"\?" else match[0]

    return codecs.escape_decode(_UNICODE_ESCAPE.sub(resolve, text).encode())[0]
