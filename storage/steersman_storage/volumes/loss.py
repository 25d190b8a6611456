"""Lets a volume whose data is missing start empty."""

from __future__ import annotations

from collections.abc import Container

from steersman.client import AsyncClient
from steersman.types import Node
from steersman_common.volumes import local
from steersman_common.volumes.listing import MISSING, Volume
from steersman_storage.volumes import rehoming
from steersman_storage.volumes.orphaned import VOLUMES, VolumeError, check_provisioned


async def accept_loss(client: AsyncClient, volume: Volume, target: str = "", occupied: Container[str] = ()) -> str:
    """Let a volume whose data is missing start empty. Returns its node, which is a new one if the old one is gone.

    The `occupied` nodes have other data at the volume's path.

    Raises ApiError, VolumeError.
    """
    if volume.status != MISSING:
        is_accepted = local.LOSS_ACCEPTED in volume.document.get("metadata", {}).get("annotations", {})
        if is_accepted and target in ("", volume.node):
            return volume.node
        raise VolumeError(f"{volume.name} is {volume.status}: its node has not reported its data as missing")
    check_provisioned(volume)
    nodes = {node.name: node for node in (await client.list(Node)).items}
    if not volume.node or volume.node in nodes:
        if target not in ("", volume.node):
            raise VolumeError(f"{volume.node} is still in the cluster, so the volume stays there: omit --to")
        annotations = rehoming.starting_empty() | dict.fromkeys(
            (local.PROBLEM, local.PROBLEM_MESSAGE, local.PROBLEM_REASON)
        )
        # A copy that an unfinished move left behind is no longer redundant.
        annotations |= {local.COPIED_TO: None, local.MOVED_FROM: None}
        metadata = {"resourceVersion": volume.document["metadata"]["resourceVersion"], "annotations": annotations}
        await client.patch(VOLUMES, volume.name, {"metadata": metadata})
        return volume.node
    # Always choose the first usable node, so that the volumes of one pod stay together.
    usable = sorted(name for name, node in nodes.items() if node.ready and not node.spec.unschedulable)
    untainted = [name for name in usable if not nodes[name].spec.taints]
    target = target or min(untainted, key=lambda name: name in occupied, default="")
    if target in occupied:
        raise VolumeError(
            f"{volume.name} cannot start empty on {target}, which has a copy of it: see `steer volume list`"
        )
    if target not in usable:
        raise VolumeError(
            f"specify a Ready, schedulable node with --to; available nodes: {', '.join(usable) or 'none'}"
        )
    await rehoming.recreate_on(client, volume.document, nodes[target], rehoming.StartEmpty())
    return target
