"""Looks up what the node lifecycle controller must know about a lost node's pods: their workloads and their claims."""

from __future__ import annotations

from typing import TypeVar

from control.controllers.framework.controller import ControllerContext
from control.controllers.framework.ownerreferences import controlled_by
from control.scheduler.volumes import is_exclusive
from control.views.kinds import Deployment, Pod, ReplicaSet, ReplicationController
from steersman import Cache
from steersman.types import KubeObject, core
from steersman.types.storage import PersistentVolumeClaim
from steersman_common.notfound import or_none
from steersman_common.pods import failover

Owner = TypeVar("Owner", bound=KubeObject)


class PodOwners:
    """Answers whether a pod may run twice."""

    def __init__(self, context: ControllerContext) -> None:
        self._client = context.client
        self._claims = context.cache(PersistentVolumeClaim)
        self._replica_sets = context.cache(ReplicaSet)
        self._replication_controllers = context.cache(ReplicationController)
        self._deployments = context.cache(Deployment)

    def has_exclusive_volume(self, pod: Pod) -> bool:
        """Whether a pod has a volume that one node at a time may use."""
        names = [
            volume.persistent_volume_claim.claim_name for volume in pod.spec.volumes if volume.persistent_volume_claim
        ]
        return any(is_exclusive(self._claims.get(pod.namespace, name)) for name in names)

    async def reason_to_wait(self, pod: Pod) -> str:
        """Return why a second copy of a pod may do harm, or "" if the pod may run twice."""
        replica_set = _controller_of(pod, self._replica_sets) or _controller_of(pod, self._replication_controllers)
        if replica_set is None:
            return failover.reason_to_wait(pod, None, None)
        whole: core.Pod | None = pod
        if any(volume.host_path or volume.persistent_volume_claim for volume in pod.spec.volumes):
            whole = await or_none(self._client.get(core.Pod, pod.name, pod.namespace))  # the cached view has no mounts
        if whole is None:
            return "it no longer exists"
        return failover.reason_to_wait(whole, replica_set, _controller_of(replica_set, self._deployments))


def _controller_of(dependent: KubeObject, owners: Cache[Owner]) -> Owner | None:
    reference = dependent.metadata.controller
    owner = owners.get(dependent.namespace, reference.name) if reference is not None else None
    return owner if owner is not None and controlled_by(dependent, owner) else None
