"""Reads the result of a reconciliation."""

from __future__ import annotations

from typing import Any

from steersman._reconciliation.events import reference
from steersman._reconciliation.intents import RecordEvent, Result, UpdateStatus
from steersman.types import KubeObject

NOON = "2026-01-01T12:00:00Z"
DELETING = {"deletionTimestamp": "2026-01-01T11:59:00Z"}


def of(result: Result, intent: type, kind: str = "") -> list[Any]:
    """Return the intents of one type, and of one kind if it is given."""
    return [one for one in result.intents if isinstance(one, intent) and (not kind or one.kind_name == kind)]


def status_of(result: Result) -> dict[str, Any]:
    (update,) = of(result, UpdateStatus)
    return update.status


def event(about: KubeObject, text: str) -> RecordEvent:
    """Build an event from "TYPE REASON MESSAGE"."""
    return RecordEvent(reference(about), *text.split(" ", 2))


def condition(text: str, **fields: Any) -> dict[str, Any]:
    """Build a condition that changes now from "TYPE STATUS REASON MESSAGE"."""
    names = ("type", "status", "reason", "message")
    return dict(zip(names, text.split(" ", 3), strict=False)) | {"lastTransitionTime": NOON} | fields


def owned_by(owner: KubeObject) -> list[dict[str, Any]]:
    identity = {"apiVersion": owner.API_VERSION, "kind": owner.KIND, "name": owner.name, "uid": owner.uid}
    return [identity | {"controller": True, "blockOwnerDeletion": True}]
