"""VolumeZone: the node must be in the zone and the region that the labels of the pod's bound volumes name.

A node without any zone or region label can use every volume, as in a cluster with a single zone.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import Final, NamedTuple

import numpy as np

from steersman_common.volumes.zones import VOLUME_TOPOLOGY_LABELS
from steersman_control.scheduler.nodes import Mask, NodeTable
from steersman_control.scheduler.plugin import ClusterEvent, Filter, Refusal
from steersman_control.scheduler.pod import PodInfo

REASON: Final = "node(s) had no available volume zone"
SEPARATOR: Final = "__"  # between the zones of a volume that is in several


class VolumeLabel(NamedTuple):
    """A zone or region label of a bound volume."""

    volume: str
    key: str
    value: str


def refuse(pod: PodInfo, nodes: NodeTable) -> Sequence[Refusal]:
    return [Refusal(REASON, outside(label, nodes)) for label in labels_of(pod, nodes)]


def labels_of(pod: PodInfo, nodes: NodeTable) -> Iterator[VolumeLabel]:
    """Yield the zone and region labels of a pod's bound volumes. A label with an empty zone is ignored."""
    for name in pod.claims:
        claim = nodes.volumes.claim(pod.namespace, name.name)
        volume = nodes.volumes.volume_of(claim) if claim is not None else None
        if volume is None:
            continue
        for key in VOLUME_TOPOLOGY_LABELS:
            value = volume.metadata.labels.get(key, "")
            if all(value.split(SEPARATOR)):
                yield VolumeLabel(volume.name, key, value)


def outside(label: VolumeLabel, nodes: NodeTable) -> Mask:
    """Return the nodes that a volume's label rules out. A node without a deprecated label is judged by its successor."""
    has_topology = np.zeros(nodes.size, np.bool_)
    for key in VOLUME_TOPOLOGY_LABELS:
        has_topology |= nodes.codes(key)[0] >= 0
    values = label.value.split(SEPARATOR)
    has_key = nodes.codes(label.key)[0] >= 0
    inside = np.where(has_key, nodes.having(label.key, values), nodes.having(VOLUME_TOPOLOGY_LABELS[label.key], values))
    return has_topology & ~inside


FILTER = Filter(
    "VolumeZone",
    refuse,
    ClusterEvent.NODE_ADDED | ClusterEvent.NODE_LABELS | ClusterEvent.VOLUMES,
)
