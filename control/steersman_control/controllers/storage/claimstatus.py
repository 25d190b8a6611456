"""Updates the capacity and conditions of a claim with a built-in volume, from the reports of the volume's node."""

from __future__ import annotations

import datetime as dt
from typing import Any, Final

from steersman import quantity
from steersman._reconciliation.events import reference
from steersman._reconciliation.intents import NORMAL, WARNING, Plan, RecordEvent, UpdateStatus
from steersman.clock import rfc3339
from steersman.types import Node
from steersman.types.storage import PersistentVolume, PersistentVolumeClaim, StorageClass
from steersman_common.volumes import builder as volumebuilder
from steersman_common.volumes import failover, holds, local
from steersman_common.volumes.trash import RESTORED_FROM

RESIZE_PENDING: Final = "FileSystemResizePending"
# The conditions that also get an event.
WARNINGS: Final = (local.RESIZE_ERROR, local.CLASS_MISMATCH, local.OTHER_COPY_FOUND, failover.STALLED, *local.PROBLEMS)
OWN_CONDITIONS: Final = (RESIZE_PENDING, local.DATA_UNCONFIRMED, failover.BEHIND, *WARNINGS)


def sync_status(
    claim: PersistentVolumeClaim,
    volume: PersistentVolume,
    node: Node | None,
    storage_class: StorageClass | None,
    now: dt.datetime,
    plan: Plan,
) -> None:
    """Update the status of a bound claim. `node` is the volume's node; None if it is not in the cluster."""
    requested = volume.spec.capacity["storage"]
    # Without a report, assume the requested size, because a volume is created at its full size.
    actual = volume.metadata.annotations.get(local.ACTUAL_CAPACITY, requested)
    messages = _problems(volume, node)
    if other_copy := volume.metadata.annotations.get(local.OTHER_COPY):
        messages[local.OTHER_COPY_FOUND] = other_copy
    if behind := failover.problem_of(volume):
        messages[failover.BEHIND] = behind
    if failover.is_stalled(volume):
        messages[failover.STALLED] = behind
    if mismatch := volumebuilder.mismatch(volume.to_dict(), storage_class.to_dict() if storage_class else None):
        messages[local.CLASS_MISMATCH] = mismatch
    if volume.metadata.annotations.get(local.PROBLEM_REASON) == local.RESIZE_FAILED:
        messages[local.RESIZE_ERROR] = volume.metadata.annotations.get(local.PROBLEM_MESSAGE, "")
    elif quantity.units(actual) < quantity.units(requested):
        messages[RESIZE_PENDING] = (
            "Waiting for user to (re-)start a pod to finish file system resize of volume on node."
        )
    before = {condition.type: condition for condition in claim.status.conditions if condition.type in OWN_CONDITIONS}
    capacity = {**volume.spec.capacity, "storage": actual}
    wanted = {kind: (message, _reason(kind, volume, node)) for kind, message in messages.items()}
    if claim.status.capacity == capacity and wanted == {
        kind: (old.message, old.reason) for kind, old in before.items()
    }:
        return
    conditions: list[dict[str, Any]] = [
        condition.to_dict() for condition in claim.status.conditions if condition.type not in OWN_CONDITIONS
    ]
    for kind, (message, reason) in wanted.items():
        since = before[kind].last_transition_time if kind in before else rfc3339(now)
        conditions.append(_condition(kind, message, since) | ({"reason": reason} if reason else {}))
        if kind in WARNINGS and kind not in before:
            plan.add(RecordEvent(reference(claim), WARNING, kind, message))
    if before.keys() & local.PROBLEMS and not messages.keys() & local.PROBLEMS:
        plan.add(RecordEvent(reference(claim), NORMAL, "VolumeRecovered", f"Volume {volume.name} is usable again"))
    status = {"capacity": capacity, "conditions": conditions or None}
    plan.add(UpdateStatus.of(claim, status))


def initial_conditions(volume: PersistentVolume, now: dt.datetime) -> list[dict[str, Any]]:
    """Return the conditions that a claim gets together with the phase Bound, so that no client misses them."""
    return [_condition(kind, message, rfc3339(now)) for kind, message in _doubts(volume).items()]


def _condition(kind: str, message: str, since: str | None) -> dict[str, Any]:
    return {"type": kind, "status": "True", "message": message, "lastTransitionTime": since}


def _reason(kind: str, volume: PersistentVolume, node: Node | None) -> str:
    if kind == local.RESIZE_ERROR:
        return local.RESIZE_FAILED
    if kind == failover.BEHIND:
        return failover.FIRST_COPY if failover.is_first_copy(volume) else ""
    is_reported = node is not None and kind == volume.metadata.annotations.get(local.PROBLEM)
    reason = volume.metadata.annotations.get(local.PROBLEM_REASON, "")
    if reason == local.RESIZE_FAILED:
        reason = holds.reason_in(volume.metadata.annotations.get(local.PROBLEM_MESSAGE, "")) or ""
    return reason if is_reported else ""


def _doubts(volume: PersistentVolume) -> dict[str, str]:
    """Return DATA_UNCONFIRMED from a local volume's return from the trash until its node has found the data."""
    annotations = volume.metadata.annotations
    had_data = volume.spec.local is not None and {RESTORED_FROM, local.LAYOUT} <= annotations.keys()
    if had_data and local.ACTUAL_CAPACITY not in annotations:
        return {local.DATA_UNCONFIRMED: f"{local.node_of(volume)} has not confirmed that it still has the data"}
    return {}


def _problems(volume: PersistentVolume, node: Node | None) -> dict[str, str]:
    annotations = volume.metadata.annotations
    if node is None and volume.spec.local is not None:
        return {local.DATA_MISSING: local.node_gone_message(volume)}
    if annotations.get(local.PROBLEM) in local.PROBLEMS:
        return {annotations[local.PROBLEM]: annotations.get(local.PROBLEM_MESSAGE, "")}
    return _doubts(volume)
