"""Switches several claims to restored data, so that no pod sees a mix of old and new. Restores and recoveries use this.

Several volumes cannot be switched in one step. So their claims are *held*: they have the annotation `SWAPPING` from
before the first switch until after the last, and no pod starts on them meanwhile.
"""

from __future__ import annotations

from collections.abc import AsyncIterator, Sequence
from contextlib import AsyncExitStack, asynccontextmanager
from typing import Final

from steersman._client.conflicts import retry_on_conflict
from steersman.client import AsyncClient
from steersman.document import Document, annotations_of
from steersman.types import Node
from steersman_common.volumes.data import SWAPPING
from steersman_storage.volumes import datacheck, rehoming
from steersman_storage.volumes.orphaned import VOLUMES, VolumeError

MOVED_MEANWHILE: Final = "another command has just moved its volume"


@asynccontextmanager
async def holding(
    client: AsyncClient, volumes: Sequence[Document], backup: str, lost_node: str = ""
) -> AsyncIterator[None]:
    """Hold the claims of these volumes, for a block that makes the last checks. Raises ApiError.

    If the block succeeds, the claims stay held until `release`. If it fails, only the holds of an earlier run stay,
    because that run may have switched some volumes.
    """
    async with AsyncExitStack() as on_failure:
        for volume in volumes:
            if not await _set_hold(client, volume, f"{backup}/{lost_node}" if lost_node else backup):
                on_failure.push_async_callback(release, client, volume)
        yield
        on_failure.pop_all()


async def release(client: AsyncClient, volume: Document) -> None:
    """Let pods start on a volume's claim. Raises ApiError."""
    await _set_hold(client, volume, None)


async def _set_hold(client: AsyncClient, volume: Document, value: str | None) -> bool:
    """Set or remove SWAPPING on a volume's claim. Returns whether the claim had it."""
    if (claim := await datacheck.claim_of(client, volume)) is None:
        return False
    if (before := annotations_of(claim).get(SWAPPING)) != value:
        await datacheck.annotate_claim(client, claim, {SWAPPING: value})
    return bool(before)


async def leave_lost_node(client: AsyncClient, volume: Document, node: Node, data: rehoming.Data) -> None:
    """Point a held claim's volume to a node. Raises ApiError, VolumeError."""

    async def attempt() -> None:
        current: Document = await client.get(VOLUMES, volume["metadata"]["name"])
        if current["metadata"]["uid"] != volume["metadata"]["uid"]:
            raise VolumeError(MOVED_MEANWHILE)
        rehoming.check_still_wanted(volume, current, node.name)
        await rehoming.recreate_on(client, current, node, data)

    await retry_on_conflict(attempt)  # a node that returns reports on the volume
