"""Reads the values of ingress-nginx annotations, and reports those that are malformed or out of range.

Values end up in HTTP headers and in Envoy's configuration. So no value passes with a control character, which could
begin another header, or with a size that Envoy would reject.
"""

from __future__ import annotations

import re
from collections.abc import Mapping
from typing import Final, NamedTuple

from steersman._shared.durations import parse_duration

PREFIX: Final = "nginx.ingress.kubernetes.io/"
MAX_LENGTH: Final = 4096  # characters of a value; Envoy allows 16 KiB for a header that it adds
MAX_NUMBER: Final = (1 << 31) - 1  # Envoy's counts, weights and token buckets have 32 bits
MIN_DURATION_S: Final = 0.001  # Envoy counts in milliseconds
QUOTED_LENGTH: Final = 200  # characters of an invalid value that a message repeats
CONTROL_CHARACTER: Final = re.compile(r"[\x00-\x08\x0a-\x1f\x7f]")  # a header may contain tabs


class Syntax(NamedTuple):
    """What a value must match, and what a message calls it."""

    pattern: re.Pattern[str]
    description: str


TOKEN: Final = Syntax(re.compile(r"[-!#$%&'*+.^_`|~0-9A-Za-z]+"), "a single word of letters, digits and hyphens")
HOST: Final = Syntax(re.compile(r"[!-~]{1,255}"), "a host name of at most 255 ASCII characters")


class Annotations:
    """The annotations of one Ingress by their short names.

    Attributes:
        refused: whether an annotation that restricts access is invalid, so that requests must be rejected.
    """

    def __init__(self, annotations: Mapping[str, str]) -> None:
        self._values = {
            name.removeprefix(PREFIX): value.strip() for name, value in annotations.items() if name.startswith(PREFIX)
        }
        self._consulted: set[str] = set()
        self.problems: list[str] = []
        self.refused = False

    def raw(self, name: str) -> str:
        """A value as it was written, for a caller that parses it and passes none of it on."""
        self._consulted.add(name)
        return self._values.get(name, "")

    def text(self, name: str, default: str = "", syntax: Syntax | None = None, *, refuse: bool = False) -> str:
        """A value of one line. `refuse` is as for `invalid`."""
        text = self.raw(name)
        if text and (fault := _fault(text, syntax)):
            self.invalid(name, fault, refuse=refuse)
            return default
        return text or default

    def flag(self, name: str, *, default: bool = False) -> bool:
        text = self.raw(name)
        if text.lower() not in ("", "true", "false"):
            self.invalid(name, "neither true nor false")
            return default
        return text.lower() == "true" if text else default

    def number(self, name: str, default: int = 0) -> int:
        text = self.raw(name)
        if re.fullmatch(r"[0-9]{1,18}", text) and int(text) <= MAX_NUMBER:
            return int(text)
        if text:
            self.invalid(name, f"not a whole number from 0 to {MAX_NUMBER}")
        return default

    def seconds(self, name: str) -> float | None:
        """None: it is not set."""
        text = self.raw(name)
        if not text:
            return None
        try:
            seconds = parse_duration(text, default_unit="s")
        except ValueError:
            self.invalid(name, "not a duration such as 60 or 60s")
            return None
        if seconds and not MIN_DURATION_S <= seconds <= MAX_NUMBER:
            self.invalid(name, f"not between 1ms and {MAX_NUMBER}s")
            return None
        return seconds

    def words(self, name: str, syntax: Syntax | None = None, *, refuse: bool = False) -> tuple[str, ...]:
        """A comma-separated list, which may have line breaks beside its commas. An invalid list is empty."""
        words = tuple(word.strip() for word in self.raw(name).split(",") if word.strip())
        for word in words:
            if fault := _fault(word, syntax):
                self.invalid(name, f"a list with an item that is {fault}", refuse=refuse)
                return ()
        return words

    def invalid(self, name: str, why: str, *, refuse: bool = False) -> None:
        """Report an invalid value. With `refuse`, for annotations that restrict access, requests are rejected."""
        then = "requests are rejected until it is fixed" if refuse else "the value is ignored"
        self.problems.append(f"annotation {PREFIX}{name}: {self.raw(name)[:QUOTED_LENGTH]!r} is {why}; {then}")
        self.refused = self.refused or refuse

    def unread(self) -> set[str]:
        """The annotations that nothing asked for, and which are therefore not supported."""
        return self._values.keys() - self._consulted


def _fault(text: str, syntax: Syntax | None) -> str:
    if CONTROL_CHARACTER.search(text):
        return "not a single line of printable characters"
    if len(text) > MAX_LENGTH:
        return f"longer than {MAX_LENGTH} characters"
    return f"not {syntax.description}" if syntax is not None and not syntax.pattern.fullmatch(text) else ""
