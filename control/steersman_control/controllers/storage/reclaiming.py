"""Maintains a PersistentVolume's phase, protects the volume while it is bound, and reclaims it afterwards.

A volume becomes Released when its claim is deleted. A volume of the built-in provisioner is then deleted if its reclaim
policy is Delete. Its object is removed once the data is in the `trash`, or the node has deleted the directory. Drivers
reclaim their own volumes, and all other volumes are kept.
"""

from __future__ import annotations

import datetime as dt
from typing import Any

from steersman._reconciliation.events import reference
from steersman._reconciliation.intents import (
    WARNING,
    Delete,
    Patch,
    Plan,
    RecordEvent,
    UpdateStatus,
)
from steersman.clock import rfc3339
from steersman.types.storage import PersistentVolume, PersistentVolumeClaim
from steersman_common.volumes.local import FINALIZER, PROVISIONED_BY, is_local
from steersman_common.volumes.trash import CLASS_PERIOD, NAMESPACE_UID, PERIOD, has_provisioner
from steersman_common.wellknown import BOUND_BY_CONTROLLER, VOLUME_FINALIZER
from steersman_control.controllers.framework.ownerreferences import add_finalizer, remove_finalizer
from steersman_control.controllers.storage.binding import is_bound_to
from steersman_control.controllers.storage.provisioning import directory_is_gone
from steersman_control.controllers.storage.trash import move_to_trash
from steersman_control.controllers.storage.volumeview import View


def reconcile_volume(volume: PersistentVolume, view: View, now: dt.datetime, plan: Plan) -> None:
    """Take the next step in protecting, releasing or deleting a volume."""
    if not volume.deleting and VOLUME_FINALIZER not in volume.metadata.finalizers and not view.is_moving:
        plan.add(add_finalizer(volume, VOLUME_FINALIZER), f"{volume.name} has lost its finalizer")
        return
    phase = _phase(volume, view.claim)
    _record_for_trash(volume, view, plan)
    if volume.deleting and phase != "Bound" and _finalize(volume, view, now, plan):
        return
    if phase != "Released" and _is_spare(volume, view.claim):
        plan.add(_unbind(volume), f"the claim of {volume.name} has another volume")
    elif phase != volume.status.phase:
        _set_phase(volume, phase, now, plan)
    elif phase == "Released" and is_local(volume) and _has_delete_policy(volume) and not volume.deleting:
        plan.add(Delete.of(volume), f"the claim of {volume.name} has been deleted")


def _phase(volume: PersistentVolume, claim: PersistentVolumeClaim | None) -> str:
    claim_ref = volume.spec.claim_ref
    if claim_ref is None or not claim_ref.uid:
        return "Available"
    if claim is None or claim.uid != claim_ref.uid:
        return "Failed" if _needs_manual_reclaim(volume) else "Released"
    if claim.spec.volume_name == volume.name:
        return "Bound"
    if _is_spare(volume, claim) and PROVISIONED_BY in volume.metadata.annotations and _has_delete_policy(volume):
        return "Released"
    return volume.status.phase or "Available"


def _has_delete_policy(volume: PersistentVolume) -> bool:
    return volume.spec.persistent_volume_reclaim_policy == "Delete"


def _is_spare(volume: PersistentVolume, claim: PersistentVolumeClaim | None) -> bool:
    """Return whether a volume's claim chose another volume. Built-in volumes may hold restored data, and are kept."""
    if claim is None or is_local(volume) or not is_bound_to(volume, claim):
        return False
    return claim.spec.volume_name not in ("", volume.name)


def _unbind(volume: PersistentVolume) -> Patch:
    """Undo a binding. A volume that a user has reserved stays reserved."""
    patch: dict[str, Any] = {"spec": {"claimRef": {"uid": None}}}
    if BOUND_BY_CONTROLLER in volume.metadata.annotations:
        patch = {"metadata": {"annotations": {BOUND_BY_CONTROLLER: None}}, "spec": {"claimRef": None}}
    return Patch.of(volume, patch, if_unchanged=True)


def _finalize(volume: PersistentVolume, view: View, now: dt.datetime, plan: Plan) -> bool:
    """Take the next step in deleting an unbound volume. Return False if it only waits for a node or a driver."""
    if view.awaits_failover_copy:
        return False
    if view.disposal is not None:
        move_to_trash(volume, view.disposal, now, plan)
    elif VOLUME_FINALIZER in volume.metadata.finalizers:
        plan.add(remove_finalizer(volume, VOLUME_FINALIZER), f"{volume.name} is not bound to a claim")
    elif FINALIZER in volume.metadata.finalizers and directory_is_gone(volume, view.node):
        plan.add(remove_finalizer(volume, FINALIZER), f"the directory of {volume.name} has been deleted")
    else:
        return False
    return True


def _record_for_trash(volume: PersistentVolume, view: View, plan: Plan) -> None:
    """Copy what the trash needs from the namespace and the class, which may be deleted together with the claim."""
    annotations: dict[str, str | None] = {NAMESPACE_UID: view.namespace_uid} if view.namespace_uid else {}
    if view.storage_class is not None and is_local(volume):
        period = view.storage_class.metadata.annotations.get(PERIOD)
        if period != volume.metadata.annotations.get(CLASS_PERIOD):
            annotations[CLASS_PERIOD] = period
    if annotations:
        plan.add(Patch.of(volume, {"metadata": {"annotations": annotations}}))


def _needs_manual_reclaim(volume: PersistentVolume) -> bool:
    """Return whether a volume should be recycled or deleted, but has no provisioner or driver to do it."""
    return volume.spec.persistent_volume_reclaim_policy != "Retain" and not has_provisioner(volume)


def _set_phase(volume: PersistentVolume, phase: str, now: dt.datetime, plan: Plan) -> None:
    status = {"phase": phase, "lastPhaseTransitionTime": rfc3339(now), "reason": None, "message": None}
    if phase == "Failed":
        verb = volume.spec.persistent_volume_reclaim_policy
        text = (
            "the claim was deleted, and no provisioner can reclaim this volume: delete its data manually, then "
            "delete the PersistentVolume"
        )
        status |= {"reason": f"VolumeFailed{verb}", "message": text}
        plan.add(RecordEvent(reference(volume), WARNING, f"VolumeFailed{verb}", text))
    change = UpdateStatus.of(volume, status)
    plan.add(change, f"{volume.name} is {phase}")
