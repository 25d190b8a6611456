"""Takes the strings and comments out of a query before it is parsed, and puts the strings back as they were written.

promql-parser reads strings unlike Prometheus: it interprets escapes between backticks, and has another syntax for
regular expressions. It also compiles each of them, which can take seconds. So it sees only placeholders.
"""

from __future__ import annotations

import re
from typing import Final

import re2  # type: ignore[import-untyped]

_ESCAPE: Final = r"[abfnrtv\\]|[0-3][0-7]{2}|x[0-9a-fA-F]{2}|u[0-9a-fA-F]{4}|U000[0-9a-fA-F]{5}"
_DOUBLE_QUOTED: Final = rf'"(?:[^"\\\n]|\\(?:"|{_ESCAPE}))*"'
_SINGLE_QUOTED: Final = _DOUBLE_QUOTED.replace('"', "'")
# A comment, a string, or the quote that starts an invalid string.
_LEXEME: Final = re2.compile(rf"(#[^\r\n]*)|({_DOUBLE_QUOTED}|{_SINGLE_QUOTED}|`[^`]*`)|[\"'`]")
_WORD: Final = re.compile(r"[\w:.]+")
_DIGIT_SEPARATOR: Final = re.compile(r"(?<=[0-9a-fA-FxX])_(?=[0-9a-fA-F])")  # as in 1_000; the parser does not know it
_INVALID_CHARACTER: Final = re.compile("[\0\ud800-\udfff\ufffd]")
PLACEHOLDER: Final = "&"  # starts a placeholder; PromQL has this character only in strings


class QueryError(ValueError):
    """A query is refused. The message says why, and what to change."""


class Literals:
    """The strings of a query. In `masked`, each is replaced by a string that holds its placeholder."""

    def __init__(self, query: str) -> None:
        if invalid := _INVALID_CHARACTER.search(query):
            raise QueryError(f"must not contain the character {invalid[0]!a}")
        self._written: dict[str, str] = {}
        masked = _LEXEME.sub(self._mask, query)
        self.masked: str = _WORD.sub(_without_digit_separators, masked)

    def _mask(self, lexeme: re.Match[str]) -> str:
        comment, string = lexeme.groups()
        if comment:
            return " "
        if not string:
            raise QueryError(
                f"the string at character {lexeme.start() + 1} does not end, or has an unknown escape sequence: "
                "write a backslash twice, or put the string between backticks"
            )
        placeholder = f"{PLACEHOLDER}{len(self._written)}"
        self._written[placeholder] = string
        return f'"{placeholder}"'

    def written(self, token: str) -> str:
        """Return the string behind a placeholder, with its quotes. A name without quotes is returned as it is."""
        return self._written.get(token, token)

    def value(self, token: str) -> str:
        """Return the text that a placeholder or a name stands for."""
        written = self._written.get(token)
        if written is None:
            return token
        if written.startswith("`"):
            return written[1:-1]
        return written[1:-1].encode("latin-1", "backslashreplace").decode("unicode_escape")

    def restored(self, message: str) -> str:
        """Put the strings into a message of the parser."""
        return re.sub(rf"{PLACEHOLDER}\d+", lambda placeholder: self.value(placeholder[0]), message)


def _without_digit_separators(word: re.Match[str]) -> str:
    is_number = word[0][0] in "0123456789."
    return _DIGIT_SEPARATOR.sub("", word[0]) if is_number else word[0]
