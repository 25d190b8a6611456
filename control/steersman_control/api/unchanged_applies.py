"""Remembers the server-side applies whose merge changed nothing.

GitOps tools apply the same manifests every few minutes. If the request and the stored object are byte for byte the same
as last time, so is the result of the merge, and parsing, checking, merging and defaulting can be skipped. Authorization
and admission are never skipped, because they depend on more than these inputs.
"""

from __future__ import annotations

import hashlib
from typing import Final

CAPACITY: Final = 20_000  # fingerprints, which take about 3 MB; a larger cluster merges some applies again


def fingerprint(stored: bytes, body: bytes, *parameters: str | int) -> bytes:
    """Return a hash of everything that the result of a merge depends on."""
    digest = hashlib.sha256(repr((len(stored), *parameters)).encode())
    digest.update(stored)
    digest.update(body)
    return digest.digest()


class UnchangedApplies:
    """A bounded set of fingerprints. An outdated fingerprint matches nothing, so none has to be removed."""

    def __init__(self) -> None:
        self._fingerprints: set[bytes] = set()

    def __contains__(self, apply: bytes) -> bool:
        return apply in self._fingerprints

    def add(self, apply: bytes) -> None:
        if len(self._fingerprints) >= CAPACITY:
            self._fingerprints.clear()
        self._fingerprints.add(apply)
