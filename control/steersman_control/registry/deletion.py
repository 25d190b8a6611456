"""The delete logic that all kinds share. It follows Kubernetes' BeforeDelete and its generic store.

Deleting an object that has finalizers or a grace period only sets its deletionTimestamp. Any other object is removed at
once (see `Deletion`). The update that removes the last finalizer must also remove the object: see
`should_delete_during_update`.
"""

from __future__ import annotations

import datetime as dt
from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any, Final

from steersman.clock import parse_time, rfc3339
from steersman.document import Document
from steersman.errors import bad_request
from steersman_control.registry.codec import copy
from steersman_control.registry.context import Context
from steersman_control.registry.kinds.core import NAMESPACES
from steersman_control.registry.kinds.pods.lifecycle import grace_period
from steersman_control.registry.resources import Resource

ORPHAN, FOREGROUND = "orphan", "foregroundDeletion"  # finalizers that the garbage collector acts on
PROPAGATION: Final = {"Orphan": (ORPHAN,), "Foreground": (FOREGROUND,), "Background": ()}
ORPHAN_WARNING: Final = (
    "child pods are preserved by default when jobs are deleted; set propagationPolicy=Background to remove them or set "
    "propagationPolicy=Orphan to suppress this warning"
)
GRACE_MAX_S: Final = (
    100 * 365 * 86400
)  # a longer grace period still ends after a century, so that its end is a valid time


@dataclass(frozen=True, slots=True)
class Deletion:
    """The outcome of a delete request.

    Attributes:
        document: the object's final state if it is removed, otherwise the state to store.
        remove: whether the object is removed at once.
        reason: why the object cannot be removed yet, for the response and the log. Empty if it is removed.
        warning: a warning for the client, or empty.
    """

    document: Document
    remove: bool
    reason: str = ""
    warning: str = ""


def prepare_delete(
    resource: Resource,
    current: Mapping[str, Any],
    context: Context,
    *,
    grace: int | None = None,
    propagation: str = "",
) -> Deletion:
    """Decide whether to remove an object at once or to mark it as terminating.

    `grace` is the requested grace period in seconds (None: the object's own setting). Only graceful kinds use it, and
    a negative value means one second. `propagation` is "Background", "Foreground" or "Orphan". If it is empty, the
    object's finalizers decide, and then the kind's default.

    Raises:
        ApiError: 400, the propagation is unknown.
    """
    if propagation and propagation not in PROPAGATION:
        raise bad_request(f"propagationPolicy {propagation!r} is unknown: use one of {', '.join(PROPAGATION)}")
    if grace is not None and grace < 0:
        grace = 1
    document = copy(dict(current))
    if _is_pending(resource, document, grace):
        return Deletion(document, remove=False, reason=_deletion_blocker(resource, document))
    resource.before_delete(document, context.timestamp)
    warning = _set_propagation(resource, document["metadata"], propagation)
    if resource.graceful:
        _start_grace_period(document, grace, context.now)
    reason = _deletion_blocker(resource, document)
    if reason and not resource.graceful:
        _mark_terminating(resource, document, context.now)
    return Deletion(document, remove=not reason, reason=reason, warning=warning)


def _is_pending(resource: Resource, document: Document, grace: int | None) -> bool:
    """Whether an earlier deletion is under way, and this request cannot change it."""
    meta = document["metadata"]
    if "deletionTimestamp" not in meta:
        return False
    if resource is NAMESPACES:
        return bool(document.get("spec", {}).get("finalizers"))
    seconds = meta.get("deletionGracePeriodSeconds", 0)
    return resource.graceful and seconds > 0 and (grace is None or grace >= seconds)


def _set_propagation(resource: Resource, meta: Document, propagation: str) -> str:
    """Set the finalizer that tells the garbage collector how to treat the dependents. Return a warning, or ""."""
    if resource.propagation is None:
        return ""
    finalizers = meta.get("finalizers", [])
    warning = ""
    if not propagation and {ORPHAN, FOREGROUND}.isdisjoint(finalizers):
        propagation = resource.propagation
        if resource.qualified == "jobs.batch":
            warning = ORPHAN_WARNING
    if not propagation:
        return ""
    others = [name for name in finalizers if name not in (ORPHAN, FOREGROUND)]
    desired = [*others, *PROPAGATION[propagation]]
    if not desired:
        meta.pop("finalizers", None)
    elif set(desired) != set(finalizers):
        meta["finalizers"] = desired
    return warning


def _start_grace_period(pod: Document, requested: int | None, now: dt.datetime) -> None:
    """Set a pod's deadline, or shorten it. A shorter grace period still counts from the first request."""
    meta = pod["metadata"]
    if "deletionTimestamp" not in meta:
        seconds = grace_period(pod, requested)
        _set_deletion_time(meta, now + _duration(seconds))
        meta["deletionGracePeriodSeconds"] = seconds
        return
    old_seconds = meta.get("deletionGracePeriodSeconds", 0)
    if requested is None or not old_seconds:
        return
    deadline = parse_time(meta["deletionTimestamp"]) - _duration(old_seconds) + _duration(requested)
    if deadline < now:
        deadline, requested = now, min(requested, 1)
    _set_deletion_time(meta, deadline)
    meta["deletionGracePeriodSeconds"] = requested


def _duration(seconds: int) -> dt.timedelta:
    return dt.timedelta(seconds=min(seconds, GRACE_MAX_S))


def _mark_terminating(resource: Resource, document: Document, now: dt.datetime) -> None:
    """Mark an object without a grace period as waiting for its finalizers."""
    meta = document["metadata"]
    if resource is NAMESPACES and "deletionTimestamp" not in meta:
        document.setdefault("status", {})["phase"] = "Terminating"
    else:
        meta["deletionGracePeriodSeconds"] = 0
    if "deletionTimestamp" not in meta or parse_time(meta["deletionTimestamp"]) > now:
        _set_deletion_time(meta, now)


def _set_deletion_time(meta: Document, time: dt.datetime) -> None:
    if "deletionTimestamp" not in meta and "generation" in meta:
        meta["generation"] += 1
    meta["deletionTimestamp"] = rfc3339(time)


def _deletion_blocker(resource: Resource, document: Mapping[str, Any]) -> str:
    """Return why a deleted object cannot be removed yet, or "" if it can."""
    meta = document["metadata"]
    if finalizers := meta.get("finalizers"):
        return f"waiting for finalizers {', '.join(finalizers)}"
    if resource is NAMESPACES and document.get("spec", {}).get("finalizers"):
        return "waiting for the namespace's contents to be deleted"
    if resource.graceful and (seconds := meta.get("deletionGracePeriodSeconds")):
        return f"terminating within {seconds} s"
    return ""


def should_delete_during_update(resource: Resource, document: Mapping[str, Any]) -> bool:
    """Whether a terminating object has no finalizers or grace period left, and must be removed now."""
    return "deletionTimestamp" in document["metadata"] and not _deletion_blocker(resource, document)
