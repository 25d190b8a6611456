"""Reconnects the claims that an undo recreates to their data, and reports the data that is gone.

A recreated claim names its former volume, so it never starts empty. The binder restores that volume from the trash.
A retained volume, and the trash of a recreated namespace, still name a former UID, and need a patch.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping, Sequence
from typing import Final

import msgspec

from steersman import quantity
from steersman._mergepatch import merge_patch
from steersman.document import Document
from steersman.types import Namespace, Node
from steersman.types.storage import PersistentVolume, PersistentVolumeClaim, StorageClass
from steersman.undoing import Step
from steersman_common.text.shell import shell_command
from steersman_common.volumes import trash
from steersman_common.volumes.data import SWAPPING
from steersman_common.volumes.listing import compare
from steersman_common.volumes.local import PROVISIONED_BY, node_of
from steersman_control.insight.changes import Change
from steersman_control.insight.undo.entry import Inverse
from steersman_control.insight.undo.timeline import Timeline, is_terminating, timeline_of
from steersman_control.insight.why.cluster.view import View

MayPatch = Callable[[Timeline], bool]

_CLAIMS: Final = "/core/persistentvolumeclaims/"
_VOLUMES: Final = "/core/persistentvolumes/"
_TRASH: Final = f"/{trash.GROUP}/{trash.TrashedVolume.PLURAL}/"


def fate_of_data(view: View, claim: Document) -> str:
    """What happens to the data of a claim that is deleted."""
    volume = view.get(PersistentVolume, "", claim["spec"].get("volumeName", ""))
    if volume is None:
        return "any data that it has by then may be erased"
    return trash.fate_of(volume, _trash_period(view, volume), view.get(Node, "", node_of(volume)))


def with_data(view: View, change: Change, plan: Sequence[Inverse], may_patch: MayPatch) -> list[Inverse]:
    """Add the patches that reconnect a plan's claims, and an error for each claim that cannot get its data."""
    entries = {entry.key: _without_reclaimed_volume(entry) for entry in plan}
    for entry in plan:
        timeline = timeline_of(view, entry.key) if entry.key.startswith(_CLAIMS) else None
        if timeline is None or entry.step.action == "delete":
            continue
        if entry.step.action == "change" and any(SWAPPING in path for path in entry.step.fields):
            error = "a restore cannot be undone. Look for the data that it replaced in `steer volume list`"
            entries[entry.key] = Inverse(entry.key, Step(object=entry.step.object, action="none", error=error))
            continue
        if entry.step.action == "create" and timeline.now and is_terminating(timeline.now):
            fate = fate_of_data(view, timeline.now)
            reason = f"it is still terminating. When no pod uses it any more, {fate}. Only then can undo recreate it"
            entries[entry.key] = entry.with_step(conflicts=(reason,))
            continue
        is_recreated = (
            timeline.is_restored and timeline.creation is not None and timeline.creation.revision > change.revision
        )
        document = entry.document if entry.step.action == "create" else timeline.now if is_recreated else None
        if document is None or not (claim := PersistentVolumeClaim.from_dict(document)).spec.volume_name:
            continue
        if volume := entries.get(_VOLUMES + claim.spec.volume_name):
            if volume.step.action == "create":
                continue
            if volume.step.error:
                del entries[volume.key]  # the claim's entry reports on the data
        if entry.step.action == "create":
            entries[entry.key] = _enlarged(view, entry, claim)
            claim = PersistentVolumeClaim.from_dict(entries[entry.key].document or {})
        entries |= {fix.key: fix for fix in _reconnect(view, entries[entry.key], claim, entries, may_patch)}
    return list(entries.values())


def _enlarged(view: View, entry: Inverse, claim: PersistentVolumeClaim) -> Inverse:
    """Raise a recreated claim's request to the size of its volume. The trash requires that, to enforce quotas."""
    trashed = view.get(trash.TrashedVolume, "", claim.spec.volume_name)
    volume = trashed.volume if trashed else view.get(PersistentVolume, "", claim.spec.volume_name)
    if volume is None or not (trashed or _trash_period(view, volume)):
        return entry
    owner, capacity = volume.spec.claim_ref, str(volume.spec.capacity["storage"])
    request = str(claim.spec.resources.requests["storage"])
    if owner is None or owner.namespace != claim.namespace or quantity.units(request) >= quantity.units(capacity):
        return entry
    document = merge_patch(entry.document, {"spec": {"resources": {"requests": {"storage": capacity}}}})
    warning = f"claim {claim.name} now requests its volume's {capacity} instead of {request}: update your manifest"
    return msgspec.structs.replace(entry, document=document).with_step(warnings=(*entry.step.warnings, warning))


def _without_reclaimed_volume(entry: Inverse) -> Inverse:
    """Turn the recreation of a volume into an error if its provisioner deleted the data. The volume would be empty."""
    if entry.key.startswith(_VOLUMES) and entry.step.action == "create" and entry.document is not None:
        volume = PersistentVolume.from_dict(entry.document)
        if PROVISIONED_BY in volume.metadata.annotations and volume.spec.persistent_volume_reclaim_policy == "Delete":
            error = "not recreated, because its data was deleted with it. Look for the data in `steer volume list`"
            return Inverse(entry.key, Step(object=entry.step.object, action="none", error=error))
    return entry


def _reconnect(
    view: View, entry: Inverse, claim: PersistentVolumeClaim, plan: Mapping[str, Inverse], may_patch: MayPatch
) -> Iterator[Inverse]:
    """The new or changed entries for one recreated claim."""
    name = claim.spec.volume_name
    timeline, trashed = timeline_of(view, _VOLUMES + name), timeline_of(view, _TRASH + name)
    volume = PersistentVolume.from_dict(timeline.now) if timeline and timeline.now else None
    claim_ref = volume.spec.claim_ref if volume else None
    namespace = plan.get(f"/core/namespaces/{claim.namespace}")
    if volume and not volume.deleting and (claim_ref is None or (claim.uid and claim_ref.uid == claim.uid)):
        return
    if trashed and trashed.now:
        yield from _from_trash(view, entry, claim, trashed, namespace if may_patch(trashed) else None)
    elif timeline and (volume is None or volume.deleting) and _has_kept_data(timeline):
        command = shell_command("steer undo pv/{}", name)
        yield entry.with_step(error=f"its volume has been deleted, but not erased. It stays Pending until: {command}")
    elif timeline is None or volume is None or claim_ref is None:
        yield _without_data(entry, f"volume {name} has been erased")
    elif (claim_ref.namespace, claim_ref.name) != (claim.namespace, claim.name):
        yield _without_data(entry, f"volume {name} now belongs to another claim")
    elif not claim_ref.uid:
        return
    elif _trash_period(view, volume):
        if namespace is not None:
            yield entry.with_step(conflicts=("its volume is still being moved to the trash: try again",))
    elif not trash.keeps_data(volume):
        yield _without_data(entry, f"volume {name} is being erased")
    elif may_patch(timeline) and timeline.key not in plan:
        if volume.spec.local is not None and (error := _node_error(view, node_of(volume))):
            yield entry.with_step(error=error)
        elif warning := _hand_made_warning(view, volume):
            yield entry.with_step(warnings=(*entry.step.warnings, warning))
        step = Step(object=timeline.reference, action="change", fields=("spec.claimRef.uid",))
        yield Inverse(timeline.key, step, volume.uid, patch={"spec": {"claimRef": {"uid": None}}})
    else:
        command = shell_command("steer patch pv {} -p {}", name, '{"spec":{"claimRef":{"uid":null}}}')
        yield entry.with_step(
            error=f"its data was retained, but it stays Pending until an administrator runs: {command}"
        )


def _has_kept_data(volume: Timeline) -> bool:
    """Return whether the deletion of a PersistentVolume has left its data in place."""
    last_version = next(filter(None, (version.after for version in reversed(volume.versions))), None)
    return last_version is not None and trash.keeps_data(PersistentVolume.from_dict(last_version))


def _from_trash(
    view: View, entry: Inverse, claim: PersistentVolumeClaim, timeline: Timeline, recreated_namespace: Inverse | None
) -> Iterator[Inverse]:
    """Check that a claim can get its data from the trash. If its namespace is recreated, patch in the new UID."""
    trashed = trash.TrashedVolume.from_dict(timeline.now or {})
    namespace = view.get(Namespace, "", claim.namespace)
    namespace_uid = namespace.uid if namespace else ""
    is_reassigned = recreated_namespace is not None and trashed.claim == claim.key
    if problem := trash.restore_problem(trashed, claim, trashed.spec.namespace_uid if is_reassigned else namespace_uid):
        yield _without_data(entry, problem)
        return
    if not trashed.is_shared and (error := _node_error(view, trashed.spec.node)):
        yield entry.with_step(error=error)
    if recreated_namespace is not None and trashed.spec.namespace_uid != namespace_uid:
        step = Step(object=timeline.reference, action="change", fields=("spec.namespaceUID",))
        yield Inverse(timeline.key, step, trashed.uid, patch={"spec": {"namespaceUID": recreated_namespace.uid}})


def _node_error(view: View, name: str) -> str:
    """Return why a local volume's node cannot confirm its data, or ""."""
    node = view.get(Node, "", name)
    if not name or (node is not None and node.ready):
        return ""
    return f"its data is on {name}, which is not {'Ready' if node else 'in the cluster'}: see `steer volume list`"


def _hand_made_warning(view: View, volume: PersistentVolume) -> str:
    """Return a warning if a hand-made volume's affinity ties it to a node that is not Ready, or ""."""
    if not view.may_list(Node, ""):
        return ""
    for located in compare([volume.to_dict()], [node.to_dict() for node in view.list(Node)], {}):
        if problem := _node_error(view, located.node):
            return f"the volume {volume.name} is bound again, but {problem}"
    return ""


def _without_data(entry: Inverse, cause: str) -> Inverse:
    reference = entry.step.object
    return entry.with_step(
        error=f"its data cannot be brought back, so the recreated claim stays Pending: {cause}. If `steer volume list` "
        "shows no other copy, restore a backup with "
        f"`{shell_command('steer backup restore --claim {}/{}', reference.namespace, reference.name)}`"
    )


def _trash_period(view: View, volume: PersistentVolume) -> float:
    storage_class = view.get(StorageClass, "", volume.spec.storage_class_name)
    return trash.period_of(volume, storage_class, view.get(Namespace, "", trash.SETTINGS_NAMESPACE))
