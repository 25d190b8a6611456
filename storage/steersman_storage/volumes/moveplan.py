"""Chooses the nodes for `steer volume move`, before anything is changed."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from typing import Final

from steersman.client import AsyncClient
from steersman.document import annotations_of
from steersman.types import Node
from steersman_common.cluster import versions
from steersman_common.volumes import builder, failover, inplace, local
from steersman_common.volumes.listing import Listing, Volume
from steersman_storage.volumes import moving, transfer, usage
from steersman_storage.volumes.listing import list_volumes
from steersman_storage.volumes.orphaned import VolumeError
from steersman_storage.volumes.placement import Fit, NodeFinder, has_replicated, ready_node

# Serves 0.9.0: its agent stores a default volume in a sparse disk image, and converts none.
DIRECTORY_AGENTS: Final = (0, 10, 0)
TOO_OLD: Final = "the agent of {} is too old to store a volume as a directory: upgrade it"


@dataclass(slots=True)
class MovePlan:
    """`nodes` has the new node of each volume that can move, and `obstacles` says why the others cannot.

    A disk image that is to become a directory where it is has its own node in `nodes`.
    """

    nodes: dict[str, str] = field(default_factory=dict)  # by the volume's name
    obstacles: list[tuple[Volume, str]] = field(default_factory=list)
    warnings: list[str] = field(default_factory=list)


async def plan_moves(client: AsyncClient, volumes: Sequence[Volume], target: str | None) -> MovePlan:
    """Raises ApiError, or VolumeError if the user has named no `target` and no other node suits a pod's volumes."""
    plan, movable = MovePlan(), []
    nodes = {node.name: node for node in await client.list(Node)}
    if target is not None:
        ready_node(nodes, target)
    for volume in volumes:
        if volume.node == target:
            if builder.is_convertible(volume.document):
                await _plan_conversion(client, volume, nodes[volume.node], plan)
            continue
        try:
            moving.check_movable(volume)
            if target in _outdated_nodes([volume], nodes):
                raise VolumeError(TOO_OLD.format(target))
            check_agent(volume, nodes)
            await usage.check_unused(client, volume)
        except VolumeError as error:
            plan.obstacles.append((volume, str(error)))
        else:
            movable.append(volume)
    finder = await NodeFinder.read(client, map(_key, movable))
    listing = await list_volumes(client) if target is None and movable else Listing([], {})
    waiting = _groups(finder, movable)
    while waiting:  # a pod may need to be near one that is placed after it
        refused = []
        for group in waiting:
            keys = set(map(_key, group))
            fit = await finder.fit(keys, needs_btrfs=has_replicated(volume.document for volume in group))
            outdated = _outdated_nodes(group, nodes)
            if (node := target or _best_node(fit, group, listing, outdated)) is None:
                refused.append((group, fit))
                continue
            if node in outdated:
                raise VolumeError(TOO_OLD.format(node))
            finder.place(keys, node)
            plan.nodes |= {volume.name: node for volume in group}
            if warning := fit.warning(keys, node):
                plan.warnings.append(warning)
        if len(refused) == len(waiting):
            raise VolumeError(_refusal(refused))
        waiting = [group for group, _ in refused]
    return plan


def check_agent(volume: Volume, nodes: Mapping[str, Node]) -> None:
    """Raises VolumeError if a volume's agent is too old to read it."""
    if inplace.is_in_place(volume.document) and (obstacle := inplace.unreadable_message(nodes[volume.node])):
        raise VolumeError(obstacle)


async def _plan_conversion(client: AsyncClient, volume: Volume, node: Node, plan: MovePlan) -> None:
    """The pods are checked last, so that nobody stops them for a move that the node then refuses."""
    try:
        moving.check_movable(volume)
        if not _makes_directories(node):
            raise VolumeError(TOO_OLD.format(node.name))
        await transfer.check_conversion(client, volume.node, volume.document)
        await usage.check_unused(client, volume)
    except VolumeError as error:
        plan.obstacles.append((volume, str(error)))
    else:
        plan.nodes[volume.name] = volume.node


def _makes_directories(node: Node) -> bool:
    return versions.of_agent(node.status.node_info.kubelet_version) >= DIRECTORY_AGENTS


def _outdated_nodes(group: Sequence[Volume], nodes: Mapping[str, Node]) -> set[str]:
    """The nodes that would make one of the volumes a sparse image. Between older agents, a move stays possible."""
    outdated = {name for name, node in nodes.items() if not _makes_directories(node)}
    for volume in group:
        is_default = builder.wants_directory(volume.document) and local.SIZE not in annotations_of(volume.document)
        if is_default and volume.node not in outdated:
            return outdated
    return set()


def _key(volume: Volume) -> str:
    """A released volume still has the name of its deleted claim, whose successor must not count."""
    return volume.claim if volume.phase == "Bound" else volume.name


def _groups(finder: NodeFinder, volumes: Sequence[Volume]) -> list[list[Volume]]:
    """Group the volumes by their pods. Those without a known pod stay together, because they may share one."""
    groups, unused = [], []
    for keys in finder.users.groups(set(map(_key, volumes))):
        group = [volume for volume in volumes if _key(volume) in keys]
        if finder.users.of(keys):
            groups.append(group)
        else:
            unused += group
    return [*groups, unused] if unused else groups


def _best_node(fit: Fit, group: Sequence[Volume], listing: Listing, outdated: set[str]) -> str | None:
    """Prefer a node that is not outdated and has no other copy at the volumes' paths, and then their failover node."""
    annotations = [annotations_of(volume.document) for volume in group]
    keepers = [each.get(failover.NODE) for each in annotations]
    attempted = {each.get(local.COPIED_TO, "").partition("/")[0] for each in annotations}
    paths = {volume.path for volume in group}
    copies = [copy for copy in (*listing.volumes, *listing.trash) if copy.path in paths]
    occupied = {copy.node for copy in copies if not copy.document.get("empty")} - attempted
    sources = {volume.node for volume in group}
    candidates = [node for node in fit.nodes if node not in sources]
    return min(
        candidates,
        key=lambda node: (node in outdated, node in occupied, -keepers.count(node), node not in attempted),
        default=None,
    )


def _refusal(refused: Sequence[tuple[Sequence[Volume], Fit]]) -> str:
    lines = ["nothing was moved:"]
    for group, fit in refused:
        reason = fit.refusal or f"It fits only on {', '.join(fit.nodes)}"
        lines.append(f"  {', '.join(map(_key, group))}: no other node can run {fit.subject}. {reason}")
    lines.append(
        "Move all claims of a pod together, add a node that suits it, or change the workload. To move the data "
        "regardless, name a node with --to"
    )
    return "\n".join(lines)
