"""Builds an object's history: the time, author, causes and changed fields of each write.

The history is read from the store's versions, and needs no storage of its own. Each write records the revision that its
author had observed (`Cause.revision`). These links form a chain, for example from a container's start back to a user's
`apply`. The chain ends at a write without a cause, or at a compacted revision.
"""

from __future__ import annotations

import datetime as dt
from collections.abc import Sequence
from dataclasses import dataclass
from typing import Any, Final

import msgspec

from steersman_common.changes import Change, changes
from steersman_control.store.history import History, PastWrite
from steersman_control.store.interface import Cause, CompactedError

CHAIN_LIMIT: Final = 16  # a typical chain has five links: apply, Deployment, ReplicaSet, scheduler and agent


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
        document: the object after the write. For DELETED, its last state, or None if that was compacted.
        changes: the changed fields, for MODIFIED. Empty if the previous version was compacted (`before_forgotten`).
    """

    write: PastWrite
    kind: str
    document: bytes | None
    chain: tuple[Link, ...]
    changes: tuple[Change, ...]
    before_forgotten: bool


def entries(history: History, key: str, limit: int = 0, since: int = 0) -> tuple[list[Entry], bool]:
    """Return up to `limit` writes of a key (0 for all), newest first, and whether older writes exist.

    Writes before the revision `since` are left out.
    """
    writes = [write for write in history.of(key, limit + 1 if limit else 0) if write.kv.mod_revision >= since]
    result = []
    for index, write in enumerate(writes[:limit] if limit else writes):
        before = writes[index + 1] if index + 1 < len(writes) else None
        result.append(_entry(history, write, before))
    return result, bool(limit) and len(writes) > limit


def _entry(history: History, write: PastWrite, before: PastWrite | None) -> Entry:
    links = chain(history, write.cause)
    has_previous = before is not None and not before.deleted
    if write.deleted:
        last = write.kv.value or (before.kv.value if before is not None and has_previous else b"")
        return Entry(write, "DELETED", last or None, links, (), before_forgotten=False)
    if write.kv.create_revision == write.kv.mod_revision:
        return Entry(write, "ADDED", write.kv.value, links, (), before_forgotten=False)
    if before is None or not has_previous:
        return Entry(write, "MODIFIED", write.kv.value, links, (), before_forgotten=True)
    differences = changes(_document(before.kv.value), _document(write.kv.value))
    return Entry(write, "MODIFIED", write.kv.value, links, tuple(differences), before_forgotten=False)


def chain(history: History, cause: Cause) -> tuple[Link, ...]:
    """Return the writes that led to a write with this cause, newest first."""
    links: list[Link] = []
    revision = cause.revision
    while revision and len(links) < CHAIN_LIMIT:
        try:
            earlier, time, _ = history.cause_of(revision)
        except (CompactedError, KeyError):
            break
        links.append(Link(revision, earlier.actor, time))
        if earlier.revision >= revision:  # an invalid link, because a cause must precede its effect
            break
        revision = earlier.revision
    return tuple(links)


def _document(value: bytes) -> dict[str, Any]:
    return msgspec.json.decode(value)


def as_strings(differences: Sequence[Change]) -> list[tuple[str, str, str]]:
    """Return the path, old value and new value of each change. Values are JSON, or "" if absent."""
    return [(change.path, _json(change.before), _json(change.after)) for change in differences]


def _json(value: Any) -> str:
    return msgspec.json.encode(value).decode() if isinstance(value, dict | list | str | int | float | None) else ""
