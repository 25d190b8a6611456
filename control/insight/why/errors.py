"""Finds the last errors in a container's log."""

from __future__ import annotations

import re
from collections.abc import Sequence
from typing import Final

from control.insight.why import graph

MAX_QUOTE_LENGTH: Final = 160  # characters
MAX_LINE_LENGTH: Final = 2048  # characters of a line that are examined
RECENT_LINES: Final = 8  # only the last lines are searched, because the program survived any earlier error
_ERROR: Final = re.compile(
    r"error|exception|fatal|panic|emerg|fail|denied|refused|forbidden|invalid|unable|cannot|can't|could ?n[o']t|"
    r"not (?:found|set|permitted|exist)|no such|missing|required|unknown|unrecognized|timed? ?out|read-only|in use|"
    r"bad address|no space|not known|ENOTFOUND|too many|a directory|unauthorized|^terminated$|^killed$|^usage:",
    re.IGNORECASE,
)
_STACK_FRAME: Final = re.compile(r"\s+(?:at |File |from |/)|\s*(?:goroutine |Traceback )")
_COLOUR: Final = re.compile(r"\x1b\[[0-9;]*m")
_WORD: Final = re.compile(r"\w[\w.-]*")
# The time or the script's position, with which a line may start.
_PREFIX: Final = re.compile(r"^(?:\[?\d{4}[-/]\d\d[-/]\d\d[T ][\d:.,]{5,20}Z?\]? |\S{1,200}: line \d{1,6}: )")


def last_errors(lines: Sequence[str]) -> list[str]:
    """The last two lines that report an error, the newest first. A long line keeps both ends.

    >>> last_errors(["Error: no such table", "    at Object.fail (db.js:1)", "WARN: cannot send metrics"])
    ['Error: no such table']
    """
    half = MAX_LINE_LENGTH // 2
    short = (line if len(line) <= 2 * half else f"{line[:half]} … {line[-half:]}" for line in reversed(lines))
    plain = (_PREFIX.sub("", _COLOUR.sub("", line)) for line in short)
    recent = [line.strip() for line in plain if line.strip() and not _STACK_FRAME.match(line)][:RECENT_LINES]
    return [line for line in dict.fromkeys(recent) if _ERROR.search(line) and "warn" not in line[:40].lower()][:2]


def quoted(line: str) -> str:
    """A log line, short enough for a sentence."""
    return f'"{line}"' if len(line) <= MAX_QUOTE_LENGTH else f'"{line[:MAX_QUOTE_LENGTH]}…"'


def words(text: object) -> set[str]:
    """The names and numbers in a text."""
    return {word.rstrip(".-") for word in _WORD.findall(str(text)[: graph.MAX_TEXT]) if len(word) > 1}
