"""Finds the objects that belong together: owners and their parts, Services and their pods, claims and their users."""

from __future__ import annotations

from typing import Any

from steersman.selectors import from_labels
from steersman.types import Job, KubeObject, Pod, ReplicaSet, Service
from steersman.types.storage import PersistentVolumeClaim
from steersman_common.pods import stopping
from steersman_common.pods.references import claim_names
from steersman_control.insight.health.cluster import Cluster
from steersman_control.insight.health.labelindex import LabelIndex
from steersman_control.insight.ref import Ref


def workload_of(obj: KubeObject, cluster: Cluster) -> Ref:
    """Return the workload whose template defines a pod or Job, or else the object itself."""
    owner = obj.metadata.controller
    if owner is None:
        return Ref.of(obj)
    for kind in (ReplicaSet, Job):
        is_of_kind = (owner.api_version, owner.kind) == (kind.API_VERSION, kind.KIND)
        if is_of_kind and (parent := cluster.objects.get(kind, obj.namespace, owner.name)):
            owner = parent.metadata.controller or owner
            break
    return Ref.to(owner.api_version, owner.kind, obj.namespace, owner.name)


def controlled(kind: type[KubeObject], owner: KubeObject, cluster: Cluster) -> list[Any]:
    """Return the objects of a kind that an object controls."""
    return cluster.shared(_by_controller, kind, owner.namespace).get(owner.uid, [])


def _by_controller(kind: type[KubeObject], namespace: str, cluster: Cluster) -> dict[str, list[Any]]:
    groups: dict[str, list[Any]] = {}
    for obj in cluster.objects.list(kind, namespace):
        if obj.metadata.controller is not None:
            groups.setdefault(obj.metadata.controller.uid, []).append(obj)
    return groups


def selected_pods(service: Service, cluster: Cluster) -> list[Pod]:
    """Return the pods that a Service's selector matches, without those that have finished or are terminating."""
    selected = cluster.objects.list(Pod, service.namespace, from_labels(service.spec.selector))
    return [pod for pod in selected if not pod.finished and not pod.deleting]


def services_of(pod: Pod, cluster: Cluster) -> list[Service]:
    """Return the Services that select a pod."""
    return cluster.shared(_by_selector, pod.namespace).within(pod.metadata.labels)


def _by_selector(namespace: str, cluster: Cluster) -> LabelIndex[Service]:
    return LabelIndex((service.spec.selector, service) for service in cluster.objects.list(Service, namespace))


def endpoints(service: Service, cluster: Cluster) -> list[Pod]:
    """Return the pods that receive the traffic of a Service with a selector."""
    unready_too = service.spec.publish_not_ready_addresses
    return [
        pod
        for pod in selected_pods(service, cluster)
        if pod.ready or (unready_too and pod.status.pod_ip and not stopping.is_stopped(pod))
    ]


def users_of(claim: PersistentVolumeClaim, cluster: Cluster) -> list[Pod]:
    return cluster.shared(_pods_by_claim, claim.namespace).get(claim.name, [])


def _pods_by_claim(namespace: str, cluster: Cluster) -> dict[str, list[Pod]]:
    pods: dict[str, list[Pod]] = {}
    for pod in cluster.objects.list(Pod, namespace):
        for name in claim_names(pod):
            pods.setdefault(name, []).append(pod)
    return pods
