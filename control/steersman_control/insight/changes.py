"""Groups writes into changes: the writes of one command, and all the writes that they caused.

`steer` records the first write of a command as the cause of its other writes. The API does the same for kubectl, which
sends its session ID in a header. A change is therefore identified by the revision of its first write, and following the
causes of a write leads back to its change. That can take two steps, because one request can delete a pod in two writes.
"""

from __future__ import annotations

import datetime as dt
from collections.abc import Iterator
from dataclasses import dataclass
from typing import Final

from steersman.answers import Finding
from steersman.clock import rfc3339
from steersman_control.insight.why.clues.story import finding, is_person
from steersman_control.insight.why.cluster.source import Written
from steersman_control.insight.why.cluster.view import View
from steersman_control.store.interface import Cause

RECENT: Final = 20_000  # how many of the latest revisions are searched for changes
MAX_CHAIN_LENGTH: Final = 64


@dataclass(frozen=True, slots=True)
class Change:
    """The writes of one command, oldest first. `revision` and `time` are those of the first write."""

    revision: int
    actor: str
    time: dt.datetime
    writes: tuple[Written, ...]


def begin(view: View, revision: int) -> Written | None:
    """Return the first write of the change that caused a revision. None if it was compacted, or no user caused it."""
    write = view.written(revision)
    for _ in range(MAX_CHAIN_LENGTH):
        if write is None:
            return None
        parent = view.written(write.cause.revision) if 0 < write.cause.revision < write.revision else None
        if is_person(write.cause.actor) and (parent is None or parent.cause.actor != write.cause.actor):
            return write
        write = parent
    return None


def change(view: View, revision: int) -> Change | None:
    """Return the change that contains or caused a revision."""
    first = begin(view, revision)
    if first is None:
        return None
    revisions = {first.revision}

    def belongs(revision: int, cause: Cause) -> bool:
        if cause.revision in revisions and cause.actor == first.cause.actor:
            revisions.add(revision)
        return revision in revisions

    writes = first, *view.search(first.revision, belongs)
    return Change(first.revision, first.cause.actor, first.time, writes)


def is_visible(view: View, user_change: Change, revision: int) -> bool:
    """Whether the caller may read an object that a change wrote, or that one of its later revisions wrote."""
    writes = filter(None, (view.written(revision), *user_change.writes))
    objects = (view.resolve_key(key) for write in writes for key in write.keys)
    return any(view.writes(*object_id) for object_id in objects if object_id is not None)


def consequences(view: View, user_change: Change) -> Iterator[Written]:
    """Yield a change's own writes and all writes that they caused, oldest first."""
    caused = {write.revision for write in user_change.writes}

    def belongs(revision: int, cause: Cause) -> bool:
        if cause.revision in caused:
            caused.add(revision)
        return revision in caused

    yield user_change.writes[0]
    yield from view.search(user_change.revision, belongs)


def recent(view: View, limit: int, namespace: str = "") -> list[Finding]:
    """Return users' latest changes, newest first. Each change has its further writes as nested findings."""
    by_first_revision: dict[int, tuple[str, list[int]]] = {}  # first revision -> actor, and all revisions of the change
    first_revisions: dict[int, int] = {}  # of each further write

    def collect(revision: int, cause: Cause) -> bool:
        """Record a user's write. Always return False, so that the search does not load thousands of revisions."""
        if revision <= view.revision and is_person(cause.actor):
            first_revision = first_revisions.get(cause.revision, cause.revision)
            first = by_first_revision.get(first_revision)
            if first is not None and first[0] == cause.actor:
                first[1].append(revision)
                first_revisions[revision] = first_revision
            else:
                by_first_revision[revision] = cause.actor, [revision]
        return False

    list(view.search(max(view.revision - RECENT, 0), collect))
    changes: list[Finding] = []
    while by_first_revision and len(changes) < limit:
        _, (_, revisions) = by_first_revision.popitem()
        writes = [write for write in map(view.written, revisions) if write is not None]
        actions = [action for write in writes if (action := finding_of(view, write, namespace)) is not None]
        if actions:
            changes.append(
                Finding(
                    text=actions[0].text,
                    object=actions[0].object,
                    time=rfc3339(writes[0].time),
                    revision=writes[0].revision,
                    findings=tuple(actions[1:]),
                )
            )
    return changes


def finding_of(view: View, write: Written, namespace: str = "") -> Finding | None:
    """Describe a write, if the caller may read its object and the object is in `namespace` ("" for any)."""
    for key in write.keys:
        object_id = view.resolve_key(key)
        if object_id is None or (namespace and object_id[1] != namespace) or object_id[0].kind in ("Event", "Lease"):
            continue
        writes = view.writes(*object_id)
        index = next((position for position, past in enumerate(writes) if past.kv.mod_revision == write.revision), None)
        if index is not None:
            return finding(*object_id, writes, index)
    return None
