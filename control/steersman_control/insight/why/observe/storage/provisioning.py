"""Explains why a PersistentVolumeClaim gets no volume."""

from __future__ import annotations

from dataclasses import replace
from typing import Final, NamedTuple

from steersman.types.storage import PersistentVolume, PersistentVolumeClaim, StorageClass
from steersman_common.volumes import failover
from steersman_common.volumes.data import RESTORING, unfinished_restore_advice
from steersman_common.wellknown import NO_PROVISIONER
from steersman_control.controllers.workloads.statefulset_pods import is_claim_of
from steersman_control.insight.health.relations import users_of
from steersman_control.insight.health.volumeindex import VolumeIndex
from steersman_control.insight.ref import Ref
from steersman_control.insight.why.cause import Cause, quoted
from steersman_control.insight.why.clues import graph
from steersman_control.insight.why.cluster.view import View, cluster_of, per_view
from steersman_control.insight.why.explanation import (
    Explanation,
    Field,
    Grade,
    context,
    listed,
    symptom,
    waiting,
    wrong,
)
from steersman_control.insight.why.fixes import Advice, Reason, Remedy, advise, advise_check, fix_spec, reworded
from steersman_control.insight.why.observe.objects import missing
from steersman_control.insight.why.observe.storage import copies
from steersman_control.scheduler.volumes import WAIT, class_of, incompatible, other_class, unfit
from steersman_control.views import kinds as views

STATE: Final = "is not bound"


def explain(view: View, claim: PersistentVolumeClaim) -> Explanation:
    """Explain an unbound claim that names no volume."""
    problem = _unbound(view, claim)
    stored = view.get(claim.KIND, claim.namespace, claim.name) or {}
    if class_of(claim) or stored.get("spec", {}).get("storageClassName") != "":
        return problem
    hint = context('its storageClassName is "", which turns provisioning off. Omit the field for the default class')
    return replace(problem, details=(*problem.details, hint))


def _unbound(view: View, claim: PersistentVolumeClaim) -> Explanation:
    name = class_of(claim)
    storage_class = view.get(StorageClass, "", name)
    is_static = storage_class.provisioner == NO_PROVISIONER if storage_class else not name
    if (is_static or storage_class is None) and (nearest := _nearest_volume(view, claim)):
        return nearest
    if name and view.is_missing(StorageClass, "", name):
        classes = listed(existing.name for existing in view.list(StorageClass))
        remedy: Remedy = f"create that class, or delete the claim and recreate it with an existing class ({classes})"
        meant = missing.meant(view, graph.key(view, "StorageClass", "", name))
        has_volumes = name in _volumes_by_class(view)
        if meant and not (has_volumes or is_from_template(view, claim.namespace, claim.name)):
            fix = fix_spec(
                f"recreate the claim, which has no data yet, with the class {meant}", claim, storageClassName=meant
            )
            remedy = replace(fix, recreate=True)
        if name == failover.CLASS:
            remedy = advise_check("find the nodes that keep the cluster from offering that class", "steer doctor")
        cause = Cause(
            "storage-class-not-found",
            "{object} uses StorageClass {storage_class}, which does not exist",
            object=Ref.of(claim),
            storage_class=name,
        )
        return wrong(STATE, cause, remedy, Field("spec.storageClassName", claim.KIND, claim.name))
    events = list(reversed(view.events(claim.uid, claim.namespace)))
    if failed := next((event for event in events if event.reason == "CopyFailed"), None):
        cause = Cause(
            "clone-failed", "{object} cannot be cloned: {message}", object=Ref.of(claim), message=failed.message
        )
        return wrong(STATE, cause, "remove that cause. The clone is then tried again")
    is_used = bool(users_of(claim, cluster_of(view)))
    if storage_class is not None and storage_class.volume_binding_mode == WAIT and not is_used:
        cause = Cause(
            "awaiting-consumer", "{object} waits for its first consumer, and no pod uses it yet", object=Ref.of(claim)
        )
        remedy = "create a pod that uses the claim"
        return waiting(STATE, cause, remedy)
    if is_static:
        cause = Cause(
            "no-matching-volume",
            "no available PersistentVolume matches PersistentVolumeClaim {claim}, and no provisioner creates one",
            claim=claim.name,
        )
        return wrong(STATE, cause, "create a matching volume, or use a StorageClass with a provisioner")
    if wait := next((event for event in events if event.reason == "WaitForSharedStorage"), None):
        cause = Cause("awaiting-shared-storage", "{object} is {message}", object=Ref.of(claim), message=wait.message)
        return waiting(STATE, cause, "if this persists, mount the shared storage on that node")
    if failed := next((event for event in events if event.reason == "ProvisioningFailed"), None):
        return wrong(
            STATE,
            quoted("provisioning-failed", failed.message),
            f"recreate the claim with settings that StorageClass {name} supports, or repair its provisioner",
        )
    driver = storage_class.provisioner if storage_class else f"of StorageClass {name}"
    remedy = f"create a pod that uses the claim. If one does and this persists, check the provisioner {driver}"
    cause = Cause("awaiting-provisioner", "{object} has no volume yet", object=Ref.of(claim))
    return replace(symptom(STATE, cause, remedy), grade=Grade.WAITING)


def of_named_volume(view: View, claim: PersistentVolumeClaim) -> Reason | None:
    """Cause and remedy, if an unbound claim names a volume that is gone or that belongs to a deleted claim."""
    name = claim.spec.volume_name
    if not name:
        return None
    restore = or_restore("recreate the claim without volumeName to get an empty volume", claim.namespace, claim.name)
    volume = view.get(PersistentVolume, "", name)
    if volume is None and RESTORING in claim.metadata.annotations:
        cause = Cause(
            "awaiting-restore",
            "{object} waits for its data from backup {backup}",
            object=Ref.of(claim),
            backup=claim.metadata.annotations[RESTORING],
        )
        return (
            cause,
            f"unless that restore is still running, {unfinished_restore_advice(claim.namespace, claim.name)}",
        )
    if volume is None:
        from_trash = "if `steer volume list` shows it in this namespace's trash, use `steer volume restore`. Otherwise"
        if view.is_missing(PersistentVolume, "", name):
            cause = Cause(
                "volume-not-found",
                "{object} names PersistentVolume {volume}, which does not exist",
                object=Ref.of(claim),
                volume=name,
            )
            if copy := copies.of_lost_claim(view, claim):
                where, rescue = copy
                return cause.wrapped("{cause}, but {copy}", copy=where), rescue
            return cause, reworded(restore, from_trash + " no copy was found: {}")
        cause = Cause(
            "volume-not-found",
            "{object} names PersistentVolume {volume}, which was deleted or cannot be bound (you may not "
            "read PersistentVolumes)",
            object=Ref.of(claim),
            volume=name,
        )
        return (
            cause,
            reworded(restore, from_trash + " ask an administrator whether it exists. If it was erased, {}"),
        )
    owner = volume.spec.claim_ref
    if owner is None and (mismatch := incompatible(volume, claim) or other_class(volume, claim)):
        cause = Cause(
            "volume-mismatch",
            "{object} names PersistentVolume {volume}, which does not match: {mismatch}",
            object=Ref.of(claim),
            volume=name,
            mismatch=mismatch,
        )
        return cause, "recreate the claim with settings that match the volume"
    if owner is None or owner.uid in ("", claim.uid) or (owner.namespace, owner.name) != (claim.namespace, claim.name):
        return None
    if volume.deleting or volume.spec.persistent_volume_reclaim_policy == "Delete":
        cause = Cause(
            "volume-terminating",
            "{object} names PersistentVolume {volume}, which is being deleted with its data",
            object=Ref.of(claim),
            volume=name,
        )
        return cause, restore
    patch = '{"spec":{"claimRef":{"uid":null}}}'
    cause = Cause(
        "volume-released",
        "{object} names PersistentVolume {volume}, which is still reserved for the deleted claim of the same name",
        object=Ref.of(claim),
        volume=name,
    )
    return (
        cause,
        advise("the data was retained, so bind the volume again", "steer patch pv {} -p {}", name, patch),
    )


def _nearest_volume(view: View, claim: PersistentVolumeClaim) -> Explanation | None:
    """Why the unused volumes of the claim's class do not bind. A class of static volumes needs no StorageClass."""
    volume = _most_telling_volume(view, claim)
    if volume is None:
        return None
    if mismatch := unfit(volume, claim):
        cause = Cause(
            "volume-mismatch",
            "{object} does not match claim {claim}: {mismatch}",
            object=Ref.of(volume),
            claim=claim.name,
            mismatch=mismatch,
        )
        return wrong(STATE, cause, "change the claim, or create a matching volume")
    patch = '{"spec":{"claimRef":null}}'
    cause = Cause(
        "volume-released",
        "{object} matches claim {claim}, but is Released and still reserved for a deleted claim",
        object=Ref.of(volume),
        claim=claim.name,
    )
    remedy: Remedy = advise(
        "release the volume for reuse, with its data", "steer patch pv {} --type merge -p {}", volume.name, patch
    )
    if (owner := volume.spec.claim_ref) is not None and owner.namespace != claim.namespace:
        remedy = f"create a matching volume, because this one has the data of namespace {owner.namespace}"
    return wrong(STATE, cause, remedy)


def _most_telling_volume(view: View, claim: PersistentVolumeClaim) -> PersistentVolume | None:
    """Return a Released volume that matches, or else an unused one that does not. None if a volume can still bind."""
    unused = _unused_volumes(view, class_of(claim))
    if unused.may_bind.last_fitting(claim) is not None:
        return None
    return unused.released.last_fitting(claim) or unused.first


class _Unused(NamedTuple):
    may_bind: VolumeIndex
    released: VolumeIndex
    first: PersistentVolume | None


@per_view
def _unused_volumes(view: View, class_name: str) -> _Unused:
    unused = [volume for volume in _volumes_by_class(view).get(class_name, ()) if volume.status.phase != "Bound"]
    return _Unused(
        VolumeIndex([volume for volume in unused if volume.status.phase != "Released"]),
        VolumeIndex([volume for volume in unused if volume.status.phase == "Released"]),
        next(iter(unused), None),
    )


@per_view
def _volumes_by_class(view: View) -> dict[str, list[PersistentVolume]]:
    volumes: dict[str, list[PersistentVolume]] = {}
    for volume in view.list(PersistentVolume):
        volumes.setdefault(class_of(volume), []).append(volume)
    return volumes


def is_from_template(view: View, namespace: str, claim: str) -> bool:
    """Whether a claim is a StatefulSet's, which would create it again with its old settings."""
    return any(is_claim_of(workload, claim) for workload in view.list(views.StatefulSet, namespace))


def or_restore(text: str, namespace: str, name: str) -> Advice:
    return advise(f"{text}, or restore a backup", "steer backup restore --claim {}/{}", namespace, name)
