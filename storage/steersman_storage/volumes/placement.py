"""Chooses a node for a local volume, and points the volume to it. Moves and restores both use this."""

from __future__ import annotations

from collections.abc import Mapping, Sequence

from steersman.document import annotations_of
from steersman.types import Node
from steersman_common.nodes.recovery import recover_command
from steersman_common.text.shell import shell_command
from steersman_common.volumes import failover
from steersman_common.volumes.listing import Volume
from steersman_storage.volumes.orphaned import VolumeError


def schedulable(nodes: Mapping[str, Node]) -> list[str]:
    """The nodes that any pod can run on. Raises VolumeError if there is none."""
    names = sorted(
        name for name, node in nodes.items() if node.ready and not (node.spec.unschedulable or node.spec.taints)
    )
    if not names:
        raise VolumeError("no other node is Ready, schedulable and without taints: name a node with --to")
    return names


def default_target(volumes: Sequence[Volume], nodes: Mapping[str, Node]) -> str:
    """Choose a node for volumes, preferably one with a failover copy. Raises VolumeError if there is none."""
    keepers = [annotations_of(volume.document).get(failover.NODE) for volume in volumes]
    return max(schedulable(nodes), key=keepers.count)


def ready_node(nodes: Mapping[str, Node], name: str) -> Node:
    """Raises VolumeError unless the node exists and is Ready."""
    if name not in nodes:
        raise VolumeError(f'there is no node "{name}"; the nodes are {", ".join(sorted(nodes))}')
    if not nodes[name].ready:
        raise VolumeError(
            f"{name} is not Ready. Start it or, if it is gone for good, run `{recover_command(name)}` or "
            f"`{shell_command('steer delete node {}', name)}`"
        )
    return nodes[name]
