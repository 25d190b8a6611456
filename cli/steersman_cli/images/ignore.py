"""Matches paths against the patterns of a `.dockerignore` file."""

from __future__ import annotations

import re
from collections.abc import Iterable
from pathlib import PurePosixPath
from typing import Final

_WILDCARDS: Final = {"**/": "(.*/)?", "**": ".*", "*": "[^/]*", "?": "[^/]"}


class Patterns:
    """Patterns as in `.dockerignore`: the last one that matches a path or one of its parents decides."""

    def __init__(self, lines: Iterable[str]) -> None:
        patterns = (line.strip() for line in lines if line.strip() and not line.startswith("#"))
        self._rules = [(pattern.startswith("!"), _compiled(pattern.removeprefix("!"))) for pattern in patterns]

    def match(self, path: str) -> bool:
        """Whether a relative path with forward slashes is ignored."""
        return next((not negated for negated, rule in reversed(self._rules) if rule.fullmatch(path)), False)

    def match_all_below(self, directory: str) -> bool:
        """Whether a directory matches, and no later exception could apply to something in it."""
        top = directory.partition("/")[0]
        exceptions = (rule.pattern for negated, rule in self._rules if negated)
        return self.match(directory) and not any(
            text.startswith((re.escape(top), "(", "[", ".")) for text in exceptions
        )


def _compiled(pattern: str) -> re.Pattern[str]:
    tokens = re.findall(r"\*\*/?|\[\^?[\w-]+\]|.", str(PurePosixPath(pattern)).lstrip("/"))
    return re.compile(
        "".join(_WILDCARDS.get(token) or (token if len(token) > 1 else re.escape(token)) for token in tokens) + "(/.*)?"
    )
