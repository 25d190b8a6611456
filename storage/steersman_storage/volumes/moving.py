"""Moves a local volume to another node. Its claim stays, and so does the name of its PersistentVolume.

The steps are ordered so that a failure at any point loses nothing: pods are kept away from the volume, the data is
copied and checksummed, the PersistentVolume is pointed to the new node (the switch), and only then is the old data
deleted.

Meanwhile there are two copies. An annotation of the volume names the redundant one, so that a repeated move can delete
it: COPIED_TO before the switch, and MOVED_FROM after it. A move deletes no other copy.

COPIED_TO also has the ID of the run that owns the copy. A run takes a copy over before deleting it, and only the owner
can switch to it. So of two concurrent moves, one fails.

A directory in place is only read. The claim gets a provisioned volume (`standins`), and the directory stays.

A move within a node turns a disk image into a directory (`convert`). The node does that alone, all or nothing, and the
PersistentVolume stays. So an interruption leaves nothing to cancel or to resume.
"""

from __future__ import annotations

from collections.abc import AsyncIterator, Sequence
from contextlib import suppress
from typing import Final

from steersman.client import AsyncClient
from steersman.clock import SystemEntropy
from steersman.document import Document, annotations_of
from steersman.errors import ApiError
from steersman.types import KubeObject, Node
from steersman_common.text.shell import shell_command
from steersman_common.volumes import data as volumedata
from steersman_common.volumes import failover, inplace, local
from steersman_common.volumes.copies import UNCLAIMED, Copy, advice_for, copies_of, relation_of
from steersman_common.volumes.lineage import Ancestry, Lineage, Relation
from steersman_common.volumes.listing import MISSING, ORPHANED, TERMINATING, Listing, Presence, Volume, compare
from steersman_storage.volumes import datacheck, orphaned, placement, rehoming, replacement, standins, transfer, usage
from steersman_storage.volumes.listing import list_volumes
from steersman_storage.volumes.orphaned import VOLUMES, VolumeError
from steersman_storage.volumes.transfer import Progress

DEMOTION_S: Final = 20.0


def check_movable(volume: Volume) -> None:
    """Raises VolumeError unless the volume's data can be moved to another node."""
    check_readable(volume)
    if not volume.node:
        raise VolumeError(f"{volume.name} is on shared storage, which all nodes can use")


def check_readable(volume: Volume) -> None:
    """Raises VolumeError unless a node can copy the volume's data."""
    if volume.status == ORPHANED:
        raise VolumeError(
            f"{volume.name} is orphaned: first run `{shell_command('steer volume adopt {}', volume.name)}`"
        )
    if volume.status == MISSING and volume.presence == Presence.ABSENT and inplace.is_in_place(volume.document):
        raise VolumeError(volume.message)
    if volume.status == MISSING:
        raise VolumeError(
            f"the data of {volume.name} is missing: look for another copy with `steer volume list`. If there is none, "
            f"`{shell_command('steer backup restore --claim {}', volume.claim)}` restores it"
        )
    if volume.status == TERMINATING:
        raise VolumeError(f"{volume.name} is being deleted")
    if inplace.is_in_place(volume.document):
        if not inplace.is_claimed(volume.document):
            raise VolumeError(inplace.unclaimed_message(volume.document))
    elif not volumedata.is_provisioned(volume.document):
        raise VolumeError(f"{volume.name} was not provisioned by the cluster: copy {volume.path} by hand")


async def move(client: AsyncClient, volume: Volume, target: Node, progress: Progress) -> None:
    """Move a volume that no pod uses. Raises ApiError, VolumeError."""
    check_movable(volume)
    volume = await standins.of_volume(client, volume)
    await _check_place(client, volume, target.name)
    origin = f"{volume.node}/{volume.document['metadata']['uid']}"
    keeper = annotations_of(volume.document).get(failover.NODE, "")
    if keeper == target.name:
        await _swap_with_failover_copy(client, volume, target, origin, progress)
        return
    async with rehoming.mounts_blocked(client, volume, target.name):
        try:
            data: rehoming.Data = rehoming.Stored(await _copy(client, volume, target.name, progress))
        except transfer.NoDataError:
            if volumedata.volume_state(volume.document) != volumedata.State.EMPTY:
                raise
            data = rehoming.StartEmpty()  # the volume was never used
        except transfer.DataExistsError as error:
            advice = await advice_for_place(client, target.name, volume.path)
            raise VolumeError(f"{error}. {advice}. {_alternatives(volume, target.name)}") from None
        await rehoming.rehome(client, volume, target, data, progress, moved_from=origin)
    await _delete_original(client, volume, origin, progress)
    if keeper:
        progress.warn(
            f"{keeper} makes a new failover copy of {volume.name}, and keeps the old one as an orphan. Delete that "
            "when `steer volume list` shows the new copy"
        )


async def convert(client: AsyncClient, volume: Volume, progress: Progress) -> None:
    """Turn the disk image of a volume that no pod uses into a directory on its node. Raises ApiError, VolumeError."""
    step = f"copying {volume.claim or volume.name} from its disk image into a directory on {volume.node}"
    await transfer.convert(client, volume.node, volume.document, step, progress)
    # The node reports this too, but only at its next check.
    metadata = {"uid": volume.document["metadata"]["uid"], "annotations": {local.LAYOUT: local.DIRECTORY}}
    await client.patch(VOLUMES, volume.name, {"metadata": metadata})


async def _swap_with_failover_copy(
    client: AsyncClient, volume: Volume, target: Node, origin: str, progress: Progress
) -> None:
    """Wait until the failover copy has the volume's last version, and promote it. The old node then demotes its data."""
    epoch = ""

    async def is_copied() -> bool:
        nonlocal epoch
        copies = (await list_volumes(client, target.name)).failover_copies.get(target.name, ())
        epoch = next((copy.epoch for copy in copies if (copy.volume, copy.lineage) == (volume.name, last)), "")
        return bool(epoch)

    async def is_promoted() -> bool:
        return failover.PROMOTE not in annotations_of(await client.get(VOLUMES, volume.name))

    async def is_demoted() -> bool:
        listing = await list_volumes(client, volume.node)
        return not any(copy.status == ORPHANED and copy.path == volume.path for copy in listing.volumes)

    async with rehoming.mounts_blocked(client, volume, target.name):
        await _own_copy(client, volume, target.name)
        last = Lineage.parse(await transfer.new_version(client, volume.node, volume.document))
        if problem := failover.problem_of(KubeObject.from_dict(volume.document)):
            progress.warn(f"the move must wait. {problem}")
        progress.begin(f"sending the last changes of {volume.claim or volume.name} from {volume.node} to {target.name}")
        await orphaned.until(is_copied, f"{volume.name} was not moved, because its failover copy is still behind")
        await rehoming.rehome(client, volume, target, rehoming.Promote(epoch), progress, moved_from=origin)
    await orphaned.until(is_promoted, f"{target.name} has not promoted its copy of {volume.name}")
    with suppress(VolumeError):  # the old data is then deleted as after any move, and sent again
        await orphaned.until(is_demoted, "", DEMOTION_S)
    await _delete_original(client, volume, origin, progress)


async def _check_place(client: AsyncClient, volume: Volume, target: str) -> None:
    """Raises VolumeError if a node has another copy at the volume's path. The node checks again when it writes.

    Reading the volume for a move that then fails would make the two copies count as diverged.
    """
    listing = await list_volumes(client, target)
    was_copied = annotations_of(volume.document).get(local.COPIED_TO, "").partition("/")[0] == target
    for other in (*listing.volumes, *listing.trash):
        if other.path != volume.path or other.document.get("empty"):
            continue
        if was_copied and (other.status == ORPHANED or other.is_being_erased):
            continue  # `_copy` deletes what an interrupted move left
        if other.status in UNCLAIMED:
            comparison = advice_for(listing, other)
        else:
            comparison = f"Compared to this volume, {Copy(other, relation_of(other, volume)).description}"
        raise VolumeError(f"{target} already has data at {volume.path}. {comparison}. {_alternatives(volume, target)}")


def _alternatives(volume: Volume, target: str) -> str:
    """Say how to continue without losing anything, if a node has another copy at a volume's path."""
    refusal = f"While {target} has that copy, choose another node"
    if volume.phase != "Bound":
        return f"{refusal}, or adopt this volume and restore a backup of it on {target} with --into and --to"
    name = f"{volume.claim.partition('/')[2]}-{target}"
    command = shell_command("steer backup restore --claim {} --into {} --to {}", volume.claim, name, target)
    return (
        f"{refusal}, or copy this volume into a new claim there: run `steer backup create`, and then `{command}`. "
        "Check the new claim before you delete the old one"
    )


async def advice_for_place(client: AsyncClient, node: str, path: str) -> str:
    """Say what to do with the unclaimed data at a path on a node."""
    with suppress(ApiError):
        listing = await list_volumes(client, node)
        for volume in listing.volumes:
            if volume.path == path and volume.status in UNCLAIMED:
                return advice_for(listing, volume)
    return "That data may be the newest copy: see `steer volume list`"


async def resume(
    client: AsyncClient, names: Sequence[str], namespace: str, source: str, progress: Progress
) -> list[Volume]:
    """Finish the moves that were interrupted after the switch: those of the named volumes, or those from a node.

    Returns these volumes. Raises ApiError, VolumeError.
    """

    def selects(document: Document) -> bool:
        return moved_from(document) == source if source else orphaned.is_named(document, names, namespace)

    await replacement.resume(client, selects)
    unfinished = [document for document in await client.list(VOLUMES) if moved_from(document) and selects(document)]
    nodes = (await client.list("nodes")).items
    volumes = compare(unfinished, nodes, {})
    for volume in volumes:
        # The new node may have been lost since, and then the old copy is the only one.
        check_movable(volume)
        placement.ready_node({node.name: node for node in map(Node.from_dict, nodes)}, volume.node)
        await usage.reschedule_pods(client, volume, volume.node, progress)
        await _delete_original(client, volume, annotations_of(volume.document)[local.MOVED_FROM], progress)
    return volumes


def moved_from(document: Document) -> str:
    """The node that still has the old copy of a moved volume, or ""."""
    return annotations_of(document).get(local.MOVED_FROM, "").partition("/")[0]


async def _copy(client: AsyncClient, volume: Volume, target: str, progress: Progress) -> str:
    """Copy the data to a node, and return its layout there."""
    # Opening the export first shows that the original exists.
    async with transfer.exported(client, volume.node, [volume.document], unused=True, wants_lineage=True) as export:
        if earlier_target := annotations_of(volume.document).get(local.COPIED_TO, "").partition("/")[0]:
            await _own_copy(client, volume, earlier_target)
            try:  # pods may have changed the original since, so that copy cannot be used
                await _delete_copy(client, volume, earlier_target, "", progress)
            except VolumeError as error:
                if earlier_target == target:
                    raise
                progress.warn(f"an interrupted move may have left an orphaned copy on {earlier_target}: {error}")

        async def archive() -> AsyncIterator[bytes]:
            # This runs after the target has confirmed that it has no data, so any data there will be this copy.
            await _own_copy(client, volume, target)
            async for chunk in export.next_archive():
                yield chunk

        progress.begin(f"moving {volume.claim or volume.name} from {volume.node} to {target}")
        return await transfer.import_volume(
            client,
            target,
            volume.document,
            archive(),
            progress,
            overwrite=False,
            lineage=lineage_of_copy(volume, export),
        )


def lineage_of_copy(volume: Volume, export: transfer.Export) -> str:
    """Return the lineage of an exported volume. If its node keeps none, the PersistentVolume may have one."""
    if volume.node and local.IN_PLACE not in annotations_of(volume.document):
        return export.lineage(volume.name)
    return Lineage(Ancestry.of(annotations_of(volume.document)).versions).text


async def _own_copy(client: AsyncClient, volume: Volume, node: str) -> None:
    """Record that the copy on a node belongs to this run, in the cluster and in `volume.document`."""
    revision = (await rehoming.reread(client, volume))["metadata"]["resourceVersion"]
    annotations = {local.COPIED_TO: f"{node}/{SystemEntropy().token(8)}"}
    await client.patch(VOLUMES, volume.name, {"metadata": {"resourceVersion": revision, "annotations": annotations}})
    volume.document["metadata"]["annotations"].update(annotations)


async def _delete_original(client: AsyncClient, volume: Volume, origin: str, progress: Progress) -> None:
    """Delete the old copy, once the claim has the new one."""
    node, _, uid = origin.partition("/")
    moved, (namespace, _, name) = await client.get(VOLUMES, volume.name), volume.claim.partition("/")
    if await datacheck.claim_of(client, moved):
        await datacheck.verify(client, namespace, name, volumedata.data_id(moved))
    try:
        await _delete_copy(client, volume, node, uid, progress)
    except VolumeError as error:
        raise VolumeError(
            f"{volume.name} was moved and can be used, but its old copy on {node} is not deleted: {error}. "
            f"Repeat the command, or keep that copy: {shell_command('steer annotate pv {} {}-', volume.name, local.MOVED_FROM)}"
        ) from None
    await client.patch(VOLUMES, volume.name, {"metadata": {"annotations": {local.MOVED_FROM: None}}})


async def _delete_copy(client: AsyncClient, volume: Volume, node: str, uid: str, progress: Progress) -> None:
    """Delete the orphaned copy on a node, unless it may have something that the volume lacks."""
    listing = await list_volumes(client, node)
    if node in listing.gaps:
        raise VolumeError(f"cannot list the volumes of {node}: {listing.gaps[node]}")
    for copy in listing.volumes:
        if copy.path != volume.path:
            continue
        if copy.is_being_erased or (copy.status == ORPHANED and _is_left_over(listing, copy, volume, uid)):
            progress.begin(f"deleting the old copy on {node}")
            await orphaned.delete(client, copy)
        elif copy.status == ORPHANED:
            progress.warn(f"the copy of {volume.name} on {node} is kept, because it may have newer data")


def _is_left_over(listing: Listing, copy: Volume, volume: Volume, uid: str) -> bool:
    """Whether an orphan is the redundant copy of a move. Raises VolumeError if the volume's own data is in doubt.

    Agents of earlier versions record no lineage. Then it must be enough that no PersistentVolume with another UID than
    `uid` has used the copy.
    """
    others = copies_of(listing, copy).others
    kept = next((each for each in others if each.volume.name == volume.name and each.volume.status != ORPHANED), None)
    if kept is None or kept.volume.presence != Presence.PRESENT:
        raise VolumeError(f"no other node confirms that it has the data of {volume.name}")
    is_contained = kept.relation in (Relation.SAME, Relation.NEWER, Relation.UNKNOWN)
    return is_contained and copy.document.get("uid") in ("", uid)
