"""Judges PersistentVolumeClaims and PersistentVolumes."""

from __future__ import annotations

from steersman.types import Node
from steersman.types.meta import Condition
from steersman.types.storage import PersistentVolume, PersistentVolumeClaim
from steersman_common.volumes import failover
from steersman_common.volumes.local import RESIZE_ERROR, SELECTED_NODE, home_of
from steersman_common.wellknown import HOSTNAME, NODE_NOT_READY
from steersman_control.controllers.storage.provisioning import PROVISIONER_ANNOTATIONS
from steersman_control.insight.health.bindings import of_binding
from steersman_control.insight.health.cluster import Cluster
from steersman_control.insight.health.pods import of_pod
from steersman_control.insight.health.relations import users_of
from steersman_control.insight.health.result import (
    HEALTHY,
    Health,
    Reason,
    State,
    fine,
    is_effect_of_node,
    waiting,
    wrong,
)
from steersman_control.insight.ref import Ref


def of_claim(claim: PersistentVolumeClaim, cluster: Cluster) -> Health:
    if claim.deleting:
        users = [pod for pod in users_of(claim, cluster) if not (pod.finished or pod.deleting)]
        return wrong(Reason.TERMINATING, f"pod {users[0].name} still uses it") if users else HEALTHY
    health = of_binding(claim, cluster)
    if (health.state, health.reason) == (State.WAITING, Reason.NOT_BOUND):
        of_users = (of_pod(pod, cluster) for pod in users_of(claim, cluster))
        return health._replace(origin=next(filter(is_effect_of_node, of_users), HEALTHY).origin)
    if health != HEALTHY:
        return health
    if node := dead_node(claim, cluster):
        return wrong(Reason.NODE_NOT_READY, f"its volume is on node {node}, which is not ready", Ref.node(node))
    for condition in claim.status.conditions:
        if condition.type in (failover.STALLED, RESIZE_ERROR):
            return wrong(Reason.FAILED, condition.message)
    if claim.status.grows_on_node:
        return waiting(Reason.PROGRESSING, "its file system has not grown yet")
    # The application works. A worse state would pass to the claim's owner, and to everything that waits for that.
    behind = failover_condition(claim)
    if behind is not None and behind.reason != failover.FIRST_COPY:
        return fine(Reason.FAILOVER_COPY_BEHIND, behind.message)
    return HEALTHY


def failover_condition(claim: PersistentVolumeClaim) -> Condition | None:
    """Return the report that a claim's failover copy is missing or too old."""
    return next((entry for entry in claim.status.conditions if entry.type == failover.BEHIND), None)


def of_volume(volume: PersistentVolume, _cluster: Cluster) -> Health:
    return wrong(Reason.FAILED, "it could not be reclaimed") if volume.status.phase == "Failed" else HEALTHY


def dead_node(claim: PersistentVolumeClaim, cluster: Cluster) -> str:
    """Return the only node with a claim's data, if it is down. A user who may not read volumes sees it from the pods."""
    if cluster.objects.may_list(Node, ""):
        down = cluster.shared(_unready_nodes)
        if not down:
            return ""
        if volume := cluster.objects.get(PersistentVolume, "", claim.spec.volume_name):
            return only_node(volume) if only_node(volume) in down else ""
    annotations = claim.metadata.annotations
    if annotations.keys() & PROVISIONER_ANNOTATIONS or "ReadWriteMany" in claim.spec.access_modes:
        return ""  # an external provisioner's volume, or a shared one, need not be on the selected node
    for pod in users_of(claim, cluster):
        ready = pod.condition("Ready")
        if annotations.get(SELECTED_NODE) == pod.spec.node_name and ready and ready.reason == NODE_NOT_READY:
            return pod.spec.node_name
    return ""


def _unready_nodes(cluster: Cluster) -> set[str]:
    return {node.name for node in cluster.objects.list(Node) if not node.ready}


def only_node(volume: PersistentVolume) -> str:
    """The node that a volume is tied to by name; "" if there is not exactly one."""
    required = volume.spec.node_affinity.required if volume.spec.node_affinity is not None else None
    if required is None:
        return ""
    names = {
        value
        for term in required.node_selector_terms
        for expression in term.match_expressions
        if (expression.key, expression.operator) == (HOSTNAME, "In")
        for value in expression.values
    }
    return home_of(volume) or (names.pop() if len(names) == 1 else "")
