"""The checks before and after `steer volume delete`. The node asks the gate too, but cannot answer the user."""

from __future__ import annotations

from steersman.client import AsyncClient
from steersman_common.gate.erasing import PathUser, other_user
from steersman_common.notfound import ignoring
from steersman_common.volumes.data import is_provisioned
from steersman_common.volumes.listing import ORPHANED, Listing, Presence, Volume
from steersman_storage.volumes.listing import list_volumes
from steersman_storage.volumes.orphaned import VolumeError


def check_unused(listing: Listing, volume: Volume) -> None:
    """Raise VolumeError if a volume's data is also that of a hand-made volume, or may be that of a trashed one."""
    users = []
    for other in (*listing.volumes, *listing.elsewhere):
        if other is volume or other.trashed or other.status == ORPHANED or is_provisioned(other.document):
            continue
        if not other.node or volume.node in ("", other.node):
            users.append(PathUser(f"the volume {other.name}", other.path))
    if refusal := other_user(volume.path, users):
        raise VolumeError(f"{volume.name} was not deleted, because {refusal}. Delete that PersistentVolume first")
    if volume.status != ORPHANED:
        return
    for other in (*listing.trash, *listing.elsewhere):
        is_unconfirmed = other.presence == Presence.UNKNOWN and other.node in listing.nodes
        if other.trashed and is_unconfirmed and other_user(volume.path, [PathUser(other.name, other.path)]):
            raise VolumeError(
                f"{volume.name} was not deleted, because it may be the trashed volume of {other.node}, on a disk that "
                f"both nodes see. Repeat the command when {other.node} is back, or has been deleted"
            )


async def check_erased(client: AsyncClient, volume: Volume) -> None:
    """Raise VolumeError if a node has kept a deleted volume's data, as far as the user may see. Raises ApiError."""
    if not volume.node:
        return
    with ignoring("Forbidden"):
        for other in (await list_volumes(client, volume.node)).volumes:
            if (other.status, other.path) == (ORPHANED, volume.path):
                raise VolumeError(
                    f"{volume.node} has kept the data in {volume.path}, because a pod or another volume has used it. "
                    "It is now an orphan. To erase it, stop the pods that mount that path, and repeat the command"
                )
