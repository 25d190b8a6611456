r"""Checks the regular expressions of an Ingress or a route before the proxies get them.

An unreadable expression would make a proxy refuse a whole table. A large one is expensive to compile, for the member
and again for every proxy: `\pL{200}` is 240,000 instructions of RE2, and a typical path is 50.
"""

from __future__ import annotations

from functools import lru_cache
from typing import Final

from steersman_common.text.prefixes import common_prefix

MEMORY_LIMIT: Final = 256 << 10  # bytes that RE2 may use for one expression, which allows about 14,000 instructions
REFUSED_SIZE: Final = 20_000  # the instruction count charged for an expression that exceeds the memory limit
OBJECT_LIMIT: Final = 200_000  # instructions of all expressions of one object: about 0.15 s to compile
PREFIX_LIMIT: Final = 200  # bytes of a path that are compared with other namespaces' paths

TOO_LARGE: Final = r"the regular expression is too large: avoid counted repetitions of large classes, such as \pL{200}"
TOO_MANY: Final = f"the regular expressions compile to more than {OBJECT_LIMIT} instructions together: split the object"


class Expressions:
    """The expressions of one object, which share a limit."""

    def __init__(self) -> None:
        self._left = OBJECT_LIMIT

    def problem(self, pattern: str) -> str:
        """Return why the proxies cannot use an expression, or "" if they can."""
        if self._left < 0:
            return TOO_MANY
        size, problem = _compile(pattern)
        self._left -= size
        return problem or (TOO_MANY if self._left < 0 else "")


def group_count(pattern: str) -> int:
    """Return the number of capturing groups of a usable expression."""
    import re2  # type: ignore[import-untyped] # noqa: PLC0415 - in C++, and few use expressions

    return int(re2.compile(pattern).groups)


def literal_prefix(pattern: str) -> str:
    """Return the prefix that every match of an expression starts with, or "" if it is unknown."""
    import re2  # noqa: PLC0415 - as above

    try:
        lowest, highest = re2.compile(pattern).possiblematchrange(PREFIX_LIMIT)
    except re2.error:
        return ""
    return bytes(common_prefix([lowest, highest])).decode(errors="ignore")


@lru_cache(4096)
def _compile(pattern: str) -> tuple[int, str]:
    """Return an expression's size in instructions, and an error message or ""."""
    import re2  # noqa: PLC0415 - as above

    options = re2.Options()
    options.log_errors = False
    options.max_mem = MEMORY_LIMIT
    try:
        return max(re2.compile(pattern, options=options).programsize, len(pattern)), ""
    except re2.error as error:
        reason = error.args[0].decode(errors="replace") if isinstance(error.args[0], bytes) else str(error)
    if reason.startswith("pattern too large"):
        return REFUSED_SIZE, TOO_LARGE
    return len(pattern), f"{reason} (regular expressions use RE2 syntax)"
