r"""Regular expressions of rules and schemas. They use RE2, so matching takes linear time whatever the pattern.

Compiling, however, can be expensive. A short pattern such as `\pL{200}` becomes a program of 240,000 instructions,
which takes a tenth of a second and several megabytes. So callers count instructions, and the cache is bounded by the
total instruction count.
"""

from __future__ import annotations

import re
from functools import lru_cache
from typing import Any, Final

import re2  # type: ignore[import-untyped]

from steersman_control.cel.values import EvaluationError

CACHED_PATTERNS: Final = 4096
CACHED_INSTRUCTIONS: Final = 4_000_000  # about 100 MB at most; the patterns of a typical CRD have a thousand
REFUSED_SIZE: Final = 500_000  # the instructions that RE2 compiles before it rejects a pattern as too large
_TOO_LARGE: Final = "pattern too large"
_TOO_LITTLE_MEMORY: Final = 100  # bytes: RE2 parses the pattern, and then gives up compiling it
# A Unicode class (group 1), quoted text, or another escape sequence.
_ESCAPE: Final = re.compile(r"\\(?:([pP](?:\w|\{\^?\w{1,40}\}))|Q(?:[^\\]|\\(?!E))*|.)", re.DOTALL)
_FLAGS: Final = re.compile(r"\(\?[-imsU]+")


class _Cache:
    """Compiled patterns, and the errors of invalid ones. The oldest entries are dropped first."""

    def __init__(self) -> None:
        self._entries: dict[str, tuple[Any, int]] = {}
        self._size = 0

    def get(self, pattern: str) -> tuple[Any, int]:
        entry = self._entries.get(pattern)
        if entry is None:
            entry = self._entries[pattern] = _compile(pattern)
            self._size += entry[1]
            while len(self._entries) > 1 and (self._size > CACHED_INSTRUCTIONS or len(self._entries) > CACHED_PATTERNS):
                self._size -= self._entries.pop(next(iter(self._entries)))[1]
        return entry


def _options() -> Any:
    options = re2.Options()
    options.log_errors = False
    return options


def _reason(error: Exception) -> str:
    return error.args[0].decode(errors="replace") if isinstance(error.args[0], bytes) else str(error.args[0])


def _compile(pattern: str) -> tuple[Any, int]:
    """Return the compiled pattern or the reason why it is invalid, and its size."""
    try:
        compiled = re2.compile(pattern, options=_options())
    except re2.error as error:
        reason = _reason(error)
        return reason, REFUSED_SIZE if reason.startswith(_TOO_LARGE) else len(pattern)
    re2.purge()  # the library's own cache is bounded by count alone
    return compiled, max(compiled.programsize, len(pattern))


_CACHE: Final = _Cache()


def regex(pattern: str) -> Any:
    """Return a compiled pattern. Raises EvaluationError."""
    compiled = _CACHE.get(pattern)[0]
    if isinstance(compiled, str):
        raise EvaluationError(f"error parsing regexp: {compiled}")
    return compiled


def pattern_size(pattern: str) -> int:
    """Return the cost of compiling a pattern, in RE2 instructions. An invalid pattern has a cost too."""
    return _CACHE.get(pattern)[1]


def syntax_problem(pattern: str) -> str | None:
    """Return why a pattern cannot be parsed, or None. Unlike `regex`, this takes little time for any pattern.

    Case folding and Unicode classes are slow even to parse. So folding is turned off, and each class is parsed alone.
    """
    if problem := unsupported_escape(pattern):
        return problem
    classes = dict.fromkeys(match[0] for match in _ESCAPE.finditer(pattern) if match[1])
    simplified = _ESCAPE.sub(lambda match: r"\d" if match[1] else match[0], pattern)
    simplified = _FLAGS.sub(lambda match: match[0].replace("i", "s"), simplified)
    problems = (*map(_class_problem, classes), _parse_problem(simplified))
    return next(filter(None, problems), None)


def unsupported_escape(pattern: str) -> str | None:
    r"""Return Go's error for `\C`, which only RE2 accepts, or None. Stored patterns may have it."""
    if any(match[0] == r"\C" for match in _ESCAPE.finditer(pattern)):
        return r"error parsing regexp: invalid escape sequence: `\C`"
    return None


def _parse_problem(pattern: str) -> str | None:
    options = _options()
    options.max_mem = _TOO_LITTLE_MEMORY
    try:
        re2.compile(pattern, options=options)
    except re2.error as error:
        if not _reason(error).startswith(_TOO_LARGE):
            return f"error parsing regexp: {_reason(error)}"
    return None


_class_problem: Final = lru_cache(1024)(_parse_problem)
