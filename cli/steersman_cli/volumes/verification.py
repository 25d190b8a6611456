"""The last step of every command that puts data into a claim: check that the claim has that data."""

from __future__ import annotations

from steersman.client import AsyncClient
from steersman.document import Document
from steersman_cli.volumes.recovery import CLAIMS, VOLUMES, VolumeError, until
from steersman_common import volumedata
from steersman_common.notfound import or_none


async def claim_and_volume(client: AsyncClient, namespace: str, name: str) -> tuple[Document | None, Document | None]:
    """Read a claim and the PersistentVolume that it names. Raises ApiError."""
    claim = await or_none(client.get(CLAIMS, name, namespace))
    volume_name = claim["spec"].get("volumeName") if claim else ""
    return claim, await or_none(client.get(VOLUMES, volume_name)) if volume_name else None


async def claim_of(client: AsyncClient, volume: Document) -> Document | None:
    """Read the claim that a PersistentVolume is bound to. Raises ApiError."""
    reference = volume["spec"].get("claimRef")
    claim = await or_none(client.get(CLAIMS, reference["name"], reference["namespace"])) if reference else None
    return claim if claim and volumedata.belongs_to(volume, claim) else None


async def verify(client: AsyncClient, namespace: str, name: str, data_id: str) -> None:
    """Wait until a claim is bound to the data with this ID. Raises ApiError, VolumeError."""

    async def has_data() -> bool:
        claim, volume = await claim_and_volume(client, namespace, name)
        problem = volumedata.problem(claim, volume, data_id)
        is_deleted = claim is None or claim["metadata"].get("deletionTimestamp")
        if is_deleted or (volume is not None and volumedata.data_id(volume) != data_id):  # waiting cannot help
            raise VolumeError(f"{namespace}/{name}: {problem}; see `steer volume list`")
        return not problem

    await until(has_data, f"the claim {namespace}/{name} does not have its data")
