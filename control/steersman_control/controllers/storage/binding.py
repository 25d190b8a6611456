"""Binds a claim to a PersistentVolume, and protects the claim from deletion while a pod uses it.

A claim binds to the volume that it names, to the volume whose claimRef names it, or else to the best free volume that
matches its class, access modes, selector and size. The volume's claimRef is authoritative. It is written first,
conditional on the observed resourceVersion, and the claim is then updated to match. An interrupted binding therefore
completes later, and so does a binding that a user has erased by replacing the volume.

With WaitForFirstConsumer, binding waits until the scheduler or the pod's `nodeName` has selected a node. If no volume
matches, the claim goes to its class's provisioner (`provisioning`). A claim without a class gets the default class as
soon as one exists.

Unlike in Kubernetes, a claim of the default class binds to a volume without a class that it names, with the warning
event `StorageClassIgnored`. So manifests for clusters without a default class work unchanged.
"""

from __future__ import annotations

import datetime as dt
from typing import Any

from steersman import quantity
from steersman._reconciliation.events import reference
from steersman._reconciliation.intents import (
    NORMAL,
    WARNING,
    Patch,
    Plan,
    RecordEvent,
    UpdateStatus,
)
from steersman.types import Node
from steersman.types.storage import PersistentVolume, PersistentVolumeClaim
from steersman_common.pods.nodeselector import selects
from steersman_common.volumes import builder as volumebuilder
from steersman_common.volumes import failover
from steersman_common.volumes.classes import OLD_CLASS
from steersman_common.volumes.local import (
    PROVISIONED_BY,
    SELECTED_NODE,
    is_local,
    node_of,
)
from steersman_common.wellknown import BIND_COMPLETED, BOUND_BY_CONTROLLER, CLAIM_FINALIZER
from steersman_control.controllers.framework.ownerreferences import add_finalizer, remove_finalizer
from steersman_control.controllers.storage.claimstatus import initial_conditions, sync_status
from steersman_control.controllers.storage.provisioning import (
    awaits_shared_storage,
    changed_limit,
    claim_reference,
    inherited_hold,
    is_copied,
    provision,
)
from steersman_control.controllers.storage.volumeview import View
from steersman_control.scheduler.volumes import (
    class_of,
    incompatible,
    is_local_clone,
    other_class,
    requested_size,
    size,
    unfit,
)


def reconcile_claim(view: View, claim: PersistentVolumeClaim, now: dt.datetime, plan: Plan) -> None:
    """Take the next step in binding, expanding or releasing a claim."""
    is_protected = CLAIM_FINALIZER in claim.metadata.finalizers
    if claim.deleting:
        if is_protected and not view.used:
            plan.add(remove_finalizer(claim, CLAIM_FINALIZER), f"no pod uses {claim.key}")
        elif _was_bound(claim):
            _sync_claim(claim, view, now, plan)
    elif not is_protected:
        plan.add(add_finalizer(claim, CLAIM_FINALIZER), f"{claim.key} has lost its finalizer")
    elif claim.spec.volume_name:
        _sync_claim(claim, view, now, plan)
    elif hold := inherited_hold(claim, view.source):  # checked until the copy is bound, so no pod can come first
        plan.add(Patch.of(claim, {"metadata": {"annotations": hold}}), f"the source of {claim.key} is held")
    else:
        _find_volume(view, claim, plan)


def _was_bound(claim: PersistentVolumeClaim) -> bool:
    return claim.status.phase in ("Bound", "Lost") or BIND_COMPLETED in claim.metadata.annotations


def _sync_claim(claim: PersistentVolumeClaim, view: View, now: dt.datetime, plan: Plan) -> None:
    """Complete the binding of a claim that names a volume, and keep its status and size up to date."""
    volume = view.volume
    if volume is None:
        if claim.status.phase == "Bound" and view.is_moving:
            text = "The volume is being moved to another node. If the command was interrupted, repeat it"
            _mark_lost(claim, "VolumeMoving", text, plan, NORMAL)
        elif claim.status.phase == "Bound":
            text = "Bound claim has lost its PersistentVolume. Any data on the volume is lost!"
            _mark_lost(claim, "ClaimLost", text, plan)
    elif not _is_available_to(volume, claim):
        if claim.status.phase == "Bound":
            text = "Two claims are bound to the same volume, this one is bound incorrectly"
            _mark_lost(claim, "ClaimMisbound", text, plan)
        elif claim.status.phase != "Lost":
            text = f'volume "{volume.name}" already bound to a different claim.'
            plan.add(RecordEvent(reference(claim), WARNING, "FailedBinding", text))
    elif not is_bound_to(volume, claim):
        _bind_named_volume(claim, volume, view.default_class, plan)
    else:
        if BIND_COMPLETED not in claim.metadata.annotations:
            plan.add(Patch.of(claim, {"metadata": {"annotations": {BIND_COMPLETED: "yes"}}}))
        if claim.status.phase != "Bound":
            _mark_bound(claim, volume, now, plan)
        elif is_local(volume) and (limit := changed_limit(claim, volume, view.storage_class)):
            patch: dict[str, Any] = {"metadata": {"annotations": limit}}
            plan.add(Patch.of(volume, patch, if_unchanged=True), f"{claim.key} asks for another limit")
        elif is_local(volume) and _has_lowered_request(claim, volume):
            patch = {"spec": {"capacity": {"storage": claim.spec.resources.requests["storage"]}}}
            plan.add(Patch.of(volume, patch, if_unchanged=True), f"{claim.key} asks for less after a failed expansion")
        elif is_local(volume) and requested_size(claim) <= size(volume):
            sync_status(claim, volume, view.node, view.storage_class, now, plan)
        else:
            _expand(claim, volume, plan)


def _has_lowered_request(claim: PersistentVolumeClaim, volume: PersistentVolume) -> bool:
    """Whether a claim now requests less than the size to which its volume has failed to grow."""
    return quantity.units(volumebuilder.attainable_capacity(volume.to_dict())) <= requested_size(claim) < size(volume)


def _bind_named_volume(claim: PersistentVolumeClaim, volume: PersistentVolume, default_class: str, plan: Plan) -> None:
    """Bind the volume that a claim names. It must fit, unless it is reserved for the claim or was bound to it."""
    problem, warning = None, None
    if volume.spec.claim_ref is None and not _was_bound(claim):
        problem = incompatible(volume, claim)
        if not class_of(volume) and default_class and class_of(claim) == default_class:
            # Every cluster has a default class, so a manifest for a cluster without one would never bind.
            warning = (
                f'The volume "{volume.name}" has no class, but the claim has the default class "{default_class}". '
                'Kubernetes binds them only if the claim sets storageClassName: ""'
            )
        else:
            problem = problem or other_class(volume, claim)
    if problem:
        text = f'Cannot bind to requested volume "{volume.name}": {problem}'
        plan.add(RecordEvent(reference(claim), WARNING, "VolumeMismatch", text))
        return
    plan.add(_bind(volume, claim), f"{claim.key} requests the volume {volume.name}")
    if warning:
        plan.add(RecordEvent(reference(claim), WARNING, "StorageClassIgnored", warning))


def _mark_bound(claim: PersistentVolumeClaim, volume: PersistentVolume, now: dt.datetime, plan: Plan) -> None:
    status: dict[str, Any] = {
        "phase": "Bound",
        "accessModes": list(volume.spec.access_modes),
        "capacity": dict(volume.spec.capacity),
    }
    if conditions := initial_conditions(volume, now):
        status["conditions"] = conditions
    if volume.spec.volume_attributes_class_name:
        status["currentVolumeAttributesClassName"] = volume.spec.volume_attributes_class_name
    plan.add(UpdateStatus.of(claim, status))


def _mark_lost(claim: PersistentVolumeClaim, reason: str, message: str, plan: Plan, severity: str = WARNING) -> None:
    status = {"phase": "Lost", "accessModes": None, "capacity": None, "currentVolumeAttributesClassName": None}
    plan.add(UpdateStatus.of(claim, status), f"{claim.key} has lost the volume {claim.spec.volume_name}")
    plan.add(RecordEvent(reference(claim), severity, reason, message))


def _expand(claim: PersistentVolumeClaim, volume: PersistentVolume, plan: Plan) -> None:
    """Expand a claim to its requested size. A local volume's node resizes it, and then reports the new size."""
    if requested_size(claim) > size(volume) and is_local(volume):
        capacity = {"storage": claim.spec.resources.requests["storage"]}
        plan.add(Patch.of(volume, {"spec": {"capacity": capacity}}), f"expand {claim.key}")
    elif volume.spec.csi is not None:  # the CSI resizer expands the volume, and nodes report the new size
        if requested_size(claim) > size(volume):
            text = "waiting for an external controller to expand this PVC"
            plan.add(RecordEvent(reference(claim), NORMAL, "ExternalExpanding", text))
    elif claim.status.capacity != volume.spec.capacity:
        status = {"capacity": dict(volume.spec.capacity)}
        plan.add(UpdateStatus.of(claim, status))


def _find_volume(view: View, claim: PersistentVolumeClaim, plan: Plan) -> None:
    """Bind a claim without a volumeName to a reserved or free volume, or else have one provisioned."""
    reserved = [
        volume for volume in view.volumes if volume.spec.claim_ref is not None and _is_available_to(volume, claim)
    ]
    chosen = next((volume for volume in reserved if is_bound_to(volume, claim)), None)
    if chosen is not None and not is_copied(chosen, view.node):
        plan.reasons.append(f"{chosen.name} is still being copied")
        return
    if chosen is not None and view.has_agent and awaits_shared_storage(chosen, view.node):
        parent = volumebuilder.path_of(chosen.to_dict()).parent
        text = f'waiting for {node_of(chosen)} to confirm that the shared storage is mounted at "{parent}"'
        plan.add(RecordEvent(reference(claim), NORMAL, "WaitForSharedStorage", text))
        return
    if chosen is not None:
        annotations: dict[str, str | None] = {BIND_COMPLETED: "yes", BOUND_BY_CONTROLLER: "yes"}
        if SELECTED_NODE in claim.metadata.annotations and PROVISIONED_BY not in chosen.metadata.annotations:
            annotations[SELECTED_NODE] = None  # in Kubernetes, only provisioned claims have it
        patch = {"metadata": {"annotations": annotations}, "spec": {"volumeName": chosen.name}}
        plan.add(Patch.of(claim, patch), f"{chosen.name} is bound to {claim.key}")
        return
    best = _reserved_volume(reserved, claim, plan) or _free_volume(view, claim)
    if best is not None:
        plan.add(_bind(best, claim), f"{best.name} is the best volume for {claim.key}")
    elif view.waits and view.placed:
        selection = {"metadata": {"annotations": {SELECTED_NODE: view.placed}}}
        plan.add(Patch.of(claim, selection), "its pod is already on a node")
    elif view.waits:
        text = "waiting for first consumer to be created before binding"
        plan.add(RecordEvent(reference(claim), NORMAL, "WaitForFirstConsumer", text))
    elif view.source_user is not None and view.storage_class and is_local_clone(claim, view.storage_class):
        text = (
            f"the pod {view.source_user} uses the source, and writes to shared storage cannot be paused. "
            "Stop the source's pods until the clone is Bound"
        )
        plan.add(RecordEvent(reference(claim), WARNING, "CopyFailed", text))
    elif view.storage_class is not None:
        provision(claim, view.storage_class, view.node, view.original, plan)
    elif _may_get_class(claim) and view.default_class:
        chosen_class = {"spec": {"storageClassName": view.default_class}}
        change = Patch.of(claim, chosen_class)
        plan.add(change, f"{view.default_class} is now the default storage class")
    elif class_name := class_of(claim):
        text = f'storageclass.storage.k8s.io "{class_name}" not found'
        if class_name == failover.CLASS:
            text += ". It is created when every node has Btrfs. "
            text += f"If a node lacks Btrfs, {failover.NEEDS_BTRFS}"
        plan.add(RecordEvent(reference(claim), WARNING, "ProvisioningFailed", text))
    else:
        text = "no persistent volumes available for this claim and no storage class is set"
        plan.add(RecordEvent(reference(claim), NORMAL, "FailedBinding", text))


def _reserved_volume(
    reserved: list[PersistentVolume], claim: PersistentVolumeClaim, plan: Plan
) -> PersistentVolume | None:
    """Return the smallest usable volume that is reserved for a claim. Its class and labels do not matter."""
    usable = []
    for volume in reserved:
        if problem := incompatible(volume, claim):
            text = f'Cannot bind to reserved volume "{volume.name}": {problem}'
            plan.add(RecordEvent(reference(claim), WARNING, "VolumeMismatch", text))
        else:
            usable.append(volume)
    return min(usable, key=size, default=None)


def _free_volume(view: View, claim: PersistentVolumeClaim) -> PersistentVolume | None:
    """Return the smallest matching volume. Without a selected node, fewer access modes matter more than the size."""
    if view.waits or claim.spec.data_source is not None:
        return None
    free = [volume for volume in view.volumes if volume.spec.claim_ref is None and _matches(volume, claim, view.node)]
    if view.node is not None:
        return min(free, key=size, default=None)
    return min(free, key=lambda volume: (len(set(volume.spec.access_modes)), size(volume)), default=None)


def _may_get_class(claim: PersistentVolumeClaim) -> bool:
    """Return whether a claim's class is unset. An empty name explicitly requests no class."""
    return claim.spec.class_name is None and OLD_CLASS not in claim.metadata.annotations


def _matches(volume: PersistentVolume, claim: PersistentVolumeClaim, node: Node | None) -> bool:
    """Return whether a volume satisfies a claim, and is usable on the selected node, if any."""
    affinity = volume.spec.node_affinity
    required = affinity.required if affinity is not None else None
    return not unfit(volume, claim) and (node is None or required is None or selects(required, node))


def _is_available_to(volume: PersistentVolume, claim: PersistentVolumeClaim) -> bool:
    """Return whether a volume is unclaimed, or is reserved for or bound to this claim."""
    claim_ref = volume.spec.claim_ref
    return claim_ref is None or (
        (claim_ref.namespace, claim_ref.name) == (claim.namespace, claim.name) and claim_ref.uid in ("", claim.uid)
    )


def is_bound_to(volume: PersistentVolume, claim: PersistentVolumeClaim) -> bool:
    """Return whether a volume's claimRef has this claim's UID."""
    claim_ref = volume.spec.claim_ref
    return claim_ref is not None and claim_ref.uid == claim.uid


def _bind(volume: PersistentVolume, claim: PersistentVolumeClaim) -> Patch:
    patch: dict[str, Any] = {"spec": {"claimRef": claim_reference(claim)}}
    if volume.spec.claim_ref is None:
        patch["metadata"] = {"annotations": {BOUND_BY_CONTROLLER: "yes"}}
    return Patch.of(volume, patch, if_unchanged=True)
