"""Lets moves, restores and recoveries treat a directory in place as a provisioned volume that changes its node.

They work with its stand-in (`steersman_common.volumes.inplace`), whose path is in the cluster's own directory. So no
request that writes ever has the path of the user's directory.
"""

from __future__ import annotations

from dataclasses import replace

from steersman.client import AsyncClient
from steersman.document import Document
from steersman_common.notfound import ignoring
from steersman_common.volumes import builder, inplace, local
from steersman_common.volumes.classes import class_name
from steersman_common.volumes.listing import Presence, Volume
from steersman_storage.volumes import datacheck
from steersman_storage.volumes.listing import list_volumes


async def of_document(client: AsyncClient, volume: Document) -> Document:
    """Return the stand-in of a directory in place, and any other PersistentVolume as it is. Raises ApiError."""
    if not inplace.is_in_place(volume):
        return volume
    name = class_name(await datacheck.claim_of(client, volume) or volume)
    storage_class = None
    if name:
        with ignoring("NotFound", "Forbidden"):
            storage_class = await client.get("storageclasses", name)
    return inplace.stand_in(volume, name, storage_class)


async def of_volume(client: AsyncClient, volume: Volume) -> Volume:
    """Like `of_document`, for a listed volume."""
    document = await of_document(client, volume.document)
    return replace(volume, document=document, path=str(builder.path_of(document)))


async def with_state(client: AsyncClient, volume: Document) -> Document:
    """Like `of_document`, but the stand-in's data is missing if its node does not find the directory now."""
    document = await of_document(client, volume)
    if inplace.is_in_place(volume):
        listed = (await list_volumes(client, inplace.node_of(volume))).volumes
        if any((each.name, each.presence) == (volume["metadata"]["name"], Presence.ABSENT) for each in listed):
            document["metadata"]["annotations"][local.PROBLEM] = local.DATA_MISSING
    return document
