"""Reads the values of ingress-nginx annotations, and reports those that are malformed or out of range.

Values end up in HTTP headers and in Envoy's configuration. A value is therefore invalid if it has a control character,
which could begin another header, or a size that Envoy would reject.
"""

from __future__ import annotations

import ipaddress
import re
from collections.abc import Mapping
from types import MappingProxyType
from typing import Final, NamedTuple
from urllib.parse import SplitResult, urlsplit

from steersman_common.text.durations import parse_duration

PREFIX: Final = "nginx.ingress.kubernetes.io/"
SETTINGS_KEY: Final = "kube-system/ingress-settings"  # the ConfigMap with the global settings
REFUSED: Final = 503  # the HTTP status of a route whose access control cannot be enforced
MAX_LENGTH: Final = 4096  # characters of a value; Envoy allows 16 KiB for a header that it adds
MAX_NUMBER: Final = (1 << 31) - 1  # Envoy's counts, weights and token buckets have 32 bits
MIN_DURATION_S: Final = 0.001  # Envoy counts in milliseconds
QUOTED_LENGTH: Final = 200  # characters of an invalid value that a message repeats
CONTROL_CHARACTER: Final = re.compile(r"[\x00-\x08\x0a-\x1f\x7f]")  # a header may contain tabs


class Syntax(NamedTuple):
    """A pattern that a value must match, and its description for error messages."""

    pattern: re.Pattern[str]
    description: str


TOKEN: Final = Syntax(re.compile(r"[-!#$%&'*+.^_`|~0-9A-Za-z]+"), "a single word of letters, digits and hyphens")
HOST: Final = Syntax(re.compile(r"[!-~]{1,255}"), "a host name of at most 255 ASCII characters")
CIDR: Final = Syntax(re.compile(r"[0-9a-fA-F.:/]+"), "a CIDR")
SECRET_NAME: Final = Syntax(re.compile(r"([-a-z0-9]{1,63}/)?[a-z0-9][-.a-z0-9]{0,252}"), "the name of a Secret")
BOOLEANS: Final = {"true": True, "t": True, "1": True, "false": False, "f": False, "0": False}  # as Go reads them
# The unsupported or misspelled annotations and global settings that are meant to keep clients out.
SOUNDS_RESTRICTIVE: Final = re.compile(
    r"(global-)?auth-(?!cache-|keepalive).*|(?!limit-|nginx-status-).{0,63}((allow|white|deny|black|block)-?list|source-range).*"
    r"|block-.*"
)
NO_DEFAULTS: Final[Mapping[str, str]] = MappingProxyType({})


class Annotations:
    """The annotations of one Ingress by their short names, and the global settings that are their `defaults`.

    Attributes:
        refused: whether an annotation that restricts access is invalid, so that requests must be rejected.
    """

    def __init__(self, annotations: Mapping[str, str], defaults: Mapping[str, str] = NO_DEFAULTS) -> None:
        self._defaults = defaults
        self._values = {
            name.removeprefix(PREFIX): value.strip() for name, value in annotations.items() if name.startswith(PREFIX)
        }
        self._consulted: set[str] = set()
        self.problems: list[str] = []
        self.refused = False

    def raw(self, name: str) -> str:
        """Return an unvalidated value. The caller must parse it, and must not pass it on to the proxy."""
        self._consulted.add(name)
        return self._values.get(name) or self._defaults.get(name, "")

    def has(self, name: str) -> bool:
        """Whether the Ingress itself sets an annotation."""
        return bool(self._values.get(name))

    def label(self, name: str) -> str:
        """Return the name of a value's annotation or ConfigMap key, for messages."""
        return f"annotation {PREFIX}{name}" if name in self._values else f"ConfigMap {SETTINGS_KEY}, key {name}"

    def text(self, name: str, default: str = "", syntax: Syntax | None = None, *, refuse: bool = False) -> str:
        """Return a validated single-line value. See `invalid` for `refuse`."""
        text = self.raw(name)
        if text and (fault := _fault(text, syntax)):
            self.invalid(name, fault, refuse=refuse)
            return default
        return text or default

    def flag(self, name: str, *, default: bool = False) -> bool:
        text = self.raw(name)
        if text.lower() not in ("", *BOOLEANS):
            self.invalid(name, "neither true nor false")
            return default
        return BOOLEANS.get(text.lower(), default)

    def number(self, name: str, default: int = 0) -> int:
        text = self.raw(name)
        if re.fullmatch(r"[0-9]{1,18}", text) and int(text) <= MAX_NUMBER:
            return int(text)
        if text:
            self.invalid(name, f"not a whole number from 0 to {MAX_NUMBER}")
        return default

    def seconds(self, name: str) -> float | None:
        """Return a duration in seconds, or None if it is unset or invalid."""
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
        """Return a comma-separated list, which may have line breaks beside its commas. An invalid list is empty."""
        words = tuple(word.strip() for word in self.raw(name).split(",") if word.strip())
        for word in words:
            if fault := _fault(word, syntax):
                self.invalid(name, f"a list with an item that is {fault}", refuse=refuse)
                return ()
        return words

    def cidrs(self, name: str) -> tuple[str, ...]:
        """Return a list of addresses and CIDRs. An invalid one rejects requests."""
        blocks = self.words(name, CIDR, refuse=True)
        if re.fullmatch(r"[,\s]+", self.raw(name)):
            self.invalid(name, "a list without any CIDR", refuse=True)
        for block in blocks:
            try:
                ipaddress.ip_network(block, strict=False)
            except ValueError:
                self.invalid(name, f"not a list of CIDRs: {block!r} is invalid", refuse=True)
                return ()
        return blocks

    def secret(self, name: str, namespace: str) -> str:
        """Return the "namespace/name" of a Secret. An Ingress may not use one from another namespace."""
        text = self.text(name, syntax=SECRET_NAME, refuse=True)
        owner, slash, _ = text.rpartition("/")
        if slash and owner != namespace:
            self.invalid(name, "in another namespace", refuse=True)
            return ""
        return text if slash or not text else f"{namespace}/{text}"

    def invalid(self, name: str, problem: str, *, refuse: bool = False) -> None:
        """Report an invalid value. With `refuse`, for annotations that restrict access, requests are rejected."""
        consequence = "requests are rejected until it is fixed" if refuse else "the value is ignored"
        self.problems.append(f"{self.label(name)}: {self.raw(name)[:QUOTED_LENGTH]!r} is {problem}; {consequence}")
        self.refused = self.refused or refuse

    def unread(self) -> set[str]:
        """Return the annotations that were never read, and are therefore unsupported."""
        return self._values.keys() - self._consulted


def split_url(url: str) -> SplitResult | None:
    """Split a URL. Return None if its host or port is malformed."""
    try:
        parts = urlsplit(url)
        _ = parts.port
    except ValueError:
        return None
    return parts


def _fault(text: str, syntax: Syntax | None) -> str:
    if CONTROL_CHARACTER.search(text):
        return "not a single line of printable characters"
    if len(text) > MAX_LENGTH:
        return f"longer than {MAX_LENGTH} characters"
    return f"not {syntax.description}" if syntax is not None and not syntax.pattern.fullmatch(text) else ""
