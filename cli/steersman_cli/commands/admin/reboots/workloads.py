"""Groups pods by the workload that replaces them, and says when a workload has recovered from an eviction."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from dataclasses import dataclass, field
from typing import Any, Final

from steersman.client import AsyncClient
from steersman.types import DaemonSet, Deployment, KubeObject, Pod, ReplicaSet, ReplicationController, StatefulSet
from steersman.types.storage import PersistentVolumeClaim
from steersman_common.pods.replicas import binding_claim
from steersman_common.text.shell import shell_command

Controller = DaemonSet | Deployment | ReplicaSet | ReplicationController | StatefulSet
KINDS: Final[tuple[Any, ...]] = (DaemonSet, Deployment, ReplicaSet, ReplicationController, StatefulSet)


@dataclass(slots=True)
class Workload:
    """A built-in controller that keeps a number of pods running.

    Attributes:
        pods: its pods that have neither finished nor been deleted.
        binding_claim: a claim that keeps all these pods on one node, or "".
    """

    kind: str
    namespace: str
    name: str
    desired: int
    pods: list[Pod] = field(default_factory=list)
    binding_claim: str = ""

    def __str__(self) -> str:
        return f"{self.kind.lower()}/{self.name} in {self.namespace}"

    @property
    def key(self) -> str:
        return f"{self.namespace}/{self.kind}/{self.name}"

    @property
    def ready(self) -> int:
        return sum(pod.ready for pod in self.pods)

    @property
    def why(self) -> str:
        return shell_command("steer why {}", f"{self.kind.lower()}/{self.name}", namespace=self.namespace)

    def pods_on(self, node: str) -> list[Pod]:
        return [pod for pod in self.pods if pod.spec.node_name == node]

    def has_recovered(self, ready_before: int, *, is_cordoned: bool) -> bool:
        """Whether as many pods are ready as before. While their node is cordoned, some may have nowhere to run."""
        if self.ready >= min(ready_before, self.desired):
            return True
        unready = [pod for pod in self.pods if not pod.ready]
        return is_cordoned and bool(unready) and all(map(scheduling_problem, unready))


def scheduling_problem(pod: Pod) -> str:
    """Return the scheduler's reason if it has found no node for a pod, or ""."""
    condition = pod.condition("PodScheduled")
    if pod.spec.node_name or condition is None or condition.reason != "Unschedulable":
        return ""
    return condition.message or condition.reason


async def read_workloads(client: AsyncClient, namespace: str = "") -> dict[str, Workload]:
    """Return the workloads of a namespace, or of all namespaces, by key."""
    pods = (await client.list(Pod, namespace)).items
    controllers: list[Controller] = []
    for kind in KINDS:
        controllers += (await client.list(kind, namespace)).items
    claims = (await client.list(PersistentVolumeClaim, namespace)).items
    return group(pods, controllers, claims)


def group(
    pods: Iterable[Pod], controllers: Sequence[Controller], claims: Sequence[PersistentVolumeClaim]
) -> dict[str, Workload]:
    """Return the workloads by key. The pods of a Deployment's ReplicaSets belong to the Deployment."""
    by_uid = {}
    for controller in controllers:
        if isinstance(controller, DaemonSet):
            desired = controller.status.desired_number_scheduled
        else:
            desired = controller.spec.replicas
        by_uid[controller.uid] = Workload(controller.KIND, controller.namespace, controller.name, desired)
    for controller in controllers:
        if isinstance(controller, ReplicaSet) and _owner(controller) in by_uid:
            by_uid[controller.uid] = by_uid[_owner(controller)]
    for pod in pods:
        if _owner(pod) in by_uid and not (pod.finished or pod.deleting):
            by_uid[_owner(pod)].pods.append(pod)
    workloads = {workload.key: workload for workload in by_uid.values()}
    for workload in workloads.values():
        own_claims = (claim for claim in claims if claim.namespace == workload.namespace)
        workload.binding_claim = binding_claim(workload.pods, own_claims)
    return workloads


def _owner(obj: KubeObject) -> str:
    return obj.metadata.controller.uid if obj.metadata.controller is not None else ""
