"""Judges the built-in workloads from their pods, and from what their controllers report."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from typing import Any, Final

from control.insight.health.cluster import Cluster
from control.insight.health.pods import of_pod
from control.insight.health.result import HEALTHY, Health, Reason, State, fine, waiting, worst, wrong
from steersman.selectors import Selector, from_label_selector, from_labels
from steersman.types import (
    CronJob,
    DaemonSet,
    Deployment,
    Event,
    Job,
    KubeObject,
    Pod,
    ReplicaSet,
    ReplicationController,
    StatefulSet,
)
from steersman.types.meta import Condition
from steersman_common.pods import exits, failover

Replicated = Deployment | ReplicaSet | ReplicationController | StatefulSet
PodOwner = Replicated | DaemonSet | Job
FAILED_CREATE: Final = "FailedCreate"
START_DELAY_S: Final = 10  # a run counts as late only after this delay
RECENT_JOBS: Final = 3  # of a CronJob. A Job that has just started says nothing yet, so the ones before it count.


def of_replicated(workload: Replicated, cluster: Cluster) -> Health:
    """Judge a Deployment, ReplicaSet, ReplicationController or StatefulSet."""
    desired = workload.spec.replicas
    if not desired:
        return fine(Reason.STOPPED, "it is scaled to 0")
    owners: Sequence[Replicated] = (workload,)
    if isinstance(workload, Deployment):
        owners = cluster.shared(_by_controller, ReplicaSet, workload.namespace).get(workload.uid, [])
    pods = _active_pods(workload, owners, cluster)
    results = [of_pod(pod, cluster) for pod in pods]
    exited = _exited(owners, pods)
    if any(exited):
        results.append(wrong(Reason.FAILED, f"a container has exited with code {max(exited, key=abs)}"))
    elif exited:
        results.append(fine(Reason.STOPPED, "a container has exited, and is not restarted"))
    for owner in owners:
        if owner.status.replicas < owner.spec.replicas and (refused := _refusal(owner, cluster)):
            results.append(refused)
    if isinstance(workload, Deployment):
        results += _of_rollout(workload)
    if len(pods) + len(exited) < desired:
        results += _of_missing_pods(workload, workload.status.ready_replicas, desired)
    return _summary(results)


def of_daemon_set(daemon_set: DaemonSet, cluster: Cluster) -> Health:
    desired = daemon_set.status.desired_number_scheduled
    pods = _active_pods(daemon_set, (daemon_set,), cluster)
    results = [of_pod(pod, cluster) for pod in pods]
    if len(pods) < desired:
        results += filter(None, [_refusal(daemon_set, cluster)])
        results += _of_missing_pods(daemon_set, daemon_set.status.number_ready, desired)
    return _summary(results) if results or desired else fine(Reason.UNUSED, "no node meets its constraints")


def of_job(job: Job, cluster: Cluster) -> Health:
    if job.status.holds("Complete"):
        return fine(Reason.COMPLETED)
    for condition in job.status.conditions:
        if (condition.type, condition.status) == ("Failed", "True"):
            if _is_superseded(job, cluster):
                return fine(Reason.COMPLETED, "it has failed, but a later Job of its CronJob has succeeded")
            return wrong(Reason.FAILED, condition.message or condition.reason)
    if job.spec.suspend or job.spec.parallelism == 0:
        return fine(Reason.STOPPED, "it is suspended" if job.spec.suspend else "its parallelism is 0")
    pods = _active_pods(job, (job,), cluster)
    results = [of_pod(pod, cluster) for pod in pods]
    if len(pods) < (job.spec.parallelism or 1):
        results += filter(None, [_refusal(job, cluster)])
    if not any(pod.ready for pod in pods):  # a failed attempt counts until a later one runs
        attempts = cluster.objects.list(Pod, job.namespace, _selector(job))
        results += [of_pod(pod, cluster) for pod in attempts if pod.status.phase == "Failed"]
    failures = [health for health in results if health.state is State.WRONG]
    return worst(failures) if failures else waiting(Reason.PROGRESSING, "it has not completed yet")


def of_cron_job(cron_job: CronJob, cluster: Cluster) -> Health:
    if cron_job.spec.suspend:
        return fine(Reason.STOPPED, "it is suspended")
    if refused := _refusal(cron_job, cluster):
        return refused
    jobs = cluster.shared(_by_controller, Job, cron_job.namespace).get(cron_job.uid, [])
    jobs = sorted(jobs, key=lambda job: job.metadata.creation_timestamp, reverse=True)
    results = []
    for position, job in enumerate(jobs[:RECENT_JOBS]):
        health = of_job(job, cluster)
        if health.state is State.FINE:
            break
        is_late = not job.status.ready and cluster.has_passed(START_DELAY_S, job.metadata.creation_timestamp)
        if health.state is State.WRONG or is_late or position:
            results.append(health)
        if job.status.finished:
            break
    return worst(results)


def _by_controller(kind: type[KubeObject], namespace: str, cluster: Cluster) -> dict[str, list[Any]]:
    """Group the objects of a kind by the UID of their controller."""
    groups: dict[str, list[Any]] = {}
    for obj in cluster.objects.list(kind, namespace):
        if obj.metadata.controller is not None:
            groups.setdefault(obj.metadata.controller.uid, []).append(obj)
    return groups


def _summary(results: Sequence[Health]) -> Health:
    """A workload is as healthy as its worst part, and stopped if all of its parts are."""
    health = worst(results)
    if health.state is State.FINE and any(result.reason is not Reason.STOPPED for result in results):
        return HEALTHY
    return health


def _selector(workload: PodOwner) -> Selector:
    if isinstance(workload, ReplicationController):
        return from_labels(workload.spec.selector)
    return from_label_selector(workload.spec.selector)


def _active_pods(workload: PodOwner, owners: Sequence[PodOwner], cluster: Cluster) -> list[Pod]:
    """Return a workload's pods, without those that it has replaced or will replace."""
    waits_for_termination = isinstance(workload, StatefulSet | DaemonSet)
    uids = {owner.uid for owner in owners}
    pods = []
    for pod in cluster.objects.list(Pod, workload.namespace, _selector(workload)):
        is_own = pod.metadata.controller is not None and pod.metadata.controller.uid in uids
        is_leaving = pod.deleting or failover.is_superseded(pod)
        if is_own and not pod.finished and (waits_for_termination or not is_leaving):
            pods.append(pod)
    return pods


def _exited(owners: Iterable[PodOwner], pods: Sequence[Pod]) -> list[int]:
    """Return the exit codes of the Compose containers whose pods are gone, and will not be replaced."""
    codes: dict[str, int] = {}
    for owner in owners:
        codes |= exits.recorded(owner.metadata.annotations)
    for pod in pods if codes else ():
        codes.pop(pod.name, None)
    return list(codes.values())


def _refusal(owner: PodOwner | CronJob, cluster: Cluster) -> Health | None:
    report = failed_create(owner, cluster)
    return wrong(Reason.CANNOT_CREATE_PODS, report.message) if report is not None else None


def failed_create(owner: PodOwner | CronJob, cluster: Cluster) -> Event | Condition | None:
    """Return the report of a controller whose last attempt to create a pod or Job was rejected."""
    event = cluster.last_event(owner, (FAILED_CREATE, "SuccessfulCreate"))
    if event is not None and event.reason == FAILED_CREATE:
        return event
    conditions: Sequence[Condition] = getattr(owner.status, "conditions", ())
    return next((entry for entry in conditions if (entry.type, entry.status) == ("ReplicaFailure", "True")), None)


def _of_rollout(deployment: Deployment) -> list[Health]:
    if deployment.spec.paused:
        return []
    for condition in deployment.status.conditions:
        if (condition.type, condition.reason) == ("Progressing", "ProgressDeadlineExceeded"):
            return [wrong(Reason.ROLLOUT_STUCK, condition.message)]
    return []


def _of_missing_pods(workload: PodOwner, ready: int, desired: int) -> list[Health]:
    """Judge a workload whose pods were not all found. Someone who may not list pods still sees their number."""
    if isinstance(workload, Deployment) and workload.spec.paused:
        return [fine(Reason.STOPPED, "it is paused")]
    if ready >= desired:
        return []
    return [waiting(Reason.PROGRESSING, f"it has {ready} of {desired} pods ready")]


def _is_superseded(job: Job, cluster: Cluster) -> bool:
    """Whether a Job's CronJob has succeeded since. A CronJob keeps its last failed Job."""
    owner = job.metadata.controller
    if owner is None or owner.kind != CronJob.KIND:
        return False
    cron_job = cluster.objects.get(CronJob, job.namespace, owner.name)
    return cron_job is not None and (cron_job.status.last_successful_time or "") > job.metadata.creation_timestamp
