"""The nodes and the pods on them, as the scheduler sees them. All examinations of one view share the table."""

from __future__ import annotations

from collections.abc import Collection
from typing import Final

from steersman.types import Namespace, Node, Service
from steersman.types.storage import (
    CSIDriver,
    CSINode,
    CSIStorageCapacity,
    PersistentVolume,
    PersistentVolumeClaim,
    StorageClass,
    VolumeAttachment,
)
from steersman_control.insight.why.cluster.view import View, per_view
from steersman_control.scheduler.decide import FilterCache, Profile, place
from steersman_control.scheduler.nodes import NodeTable
from steersman_control.scheduler.pod import PodInfo, pod_info
from steersman_control.scheduler.siblings import SiblingLookup
from steersman_control.scheduler.volumes import VolumeLookup
from steersman_control.views.kinds import Pod

PROFILE: Final = Profile()


@per_view
def node_table(view: View) -> NodeTable:
    return _new_table(view)


def fits_without(view: View, pod: PodInfo, others: Collection[str]) -> bool:
    """Whether a pod would fit on a node if the pods with these UIDs were gone."""
    nodes = _trial_table(view)
    placed = [nodes.pods[uid] for uid in others if uid in nodes.pods]
    removed = [(other, nodes.names[row]) for row, other in placed]
    try:
        for other, _ in removed:
            nodes.remove(other.uid)
        return bool(place(nodes, pod, PROFILE, FilterCache()).node)
    finally:
        for other, node in removed:
            nodes.place(other, node)


@per_view
def _trial_table(view: View) -> NodeTable:
    """A second table, because putting pods back changes the order in which answers would list them."""
    return _new_table(view)


def _new_table(view: View) -> NodeTable:
    nodes = NodeTable()
    nodes.volumes = VolumeLookup(
        lambda namespace, name: view.get(PersistentVolumeClaim, namespace, name),
        lambda name: view.get(PersistentVolume, "", name),
        lambda: view.list(PersistentVolume),
        lambda name: view.get(StorageClass, "", name),
        lambda name: view.get(CSIDriver, "", name),
        lambda: view.list(CSINode),
        lambda: view.list(CSIStorageCapacity),
        lambda: view.list(VolumeAttachment),
    )
    nodes.siblings = SiblingLookup(lambda pod: view.list(Service, pod.namespace), view.get)
    for node in view.list(Node):
        nodes.set_node(node)
    for namespace in view.list(Namespace):
        nodes.set_namespace(namespace)
    for pod in view.list(Pod):
        if pod.spec.node_name and not pod.finished:
            nodes.place(pod_info(pod), pod.spec.node_name)
    return nodes
