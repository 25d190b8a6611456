"""Judges the workloads that keep running from their pods, and from what their controllers report."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from typing import Final

from steersman.selectors import Selector, from_label_selector, from_labels
from steersman.types import (
    CronJob,
    DaemonSet,
    Deployment,
    Event,
    Job,
    Node,
    Pod,
    ReplicaSet,
    ReplicationController,
    StatefulSet,
)
from steersman.types.meta import Condition
from steersman_common.pods import exits, failover, stopping
from steersman_control.insight.health.cluster import Cluster
from steersman_control.insight.health.containers import CRASH_LOOP_RESET_S
from steersman_control.insight.health.pods import of_pod
from steersman_control.insight.health.relations import controlled
from steersman_control.insight.health.result import HEALTHY, Health, Reason, State, fine, waiting, worst, wrong
from steersman_control.insight.health.sleep import waiting_autoscaler
from steersman_control.insight.ref import Ref

Replicated = Deployment | ReplicaSet | ReplicationController | StatefulSet
PodOwner = Replicated | DaemonSet | Job
FAILED_CREATE: Final = "FailedCreate"
OF_NODE: Final = "The node "  # starts the message of an eviction that is not about the pod's own limits


def of_replicated(workload: Replicated, cluster: Cluster) -> Health:
    """Judge a Deployment, ReplicaSet, ReplicationController or StatefulSet."""
    if stopping.is_workload_stopped(workload.metadata.annotations):
        return fine(Reason.STOPPED, "it is stopped")
    desired = workload.spec.replicas
    if not desired and waiting_autoscaler(Ref.of(workload), cluster):
        return fine(Reason.ASLEEP, "it is asleep until there is load")
    if not desired:
        return fine(Reason.STOPPED, "it is scaled to 0")
    owners = pod_owners(workload, cluster)
    pods, failed = own_pods(workload, owners, cluster)
    results = [of_pod(pod, cluster) for pod in pods]
    has_standby = any(health.reason is Reason.STANDBY for health in results)
    exited = exit_codes(owners, pods).values()
    if any(exited):
        results.append(wrong(Reason.FAILED, f"a container has exited with code {max(exited, key=abs)}"))
    elif exited:
        results.append(fine(Reason.STOPPED, "a container has exited, and is not restarted"))
    for owner in owners:
        if owner.status.replicas < owner.spec.replicas and (refused := refusal(owner, cluster)):
            results.append(refused)
    results += _of_evictions(owners, pods, failed, cluster)
    # A Deployment with standbys never has all pods available, so it always misses its deadline.
    if isinstance(workload, Deployment) and not (
        has_standby and workload.status.updated_replicas == len(pods) == desired
    ):
        results += _of_rollout(workload, owners)
    if absent := absent_node(workload, cluster):
        results.append(wrong(Reason.CANNOT_START, f"its nodeName is {absent}, and that node does not exist"))
    if len(pods) + len(exited) < desired:
        results += _of_missing_pods(workload, workload.status.ready_replicas, desired)
    return _summary(results)


def of_daemon_set(daemon_set: DaemonSet, cluster: Cluster) -> Health:
    if stopping.is_workload_stopped(daemon_set.metadata.annotations):
        return fine(Reason.STOPPED, "it is stopped")
    desired = daemon_set.status.desired_number_scheduled
    pods, _ = own_pods(daemon_set, (daemon_set,), cluster)
    results = [of_pod(pod, cluster) for pod in pods]
    if len(pods) < desired:
        results += filter(None, [refusal(daemon_set, cluster)])
        results += _of_missing_pods(daemon_set, daemon_set.status.number_ready, desired)
    return _summary(results) if results or desired else fine(Reason.UNUSED, "no node meets its constraints")


def pod_owners(workload: Replicated, cluster: Cluster) -> Sequence[Replicated]:
    """Return the direct owners of a workload's pods: a Deployment's ReplicaSets, or else the workload itself."""
    return controlled(ReplicaSet, workload, cluster) if isinstance(workload, Deployment) else (workload,)


def absent_node(workload: Replicated, cluster: Cluster) -> str:
    """Return a template's nodeName if that node does not exist. Such pods are deleted, so there may be none to judge."""
    name = workload.spec.template.spec.node_name
    return name if name and cluster.objects.is_missing(Node, "", name) else ""


def _of_evictions(
    owners: Sequence[Replicated], pods: Sequence[Pod], failed: Sequence[Pod], cluster: Cluster
) -> list[Health]:
    """A pod that exceeded its own limit will be followed by others, until its template changes or one of them lasts."""
    current = {owner.uid for owner in owners if owner.spec.replicas}
    for pod in failed:
        is_own_fault = pod.status.reason == "Evicted" and not pod.status.message.startswith(OF_NODE)
        if is_own_fault and pod.metadata.controller and pod.metadata.controller.uid in current:
            replaced = max((other.metadata.creation_timestamp for other in pods), default="")
            if not replaced or not cluster.has_passed(CRASH_LOOP_RESET_S, replaced):
                return [wrong(Reason.FAILED, pod.status.message)]
    return []


def _summary(results: Sequence[Health]) -> Health:
    """A workload is as healthy as its worst part, and stopped if all of its parts are."""
    health = worst(results)
    if health.state is State.FINE and any(result.reason is not Reason.STOPPED for result in results):
        return HEALTHY
    return health


def selector_of(workload: PodOwner) -> Selector:
    if isinstance(workload, ReplicationController):
        return from_labels(workload.spec.selector)
    return from_label_selector(workload.spec.selector)


def own_pods(workload: PodOwner, owners: Sequence[PodOwner], cluster: Cluster) -> tuple[list[Pod], list[Pod]]:
    """Return a workload's active pods, without those that it has replaced or will replace, and its failed pods."""
    waits_for_termination = isinstance(workload, StatefulSet | DaemonSet)
    uids = {owner.uid for owner in owners}
    active = []
    failed = []
    for pod in cluster.objects.list(Pod, workload.namespace, selector_of(workload)):
        if pod.metadata.controller is None or pod.metadata.controller.uid not in uids:
            continue
        is_leaving = pod.deleting or failover.is_superseded(pod)
        if pod.status.phase == "Failed":
            failed.append(pod)
        elif not pod.finished and (waits_for_termination or not is_leaving):
            active.append(pod)
    return active, failed


def exit_codes(owners: Iterable[PodOwner], active: Sequence[Pod]) -> dict[str, int]:
    """Return the exit codes of the Compose containers whose pods are gone and will not be replaced, by pod name."""
    codes: dict[str, int] = {}
    for owner in owners:
        codes |= exits.recorded(owner.metadata.annotations)
    for pod in active:
        codes.pop(pod.name, None)
    return codes


def refusal(owner: PodOwner | CronJob, cluster: Cluster) -> Health | None:
    report = failed_create(owner, cluster)
    return wrong(Reason.CANNOT_CREATE_PODS, report.message) if report is not None else None


def failed_create(owner: PodOwner | CronJob, cluster: Cluster) -> Event | Condition | None:
    """Return the report of a controller whose last attempt to create a pod or Job was rejected."""
    event = cluster.last_event(owner, (FAILED_CREATE, "SuccessfulCreate"))
    if event is not None and event.reason == FAILED_CREATE:
        return event
    conditions: Sequence[Condition] = getattr(owner.status, "conditions", ())
    return next((entry for entry in conditions if (entry.type, entry.status) == ("ReplicaFailure", "True")), None)


def _of_rollout(deployment: Deployment, owners: Sequence[Replicated]) -> list[Health]:
    if deployment.spec.paused:
        return []
    for condition in deployment.status.conditions:
        if (condition.type, condition.reason) == ("Progressing", "ProgressDeadlineExceeded"):
            return [wrong(Reason.ROLLOUT_STUCK, condition.message)]
    is_rolling = sum(bool(owner.spec.replicas) for owner in owners) > 1
    return [waiting(Reason.PROGRESSING, "it is rolling out")] if is_rolling else []


def _of_missing_pods(workload: PodOwner, ready: int, desired: int) -> list[Health]:
    """Judge a workload whose pods were not all found. Someone who may not list pods still sees their number."""
    if isinstance(workload, Deployment) and workload.spec.paused:
        return [fine(Reason.STOPPED, "it is paused")]
    if ready >= desired:
        return []
    return [waiting(Reason.PROGRESSING, f"it has {ready} of {desired} pods ready")]
