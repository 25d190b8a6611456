"""Lets a volume whose data is missing start empty."""

from __future__ import annotations

from collections.abc import Callable, Container

from steersman.client import AsyncClient
from steersman_common.volumes import inplace, local
from steersman_common.volumes.listing import MISSING, Presence, Volume
from steersman_storage.volumes import rehoming
from steersman_storage.volumes.orphaned import VOLUMES, VolumeError, check_provisioned
from steersman_storage.volumes.placement import NodeFinder, has_replicated, ready_node


async def accept_loss(
    client: AsyncClient,
    volume: Volume,
    warn: Callable[[str], None],
    target: str | None = None,
    occupied: Container[str] = (),
) -> str:
    """Let a volume whose data is missing start empty. Returns its node, which is a new one if the old one is gone.

    The `occupied` nodes have other data at the volume's path.

    Raises ApiError, VolumeError.
    """
    if volume.status != MISSING:
        is_accepted = local.LOSS_ACCEPTED in volume.document.get("metadata", {}).get("annotations", {})
        if is_accepted and target in (None, volume.node):
            return volume.node
        raise VolumeError(f"{volume.name} is {volume.status}: its node has not reported its data as missing")
    if not inplace.is_claimed(volume.document):
        check_provisioned(volume)
    elif volume.presence == Presence.ABSENT:
        raise VolumeError(volume.message)
    finder = await NodeFinder.read(client, [volume.claim])
    if not volume.node or volume.node in finder.nodes:
        if target not in (None, volume.node):
            raise VolumeError(f"{volume.node} is still in the cluster, so the volume stays there: omit --to")
        annotations = rehoming.starting_empty() | dict.fromkeys(
            (local.PROBLEM, local.PROBLEM_MESSAGE, local.PROBLEM_REASON)
        )
        # A copy that an unfinished move left behind is no longer redundant.
        annotations |= {local.COPIED_TO: None, local.MOVED_FROM: None}
        metadata = {"resourceVersion": volume.document["metadata"]["resourceVersion"], "annotations": annotations}
        await client.patch(VOLUMES, volume.name, {"metadata": metadata})
        return volume.node
    keys = {volume.claim}
    fit = await finder.fit(keys, needs_btrfs=has_replicated([volume.document]))
    if target is None and not fit.nodes:
        raise VolumeError(
            f"no node can run {fit.subject}. {fit.refusal}. To continue regardless, name a node with --to"
        )
    target = target or min(fit.nodes, key=lambda name: name in occupied)
    if target in occupied:
        raise VolumeError(
            f"{volume.name} cannot start empty on {target}, which has a copy of it: see `steer volume list`"
        )
    node = ready_node(finder.nodes, target)
    for warning in filter(None, [fit.warning(keys, target), *rehoming.revival_warnings(volume.document)]):
        warn(warning)
    await rehoming.recreate_on(client, volume.document, node, rehoming.StartEmpty())
    return target
