"""Gives a claim another storage class, and keeps its name and its data.

A claim's class cannot change, so the claim is created again, with a new volume:

1. The old volume gets MOVING_TO, which keeps pods away, and its data is copied.
2. The new volume is created. It is reserved for the claim's name, and has the new claim in its annotation CHANGE.
3. The old volume gets the policy Retain, and its claim is deleted.
4. The new claim is created. Any other claim of that name would get the reserved volume too, and not an empty one.
5. When the new claim has the data, the old volume and the annotation are deleted. A directory in place stays.

After step 2, `resume` continues with step 3. But if a user has removed MOVING_TO, pods may have changed the old volume
since the copy, and it deletes the new volume instead.
"""

from __future__ import annotations

import hashlib
import json
from collections.abc import Sequence
from dataclasses import dataclass, replace
from typing import Final

import msgspec

from steersman import quantity
from steersman._mergepatch import merge_patch
from steersman.client import AsyncClient
from steersman.document import Document, annotations_of
from steersman.types import Node
from steersman_common.backups import savedobjects
from steersman_common.changes import LAST_APPLIED
from steersman_common.notfound import ignoring, or_none
from steersman_common.volumes import builder, failover, inplace, local
from steersman_common.volumes.classes import OLD_CLASS, class_name
from steersman_common.volumes.data import DATA_ID, HELD, State, awaited_backup, data_id, volume_state
from steersman_common.volumes.listing import Volume, compare
from steersman_storage.volumes import datacheck, moveplan, moving, orphaned, rehoming, transfer, usage
from steersman_storage.volumes.orphaned import CLAIMS, VOLUMES, VolumeError
from steersman_storage.volumes.placement import NodeFinder, ready_node
from steersman_storage.volumes.transfer import Progress

CHANGE: Final = "steersman.io/class-change"  # annotation of the new volume: a `_Change`


@dataclass(frozen=True, slots=True)
class Request:
    """What the user wants. By default, the claim keeps its size and its node."""

    storage_class: str
    size: str | None = None
    node: str | None = None


class _Change(msgspec.Struct, frozen=True):
    """What the steps after the copy need. `claim` is the new claim."""

    old_volume: str
    old_claim_uid: str
    claim: Document

    @property
    def mark(self) -> str:
        """The old volume's MOVING_TO."""
        return f"the class {class_name(self.claim)}"


async def change(client: AsyncClient, volume: Volume, request: Request, progress: Progress) -> str | None:
    """Change a claim that no pod uses. Returns its node, or None if nothing had to change. Raises ApiError, VolumeError."""
    moving.check_readable(volume)
    claim = await datacheck.claim_of(client, volume.document)
    if claim is None or "deletionTimestamp" in claim["metadata"]:
        raise VolumeError(f"{volume.name} has no claim, or its claim is being deleted: see `steer volume list`")
    storage_class = await or_none(client.get("storageclasses", request.storage_class))
    if problem := builder.class_problem(claim, storage_class):
        raise VolumeError(
            f"the data cannot go to the class {request.storage_class}: {problem}. See `steer get storageclass`"
        )
    if _is_as_requested(claim, volume, storage_class, request):
        return None
    if not volume.node and annotations_of(volume.document).get(local.LAYOUT) == local.IMAGE:
        # Deleting the old volume would also delete the files that are not in its image.
        raise VolumeError(
            builder.shared_image_message(volume.name, annotations_of(volume.document)[local.SELECTED_NODE])
        )
    if awaited_backup(claim):
        raise VolumeError(f"the restore of {volume.claim} has not finished: repeat it first")

    new_claim = _new_claim(claim, request)
    settings = _settings(new_claim, storage_class, volume.document)
    nodes = {node.name: node for node in await client.list(Node)}
    moveplan.check_agent(volume, nodes)
    node = await _choose_node(client, volume, request, settings, progress)
    await usage.check_unused(client, volume)
    with ignoring("AlreadyExists"):  # a quota or a policy must not refuse it after the old claim is gone
        await client.create(new_claim, dry_run=True)

    journal = _Change(volume.name, claim["metadata"]["uid"], new_claim)
    new = builder.build_volume(new_claim["spec"]["volumeName"], builder.request_of(new_claim), settings, node)
    new["metadata"]["labels"] = volume.document["metadata"].get("labels", {})
    new["metadata"]["annotations"] |= {DATA_ID: volume.data_id, CHANGE: msgspec.json.encode(journal).decode()}
    await client.create(new, dry_run=True)
    async with rehoming.mounts_blocked(client, volume, journal.mark):
        if layout := await _copy(client, volume, new, node.name, progress):
            new["metadata"]["annotations"][local.LAYOUT] = layout
        created = await client.create(new)
    if not await _conclude(client, created, progress):
        raise VolumeError(f"the move of {volume.claim} was cancelled, so it keeps its class")
    return node.name


async def resume(client: AsyncClient, names: Sequence[str], namespace: str, progress: Progress) -> None:
    """Finish or discard the interrupted changes of the named claims or volumes. Raises ApiError, VolumeError."""
    for new in await client.list(VOLUMES):
        if CHANGE in annotations_of(new) and (
            orphaned.is_named(new, names, namespace) or _journal_of(new).old_volume in names
        ):
            await _conclude(client, new, progress)


def _journal_of(new: Document) -> _Change:
    return msgspec.json.decode(annotations_of(new)[CHANGE], type=_Change)


def _is_as_requested(claim: Document, volume: Volume, storage_class: Document | None, request: Request) -> bool:
    if inplace.is_in_place(volume.document) or builder.mismatch(volume.document, storage_class):
        return False
    has_size = request.size is None or quantity.units(request.size) == quantity.units(_size_of(claim))
    has_node = not volume.node or request.node in (None, volume.node)
    return class_name(claim) == request.storage_class and has_size and has_node


def _size_of(claim: Document) -> str:
    return str(claim["spec"]["resources"]["requests"]["storage"])


def _new_claim(old: Document, request: Request) -> Document:
    """Its volume's name is the same in each run, so that a repeated copy replaces an interrupted one."""
    digits = hashlib.sha256(f"{old['metadata']['uid']} {request.storage_class}".encode()).hexdigest()
    name = "-".join(("pvc", digits[:8], digits[8:12], digits[12:16], digits[16:20], digits[20:32]))
    before = annotations_of(old)
    annotations = {OLD_CLASS: None, HELD: before.get(HELD), LAST_APPLIED: _without_class(before.get(LAST_APPLIED))}
    if request.size is not None and local.UNLIMITED in before:
        annotations[local.UNLIMITED] = "false"
    metadata = {"annotations": annotations, "ownerReferences": old["metadata"].get("ownerReferences")}
    spec = {
        "storageClassName": request.storage_class,
        "volumeName": name,
        "resources": {"requests": {"storage": request.size or _size_of(old)}},
    }
    claim: Document = merge_patch(savedobjects.first_version(old), {"metadata": metadata, "spec": spec})
    return claim


def _without_class(last_applied: str | None) -> str | None:
    """Otherwise applying a manifest that names no class would try to remove the new one."""
    try:
        manifest = json.loads(last_applied or "")
    except ValueError:
        return last_applied
    return json.dumps(merge_patch(manifest, {"spec": {"storageClassName": None}}), separators=(",", ":"))


def _settings(claim: Document, storage_class: Document | None, old: Document) -> builder.Settings:
    """The class decides about the size's enforcement. The volume keeps what else has protected its data."""
    original = replace(builder.settings_of_volume(old), size_mode=builder.UNSET)
    settings = builder.inheriting(builder.settings_for(claim, storage_class), original)
    if local.UNLIMITED in annotations_of(claim):
        return replace(settings, is_unlimited=annotations_of(claim)[local.UNLIMITED] == "true")
    return settings


async def _choose_node(
    client: AsyncClient, volume: Volume, request: Request, settings: builder.Settings, progress: Progress
) -> Node:
    finder = await NodeFinder.read(client, [volume.claim])
    name = request.node or volume.node
    if name != volume.node or not name:
        fit = await finder.fit({volume.claim}, needs_btrfs=settings.is_replicated)
        if not name and not fit.nodes:
            raise VolumeError(f"no node can run {fit.subject}. {fit.refusal}. Name a node with --to")
        name = name or fit.nodes[0]
        if warning := fit.warning({volume.claim}, name):
            progress.warn(warning)
    node = ready_node(finder.nodes, name)
    if settings.is_replicated and failover.FEATURE not in node.status.declared_features:
        raise VolumeError(f"{name} cannot keep replicated volumes: {failover.NEEDS_BTRFS}")
    return node


async def _copy(client: AsyncClient, volume: Volume, new: Document, node: str, progress: Progress) -> str | None:
    """Copy the data to the new volume's path, and return its layout there. None: the volume was never used."""
    source = volume.node or node
    try:
        async with transfer.exported(client, source, [volume.document], unused=True, wants_lineage=True) as export:
            progress.begin(f"copying {volume.claim} into a volume of the class {class_name(new)} on {node}")
            lineage = moving.lineage_of_copy(volume, export)
            return await transfer.import_volume(
                client, node, new, export.next_archive(), progress, overwrite=True, lineage=lineage
            )
    except transfer.NoDataError:
        if volume_state(volume.document) != State.EMPTY:
            raise
        return None
    except VolumeError as error:
        if not builder.needs_image(builder.settings_of_volume(new), new):
            raise
        size = builder.attainable_capacity(new)
        raise VolumeError(
            f"{error}. The claim is unchanged. If its data needs more than {size}, give a larger --size"
        ) from None


async def _conclude(client: AsyncClient, new: Document, progress: Progress) -> bool:
    """Take the steps after the creation of the new volume. Returns False if the change was cancelled."""
    journal = _journal_of(new)
    namespace, name = journal.claim["metadata"]["namespace"], journal.claim["metadata"]["name"]
    old = await or_none(client.get(VOLUMES, journal.old_volume))
    claim = await or_none(client.get(CLAIMS, name, namespace))
    has_old_claim = claim is not None and claim["metadata"]["uid"] == journal.old_claim_uid
    if old is not None and annotations_of(old).get(local.MOVING_TO) != journal.mark:
        if "uid" in new["spec"]["claimRef"]:  # a claim has used it, so both volumes stay
            await _forget(client, new)
        else:
            progress.begin(f"deleting the copy of a cancelled move of {namespace}/{name}")
            await _delete_volume(client, new["metadata"]["name"])
        return False
    if old is not None and has_old_claim:
        await _delete_claim(client, old, progress)
    with ignoring("AlreadyExists"):
        await client.create(journal.claim)
    await _check_bound(client, new, namespace, name)
    if old is not None:
        progress.begin(f"deleting the old volume of {namespace}/{name}")
        await _delete_volume(client, journal.old_volume)
        if inplace.is_in_place(old):
            progress.warn(inplace.left_message(old))
    await _forget(client, new)
    return True


async def _check_bound(client: AsyncClient, new: Document, namespace: str, name: str) -> None:
    """Wait until a claim has the new volume. If someone has created it with another one, all volumes stay."""

    async def has_volume() -> bool:
        return bool((await client.get(CLAIMS, name, namespace))["spec"].get("volumeName"))

    await orphaned.until(has_volume, f"the claim {namespace}/{name} has no volume")
    if (await client.get(CLAIMS, name, namespace))["spec"]["volumeName"] != new["metadata"]["name"]:
        await _forget(client, new)
        raise VolumeError(
            f"the claim {namespace}/{name} was created again with another volume. Its earlier data is in "
            f"{new['metadata']['name']}: see `steer volume list`"
        )
    await datacheck.verify(client, namespace, name, data_id(new))


async def _forget(client: AsyncClient, new: Document) -> None:
    await client.patch(VOLUMES, new["metadata"]["name"], {"metadata": {"annotations": {CHANGE: None}}})


async def _delete_claim(client: AsyncClient, old: Document, progress: Progress) -> None:
    """Delete the old claim, and keep its data."""
    reference = old["spec"]["claimRef"]
    namespace, name, uid = reference["namespace"], reference["name"], reference["uid"]
    patch = {"metadata": {"uid": old["metadata"]["uid"]}, "spec": {"persistentVolumeReclaimPolicy": "Retain"}}
    await client.patch(VOLUMES, old["metadata"]["name"], patch)
    with ignoring("NotFound", "Conflict"):
        await client.delete(CLAIMS, name, namespace, uid=uid)
    (volume,) = compare([old], [], {})
    await usage.reschedule_pods(client, volume, None, progress)  # those that wait for the old volume keep the claim

    async def is_gone() -> bool:
        claim = await or_none(client.get(CLAIMS, name, namespace))
        return claim is None or claim["metadata"]["uid"] != uid

    await orphaned.until(is_gone, f"the old claim {namespace}/{name} still has a pod or a finalizer")


async def _delete_volume(client: AsyncClient, name: str) -> None:
    """Delete a volume that has no claim, with its data. A directory in place keeps its data."""

    async def is_unbound() -> bool:
        current = await or_none(client.get(VOLUMES, name))
        return current is None or current["status"].get("phase") in ("Available", "Released")

    await orphaned.until(is_unbound, f"{name} has not been released")
    document = await or_none(client.get(VOLUMES, name))
    if document is None:
        return
    if inplace.is_in_place(document):
        await or_none(client.delete(VOLUMES, name, uid=document["metadata"]["uid"]))
    elif "deletionTimestamp" not in document["metadata"]:
        (volume,) = compare([document], (await client.list("nodes")).items, {})
        await orphaned.delete(client, volume)

    async def is_gone() -> bool:
        return await or_none(client.get(VOLUMES, name)) is None

    await orphaned.until(is_gone, f"{name} has not been deleted")
