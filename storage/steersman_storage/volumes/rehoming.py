"""Points a PersistentVolume to another node. Moves, restores, recoveries and switches all end with this step."""

from __future__ import annotations

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, suppress
from dataclasses import dataclass

from steersman._client.conflicts import retry_on_conflict
from steersman.client import AsyncClient
from steersman.clock import SystemEntropy
from steersman.document import Document, annotations_of
from steersman.errors import ApiError
from steersman.types import Node
from steersman_common.text.shell import shell_command
from steersman_common.volumes import failover, inplace, local
from steersman_common.volumes.builder import moved_volume
from steersman_common.volumes.data import DATA_ID
from steersman_common.volumes.lineage import BACKUPS, LINEAGE, MAX_PREDECESSORS, PREDECESSORS
from steersman_common.volumes.listing import MISSING, Volume
from steersman_storage.volumes import replacement, standins, usage
from steersman_storage.volumes.orphaned import VOLUMES, VolumeError
from steersman_storage.volumes.transfer import Progress


@dataclass(frozen=True, slots=True)
class StartEmpty:
    """The new node has no data, and creates an empty volume."""


@dataclass(frozen=True, slots=True)
class Stored:
    """The new node has the data at the volume's path. It has a `data_id` if that differs from the volume's."""

    layout: str
    data_id: str | None = None


@dataclass(frozen=True, slots=True)
class Promote:
    """The new node turns its failover copy of this epoch into the volume."""

    epoch: str


Data = StartEmpty | Stored | Promote


@asynccontextmanager
async def mounts_blocked(client: AsyncClient, volume: Volume, target: str) -> AsyncIterator[None]:
    """Keep new pods from mounting a volume. The caller must call `rehome` at the end of the block."""

    async def annotate(value: str | None) -> None:
        metadata = {"uid": volume.document["metadata"]["uid"], "annotations": {local.MOVING_TO: value}}
        await client.patch(VOLUMES, volume.name, {"metadata": metadata})

    try:
        try:
            await annotate(target)
        finally:  # explains a refusal, and finds a pod that was scheduled at the same moment
            if volume.status != MISSING:
                await usage.check_unused(client, volume)
        yield
    except BaseException:
        with suppress(ApiError):
            await annotate(None)
        raise


async def reread(client: AsyncClient, volume: Volume) -> Document:
    """The current PersistentVolume. Raises VolumeError if another command has moved it, or has begun to."""
    document: Document = await client.get(VOLUMES, volume.name)
    before, now = (
        (metadata["uid"], metadata["annotations"].get(local.COPIED_TO))
        for metadata in (volume.document["metadata"], document["metadata"])
    )
    if now != before:
        raise VolumeError(f"another command is moving {volume.name}: try again when it has ended")
    return document


async def rehome(
    client: AsyncClient, volume: Volume, node: Node, data: Data, progress: Progress, *, moved_from: str | None = None
) -> None:
    """Point a volume to the node that now has its data, and reschedule the pods that wait on the old node.

    Call this inside `mounts_blocked`.
    """

    async def attempt() -> None:
        document = await reread(client, volume)
        if document["metadata"]["annotations"].get(local.MOVING_TO) != node.name:
            raise VolumeError(f"the move of {volume.name} was cancelled; the copy on {node.name} is orphaned")
        check_still_wanted(volume.document, document, node.name)
        await recreate_on(client, document, node, data, moved_from=moved_from)
        if inplace.is_in_place(document):
            progress.warn(inplace.left_message(document))

    for warning in revival_warnings(volume.document):  # first, because Ctrl-C takes effect right after the replacement
        progress.warn(warning)
    await retry_on_conflict(attempt)  # agents and controllers also write to the volume
    await usage.reschedule_pods(client, volume, node.name, progress)


def check_still_wanted(before: Document, now: Document, node: str) -> None:
    """Raises VolumeError if a volume was given up while its data was put on a node. A replacement would revive it."""
    if _is_given_up(now) and not _is_given_up(before):
        name = now["metadata"]["name"]
        raise VolumeError(f"{name} or its claim was deleted meanwhile; the copy on {node} is not used")


def _is_given_up(volume: Document) -> bool:
    return "deletionTimestamp" in volume["metadata"] or volume.get("status", {}).get("phase") == "Released"


def starting_empty() -> Document:
    """The annotations of a volume that starts again with other data."""
    return {local.LOSS_ACCEPTED: "true", DATA_ID: f"pvc-{SystemEntropy().uid()}"}


def revival_warnings(volume: Document) -> list[str]:
    """Warn if a volume is being deleted, because the one that `recreate_on` creates is not."""
    if "deletionTimestamp" not in volume["metadata"]:
        return []
    name = volume["metadata"]["name"]
    command = shell_command("steer delete pv {}", name)
    return [f"putting {name} on another node cancels its deletion. To delete it, run `{command}` afterwards"]


async def recreate_on(
    client: AsyncClient, old: Document, node: Node, data: Data, *, moved_from: str | None = None
) -> None:
    """Replace a PersistentVolume, whose node affinity cannot change, by one on another node. Its claim stays.

    A move gives `moved_from`, the value of the annotation MOVED_FROM. Without it, the old node's data stays as an orphan.
    """
    provisioned = await standins.of_document(client, old)
    new = moved_volume(provisioned, node)
    annotations = new["metadata"]["annotations"]
    old_node = annotations_of(provisioned)[local.SELECTED_NODE]
    if annotations.get(failover.NODE) == node.name:
        del annotations[failover.NODE]
    match data:
        case StartEmpty():
            annotations |= starting_empty()
        case Stored(layout, data_id):
            annotations[local.LAYOUT] = layout
            if data_id:
                annotations[DATA_ID] = data_id
        case Promote(epoch):
            annotations |= {local.LAYOUT: local.IMAGE, failover.PROMOTE: epoch}
            if moved_from is not None:
                annotations[failover.NODE] = old_node
    left_on = set(annotations_of(old).get(local.LEFT_ON, "").split())
    if moved_from is not None:
        annotations[local.MOVED_FROM] = moved_from
    else:
        left_on.add(old_node)
        for key in (LINEAGE, BACKUPS):  # they describe the copy that stays behind
            annotations.pop(key, None)
    if left_on := left_on - {node.name}:
        annotations[local.LEFT_ON] = " ".join(sorted(left_on))
    annotations[PREDECESSORS] = _predecessors(old)
    await replacement.replace(client, old, new)


def _predecessors(old: Document) -> str:
    annotations = annotations_of(old)
    names = [*annotations.get(PREDECESSORS, "").split(), old["metadata"]["uid"]]
    if epoch := annotations.get(failover.EPOCH):
        names.append(epoch)
    return " ".join(names[-MAX_PREDECESSORS:])
