"""Reads the store and asks the nodes, for a `Listing` of the local volumes."""

from __future__ import annotations

import asyncio
from collections.abc import Iterable, Sequence
from typing import Final
from urllib.parse import urlencode

import msgspec

from steersman.client import AsyncClient
from steersman.document import annotations_of
from steersman.errors import ApiError
from steersman_common.notfound import ignoring
from steersman_common.volumes import failover
from steersman_common.volumes.copies import may_be_related
from steersman_common.volumes.listing import NOT_IN_CLUSTER, Disks, Listing, Volume, class_directories, from_trash, join
from steersman_common.volumes.trash import TrashedVolume
from steersman_storage import nodepages

NODE_TIMEOUT_S: Final = 15.0  # how long a node may take to list the volumes on its disks


async def list_volumes(client: AsyncClient, node: str = "") -> Listing:
    """The volumes of all nodes, or of one. Raises ApiError."""
    nodes = (await client.list("nodes")).items
    parents = class_directories((await client.list("storageclasses")).items)
    names = {document["metadata"]["name"] for document in nodes}
    answers = await ask_nodes(client, names & {node} if node else names, parents)
    # Read the store after the disks, so that a volume that is created meanwhile does not look like an orphan.
    earlier_trash = await _visible_trash(client)
    stored = (await client.list("persistentvolumes")).items
    trash = await _visible_trash(client)
    listing = join(stored, trash, nodes, answers, earlier_trash)
    if not node:
        return listing
    if node not in names:
        answers[node] = NOT_IN_CLUSTER
    answers |= await ask_nodes(client, _related_nodes(listing.on(node), node) & names, parents)
    return join(stored, trash, nodes, answers, earlier_trash).on(node)


def _related_nodes(listing: Listing, node: str) -> set[str]:
    """The other nodes on which the store places copies of a node's data."""
    own = [volume for volume in (*listing.volumes, *listing.trash) if volume.phase != "Bound"]
    keepers = {annotations_of(volume.document).get(failover.NODE, "") for volume in listing.volumes}
    copied = {copy.volume for copy in listing.failover_copies.get(node, ())}
    return keepers | {
        other.node
        for other in listing.elsewhere
        if node in other.seen_on or other.name in copied or any(may_be_related(volume, other) for volume in own)
    }


async def visible_listing(client: AsyncClient, namespace: str) -> Listing:
    """All volumes, or only a namespace's trash, or nothing: as much as the user may list. Raises ApiError."""
    with ignoring("Forbidden"):
        return await list_volumes(client)
    with ignoring("Forbidden", "NotFound"):
        return Listing([], {}, await list_trash(client, namespace))
    return Listing([], {})


async def list_trash(client: AsyncClient, namespace: str = "") -> list[Volume]:
    """List the whole trash, oldest first. Raises ApiError.

    A user who may not list the whole trash gets the trashed volumes of `namespace`.
    """
    try:
        trash = await client.list(TrashedVolume)
    except ApiError as error:
        if error.reason == "NotFound":  # the cluster's version has no trash
            return []
        if error.reason != "Forbidden" or not namespace:
            raise
        uid = (await client.get("namespaces", namespace))["metadata"]["uid"]
        trash = await client.list(TrashedVolume, fields=f"spec.namespace={namespace},spec.namespaceUID={uid}")
    return [from_trash(trashed) for trashed in sorted(trash, key=lambda trashed: trashed.deletion_order)]


async def _visible_trash(client: AsyncClient) -> list[Volume]:
    """List the trash, or nothing if the user may not list it.

    A role that was written before the trash existed must still be able to list volumes.
    """
    with ignoring("Forbidden"):
        return await list_trash(client)
    return []


async def ask_nodes(client: AsyncClient, nodes: Iterable[str], parents: Sequence[str]) -> dict[str, Disks | str]:
    """By node, the volumes on its disks, or why it did not answer. `parents` are further directories to search."""
    names = sorted(nodes)
    return dict(zip(names, await asyncio.gather(*(_on_disk(client, name, parents) for name in names)), strict=True))


async def _on_disk(client: AsyncClient, node: str, parents: Sequence[str]) -> Disks | str:
    """Return the volumes on a node's disks, or an error message."""
    query = urlencode({"parent": parents}, doseq=True)
    status, body = await nodepages.read(client, node, "volumes", query, NODE_TIMEOUT_S)
    if status != 200:
        return body
    try:
        return msgspec.json.decode(body, type=Disks)
    except msgspec.DecodeError:
        return "its answer is incomplete"
