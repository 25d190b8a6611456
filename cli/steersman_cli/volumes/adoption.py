"""Gives a claim another node's copy of its own volume, such as one that was salvaged from a dead node's disk.

The claim keeps its name, which a StatefulSet needs. Nothing is erased: the volume's present copy becomes an orphan.
"""

from __future__ import annotations

from steersman.client import AsyncClient
from steersman.document import Document, annotations_of
from steersman.types import Node
from steersman_cli.volumes import placement
from steersman_cli.volumes.recovery import CLAIMS, VOLUMES
from steersman_cli.volumes.transfer import Progress
from steersman_common.notfound import or_none
from steersman_common.volumes.copies import competing_copies
from steersman_common.volumes.data import HELD
from steersman_common.volumes.listing import MISSING, ORPHANED, Listing, Volume
from steersman_common.volumes.local import DIRECTORY


async def stranded_volume(
    client: AsyncClient, listing: Listing, orphan: Volume, namespace: str, claim_name: str
) -> Volume | None:
    """Return the claim's volume, if that is missing or held and the orphan is a copy of it. Raises ApiError."""
    claim = await or_none(client.get(CLAIMS, claim_name, namespace))
    if claim is None or orphan.status != ORPHANED:
        return None
    for volume in (*listing.volumes, *listing.elsewhere):
        if volume.phase != "Bound" or (volume.name, volume.path) != (claim["spec"].get("volumeName"), orphan.path):
            continue
        is_stranded = volume.status == MISSING or HELD in annotations_of(claim)
        if is_stranded and any(copy.volume == orphan for copy in competing_copies(listing, volume)):
            return volume
    return None


async def take_over(client: AsyncClient, volume: Volume, orphan: Volume, progress: Progress) -> Document:
    """Point a volume to the orphan's node, and return the PersistentVolume. Raises ApiError, VolumeError."""
    node = await client.get(Node, orphan.node)
    async with placement.mounts_blocked(client, volume, node.name):
        await placement.rehome(client, volume, node, orphan.document.get("layout", DIRECTORY), progress)
    namespace, _, claim = volume.claim.partition("/")
    await client.patch(CLAIMS, claim, {"metadata": {"annotations": {HELD: None}}}, namespace)
    document: Document = await client.get(VOLUMES, volume.name)
    return document
