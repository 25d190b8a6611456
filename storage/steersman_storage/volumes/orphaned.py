"""Adopting and deleting orphaned volumes.

All of it works by writing PersistentVolumes, so it needs the permission to do that and appears in the audit log.

Data becomes an orphan when an older snapshot is restored, a retained PersistentVolume is deleted, or a node returns
whose claims were restored elsewhere. An adopted volume has the policy Retain. Adopting or deleting the copy ends its
claim's condition `OtherCopyFound`.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Iterable, Sequence
from contextlib import suppress
from pathlib import PurePosixPath
from typing import Final

from steersman import quantity
from steersman.client import AsyncClient
from steersman.document import Document, annotations_of
from steersman.errors import ApiError
from steersman.types import Node
from steersman.types.storage import PersistentVolume, StorageClass
from steersman_common.notfound import or_none
from steersman_common.text.shell import shell_command
from steersman_common.volumes import failover, inplace, local
from steersman_common.volumes.builder import affinity
from steersman_common.volumes.copies import UNCLAIMED
from steersman_common.volumes.data import DATA_ID, RESTORING, deletion_claim, is_provisioned, unfinished_restore_advice
from steersman_common.volumes.listing import ORPHANED, TERMINATING, Volume, compare
from steersman_common.volumes.trash import PERIOD, TrashedVolume, fate_of, period_of, read_settings
from steersman_storage.errors import OperationError
from steersman_storage.updates import update_object

VOLUMES: Final = "persistentvolumes"
CLAIMS: Final = "persistentvolumeclaims"
POLL_S: Final = 0.2
WAIT_S: Final = 120.0  # how long to wait for a node; deleting many files is slow


class VolumeError(OperationError):
    """An operation on a volume is refused or did not finish. The message says why, and what to do."""


def matching(volumes: Iterable[Volume], name: str, namespace: str) -> list[Volume]:
    """The volumes that have this name, or whose claim has it."""
    return [volume for volume in volumes if name == volume.name or volume.claim in (name, f"{namespace}/{name}")]


def suggestion(volumes: Iterable[Volume], name: str) -> str:
    """Return a "Did you mean" hint for the claims with this name in any namespace, or ""."""
    claims = {volume.claim for volume in volumes if volume.claim.endswith(f"/{name.rpartition('/')[2]}")}
    return f"Did you mean {' or '.join(sorted(claims))}?" if claims else ""


def select(volumes: Sequence[Volume], name: str, namespace: str, *, orphans_first: bool) -> Volume:
    """The volume with this name, or that of the claim with this name. Raises VolumeError."""
    matches = matching(volumes, name, namespace)
    matches = [volume for volume in matches if (volume.status == ORPHANED) == orphans_first] or matches
    if not orphans_first and all(volume.name != name for volume in matches):
        # A released volume still has the name of its deleted claim.
        bound = [volume for volume in matches if volume.document.get("status", {}).get("phase") == "Bound"]
        matches = bound or matches
    if not matches:
        claim = name if "/" in name else f"{namespace}/{name}"
        hint = suggestion(volumes, name) or "See `steer volume list`"
        raise VolumeError(f'no local volume is named "{name}" or belongs to the claim {claim}. {hint}')
    if len(matches) > 1:
        choices = ", ".join(f"{volume.name} on {volume.node}" for volume in matches)
        raise VolumeError(
            f'"{name}" matches several volumes: {choices}. Specify the volume name, and --node if necessary'
        )
    return matches[0]


def is_named(document: Document, names: Iterable[str], namespace: str) -> bool:
    """Whether a PersistentVolume or its claim has one of these names."""
    return any(matching(compare([document], [], {}), name, namespace) for name in names)


async def adopt(client: AsyncClient, volume: Volume, namespace: str, claim_name: str, size: str = "") -> Document:
    """Bind an unclaimed volume to a new or pending claim. Returns the PersistentVolume. Raises ApiError, VolumeError."""
    if (volume.status, volume.claim) == ("Bound", f"{namespace}/{claim_name}"):
        return volume.document  # the command is repeated
    _check_unclaimed(volume, "Only orphaned and released volumes can be adopted")
    claim = await or_none(client.get(CLAIMS, claim_name, namespace))
    if claim is not None and claim["spec"].get("volumeName") and not _waits_for(claim, volume):
        check_not_restoring(claim)
        raise VolumeError(
            f"the claim {namespace}/{claim_name} already has the volume {claim['spec']['volumeName']}, and can only be "
            "switched to a copy of that volume that has data and is on another node. Name a new claim with --claim"
        )
    sizes = [size, volume.capacity, claim["spec"]["resources"]["requests"]["storage"] if claim else ""]
    if not any(sizes):
        raise VolumeError(f"the size of {volume.name} is not recorded: specify it with --size")
    orphan = volume.status == ORPHANED
    document = await _document_for(client, volume) if orphan else volume.document
    spec = document["spec"]
    spec["capacity"] = {"storage": max(filter(None, sizes), key=quantity.units)}
    spec["claimRef"] = {"apiVersion": "v1", "kind": "PersistentVolumeClaim", "namespace": namespace, "name": claim_name}
    if claim is not None:
        if claim["spec"]["volumeMode"] != spec["volumeMode"]:
            raise VolumeError(
                f"{volume.name} has volumeMode {spec['volumeMode']}, unlike the claim {namespace}/{claim_name}"
            )
        spec["claimRef"]["uid"] = claim["metadata"]["uid"]
        spec |= {
            "accessModes": claim["spec"]["accessModes"],
            "storageClassName": claim["spec"].get("storageClassName", ""),
        }
    name: str = document["metadata"]["name"]
    request = {key: spec.get(key, "") for key in ("accessModes", "storageClassName", "volumeMode")}
    request |= {"volumeName": name, "resources": {"requests": spec["capacity"]}}
    metadata = {"name": claim_name, "namespace": namespace}
    new_claim = {"apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": metadata, "spec": request}
    if claim is None:
        await client.create(new_claim, dry_run=True)  # a refused claim must not leave the volume reserved for it
    await (client.create(document) if orphan else client.update(document))
    if claim is None:
        await client.create(new_claim)
    return document


def check_not_restoring(claim: Document) -> None:
    """Raises VolumeError if a claim, whose name another volume needs, only waits for a backup's data."""
    if (backup := annotations_of(claim).get(RESTORING)) and claim["status"]["phase"] == "Pending":
        namespace, name = claim["metadata"]["namespace"], claim["metadata"]["name"]
        raise VolumeError(
            f"the claim {namespace}/{name} already exists, and waits for its data from backup {backup}. Choose a new "
            f"name with --claim. If that restore has failed, you can {unfinished_restore_advice(namespace, name)}"
        )


def _waits_for(claim: Document, volume: Volume) -> bool:
    """Whether a claim names this unclaimed volume, as it does after an undo or the loss of the PersistentVolume."""
    return claim["spec"]["volumeName"] == volume.name and claim["status"]["phase"] != "Bound"


async def delete(client: AsyncClient, volume: Volume) -> None:
    """Delete an unclaimed volume with its data, bypassing the trash. Raises ApiError, VolumeError."""
    if not volume.is_being_erased:
        advice = f". {await _how_to_release(client, volume)}" if volume.status == "Bound" else ""
        _check_unclaimed(volume, f"Only trashed, orphaned and released volumes can be deleted{advice}")
    document = volume.document
    if volume.status == ORPHANED:
        document = await _document_for(client, volume)
        # Reserved for a claim that does not exist, so that no other claim takes it meanwhile.
        document["spec"]["claimRef"] = {"namespace": "kube-system", "name": deletion_claim(volume.name)}
        document = await client.create(document)
    name, reference = document["metadata"]["name"], document["spec"].get("claimRef")

    async def node_knows() -> bool:  # without this wait, the object could be deleted before its data
        return (
            not volume.node or local.name_on_node(name) in (await client.get(Node, volume.node)).status.volumes_in_use
        )

    def mark_for_erasure(current: Document) -> None:
        if current["spec"].get("claimRef") != reference:
            raise VolumeError(f"a claim has just been bound to {name}, so it was not deleted")
        current["metadata"].setdefault("annotations", {})[PERIOD] = "0"
        current["spec"]["persistentVolumeReclaimPolicy"] = "Delete"

    async def gone() -> bool:
        return await or_none(client.get(VOLUMES, name)) is None

    if not document["metadata"].get("deletionTimestamp"):
        await until(node_knows, f"{volume.node} has not taken over {name}")
        uid = document["metadata"]["uid"]
        await update_object(client, VOLUMES, name, "", mark_for_erasure, uid=uid)
        await or_none(client.delete(VOLUMES, name, uid=uid))
    await until(gone, f"{volume.node} has not finished deleting {name}")


async def _how_to_release(client: AsyncClient, volume: Volume) -> str:
    """Advise deleting a volume's claim, unless that would erase the data."""
    stored = PersistentVolume.from_dict(volume.document)
    period_s = 0.0
    with suppress(ApiError):
        classes = {storage_class.name: storage_class for storage_class in await client.list(StorageClass)}
        settings = await read_settings(client)
        period_s = period_of(stored, classes.get(stored.spec.storage_class_name), settings)
    if not period_s and stored.spec.persistent_volume_reclaim_policy != "Retain":
        return "This is the claim's current data. It does not go to the trash, so deleting the claim erases it"
    namespace, _, claim = volume.claim.partition("/")
    command = shell_command("steer delete pvc {}", claim, namespace=namespace)
    node = await or_none(client.get(Node, volume.node)) if volume.node else None
    return f"Delete the claim first, and {fate_of(stored, period_s, node)}: {command}"


def _check_unclaimed(volume: Volume, rule: str) -> None:
    if volume.status == TERMINATING:
        raise VolumeError(f"{volume.name} is being deleted")
    if volume.status not in UNCLAIMED:
        raise VolumeError(f"{volume.name} is {volume.status} and belongs to the claim {volume.claim}. {rule}")
    if volume.status != ORPHANED:
        check_provisioned(volume)


def check_provisioned(volume: Volume) -> None:
    if inplace.is_in_place(volume.document):
        raise VolumeError(inplace.unclaimed_message(volume.document))
    if not is_provisioned(volume.document):
        raise VolumeError(f"{volume.name} was not provisioned by the cluster: manage it and {volume.path} by hand")


async def _document_for(client: AsyncClient, orphan: Volume) -> Document:
    """Build a PersistentVolume for an orphan, with the reclaim policy Retain."""
    taken = await or_none(client.get(VOLUMES, orphan.name)) is not None
    with suppress(ApiError):  # the user may not read the trash, and admission checks it again
        taken = taken or await or_none(client.get(TrashedVolume.PLURAL, orphan.name)) is not None
    annotations = {
        local.PROVISIONED_BY: local.PROVISIONER,
        local.SELECTED_NODE: orphan.node,
        local.ADOPTED: PurePosixPath(orphan.path).name,
    }
    if data_id := orphan.document.get("dataId"):
        annotations[DATA_ID] = data_id
    if size_mode := orphan.document.get("size"):
        annotations[local.SIZE] = size_mode
    if orphan.document.get("unlimited"):
        annotations[local.UNLIMITED] = "true"
    if orphan.document.get("replicated"):
        annotations[failover.REPLICATED] = "true"
    return {
        "apiVersion": "v1",
        "kind": "PersistentVolume",
        "metadata": {
            "name": f"{orphan.name}-{orphan.node}" if taken else orphan.name,
            "annotations": annotations,
            "finalizers": [local.FINALIZER],
        },
        "spec": {
            "accessModes": orphan.document.get("accessModes", ["ReadWriteOnce"]),
            "capacity": {"storage": orphan.capacity or "1Gi"},
            "local": {"path": orphan.path},
            "nodeAffinity": affinity(await client.get(Node, orphan.node)),
            "persistentVolumeReclaimPolicy": "Retain",
            "storageClassName": orphan.document.get("storageClass", "local"),
            "volumeMode": orphan.document["volumeMode"],
        },
    }


async def until(condition: Callable[[], Awaitable[bool]], otherwise: str, timeout_s: float = 0) -> None:
    """Poll until `condition` is true. After `timeout_s` or `WAIT_S`, raise VolumeError with the text `otherwise`."""
    timeout_s = timeout_s or WAIT_S
    try:
        async with asyncio.timeout(timeout_s):
            while not await condition():
                await asyncio.sleep(POLL_S)
    except TimeoutError:
        raise VolumeError(f"{otherwise} after {timeout_s:g} s; `steer volume list` shows its state") from None
