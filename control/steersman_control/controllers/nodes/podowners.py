"""Looks up what the node lifecycle controller must know about a lost node's pods: their workloads and their claims."""

from __future__ import annotations

from typing import TypeVar

from steersman import Cache
from steersman.types import KubeObject, core
from steersman.types.storage import CSIDriver, PersistentVolume, PersistentVolumeClaim, VolumeAttachment
from steersman_common.notfound import or_none
from steersman_common.pods import failover
from steersman_common.volumes.csi import attachment_name
from steersman_control.controllers.framework.controller import ControllerContext
from steersman_control.controllers.framework.ownerreferences import controlled_by
from steersman_control.scheduler.pod import claims_of
from steersman_control.scheduler.volumes import SHARED_MODES, is_exclusive, requires_attaching
from steersman_control.views.kinds import Deployment, Pod, ReplicaSet, ReplicationController

Owner = TypeVar("Owner", bound=KubeObject)


class PodOwners:
    """Answers whether a pod may run twice."""

    def __init__(self, context: ControllerContext) -> None:
        self._client = context.client
        self._claims = context.cache(PersistentVolumeClaim)
        self._volumes = context.cache(PersistentVolume)
        self._drivers = context.cache(CSIDriver)
        self._attachments = context.cache(VolumeAttachment)
        self._replica_sets = context.cache(ReplicaSet)
        self._replication_controllers = context.cache(ReplicationController)
        self._deployments = context.cache(Deployment)

    def has_exclusive_volume(self, pod: Pod) -> bool:
        """Whether a pod has a volume that one node at a time may use."""
        names = [
            volume.persistent_volume_claim.claim_name for volume in pod.spec.volumes if volume.persistent_volume_claim
        ]
        return any(is_exclusive(self._claims.get(pod.namespace, name)) for name in names)

    def is_held_by_attachments(self, pod: Pod) -> bool:
        """Whether a controller's pod has only attached claims, so that its eviction cannot start a second writer."""
        owner = pod.metadata.controller
        claims = [self._claims.get(pod.namespace, claim.name) for claim in claims_of(pod)]
        if owner is None or not claims:
            return False
        for claim in claims:
            volume = self._volumes.get("", claim.spec.volume_name) if claim is not None else None
            if volume is None or not self._is_attached(volume, pod.spec.node_name):
                return False
            # A volume with a shared mode is attached to a replacement's node at once, whatever its claim asks for.
            is_unguarded = is_exclusive(claim) and not SHARED_MODES.isdisjoint(volume.spec.access_modes)
            if is_unguarded and owner.kind != "StatefulSet":
                return False
        return True

    def _is_attached(self, volume: PersistentVolume, node: str) -> bool:
        source = volume.spec.csi
        if source is None or not requires_attaching(self._drivers.get("", source.driver)):
            return False
        return self._attachments.get("", attachment_name(source.driver, source.volume_handle, node)) is not None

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
