"""Decides which change an undo request refers to, and finds an earlier undo of that change that was interrupted.

A change is the writes of one user command. It is identified by the revision of its first write.

The CRDs and the namespace that Helm creates before a release, and the old revisions that it prunes, are separate
changes.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence

from steersman.errors import ApiError
from steersman_control.insight import changes
from steersman_control.insight.changes import Change
from steersman_control.insight.undo import fields
from steersman_control.insight.undo.actors import change_undone_by
from steersman_control.insight.undo.cascade import is_cleaner
from steersman_control.insight.undo.entry import Inverse
from steersman_control.insight.undo.timeline import is_terminating, timeline_of
from steersman_control.insight.why.clues.story import is_person
from steersman_control.insight.why.cluster.view import View

Planner = Callable[[View, Change, Change | None], Sequence[Inverse]]


def last_change(view: View, key: str, plan: Planner, started_at: int) -> int:
    """Return a revision of an object's last change, or 0 if there is none. Raises ApiError.

    If the last change is an interrupted undo, return the change that it was undoing, so that repeating the command
    continues it. The same applies to an undo that finished after the revision `started_at`, because the client is then
    retrying an attempt whose response it lost.
    """
    revision = _last_write(view, key)
    last = changes.change(view, revision)
    written = view.written(revision)
    # A cascading deletion, for example by the garbage collector, can cite an unrelated change as its cause.
    if last and written and is_cleaner(written.cause.actor) and all(e.key != key for e in plan(view, last, None)):
        raise ApiError(
            "NotFound", "cannot tell which change deleted this object: specify a revision from `steer history`"
        )
    original = changes.change(view, change_undone_by(last.actor)) if last else None
    if original is None or not (0 < started_at < revision or interrupted_attempt(view, original, plan) == last):
        return revision
    return original.revision if any(entry.key == key for entry in plan(view, original, last)) else revision


def interrupted_attempt(view: View, change: Change, plan: Planner) -> Change | None:
    """The latest undo of a change, if it was incomplete and has not been undone itself."""
    attempt = _latest_undo(view, change)
    if attempt is None or _latest_undo(view, attempt) is not None:
        return None
    remaining = plan(view.at(attempt.writes[-1].revision), change, attempt)
    return attempt if any(entry.is_due or entry.step.error or entry.step.conflicts for entry in remaining) else None


def _latest_undo(view: View, change: Change) -> Change | None:
    writes = list(view.search(change.revision, lambda _, cause: change_undone_by(cause.actor) == change.revision))
    return changes.change(view, writes[-1].revision) if writes else None


def _last_write(view: View, key: str) -> int:
    """The write that deleted an object, or else the last edit by a user, or else the write that created it."""
    timeline = timeline_of(view, key)
    if timeline is None:
        return 0
    for version in reversed(timeline.versions):
        if version.starts_deletion and (is_person(version.actor) or is_cleaner(version.actor)):
            return version.revision
        if version.after is None or is_terminating(version.after) or not is_person(version.actor):
            continue
        before, after = (fields.user_fields(timeline.resource, state) for state in (version.before, version.after))
        if before != after:
            return version.revision
    return timeline.versions[0].revision
