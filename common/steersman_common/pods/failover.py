"""Which pods may get a replacement while they might still run on a silent node. Pure.

A rolling update runs old and new pods side by side, so such an application copes with a second copy. Of any other pod
we do not know that. `control/steersman_control/controllers/nodes/tainteviction.py` acts on the answer.
"""

from __future__ import annotations

from typing import Final

from steersman.types import Deployment, KubeObject, Pod
from steersman_common.pods.compose import COMPOSE_PROJECT
from steersman_common.wellknown import NODE_NOT_READY

WAIT_S: Final = 300  # for pods that may not run twice, or have attached volumes: Kubernetes' default toleration
REPLACE_AFTER_S: Final = 5  # the default toleration of an unreachable node
# On a pod, "true": its toleration of an unreachable node is the default, which neither its author nor a flag chose.
DEFAULT_TOLERATION: Final = "steersman.io/default-toleration"
# The `status.reason` of a superseded pod. Its agent's next report removes the reason, together with the unreadiness.
SUPERSEDED: Final = "NodeUnreachable"


def is_superseded(pod: Pod) -> bool:
    """Whether a pod on a silent node no longer counts as a replica. It counts again if the node returns."""
    return pod.status.reason == SUPERSEDED


def is_marked_unknown(pod: Pod) -> bool:
    """Whether the control plane changed the pod's status because its node was silent. The agent must report it again."""
    ready = pod.condition("Ready")
    return is_superseded(pod) or NODE_NOT_READY in (pod.status.reason, ready.reason if ready is not None else "")


def reason_to_wait(pod: Pod, replica_set: KubeObject | None, deployment: Deployment | None) -> str:
    """Return why a second copy of a pod may do harm, or "" if the pod may run twice.

    Args:
        pod: The pod. Its mounts are read only if it has a hostPath volume or a claim.
        replica_set: The ReplicaSet or ReplicationController that controls the pod, if any.
        deployment: The Deployment that controls the ReplicaSet, if any.
    """
    owner = (replica_set or pod).metadata.controller
    if owner is not None and deployment is None:
        return f"it belongs to the {owner.kind} {owner.name}"
    if replica_set is None:
        return "it has no controller"
    for volume in pod.spec.volumes:
        if volume.host_path is not None and is_writable(pod, volume.name):
            return f"it can write to the hostPath volume {volume.name}"
    if deployment is not None and deployment.spec.strategy.type == "Recreate" and not _is_stateless_service(pod):
        return "its Deployment has the strategy Recreate"
    return ""


def _is_stateless_service(pod: Pod) -> bool:
    """Whether this is a Compose service without data. It has the strategy Recreate only to be updated as in Docker."""
    if COMPOSE_PROJECT not in pod.metadata.labels:
        return False
    return not any(volume.persistent_volume_claim and is_writable(pod, volume.name) for volume in pod.spec.volumes)


def is_writable(pod: Pod, volume: str) -> bool:
    """Whether a container mounts a pod's volume without readOnly."""
    for container in (*pod.spec.init_containers, *pod.spec.containers):
        if any(mount.name == volume and not mount.read_only for mount in container.volume_mounts):
            return True
    return False
