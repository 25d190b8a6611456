"""Moves a local volume to another node. Its claim stays, and so does the name of its PersistentVolume.

The steps are ordered so that a failure at any point loses nothing: pods are kept away from the volume, the data is
copied and checksummed, the PersistentVolume is pointed to the new node, and only then is the old data deleted.
"""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Mapping
from contextlib import asynccontextmanager, suppress
from typing import Any

from steersman._shared import localvolumes as local
from steersman._volumes import recovery, transfer
from steersman._volumes.listing import MISSING, ORPHANED, TERMINATING, Volume, list_volumes
from steersman._volumes.recovery import VOLUMES, VolumeError
from steersman._volumes.transfer import Progress
from steersman.client import AsyncClient
from steersman.errors import ApiError
from steersman.references import claim_names
from steersman.types import Node, Pod

Document = dict[str, Any]


def is_provisioned(volume: Document) -> bool:
    """Whether the cluster's own provisioner made a PersistentVolume."""
    return bool(volume["metadata"].get("annotations", {}).get(local.PROVISIONED_BY) == local.PROVISIONER)


def schedulable(nodes: Mapping[str, Node]) -> list[str]:
    """The nodes that any pod can run on. Raises VolumeError if there is none."""
    names = sorted(
        name for name, node in nodes.items() if node.ready and not (node.spec.unschedulable or node.spec.taints)
    )
    if not names:
        raise VolumeError("no other node is Ready, schedulable and without taints: name a node with --to")
    return names


def ready_node(nodes: Mapping[str, Node], name: str) -> Node:
    """Raises VolumeError unless the node exists and is Ready."""
    if name not in nodes:
        raise VolumeError(f'there is no node "{name}"; the nodes are {", ".join(sorted(nodes))}')
    if not nodes[name].ready:
        raise VolumeError(f"{name} is not Ready. Start it or, if it is gone for good, run `steer delete node {name}`")
    return nodes[name]


async def _users(client: AsyncClient, volume: Volume) -> list[Pod]:
    """The pods on nodes that name the volume's claim."""
    namespace, _, claim = volume.claim.partition("/")
    pods = (await client.list(Pod, namespace)).items if claim else ()
    return [pod for pod in pods if claim in claim_names(pod) and pod.spec.node_name and not pod.finished]


async def check_unused(client: AsyncClient, volume: Volume) -> None:
    """Raises VolumeError if a pod uses the volume."""
    if pods := await _users(client, volume):
        raise VolumeError(
            f"the pod {pods[0].key} uses the claim {volume.claim}. Stop the pod first: scale its workload to 0, or run "
            f"`steer drain {pods[0].spec.node_name} --ignore-daemonsets`"
        )


@asynccontextmanager
async def held(client: AsyncClient, volume: Volume, target: str) -> AsyncIterator[None]:
    """Keep new pods from mounting a volume. The block is to end with `rehome`."""
    await client.patch(VOLUMES, volume.name, {"metadata": {"annotations": {local.MOVING_TO: target}}})
    try:
        if volume.status != MISSING:
            await check_unused(client, volume)
        yield
    except BaseException:
        with suppress(ApiError):
            await client.patch(VOLUMES, volume.name, {"metadata": {"annotations": {local.MOVING_TO: None}}})
        raise


async def rehome(client: AsyncClient, volume: Volume, node: Node, layout: str, progress: Progress) -> None:
    """Point a held volume to the node that now has its data. Pods that wait for it on the old node are rescheduled."""
    document = await client.get(VOLUMES, volume.name)
    if document["metadata"]["annotations"].get(local.MOVING_TO) != node.name:
        raise VolumeError(f"the move of {volume.name} was cancelled; the copy on {node.name} is orphaned")
    # The object is deleted and created again, and Ctrl-C must not come between these steps.
    recreating = asyncio.ensure_future(recovery.recreate_on(client, document, node, layout))
    try:
        await asyncio.shield(recreating)
    finally:
        await recreating
    for pod in await _users(client, volume):
        if pod.spec.node_name == node.name:
            continue
        if any(owner.controller for owner in pod.metadata.owner_references):
            with suppress(ApiError):
                await client.delete(Pod, pod.name, pod.namespace, uid=pod.uid)
        else:
            progress.warn(
                f"the pod {pod.key} waits for the volume on {pod.spec.node_name}: delete it and create it again"
            )


def check_movable(volume: Volume) -> None:
    """Raises VolumeError unless the volume's data can be moved."""
    if volume.status == ORPHANED:
        raise VolumeError(f"{volume.name} is orphaned: first run `steer volume adopt {volume.name}`, or delete it")
    if volume.status == MISSING:
        raise VolumeError(
            f"the data of {volume.name} is missing: `steer backup restore --claim {volume.claim}` restores it"
        )
    if volume.status == TERMINATING:
        raise VolumeError(f"{volume.name} is being deleted")
    if not is_provisioned(volume.document):
        raise VolumeError(f"{volume.name} was not provisioned by the cluster: copy {volume.path} by hand")
    if not volume.node:
        raise VolumeError(f"{volume.name} is on shared storage, which all nodes can use")


async def move(client: AsyncClient, volume: Volume, target: Node, progress: Progress) -> None:
    """Move a volume that no pod uses. Raises ApiError, VolumeError."""
    check_movable(volume)
    async with held(client, volume, target.name):
        progress.begin(f"moving {volume.claim or volume.name} from {volume.node} to {target.name}")
        try:
            async with transfer.exported(client, volume.node, [volume.document], unused=True) as export:
                archive = export.next_archive()
                layout = await transfer.import_volume(
                    client, target.name, volume.document, archive, progress, overwrite=False
                )
        except transfer.NoDataError:
            if local.LAYOUT in volume.document["metadata"]["annotations"]:
                raise
            layout = ""  # it was never used
        except transfer.DataExistsError as error:
            raise VolumeError(
                f"{error}. Delete that copy first: steer volume delete {volume.name} --node {target.name}"
            ) from None
        await rehome(client, volume, target, layout, progress)
    for old in (await list_volumes(client, volume.node)).volumes:
        if old.status == ORPHANED and old.path == volume.path:
            progress.begin(f"deleting the old copy on {volume.node}")
            try:
                await recovery.delete(client, old)
            except VolumeError as error:
                progress.warn(f"the volume was moved, but its old copy is not deleted yet: {error}")
