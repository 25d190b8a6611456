"""Narrow views of objects, with only the fields that the controllers and the scheduler read.

A leader keeps every pod of the cluster in memory, so a view that skips volumes, probes and environment saves most of
that memory. Templates stay undecoded (`msgspec.Raw`): a controller that copies a template into a child copies every
field of it, also those that no view knows.
"""

from __future__ import annotations

from typing import Any, ClassVar, Self

import msgspec
from msgspec import field
from msgspec.structs import force_setattr

from steersman.types import KubeObject, View, apps, batch, core
from steersman.types.core import (
    Affinity,
    ContainerPort,
    IntOrString,
    PodIP,
    PodReadinessGate,
    ResourceRequirements,
    Toleration,
    TopologySpreadConstraint,
)
from steersman.types.meta import Condition, LabelSelector
from steersman_common.pods import failover
from steersman_common.wellknown import NODE_NOT_READY

EMPTY = msgspec.Raw(b"{}")


class Container(View, frozen=True):
    name: str = ""
    image: str = ""
    ports: tuple[ContainerPort, ...] = ()
    resources: ResourceRequirements = field(default_factory=ResourceRequirements)
    restart_policy: str | None = None


class ClaimVolumeSource(View, frozen=True):
    claim_name: str = ""


class EphemeralVolumeSource(View, frozen=True):
    volume_claim_template: msgspec.Raw = EMPTY


class Volume(View, frozen=True):
    """A pod's volume. Only sources that use a PersistentVolumeClaim or a path of the host are decoded."""

    name: str = ""
    persistent_volume_claim: ClaimVolumeSource | None = None
    ephemeral: EphemeralVolumeSource | None = None
    host_path: core.HostPathVolumeSource | None = None


class PodSpec(View, frozen=True):
    containers: tuple[Container, ...] = ()
    init_containers: tuple[Container, ...] = ()
    node_name: str = ""
    node_selector: dict[str, str] = field(default_factory=dict)
    affinity: Affinity | None = None
    tolerations: tuple[Toleration, ...] = ()
    topology_spread_constraints: tuple[TopologySpreadConstraint, ...] = ()
    scheduler_name: str = "default-scheduler"
    hostname: str = ""
    subdomain: str = ""
    active_deadline_seconds: int | None = None
    termination_grace_period_seconds: int | None = None
    priority: int = 0
    preemption_policy: str = "PreemptLowerPriority"
    overhead: dict[str, IntOrString] = field(default_factory=dict)
    scheduling_gates: tuple[dict[str, str], ...] = ()
    readiness_gates: tuple[PodReadinessGate, ...] = ()
    volumes: tuple[Volume, ...] = ()
    resources: ResourceRequirements = field(default_factory=ResourceRequirements)  # pod-level resources (KEP-2837)


class Terminated(View, frozen=True):
    exit_code: int = 0
    finished_at: str | None = None
    reason: str = ""


class Running(View, frozen=True):
    """Only its presence is read."""


class ContainerState(View, frozen=True):
    terminated: Terminated | None = None
    running: Running | None = None


class ContainerStatus(View, frozen=True):
    name: str = ""
    restart_count: int = 0
    state: ContainerState = field(default_factory=ContainerState)
    allocated_resources: dict[str, IntOrString] | None = None
    resources: ResourceRequirements | None = None


class PodStatus(View, frozen=True):
    phase: str = "Pending"
    reason: str = ""
    conditions: tuple[Condition, ...] = ()
    nominated_node_name: str = ""
    start_time: str | None = None
    pod_ip: str = field(default="", name="podIP")
    pod_ips: tuple[PodIP, ...] = field(default=(), name="podIPs")
    container_statuses: tuple[ContainerStatus, ...] = ()
    init_container_statuses: tuple[ContainerStatus, ...] = ()
    resources: ResourceRequirements | None = None  # applied to the pod as a whole, with its overhead


class Pod(core.Pod, frozen=True):
    """A pod, as seen by the code that places, counts and replaces pods."""

    spec: PodSpec = field(default_factory=PodSpec)  # type: ignore[assignment]
    status: PodStatus = field(default_factory=PodStatus)  # type: ignore[assignment]

    @classmethod
    def decode(cls, data: bytes | str) -> Self:
        """Decode a pod, and share the parts that equal those of the previous pod.

        This saves memory, because the pods of one template arrive one after the other.
        """
        pod = super().decode(data)
        if _last_pod:
            _share(pod.metadata, _last_pod[0].metadata, ("labels", "annotations", "owner_references", "generate_name"))
            _share(pod.spec, _last_pod[0].spec, ALIKE_IN_SPECS)
        _last_pod[:] = (pod,)
        return pod

    @property
    def ready_since(self) -> str:
        """When the pod became ready, as written; "" when it is not ready."""
        condition = self.condition("Ready")
        return condition.last_transition_time if condition is not None and condition.status == "True" else ""

    @property
    def silent(self) -> bool:
        """Whether the pod counts as not ready only because its node has stopped sending heartbeats."""
        ready, containers = self.condition("Ready"), self.condition("ContainersReady")
        return (
            ready is not None
            and ready.reason == NODE_NOT_READY
            and containers is not None
            and containers.status == "True"
        )

    @property
    def leaving(self) -> bool:
        """Whether the pod is terminating, or is superseded on a silent node."""
        return self.deleting or failover.is_superseded(self)

    @property
    def active(self) -> bool:
        """Whether the pod counts as a replica: it is neither finished nor leaving."""
        return not self.finished and not self.leaving


ALIKE_IN_SPECS = ("containers", "init_containers", "tolerations", "node_selector", "affinity", "resources", "overhead")
_last_pod: list[Pod] = []


def _share(fresh: View, other: View, fields: tuple[str, ...]) -> None:
    """Save memory by replacing field values of `fresh` with the equal objects of `other`."""
    for name in fields:
        value = getattr(other, name)
        if getattr(fresh, name) == value:
            force_setattr(fresh, name, value)


# Workloads: the SDK's views, with the pod template left undecoded.


class ReplicaSetSpec(apps.ReplicaSetSpec, frozen=True):
    template: msgspec.Raw = EMPTY  # type: ignore[assignment]


class ReplicaSet(apps.ReplicaSet, frozen=True):
    spec: ReplicaSetSpec = field(default_factory=ReplicaSetSpec)


class DeploymentSpec(apps.DeploymentSpec, frozen=True):
    template: msgspec.Raw = EMPTY  # type: ignore[assignment]


class Deployment(apps.Deployment, frozen=True):
    spec: DeploymentSpec = field(default_factory=DeploymentSpec)


class ReplicationControllerSpec(apps.ReplicationControllerSpec, frozen=True):
    template: msgspec.Raw = EMPTY  # type: ignore[assignment]


class ReplicationController(apps.ReplicationController, frozen=True):
    spec: ReplicationControllerSpec = field(default_factory=ReplicationControllerSpec)


class StatefulSetSpec(apps.StatefulSetSpec, frozen=True):
    template: msgspec.Raw = EMPTY  # type: ignore[assignment]


class StatefulSet(apps.StatefulSet, frozen=True):
    spec: StatefulSetSpec = field(default_factory=StatefulSetSpec)


class DaemonSetSpec(apps.DaemonSetSpec, frozen=True):
    template: msgspec.Raw = EMPTY  # type: ignore[assignment]


class DaemonSet(apps.DaemonSet, frozen=True):
    spec: DaemonSetSpec = field(default_factory=DaemonSetSpec)


class ControllerRevision(apps.ControllerRevision, frozen=True):
    data: msgspec.Raw = EMPTY  # type: ignore[assignment]


class JobSpec(batch.JobSpec, frozen=True):
    template: msgspec.Raw = EMPTY  # type: ignore[assignment]


class Job(batch.Job, frozen=True):
    spec: JobSpec = field(default_factory=JobSpec)


class CronJobSpec(batch.CronJobSpec, frozen=True):
    job_template: msgspec.Raw = EMPTY  # type: ignore[assignment]


class CronJob(batch.CronJob, frozen=True):
    spec: CronJobSpec = field(default_factory=CronJobSpec)


class InvolvedObject(View, frozen=True):
    uid: str = ""


class EventAge(KubeObject, frozen=True):
    """The fields of an Event that determine its expiry, and whom that concerns."""

    API_VERSION: ClassVar[str] = "v1"
    KIND: ClassVar[str] = "Event"
    PLURAL: ClassVar[str] = "events"

    last_timestamp: str | None = None
    event_time: str | None = None
    type: str = ""
    reporting_component: str = ""
    involved_object: InvolvedObject = InvolvedObject()


class AggregationRule(View, frozen=True):
    cluster_role_selectors: tuple[LabelSelector, ...] | None = None


class ClusterRole(KubeObject, frozen=True):
    """The fields of a ClusterRole that aggregation needs."""

    API_VERSION: ClassVar[str] = "rbac.authorization.k8s.io/v1"
    KIND: ClassVar[str] = "ClusterRole"
    PLURAL: ClassVar[str] = "clusterroles"
    NAMESPACED: ClassVar[bool] = False

    aggregation_rule: AggregationRule | None = None
    rules: tuple[dict[str, Any], ...] | None = None


class Bounds(View, frozen=True):
    hard: dict[str, IntOrString] = field(default_factory=dict)


class ResourceQuota(KubeObject, frozen=True):
    """The fields of a ResourceQuota that are needed to copy its spec to its status."""

    API_VERSION: ClassVar[str] = "v1"
    KIND: ClassVar[str] = "ResourceQuota"
    PLURAL: ClassVar[str] = "resourcequotas"

    spec: Bounds = field(default_factory=Bounds)
    status: Bounds = field(default_factory=Bounds)


class Endpoints(KubeObject, frozen=True):
    """An Endpoints object; its subsets stay documents, because they are compared and written whole."""

    API_VERSION: ClassVar[str] = "v1"
    KIND: ClassVar[str] = "Endpoints"
    PLURAL: ClassVar[str] = "endpoints"

    subsets: tuple[dict[str, Any], ...] = ()


class ServiceAccount(KubeObject, frozen=True):
    """A service account: only its existence matters."""

    API_VERSION: ClassVar[str] = "v1"
    KIND: ClassVar[str] = "ServiceAccount"
    PLURAL: ClassVar[str] = "serviceaccounts"


class VolumeAttributesClass(KubeObject, frozen=True):
    """A VolumeAttributesClass: only its existence matters."""

    API_VERSION: ClassVar[str] = "storage.k8s.io/v1"
    KIND: ClassVar[str] = "VolumeAttributesClass"
    PLURAL: ClassVar[str] = "volumeattributesclasses"
    NAMESPACED: ClassVar[bool] = False


class ValidatingWebhookConfiguration(KubeObject, frozen=True):
    """A ValidatingWebhookConfiguration: only its existence matters."""

    API_VERSION: ClassVar[str] = "admissionregistration.k8s.io/v1"
    KIND: ClassVar[str] = "ValidatingWebhookConfiguration"
    PLURAL: ClassVar[str] = "validatingwebhookconfigurations"
    NAMESPACED: ClassVar[bool] = False
