"""Records in PersistentVolumes from which copies they descend (`steersman_common.volumes.lineage.Ancestry`)."""

from __future__ import annotations

from collections.abc import Callable
from typing import Final

from steersman.client import AsyncClient
from steersman.clock import SystemEntropy
from steersman.document import Document, annotations_of
from steersman.errors import ApiError
from steersman_common.notfound import ignoring
from steersman_common.volumes import inplace
from steersman_common.volumes.lineage import VERSION_LENGTH, Ancestry, Lineage
from steersman_common.volumes.listing import Volume
from steersman_storage.backup.contents.catalog import SavedVolume
from steersman_storage.backup.contents.selection import select_volumes
from steersman_storage.updates import update_object
from steersman_storage.volumes.orphaned import VOLUMES

SELECTION_KINDS: Final = ("Node", "PersistentVolume", "PersistentVolumeClaim")


def has_lineage_on_node(volume: Volume) -> bool:
    """No node sees all writes to a shared volume, or to a directory in place. Their lineage is only in the cluster."""
    return bool(volume.node) and not inplace.is_in_place(volume.document)


async def announce(client: AsyncClient, backup_id: str, namespace: str, warn: Callable[[str], None]) -> None:
    """Add a backup's ID to the volumes that it is about to copy from their nodes. Raises ApiError."""
    objects = []
    for kind in SELECTION_KINDS:
        objects += [{**item, "apiVersion": "v1", "kind": kind} for item in await client.list(f"v1/{kind}", "")]
    for group in select_volumes(objects, namespace).groups:
        for volume in group.volumes:
            if not has_lineage_on_node(volume):
                continue
            try:
                with ignoring("NotFound"):
                    await _change(client, volume.document, lambda ancestry: ancestry.with_backup(backup_id))
            except ApiError as error:
                warn(f"a recovery of {volume.name} may need to be given this backup's ID: {error.message}")


async def of_new_copy(client: AsyncClient, volume: Document, warn: Callable[[str], None]) -> str:
    """Record a new version in a PersistentVolume, and return the lineage of its copy; "" if it cannot be recorded."""
    version = SystemEntropy().token(VERSION_LENGTH)

    def extend(ancestry: Ancestry) -> Ancestry:
        return Ancestry(Lineage(ancestry.versions).when_copied(version, in_use=True).versions)

    try:
        return Lineage((await _change(client, volume, extend)).versions).text
    except ApiError as error:
        warn(f"the copy of {volume['metadata']['name']} gets no lineage, so it is pruned later: {error.message}")
        return ""


def after_restore(saved: SavedVolume) -> Lineage:
    """Return the lineage of a volume that gets a saved copy.

    A copy without a lineage starts a new one. Otherwise the copies of the data that it replaces could pass for ancestors.
    """
    return Lineage.parse(saved.lineage or saved.part.sha256[:VERSION_LENGTH])


async def _change(client: AsyncClient, volume: Document, change: Callable[[Ancestry], Ancestry]) -> Ancestry:
    def apply(current: Document) -> None:
        annotations = annotations_of(current) | change(Ancestry.of(annotations_of(current))).annotations
        current["metadata"]["annotations"] = {key: value for key, value in annotations.items() if value is not None}

    update = await update_object(client, VOLUMES, volume["metadata"]["name"], "", apply)
    return Ancestry.of(annotations_of(update.after))
