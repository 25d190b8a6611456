"""NodeVolumeLimits: enforces the number of volumes that a CSI driver can attach to a node.

The limit is in the node's CSINode. A volume counts once, however many pods use it, and until it is fully detached.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Sequence
from typing import Final

import numpy as np

from steersman.types.storage import PersistentVolumeClaim
from steersman_control.scheduler.nodes import NodeTable
from steersman_control.scheduler.plugin import ClusterEvent, Filter, Refusal
from steersman_control.scheduler.pod import PodInfo
from steersman_control.scheduler.volumes import class_of

REASON: Final = "node(s) exceed max volume count"

DriverVolume = tuple[str, str]  # the driver, and the volume's handle or, before provisioning, the claim's key


def refuse(pod: PodInfo, nodes: NodeTable) -> Sequence[Refusal]:
    needed = {volume for ref in pod.claims if (volume := _volume(nodes, nodes.volumes.claim(pod.namespace, ref.name)))}
    if not needed:
        return ()
    limits = _limits(nodes, {driver for driver, _ in needed})
    if not limits:
        return ()
    attached = _attached(nodes, {driver for _, driver in limits})
    full = np.zeros(nodes.size, np.bool_)
    for (row, driver), limit in limits.items():
        on_node = attached[row]
        # Reject the node if the pod's new volumes would take it over this driver's limit.
        added = sum(entry[0] == driver and entry not in on_node for entry in needed)
        full[row] |= added > 0 and added + sum(entry[0] == driver for entry in on_node) > limit
    return (Refusal(REASON, full),)


def _volume(nodes: NodeTable, claim: PersistentVolumeClaim | None) -> DriverVolume | None:
    """Return the driver and the volume that a claim counts as, or None if it has no driver."""
    if claim is None:
        return None
    volume = nodes.volumes.volume_of(claim)
    if volume is not None:
        return (volume.spec.csi.driver, volume.spec.csi.volume_handle) if volume.spec.csi is not None else None
    storage_class = nodes.volumes.storage_class(class_of(claim))
    return (storage_class.provisioner, claim.key) if storage_class is not None else None


def _limits(nodes: NodeTable, drivers: set[str]) -> dict[tuple[int, str], int]:
    """Return the drivers' volume limits, by node row and driver name."""
    limits = {}
    for csi_node in nodes.volumes.csi_nodes():
        row = nodes.rows.get(csi_node.name)
        if row is None:
            continue
        for driver in csi_node.spec.drivers:
            if driver.name in drivers and driver.allocatable is not None and driver.allocatable.count is not None:
                limits[row, driver.name] = driver.allocatable.count
    return limits


def _attached(nodes: NodeTable, drivers: set[str]) -> defaultdict[int, set[DriverVolume]]:
    """Return the drivers' volumes that are in use or still attached, by node row."""
    by_row: defaultdict[int, set[DriverVolume]] = defaultdict(set)
    for key, users in nodes.claim_users.items():
        volume = _volume(nodes, nodes.volumes.claim(*key.split("/", 1)))
        if volume is not None and volume[0] in drivers:
            for row in set(users.values()):
                by_row[row].add(volume)
    for attachment in nodes.volumes.attachments():
        attached_row = nodes.rows.get(attachment.spec.node_name)
        source = nodes.volumes.volume(attachment.spec.source.persistent_volume_name)
        if (
            attached_row is not None
            and source is not None
            and source.spec.csi is not None
            and attachment.spec.attacher in drivers
        ):
            by_row[attached_row].add((source.spec.csi.driver, source.spec.csi.volume_handle))
    return by_row


FILTER = Filter("NodeVolumeLimits", refuse, ClusterEvent.NODE_ADDED | ClusterEvent.POD_REMOVED | ClusterEvent.VOLUMES)
