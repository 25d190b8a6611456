"""NodeVolumeLimits: a driver (CSI) attaches only so many volumes to a node.

How many is in the node's CSINode; what counts is each volume once, however many pods use it, also those that are being detached.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Sequence
from typing import Final

import numpy as np

from control.scheduler.nodes import NodeTable
from control.scheduler.plugin import ClusterEvent, Filter, Refusal
from control.scheduler.pod import PodInfo
from steersman.types.storage import PersistentVolumeClaim

REASON: Final = "node(s) exceed max volume count"

DriverVolume = tuple[str, str]  # driver, and the volume's handle; of one that is still to be made: its claim


def refuse(pod: PodInfo, nodes: NodeTable) -> Sequence[Refusal]:
    wanted = {found for one in pod.claims if (found := _volume(nodes, nodes.volumes.claim(pod.namespace, one.name)))}
    if not wanted:
        return ()
    limits = _limits(nodes, {driver for driver, _ in wanted})
    if not limits:
        return ()
    present = _attached(nodes, {driver for _, driver in limits})
    full = np.zeros(nodes.size, np.bool_)
    for (row, driver), limit in limits.items():
        there = present[row]
        fresh = sum(one[0] == driver and one not in there for one in wanted)
        full[row] |= fresh > 0 and fresh + sum(one[0] == driver for one in there) > limit
    return (Refusal(REASON, full),)


def _volume(nodes: NodeTable, claim: PersistentVolumeClaim | None) -> DriverVolume | None:
    """What a claim will take of a driver's room; None: it does not belong to a driver."""
    if claim is None:
        return None
    volume = nodes.volumes.volume_of(claim)
    if volume is not None:
        return (volume.spec.csi.driver, volume.spec.csi.volume_handle) if volume.spec.csi is not None else None
    storage_class = nodes.volumes.storage_class(claim.spec.storage_class_name)
    return (storage_class.provisioner, claim.key) if storage_class is not None else None


def _limits(nodes: NodeTable, drivers: set[str]) -> dict[tuple[int, str], int]:
    """By a node's row and a driver's name, where the driver says how many."""
    found = {}
    for one in nodes.volumes.csi_nodes():
        row = nodes.rows.get(one.name)
        for driver in one.spec.drivers if row is not None else ():
            if driver.name in drivers and driver.allocatable is not None and driver.allocatable.count is not None:
                assert row is not None
                found[row, driver.name] = driver.allocatable.count
    return found


def _attached(nodes: NodeTable, drivers: set[str]) -> defaultdict[int, set[DriverVolume]]:
    """The volumes of some drivers that each node has: those of its pods, and those that are attached still."""
    found: defaultdict[int, set[DriverVolume]] = defaultdict(set)
    for key, users in nodes.claim_users.items():
        volume = _volume(nodes, nodes.volumes.claim(*key.split("/", 1)))
        if volume is not None and volume[0] in drivers:
            for row in set(users.values()):
                found[row].add(volume)
    for attachment in nodes.volumes.attachments():
        place = nodes.rows.get(attachment.spec.node_name)
        source = nodes.volumes.volume(attachment.spec.source.persistent_volume_name)
        if (
            place is not None
            and source is not None
            and source.spec.csi is not None
            and attachment.spec.attacher in drivers
        ):
            found[place].add((source.spec.csi.driver, source.spec.csi.volume_handle))
    return found


FILTER = Filter("NodeVolumeLimits", refuse, ClusterEvent.NODE_ADDED | ClusterEvent.POD_REMOVED | ClusterEvent.VOLUMES)
