"""The remedy for everything that waits for a dead node."""

from __future__ import annotations

from steersman.types import Node, Pod
from steersman.types.storage import PersistentVolume
from steersman_common.nodes.faults import FaultKind, has_fault
from steersman_common.nodes.recovery import recover_command
from steersman_common.volumes.local import home_of
from steersman_common.wellknown import NODE_NOT_READY
from steersman_control.insight.why.cluster.view import View
from steersman_control.insight.why.fixes import Advice


def recover(node: str, first: str = "") -> Advice:
    """Advise `steer node recover`. `first` is what to try before."""
    first = first or f"start or repair node {node}"
    return Advice(f"{first}. If the machine is dead, bring its applications back on other nodes", recover_command(node))


def is_silent(node: Node) -> bool:
    """Whether a node sends no heartbeats. A node that only reports a problem cannot be recovered."""
    return has_fault(node, FaultKind.SILENT)


def is_on_silent_node(pod: Pod) -> bool:
    """Whether the node lifecycle controller has marked a pod as unready. This needs no access to Nodes."""
    ready = pod.condition("Ready")
    return ready is not None and ready.reason == NODE_NOT_READY


def for_volume(view: View, volume: PersistentVolume) -> Advice | None:
    """Return the remedy for a local volume whose node is silent or was deleted."""
    if volume.spec.local is None or not (name := home_of(volume)):
        return None
    if view.is_missing(Node, "", name):
        return recover(name, f"rejoin node {name}")
    node = view.get(Node, "", name)
    return recover(name) if node is not None and is_silent(node) else None


def has_volumes(view: View, node: str) -> bool:
    return any(home_of(volume) == node and volume.status.phase == "Bound" for volume in view.list(PersistentVolume))


def has_applications(view: View, node: str) -> bool:
    """Whether a node has pods or claims that a recovery would move."""
    for pod in view.list(Pod):
        is_daemon = pod.metadata.controller is not None and pod.metadata.controller.kind == "DaemonSet"
        if pod.spec.node_name == node and not (pod.finished or is_daemon):
            return True
    return has_volumes(view, node)
