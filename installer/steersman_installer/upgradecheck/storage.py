"""The checks of volumes before a rollback."""

from __future__ import annotations

from collections.abc import AsyncIterator
from typing import Final

from steersman import quantity
from steersman.client import AsyncClient
from steersman.types.storage import PersistentVolume, PersistentVolumeClaim
from steersman_common.volumes import failover, local, margins
from steersman_common.volumes.builder import path_of
from steersman_common.volumes.data import is_held_for_live_copy
from steersman_installer.upgradecheck.state import label
from steersman_storage import nodepages

NODE_TIMEOUT_S: Final = 5.0


async def restored_live_copies(client: AsyncClient) -> AsyncIterator[str]:
    for claim in await client.list(PersistentVolumeClaim):
        if is_held_for_live_copy(claim.to_dict()):
            yield f"{label('pvc', claim)} has a live copy, and would lose its hold in a clone, a backup or a snapshot"


async def shrunk_volumes(client: AsyncClient) -> AsyncIterator[str]:
    """Find the replicated volumes that an agent of 0.9.0 would leave resized down.

    It resizes the others up, as for an expansion. It refuses that for a claim that is larger than its disk.
    Raises ConnectionError at the end if a node has not answered, or has left out one of its volumes.
    """
    unanswered = []
    volumes = [volume for volume in await client.list(PersistentVolume) if failover.is_replicated(volume)]
    for node in sorted({local.node_of(volume) for volume in volumes}):
        try:
            protections = margins.decode(await _page(client, node, margins.PAGE))
        except ConnectionError as error:
            unanswered.append(f"{node} does not say which of its volumes are resized down: {error}")
            continue
        for volume in (volume for volume in volumes if local.node_of(volume) == node):
            found = protections.get(volume.name)
            if found is None:
                unanswered.append(f"{node} does not say whether {label('pv', volume)} is resized down")
            elif found.is_shrunk and quantity.units(volume.spec.capacity["storage"]) > found.disk_bytes:
                yield f"{label('pv', volume)} would stay resized down, at {path_of(volume.to_dict())} on {node}"
    if unanswered:
        raise ConnectionError("; ".join(unanswered))


async def _page(client: AsyncClient, node: str, path: str) -> str:
    status, body = await nodepages.read(client, node, path, "", NODE_TIMEOUT_S)
    if status != 200:
        raise ConnectionError(body)
    return body
