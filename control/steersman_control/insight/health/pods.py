"""Judges a pod, and finds the workload or node in which its problem starts."""

from __future__ import annotations

from typing import Final

from steersman.types import Event, Node, Pod
from steersman.types.core import ContainerStatus
from steersman.types.storage import PersistentVolumeClaim
from steersman_common.pods import stopping
from steersman_common.pods.references import claim_name, claim_names
from steersman_common.wellknown import NODE_NOT_READY
from steersman_control.insight.health import nodes, standby
from steersman_control.insight.health.bindings import of_binding, write_failure
from steersman_control.insight.health.cluster import Cluster, time_of
from steersman_control.insight.health.containers import STARTING, of_container
from steersman_control.insight.health.relations import workload_of
from steersman_control.insight.health.result import HEALTHY, Health, Reason, State, fine, unknown, waiting, worst, wrong
from steersman_control.insight.ref import Ref

MAX_START_S: Final = 120  # without an event that explains it, a longer start is not normal
SETUP_FAILURES: Final = ("FailedMount", "FailedAttachVolume", "FailedCreatePodSandBox")  # reasons of events
STEPS_AFTER_SETUP: Final = ("Pulling", "Pulled", "Started")
SCHEDULER_S: Final = 10  # a scheduler that runs has placed a pod by then, or has said why it cannot
BUILT_IN_SCHEDULERS: Final = ("", "default-scheduler")


def of_pod(pod: Pod, cluster: Cluster) -> Health:
    """Judge a pod. Unless a node is at fault, the origin of a problem is the pod's workload."""
    health = _of_pod(pod, cluster)
    if health.state is State.FINE or health.origin is not None:
        return health
    return health._replace(origin=workload_of(pod, cluster))


def _of_pod(pod: Pod, cluster: Cluster) -> Health:
    if pod.status.phase == "Succeeded":
        return fine(Reason.COMPLETED)
    if pod.status.phase == "Failed":
        return _of_failed(pod, cluster)
    if stopping.is_stopped(pod) and not pod.deleting:
        return fine(Reason.STOPPED, "it is stopped")
    if (pod.deleting or not pod.ready) and pod.spec.node_name and (outage := _node_outage(pod, cluster)):
        return outage
    if pod.deleting:
        return waiting(Reason.TERMINATING, "it is terminating")
    if not pod.spec.node_name:
        return _of_unscheduled(pod, cluster)
    if not pod.status.container_statuses and cluster.objects.is_missing(Node, "", pod.spec.node_name):
        return wrong(Reason.CANNOT_START, f"its node {pod.spec.node_name} does not exist")
    if failure := setup_failure(pod, cluster):
        return wrong(Reason.CANNOT_START, failure.message)
    results = _of_containers(pod, cluster)
    health = worst(results)
    if health.state is not State.FINE:
        return worst([health, nodes.of_networks([pod], cluster)])
    if pod.ready:
        return _of_surroundings(pod, cluster)
    return next((result for result in results if result != HEALTHY), None) or _of_starting(pod, cluster)


def _of_containers(pod: Pod, cluster: Cluster) -> list[Health]:
    containers = {container.name: container for container in (*pod.spec.init_containers, *pod.spec.containers)}
    results = []
    for status in _statuses(pod):
        if status.name in containers:
            results.append(_excused(pod, status, of_container(pod, containers[status.name], status, cluster), cluster))
    return results


def _excused(pod: Pod, status: ContainerStatus, health: Health, cluster: Cluster) -> Health:
    """Accept an unready container if its owner expects that. A failing startup probe is never meant."""
    is_starting = status.state.running is not None and status.started is False
    if health.reason is Reason.NOT_READY and not is_starting and standby.is_standby(pod, cluster):
        return fine(Reason.STANDBY, f"{health.message}, which is expected")
    return health


def _of_failed(pod: Pod, cluster: Cluster) -> Health:
    message = pod.status.message or pod.status.reason
    if not pod.status.reason:
        return wrong(Reason.FAILED, message or worst(_of_containers(pod, cluster)).message)
    node = cluster.objects.get(Node, "", pod.spec.node_name)  # the node has rejected or evicted the pod
    if node is not None and nodes.is_failing(node):
        return wrong(Reason.FAILED, message, Ref.node(node.name))
    return wrong(Reason.FAILED, message)


def _node_outage(pod: Pod, cluster: Cluster) -> Health | None:
    """Judge a pod whose node was deleted or sends no heartbeats. Most users may not read nodes, but the pod says so."""
    name = pod.spec.node_name
    ready = pod.condition("Ready")
    is_marked = ready is not None and ready.reason == NODE_NOT_READY
    if cluster.objects.is_missing(Node, "", name) and (is_marked or pod.deleting):
        state = State.WRONG if claim_names(pod) and not pod.deleting else State.WAITING  # the cluster deletes the pod
        return Health(state, Reason.NODE_NOT_READY, f"its node {name} was deleted", Ref.node(name))
    node = cluster.objects.get(Node, "", name)
    if is_marked or (pod.deleting and node is not None and not node.ready):
        return wrong(Reason.NODE_NOT_READY, f"its node {name} is not ready", Ref.node(name))
    return None


def _of_unscheduled(pod: Pod, cluster: Cluster) -> Health:
    scheduled = pod.condition("PodScheduled")
    if scheduled is not None and scheduled.reason == "SchedulingGated":
        return waiting(Reason.PROGRESSING, "it has a scheduling gate")
    if scheduled is not None and scheduled.reason == "Unschedulable" and not pod.status.nominated_node_name:
        return _of_unschedulable(pod, scheduled.message, cluster)
    if unusable := _of_claims(pod, cluster):
        return wrong(Reason.UNSCHEDULABLE, unusable)
    is_foreign = pod.spec.scheduler_name not in BUILT_IN_SCHEDULERS and not pod.status.nominated_node_name
    if is_foreign and cluster.has_passed(SCHEDULER_S, pod.metadata.creation_timestamp):
        return wrong(Reason.UNSCHEDULABLE, f"the scheduler {pod.spec.scheduler_name} has not placed it")
    return waiting(Reason.PROGRESSING, "it is not scheduled yet")


def _of_unschedulable(pod: Pod, message: str, cluster: Cluster) -> Health:
    """A pod with a negative priority may be a placeholder. No other pod is meant to find no node."""
    if pod.spec.priority >= 0 or _of_claims(pod, cluster):
        return wrong(Reason.UNSCHEDULABLE, message, _node_before(pod, cluster))
    if standby.is_declared(pod, cluster):
        return fine(Reason.STANDBY, "it waits for spare capacity, which is expected")
    return unknown(Reason.UNSCHEDULABLE, "its priority is negative, so it may be meant to wait for spare capacity")


def _node_before(pod: Pod, cluster: Cluster) -> Ref | None:
    """Return a node that is failing, and has failed before an unschedulable pod was created.

    The pod is then probably a replacement for one of that node's pods. An older pod found no place with that node either.
    """
    created = time_of(pod.metadata.creation_timestamp)
    for node in cluster.shared(_failing_nodes) if pod.metadata.controller else ():
        if created is not None and nodes.was_evacuating(node, created):
            return Ref.node(node.name)
    return None


def _failing_nodes(cluster: Cluster) -> list[Node]:
    return [node for node in cluster.objects.list(Node) if nodes.is_failing(node)]


def _of_starting(pod: Pod, cluster: Cluster) -> Health:
    """Judge an unready pod whose containers show no problem."""
    if any(status.state.running is not None for status in _statuses(pod)):
        return waiting(Reason.NOT_READY, "it is not ready yet")
    if unusable := _of_claims(pod, cluster):
        return wrong(Reason.CANNOT_START, unusable)
    if rejection := delayed_rejection(pod, cluster):
        return wrong(Reason.CANNOT_START, rejection.message)
    is_silent = cluster.last_event(pod, STEPS_AFTER_SETUP) is None and cluster.objects.may_list(Event, pod.namespace)
    if is_silent and cluster.has_passed(MAX_START_S, pod.status.start_time or pod.metadata.creation_timestamp):
        return wrong(Reason.CANNOT_START, "its containers have not started")
    return waiting(Reason.PROGRESSING, "its containers are starting")


def setup_failure(pod: Pod, cluster: Cluster) -> Event | None:
    """Return the report that a pod lacks its volumes or its sandbox. After a reboot, one that has run before can too."""
    if pod.ready or pod.finished or any(status.state.running is not None for status in _statuses(pod)):
        return None
    has_run = any(status.state.terminated or status.last_state.terminated for status in _statuses(pod))
    if not has_run and any(
        status.state.waiting and status.state.waiting.reason not in STARTING for status in _statuses(pod)
    ):
        return None  # the node has reached its containers
    step = cluster.last_event(pod, (*SETUP_FAILURES, *STEPS_AFTER_SETUP, "Failed", "BackOff"))
    return step if step is not None and step.reason in SETUP_FAILURES else None


def delayed_rejection(pod: Pod, cluster: Cluster) -> Event | None:
    """Return the report that a pod stays Pending, because its node backs off after rejecting its predecessors."""
    events = cluster.objects.events(pod.uid, pod.namespace)
    if any(event.reason in STEPS_AFTER_SETUP for event in events):
        return None
    return next((event for event in events if event.reason == "BackOff" and not event.involved_object.field_path), None)


def _of_claims(pod: Pod, cluster: Cluster) -> str:
    """Return why a pod that has not started cannot use one of its claims, or ""."""
    generated = {claim_name(pod.name, volume) for volume in pod.spec.volumes if not volume.persistent_volume_claim}
    for name in sorted(claim_names(pod)):
        claim = cluster.objects.get(PersistentVolumeClaim, pod.namespace, name)
        if claim is None:
            if name not in generated and cluster.objects.is_missing(PersistentVolumeClaim, pod.namespace, name):
                return f"PersistentVolumeClaim {name} does not exist"
        elif claim.deleting:
            return f"PersistentVolumeClaim {name} is being deleted"
        elif (binding := of_binding(claim, cluster)).state is State.WRONG:
            return f"it cannot use PersistentVolumeClaim {name}: {binding.message}"
    return ""


def _of_surroundings(pod: Pod, cluster: Cluster) -> Health:
    """Judge what a ready pod needs from its node: a network, and volumes that it can write to."""
    for name in sorted(claim_names(pod)):
        claim = cluster.objects.get(PersistentVolumeClaim, pod.namespace, name)
        if claim is not None and (problem := write_failure(claim)):
            return wrong(
                Reason.FAILED, f"PersistentVolumeClaim {name} is not writable: {problem.message}", Ref.of(claim)
            )
    return nodes.of_networks([pod], cluster)


def _statuses(pod: Pod) -> tuple[ContainerStatus, ...]:
    return (*pod.status.init_container_statuses, *pod.status.container_statuses)
