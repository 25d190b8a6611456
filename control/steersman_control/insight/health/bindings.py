"""Judges whether a PersistentVolumeClaim has a volume that pods can mount. The rules of pods and claims share this."""

from __future__ import annotations

from typing import Final

from steersman.types.meta import Condition
from steersman.types.storage import PersistentVolume, PersistentVolumeClaim, StorageClass
from steersman_common.gate import decide
from steersman_common.gate.mounting import UseClaim
from steersman_common.volumes.failover import STALLED
from steersman_common.volumes.local import CLASS_MISMATCH, DATA_UNCONFIRMED, DISK_FULL, PROBLEMS, READ_ONLY
from steersman_common.wellknown import NO_PROVISIONER
from steersman_control.insight.health.cluster import Cluster
from steersman_control.insight.health.relations import users_of
from steersman_control.insight.health.result import HEALTHY, Health, Reason, waiting, wrong
from steersman_control.insight.health.volumeindex import VolumeIndex
from steersman_control.scheduler.volumes import WAIT, class_of, incompatible, other_class, unfit

FAILURES: Final = ("ProvisioningFailed", "CopyFailed")  # reasons of events


def of_binding(claim: PersistentVolumeClaim, cluster: Cluster) -> Health:
    if claim.status.phase == "Lost":
        return wrong(Reason.FAILED, f"PersistentVolume {claim.spec.volume_name} was deleted")
    if refusal := decide(UseClaim(claim)):
        return wrong(Reason.FAILED, f"no new pod may use it: {refusal}")
    conditions = {condition.type: condition for condition in claim.status.conditions}
    for name in (*PROBLEMS, DATA_UNCONFIRMED, CLASS_MISMATCH):
        if name not in conditions:
            continue
        if name == DATA_UNCONFIRMED:
            return waiting(Reason.PROGRESSING, conditions[name].message)
        return wrong(Reason.FAILED, conditions[name].message)
    if claim.status.phase == "Bound":
        return HEALTHY
    return _of_named_volume(claim, cluster) if claim.spec.volume_name else _of_unbound(claim, cluster)


def _of_named_volume(claim: PersistentVolumeClaim, cluster: Cluster) -> Health:
    name = claim.spec.volume_name
    if cluster.objects.is_missing(PersistentVolume, "", name):
        return wrong(Reason.NOT_BOUND, f"PersistentVolume {name} does not exist")
    volume = cluster.objects.get(PersistentVolume, "", name)
    if volume is not None and not _is_free_for(volume, claim):
        return wrong(Reason.NOT_BOUND, f"PersistentVolume {name} is reserved for another claim")
    is_unclaimed = volume is not None and volume.spec.claim_ref is None
    if volume and is_unclaimed and (mismatch := incompatible(volume, claim) or other_class(volume, claim)):
        return wrong(Reason.NOT_BOUND, f"PersistentVolume {name} does not match: {mismatch}")
    return waiting(Reason.NOT_BOUND, f"it is not bound to PersistentVolume {name} yet")


def _of_unbound(claim: PersistentVolumeClaim, cluster: Cluster) -> Health:
    class_name = class_of(claim)
    storage_class = cluster.objects.get(StorageClass, "", class_name)
    if class_name and cluster.objects.is_missing(StorageClass, "", class_name):
        return wrong(Reason.NOT_BOUND, f"StorageClass {class_name} does not exist")
    if storage_class is not None and storage_class.volume_binding_mode == WAIT and not users_of(claim, cluster):
        return waiting(Reason.NO_CONSUMER, "it waits for the first pod that uses it")
    is_static = storage_class.provisioner == NO_PROVISIONER if storage_class else not class_name
    if is_static and not _may_have_match(claim, cluster):
        return wrong(Reason.NOT_BOUND, "no available PersistentVolume matches it, and no provisioner creates one")
    event = cluster.last_event(claim, (*FAILURES, "WaitForSharedStorage"))
    if event is not None and event.reason in FAILURES:
        return wrong(Reason.NOT_BOUND, event.message)
    return waiting(Reason.NOT_BOUND, "it has no volume yet")


def _may_have_match(claim: PersistentVolumeClaim, cluster: Cluster) -> bool:
    """The binder takes a matching volume at once, so a user who may not list volumes can assume that there is none."""
    unclaimed, reserved = cluster.shared(_volumes)
    own = reserved.get((claim.namespace, claim.name), ())
    if any(_is_free_for(volume, claim) and not unfit(volume, claim) for volume in own):
        return True
    return unclaimed.last_fitting(claim) is not None


def _volumes(cluster: Cluster) -> tuple[VolumeIndex, dict[tuple[str, str], list[PersistentVolume]]]:
    """Return the volumes that are free for any claim, and the reserved ones by their claim's namespace and name."""
    unclaimed = []
    reserved: dict[tuple[str, str], list[PersistentVolume]] = {}
    for volume in cluster.objects.list(PersistentVolume):
        if (owner := volume.spec.claim_ref) is not None:
            reserved.setdefault((owner.namespace, owner.name), []).append(volume)
        elif volume.status.phase != "Released":
            unclaimed.append(volume)
    return VolumeIndex(unclaimed), reserved


def _is_free_for(volume: PersistentVolume, claim: PersistentVolumeClaim) -> bool:
    owner = volume.spec.claim_ref
    if owner is None:
        return volume.status.phase != "Released"
    return (owner.namespace, owner.name) == (claim.namespace, claim.name) and owner.uid in ("", claim.uid)


def write_failure(claim: PersistentVolumeClaim) -> Condition | None:
    """Return the report that a volume has become read-only, or that its disk is full or stalled."""
    return next((entry for entry in claim.status.conditions if entry.type in (DISK_FULL, READ_ONLY, STALLED)), None)
