"""The gate: the one decision that stands before every erasure, pruning, overwrite and first mount of a user's data.

The code that acts collects its facts into a request, and calls `decide`. The rules are pure. No fact has a default:
the caller states it, or says that it is unknown, which counts against the request.

    erasing.py     may a volume's data be erased or replaced, a device be formatted, or a node's disks be deleted?
    mounting.py    may a pod start on this copy of the data?
    pruning.py     may a backup be deleted?
"""

from __future__ import annotations

from typing import Protocol


class Request(Protocol):
    """An action on a user's data, with the facts that decide about it."""

    def refusal(self) -> str: ...


def decide(request: Request) -> str:
    """Return why an action must not happen, in words for the user, or "" if it may."""
    return request.refusal()
