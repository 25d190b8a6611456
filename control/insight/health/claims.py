"""Judges a PersistentVolumeClaim."""

from __future__ import annotations

from typing import Final

from control.insight.health.cluster import Cluster
from control.insight.health.pods import of_pod
from control.insight.health.result import HEALTHY, Health, Reason, State, is_effect_of_node, waiting, wrong
from control.scheduler.volumes import WAIT, class_of
from steersman.types import Pod
from steersman.types.storage import PersistentVolumeClaim, StorageClass
from steersman_common.pods.references import claim_names
from steersman_common.volumes.local import PROBLEMS

FAILURES: Final = ("ProvisioningFailed", "CopyFailed")  # reasons of events


def of_claim(claim: PersistentVolumeClaim, cluster: Cluster) -> Health:
    if claim.status.phase == "Lost":
        return wrong(Reason.FAILED, f"PersistentVolume {claim.spec.volume_name} was deleted")
    for condition in claim.status.conditions:
        if condition.type in PROBLEMS:
            return wrong(Reason.FAILED, condition.message)
    if claim.status.phase == "Bound":
        return HEALTHY
    class_name = class_of(claim)
    if class_name and cluster.objects.is_missing(StorageClass, "", class_name):
        return wrong(Reason.NOT_BOUND, f"StorageClass {class_name} does not exist")
    users = cluster.shared(_pods_by_claim, claim.namespace).get(claim.name, [])
    storage_class = cluster.objects.get(StorageClass, "", class_name)
    if storage_class is not None and storage_class.volume_binding_mode == WAIT and not users:
        return waiting(Reason.NO_CONSUMER, "it waits for the first pod that uses it")
    event = cluster.last_event(claim, (*FAILURES, "WaitForSharedStorage"))
    if event is not None and event.reason in FAILURES:
        return wrong(Reason.NOT_BOUND, event.message)
    outages = (health for pod in users if is_effect_of_node(health := of_pod(pod, cluster)))
    return Health(State.WAITING, Reason.NOT_BOUND, "it has no volume yet", next(outages, HEALTHY).origin)


def _pods_by_claim(namespace: str, cluster: Cluster) -> dict[str, list[Pod]]:
    pods: dict[str, list[Pod]] = {}
    for pod in cluster.objects.list(Pod, namespace):
        for name in claim_names(pod):
            pods.setdefault(name, []).append(pod)
    return pods
