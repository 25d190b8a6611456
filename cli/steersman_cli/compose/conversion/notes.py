"""Collects warnings about Compose keys that have no Kubernetes equivalent."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Any, NamedTuple


class Finding(NamedTuple):
    """A key that is `ignored`, or that works differently than with Docker.

    If it is `unsafe`, the difference can expose something, lose something or keep a service from working.
    """

    path: tuple[str, ...]
    reason: str
    ignored: bool
    unsafe: bool


@dataclass(slots=True)
class Notes:
    """Collects the warnings about one service.

    Attributes:
        service: the service's name, or a name in another `section`, such as volumes.
        found: the keys that have no effect, as (path, reason).
        changed: the keys that work differently than with Docker, as (path, difference).
        findings: the keys of both lists.
    """

    service: str
    found: list[tuple[tuple[str, ...], str]] = field(default_factory=list)
    changed: list[tuple[tuple[str, ...], str]] = field(default_factory=list)
    section: str = "services"
    findings: list[Finding] = field(default_factory=list)

    def change(self, how: str, *path: str, unsafe: bool = False) -> None:
        """Record that a key of the service works differently than with Docker."""
        self.changed.append(((self.section, self.service, *path), how))
        self.findings.append(Finding(*self.changed[-1], ignored=False, unsafe=unsafe))

    def leave_out(self, why: str, *path: str, unsafe: bool = False) -> None:
        """Record that a key of the service has no effect."""
        self.found.append(((self.section, self.service, *path), why))
        self.findings.append(Finding(*self.found[-1], ignored=True, unsafe=unsafe))

    def unknown(self, given: Mapping[str, Any], known: Mapping[str, str] | frozenset[str], *path: str) -> None:
        """Record the keys of `given` that are set but not in `known` as unsupported."""
        for key, value in given.items():
            if key not in known and not key.startswith("x-") and value not in (None, [], {}, "", False):
                self.leave_out("this key is not supported", *path, key)
