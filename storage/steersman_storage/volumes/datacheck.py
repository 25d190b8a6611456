"""The last step of every command that puts data into a claim: check that the claim has that data."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

from steersman.client import AsyncClient
from steersman.document import Document
from steersman.errors import ApiError
from steersman.types import Node
from steersman.types.storage import PersistentVolumeClaim
from steersman_common.notfound import or_none
from steersman_common.volumes import data as volumedata
from steersman_common.volumes.listing import MISSING, Listing, Presence, Volume
from steersman_common.volumes.local import DATA_MISSING, DATA_UNCONFIRMED
from steersman_storage.volumes.orphaned import CLAIMS, VOLUMES, VolumeError, until

CONFIRMATION_TIMEOUT_S: Final = 30.0  # a connected node reports within seconds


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


async def annotate_claim(client: AsyncClient, claim: Document, annotations: Mapping[str, str | None]) -> None:
    """Change this claim's annotations, and never those of a new claim with its name. Raises ApiError."""
    metadata = claim["metadata"]
    patch = {"metadata": {"uid": metadata["uid"], "annotations": annotations}}
    await client.patch(CLAIMS, metadata["name"], patch, metadata["namespace"])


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


async def node_problem(client: AsyncClient, volume: Volume) -> str:
    """Why a volume's node cannot act on it now; "" if it can, or if the user may not know."""
    try:
        return "" if not volume.node or (await client.get(Node, volume.node)).ready else f"{volume.node} is not Ready"
    except ApiError as error:
        return f"{volume.node} is not in the cluster" if error.reason == "NotFound" else ""


async def await_confirmation(client: AsyncClient, namespace: str, name: str) -> None:
    """Wait until the node of a claim that came back from the trash has found its data. Raises ApiError, VolumeError.

    This reads only the claim, so it works for the users of a namespace.
    """
    subject = f"the claim {namespace}/{name} exists, but"

    async def is_confirmed() -> bool:
        claim = await client.get(PersistentVolumeClaim, name, namespace)
        messages = {condition.type: condition.message for condition in claim.status.conditions}
        if DATA_MISSING in messages:
            raise VolumeError(f"{subject} does not have its data. {messages[DATA_MISSING]}")
        return DATA_UNCONFIRMED not in messages

    await until(is_confirmed, f"{subject} its node has not confirmed the data", CONFIRMATION_TIMEOUT_S)


def check_confirmed(listing: Listing, volume: Volume) -> None:
    """Raises VolumeError unless a local volume's node has just found its data, or knows that it never had any."""
    if volume.presence == Presence.PRESENT or not volume.node or not volumedata.is_provisioned(volume.document):
        return
    if reason := listing.gaps.get(volume.node):
        raise VolumeError(f"{volume.node} cannot confirm the data of {volume.name}: {reason}")
    if volume.status == MISSING or volumedata.volume_state(volume.document) != volumedata.State.EMPTY:
        raise VolumeError(f"{volume.node} does not find the data of {volume.name}: see `steer volume list`")
