"""The history of one object: each of its writes with when, who, what led to it, and which fields it changed.

Everything is read from the store's versions; nothing is kept for it. A write names the revision that its author had
observed (`Cause.revision`); following those links from write to write gives the chain from, say, a container's start
back to the `apply` that a person began with. The chain ends at a write that observed nothing, or where history was
forgotten.
"""

from __future__ import annotations

import datetime as dt
from collections.abc import Sequence
from dataclasses import dataclass
from typing import Any, Final

import msgspec

from control.store.history import History, PastWrite
from control.store.interface import Cause, CompactedError
from steersman.changes import Change, changes

CHAIN_LIMIT: Final = 16  # links shown: apply, deployment, replica set, scheduler and agent are five


@dataclass(frozen=True, slots=True)
class Link:
    """A write that led to another."""

    revision: int
    actor: str
    time: dt.datetime


@dataclass(frozen=True, slots=True)
class Entry:
    """One write of the object.

    Attributes:
        kind: ADDED, MODIFIED or DELETED.
        document: the object after the write; of DELETED its last state, None when that is forgotten.
        changes: of MODIFIED; empty when `before_forgotten`.
    """

    write: PastWrite
    kind: str
    document: bytes | None
    chain: tuple[Link, ...]
    changes: tuple[Change, ...]
    before_forgotten: bool


def entries(history: History, key: str, limit: int = 0, since: int = 0) -> tuple[list[Entry], bool]:
    """A key's writes, newest first, at most `limit` (0: all that is kept), and whether older ones follow.

    Writes before the revision `since` are left out.
    """
    writes = [write for write in history.of(key, limit + 1 if limit else 0) if write.kv.mod_revision >= since]
    found = []
    for number, write in enumerate(writes[:limit] if limit else writes):
        before = writes[number + 1] if number + 1 < len(writes) else None
        found.append(_entry(history, write, before))
    return found, bool(limit) and len(writes) > limit


def _entry(history: History, write: PastWrite, before: PastWrite | None) -> Entry:
    links = chain(history, write.cause)
    known = before is not None and not before.deleted
    if write.deleted:
        last = write.kv.value or (before.kv.value if before is not None and known else b"")
        return Entry(write, "DELETED", last or None, links, (), before_forgotten=False)
    if write.kv.create_revision == write.kv.mod_revision:
        return Entry(write, "ADDED", write.kv.value, links, (), before_forgotten=False)
    if before is None or not known:
        return Entry(write, "MODIFIED", write.kv.value, links, (), before_forgotten=True)
    differences = changes(_document(before.kv.value), _document(write.kv.value))
    return Entry(write, "MODIFIED", write.kv.value, links, tuple(differences), before_forgotten=False)


def chain(history: History, cause: Cause) -> tuple[Link, ...]:
    """What led to a write with this cause, nearest first."""
    links: list[Link] = []
    revision = cause.revision
    while revision and len(links) < CHAIN_LIMIT:
        try:
            earlier, time, _ = history.cause_of(revision)
        except (CompactedError, KeyError):
            break
        links.append(Link(revision, earlier.actor, time))
        if earlier.revision >= revision:  # a cause comes before its effect; a link that says otherwise is not followed
            break
        revision = earlier.revision
    return tuple(links)


def _document(value: bytes) -> dict[str, Any]:
    return msgspec.json.decode(value)


def as_strings(differences: Sequence[Change]) -> list[tuple[str, str, str]]:
    """Path, before and after of each change, values as JSON, "" for none."""
    return [(change.path, _json(change.before), _json(change.after)) for change in differences]


def _json(value: Any) -> str:
    return msgspec.json.encode(value).decode() if isinstance(value, dict | list | str | int | float | None) else ""
