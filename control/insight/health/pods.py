"""Judges a pod, and finds the workload or node in which its problem starts."""

from __future__ import annotations

import re
from typing import Final, NamedTuple

from control.insight.health import nodes
from control.insight.health.cluster import Cluster, time_of
from control.insight.health.containers import of_container
from control.insight.health.result import HEALTHY, Health, Reason, State, fine, unknown, waiting, worst, wrong
from control.insight.ref import Ref
from control.views.kinds import NODE_NOT_READY
from steersman.selectors import Selector, from_labels
from steersman.types import Event, Job, KubeObject, Node, Pod, ReplicaSet, Service
from steersman.types.meta import OwnerReference
from steersman_common.pods.references import claim_names

Template = tuple[OwnerReference | None, str | None]  # a pod's controller, and the hash of its revision

MAX_START_S: Final = 120  # without an event that explains it, a longer start is not normal
SETUP_FAILURES: Final = ("FailedMount", "FailedAttachVolume", "FailedCreatePodSandBox")  # reasons of events
STEPS_AFTER_SETUP: Final = ("Pulling", "Pulled", "Started")
# The words with which a probe or a log line speaks of a role.
ROLE: Final = re.compile(r"\b(?:standby|leader|lease|lock|passive|follower|secondary|primary|sealed)", re.IGNORECASE)


def of_pod(pod: Pod, cluster: Cluster) -> Health:
    """Judge a pod. Unless a node is at fault, the origin of a problem is the pod's workload."""
    health = _of_pod(pod, cluster)
    if health.state is State.FINE or health.origin is not None:
        return health
    return health._replace(origin=workload_of(pod, cluster))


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


def selects(service: Service, pod: Pod) -> bool:
    selector = service.spec.selector
    return bool(selector) and service.namespace == pod.namespace and selector.items() <= pod.metadata.labels.items()


def _of_pod(pod: Pod, cluster: Cluster) -> Health:
    if pod.status.phase == "Succeeded":
        return fine(Reason.COMPLETED)
    if pod.status.phase == "Failed":
        return _of_failed(pod, cluster)
    if (pod.deleting or not pod.ready) and pod.spec.node_name and (outage := _node_outage(pod, cluster)):
        return outage
    if pod.deleting:
        return waiting(Reason.TERMINATING, "it is terminating")
    if not pod.spec.node_name:
        return _of_unscheduled(pod, cluster)
    results = _of_containers(pod, cluster)
    health = worst(results)
    if (health.state, health.reason) == (State.WRONG, Reason.NOT_READY):
        return _as_standby(pod, health, cluster)
    if health.state is not State.FINE:
        return health
    if pod.ready:
        return HEALTHY
    return next((result for result in results if result.reason is Reason.STOPPED), None) or _of_starting(pod, cluster)


def _of_containers(pod: Pod, cluster: Cluster) -> list[Health]:
    containers = {container.name: container for container in (*pod.spec.init_containers, *pod.spec.containers)}
    statuses = (*pod.status.init_container_statuses, *pod.status.container_statuses)
    return [
        of_container(pod, containers[status.name], status, cluster) for status in statuses if status.name in containers
    ]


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
    if scheduled is None or scheduled.reason != "Unschedulable" or pod.status.nominated_node_name:
        return waiting(Reason.PROGRESSING, "it is not scheduled yet")
    if pod.spec.priority < 0:
        return fine(Reason.STANDBY, "its priority is negative, so it is meant to wait for spare capacity")
    return wrong(Reason.UNSCHEDULABLE, scheduled.message, _node_before(pod, cluster))


def _node_before(pod: Pod, cluster: Cluster) -> Ref | None:
    """Return a node that is failing, and has failed before an unschedulable pod was created.

    The pod is then probably a replacement for one of that node's pods. An older pod found no place with that node either.
    """
    created = time_of(pod.metadata.creation_timestamp)
    for node in cluster.shared(_failing_nodes) if pod.metadata.controller else ():
        failed = nodes.failing_since(node)
        if failed is not None and created is not None and 0 <= (created - failed).total_seconds() < nodes.EVACUATION_S:
            return Ref.node(node.name)
    return None


def _failing_nodes(cluster: Cluster) -> list[Node]:
    return [node for node in cluster.objects.list(Node) if nodes.is_failing(node)]


def _of_starting(pod: Pod, cluster: Cluster) -> Health:
    """Judge an unready pod whose containers show no problem."""
    statuses = (*pod.status.init_container_statuses, *pod.status.container_statuses)
    if any(status.state.running is not None for status in statuses):
        return waiting(Reason.NOT_READY, "it is not ready yet")
    step = cluster.last_event(pod, (*SETUP_FAILURES, *STEPS_AFTER_SETUP))
    if step is not None and step.reason in SETUP_FAILURES:
        return wrong(Reason.CANNOT_START, step.message)
    is_silent = step is None and cluster.objects.may_list(Event, pod.namespace)
    if is_silent and cluster.has_passed(MAX_START_S, pod.status.start_time or pod.metadata.creation_timestamp):
        return wrong(Reason.CANNOT_START, "its containers have not started")
    return waiting(Reason.PROGRESSING, "its containers are starting")


def _as_standby(pod: Pod, failure: Health, cluster: Cluster) -> Health:
    """Judge a pod that fails its readiness probe. It may do so by design, as long as its Service answers."""
    if active_peer(pod, cluster) is None:
        return failure
    if probes_role(pod):
        return fine(Reason.STANDBY, f"{failure.message}, as a standby does, while its Service answers")
    return unknown(Reason.NOT_READY, f"{failure.message}, while its Service answers")


def probes_role(pod: Pod) -> bool:
    """Whether a pod's readiness probes speak of a role."""
    probes = (container.readiness_probe for container in pod.spec.containers)
    return any(ROLE.search(str(probe.to_dict())) for probe in probes if probe is not None)


class Peer(NamedTuple):
    """A ready pod behind one of another pod's Services. A twin has the same template as that pod."""

    service: Service
    pod: Pod
    is_twin: bool


def active_peer(pod: Pod, cluster: Cluster) -> Peer | None:
    """Return a pod that answers for one of this pod's Services. An older version does not count: that is a rollout."""
    peers = []
    for service in cluster.objects.list(Service, pod.namespace):
        if not selects(service, pod):
            continue
        ready = cluster.shared(_ready_by_template, pod.namespace, from_labels(service.spec.selector))
        if pod.metadata.controller and (twin := ready.get(template_of(pod))):
            return Peer(service, twin, is_twin=True)
        peers += [Peer(service, other, is_twin=False) for other in ready.values()]
    workload = workload_of(pod, cluster)
    if not peers or any(workload_of(peer.pod, cluster) == workload for peer in peers):
        return None
    return peers[0]


def _ready_by_template(namespace: str, selector: Selector, cluster: Cluster) -> dict[Template, Pod]:
    """Return one ready pod for each template of the selected pods."""
    ready: dict[Template, Pod] = {}
    for pod in cluster.objects.list(Pod, namespace, selector):
        if pod.ready and not pod.deleting:
            ready.setdefault(template_of(pod), pod)
    return ready


def template_of(pod: Pod) -> Template:
    return pod.metadata.controller, pod.metadata.labels.get("controller-revision-hash")
