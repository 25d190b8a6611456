"""Status conditions. As in Kubernetes, lastTransitionTime changes only when a condition's status changes."""

from __future__ import annotations

import datetime as dt
from collections.abc import Iterable, Sequence
from typing import Any

from steersman.clock import rfc3339
from steersman.types.meta import Condition


def find(conditions: Iterable[Condition], kind: str) -> Condition | None:
    """Return the condition of this type, or None."""
    return next((c for c in conditions if c.type == kind), None)


def build(
    conditions: Iterable[Condition],
    kind: str,
    status: str,
    reason: str,
    message: str,
    now: dt.datetime,
    *,
    updated: bool = False,
) -> Condition:
    """Build a condition, or return the existing condition if it is unchanged.

    `updated` adds lastUpdateTime, as a Deployment's conditions have it.
    """
    old = find(conditions, kind)
    if old is not None and (old.status, old.reason, old.message) == (status, reason, message):
        return old
    timestamp = rfc3339(now)
    since = old.last_transition_time if old is not None and old.status == status else timestamp
    return Condition(
        type=kind,
        status=status,
        reason=reason,
        message=message,
        last_transition_time=since,
        last_update_time=timestamp if updated else "",
    )


def put(conditions: Sequence[Condition], new: Condition) -> tuple[Condition, ...]:
    """Replace the condition of the same type with `new`, or append `new`."""
    if any(c.type == new.type for c in conditions):
        return tuple(new if c.type == new.type else c for c in conditions)
    return (*conditions, new)


def drop(conditions: Sequence[Condition], kind: str) -> tuple[Condition, ...]:
    """Remove the condition of this type."""
    return tuple(c for c in conditions if c.type != kind)


def documents(conditions: Iterable[Condition]) -> list[dict[str, Any]]:
    """Convert conditions to JSON documents."""
    return [c.to_dict() for c in conditions]
