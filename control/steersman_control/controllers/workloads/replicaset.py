"""The ReplicaSet and ReplicationController controllers, which keep the requested number of pods running.

Only active pods count, which are those that are neither finished nor terminating. Missing pods are created in one
batch. Surplus pods are deleted in the order of `deletion_rank`. The controller adopts matching pods that have no
controller, and releases its pods that no longer match the selector. The rules come from
k8s.io/kubernetes/pkg/controller/replicaset.

Individual pods are examined only if some must be deleted, adopted or released. Otherwise, the number of pods in each
state (`podcounts`) is enough, so reconciling takes the same time for any number of replicas.

A superseded pod, whose node is silent, does not count either. It may still serve, so it is deleted only when an
available pod has taken its place, and has opened its ports (`steersman_common.pods.handover`). If its node returns
first, it counts again, and the replacement is surplus.

A pod whose container has exited for good is not replaced: see `steersman_common.pods.exits`.

If the API rejects new pods, for example because of a quota, the controller sets the ReplicaFailure condition. It then
tries one pod at a time until a pod is accepted.

A lost node's pod can compete with its own replacement. So among unready pods, unlike in Kubernetes, those that were
ready on a silent node and those with a running container are kept first.
"""

from __future__ import annotations

import datetime as dt
from collections import Counter
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any, ClassVar

from steersman import Cache
from steersman._reconciliation.intents import Failure, Plan, Result, UpdateStatus
from steersman.types.apps import ReplicaSetStatus
from steersman_common.pods import exits, handover, stopping
from steersman_control.controllers.framework import conditions
from steersman_control.controllers.framework.controller import (
    Controller,
    ControllerContext,
    Enqueue,
    NamespacedName,
    enqueue_changed,
)
from steersman_control.controllers.framework.dependents import Dependents, controller_uid, selector_of
from steersman_control.controllers.framework.ownerreferences import claim, controlled_by
from steersman_control.controllers.workloads.podcounts import PodCounts, PodState, count, state_of
from steersman_control.controllers.workloads.pods import (
    BURST,
    creatable,
    create_pod,
    delete_pod,
    deletion_rank,
    is_available,
    pod_document,
    template_of,
)
from steersman_control.views.kinds import Deployment, Pod, ReplicaSet, ReplicationController

NAME = "replicaset-controller"
# While pods start, one status covers all that become ready in this time. The last pod is not delayed.
STARTING_DELAY_S = 0.5


@dataclass(frozen=True, slots=True)
class View:
    """A ReplicaSet or ReplicationController and its pods.

    Attributes:
        replica_set: The object to reconcile.
        pods: The pods that it controls, and the matching pods in its namespace that have no controller.
        pods_by_node: The number of active pods on each node, over all ReplicaSets with the same owner. Pods on crowded
            nodes are deleted first.
        failure: The reason why a write of the previous reconciliation failed.
        states: The number of pods in each state. If this is set, no individual pod needs attention, and `pods` is
            empty.
        is_stopped: Its Deployment is stopped, so it gets no new pods.
    """

    replica_set: ReplicaSet | ReplicationController
    pods: tuple[Pod, ...] = ()
    pods_by_node: Mapping[str, int] = field(default_factory=dict)
    failure: Failure | None = None
    states: Mapping[PodState, int] | None = None
    is_stopped: bool = False


def reconcile(view: View, now: dt.datetime) -> Result:
    """Adopt, release, create or delete pods, and update the status."""
    plan = Plan()
    rs = view.replica_set
    states = view.states
    pods: Sequence[Pod] = ()
    if states is None:
        pods = claim(rs, selector_of(rs), (pod for pod in view.pods if controlled_by(pod, rs) or pod.active), plan)
        states = count(pods)
    active = [pod for pod in pods if pod.active]
    if not rs.deleting:
        missing = rs.spec.replicas - _count_active(states)
        exited = exits.recorded(rs.metadata.annotations).keys() - {pod.name for pod in active}
        if missing > len(exited) and not view.is_stopped:
            _create_pods(view, missing - len(exited), states, plan)
        elif missing < 0:
            _delete_pods(view, active, -missing, plan)
        _delete_replaced_pods(view, pods, _count_replaced(rs, states, now, plan), plan)
    _update_status(view, states, now, plan)
    return plan.result()


def _count_active(states: Mapping[PodState, int]) -> int:
    return sum(number for state, number in states.items() if state.active)


def _count_superseded(states: Mapping[PodState, int]) -> int:
    return sum(number for state, number in states.items() if state.superseded)


def _count_replaced(
    rs: ReplicaSet | ReplicationController, states: Mapping[PodState, int], now: dt.datetime, plan: Plan
) -> int:
    """Return how many superseded pods are not needed to make up for replicas that cannot serve yet."""
    serving = 0
    for state, number in states.items():
        if state.active and not state.starting and is_available(state, rs.spec.min_ready_seconds, now, plan):
            serving += number
    needed = max(rs.spec.replicas - serving, 0)
    return max(_count_superseded(states) - needed, 0)


def _delete_replaced_pods(view: View, pods: Sequence[Pod], replaced: int, plan: Plan) -> None:
    if not replaced:
        return
    superseded = [pod for pod in pods if state_of(pod).superseded]
    ranked = sorted(superseded, key=lambda pod: deletion_rank(pod, view.pods_by_node))
    for pod in ranked[: min(replaced, BURST)]:
        reason = f"delete pod {pod.name}: its node {pod.spec.node_name} is silent, and enough other pods are ready"
        plan.add(delete_pod(view.replica_set, pod), reason)


def _create_pods(view: View, missing: int, states: Mapping[PodState, int], plan: Plan) -> None:
    rs = view.replica_set
    pending = sum(number for state, number in states.items() if state.active and state.pending)
    count = creatable(rs, missing, pending, view.failure, plan)
    plan.reasons.append(f"create {count} of {missing} missing pods: {rs.spec.replicas} desired")
    document = pod_document(rs, template_of(rs.spec.template))
    if _count_superseded(states):
        metadata = document["metadata"]
        metadata["annotations"] = {**metadata.get("annotations", {}), handover.REPLACEMENT: "true"}
    plan.intents.extend([create_pod(rs, document)] * count)


def _delete_pods(view: View, active: Sequence[Pod], surplus: int, plan: Plan) -> None:
    rs = view.replica_set
    ranked = sorted(active, key=lambda pod: deletion_rank(pod, view.pods_by_node))
    for pod in ranked[: min(surplus, BURST)]:
        plan.add(delete_pod(rs, pod), f"delete pod {pod.name}: {len(active)} active, {rs.spec.replicas} desired")


def _update_status(view: View, states: Mapping[PodState, int], now: dt.datetime, plan: Plan) -> None:
    rs = view.replica_set
    labels = ((template_of(rs.spec.template).get("metadata") or {}).get("labels") or {}).items()
    active = [(state, number) for state, number in states.items() if state.active]
    terminating = sum(number for state, number in states.items() if state.terminating)
    available = (number for state, number in active if is_available(state, rs.spec.min_ready_seconds, now, plan))
    new_status = ReplicaSetStatus(
        replicas=sum(number for _, number in active),
        fully_labeled_replicas=sum(number for state, number in active if labels <= dict(state.labels).items()),
        ready_replicas=sum(number for state, number in active if state.ready),
        available_replicas=sum(available),
        terminating_replicas=terminating if rs.KIND == ReplicaSet.KIND else None,
        observed_generation=rs.metadata.generation,
        conditions=_conditions(view, now),
    )
    if new_status == rs.status:
        return
    status: dict[str, Any] = {
        "replicas": new_status.replicas,
        "fullyLabeledReplicas": new_status.fully_labeled_replicas,
        "readyReplicas": new_status.ready_replicas,
        "availableReplicas": new_status.available_replicas,
        "observedGeneration": new_status.observed_generation,
    }
    if new_status.terminating_replicas is not None:
        status["terminatingReplicas"] = new_status.terminating_replicas
    if new_status.conditions or rs.status.conditions:
        status["conditions"] = conditions.documents(new_status.conditions)
    plan.add(UpdateStatus.of(rs, status))


def _conditions(view: View, now: dt.datetime) -> tuple[Any, ...]:
    existing = view.replica_set.status.conditions
    failure = view.failure
    if failure is None or failure.kind != "Pod":
        return conditions.drop(existing, "ReplicaFailure")
    reason = "FailedCreate" if failure.verb == "create" else "FailedDelete"
    reported = conditions.find(existing, "ReplicaFailure")
    if reported is not None and (reported.status, reported.reason) == ("True", reason):
        # Keep the old message. Each message names a different pod, so writing it would change the status and trigger an
        # immediate retry.
        return existing
    return conditions.put(existing, conditions.build(existing, "ReplicaFailure", "True", reason, failure.message, now))


def _is_stopped(deployment: Deployment | None) -> bool:
    return deployment is not None and stopping.is_workload_stopped(deployment.metadata.annotations)


class ReplicaSetController(Controller[NamespacedName, View]):
    """Reconciles a ReplicaSet when it or one of its pods changes."""

    name = NAME
    subject = "ReplicaSet"
    kind: ClassVar[type[ReplicaSet | ReplicationController]] = ReplicaSet
    reconcile = staticmethod(reconcile)

    def __init__(self, context: ControllerContext) -> None:
        self._sets: Cache[Any] = context.cache(self.kind, owner=controller_uid)
        self._pods = Dependents(context, Pod, self._sets)
        self._counts = PodCounts(self._pods.cache, self.kind)
        self._deployments = context.cache(Deployment)

    def watch(self, enqueue: Enqueue) -> None:
        def pod_changed(key: NamespacedName, cause: int, after: float = 0.0) -> None:
            enqueue(key, cause, STARTING_DELAY_S if self._only_waits_for_pods(key) else after)

        enqueue_changed(self._sets, enqueue)
        self._pods.watch(pod_changed)

        def deployment_changed(old: Deployment | None, new: Deployment | None) -> None:
            if new is not None and _is_stopped(old) != _is_stopped(new):
                for rs in self._sets.by_index("owner", new.uid):
                    enqueue((rs.namespace, rs.name), new.metadata.revision)

        self._deployments.subscribe(deployment_changed)

    def _only_waits_for_pods(self, key: NamespacedName) -> bool:
        """Whether all pods exist, more of them have yet to become ready, and no rolling update waits for each one."""
        rs = self._sets.get(*key)
        if rs is None:
            return False
        states = self._counts.of(rs, times=False)
        if _count_superseded(states) or not _count_active(states) == rs.status.replicas == rs.spec.replicas:
            return False
        ready = sum(number for state, number in states.items() if state.active and state.ready)
        if not rs.status.ready_replicas <= ready < rs.spec.replicas:
            return False
        return not any(sibling.spec.replicas for sibling in self._with_siblings(rs) if sibling.uid != rs.uid)

    def _with_siblings(self, rs: ReplicaSet | ReplicationController) -> Sequence[Any]:
        owner = rs.metadata.controller
        return self._sets.by_index("owner", owner.uid) if owner is not None else [rs]

    async def observe(self, key: NamespacedName, failure: Failure | None) -> View | None:
        rs = self._sets.get(*key)
        if rs is None:
            return None
        states = self._counts.of(rs, times=rs.spec.min_ready_seconds > 0)
        surplus = _count_active(states) > rs.spec.replicas or _count_superseded(states) > 0
        has_exits = exits.EXITED in rs.metadata.annotations
        owner = rs.metadata.controller
        deployment = (
            self._deployments.get(rs.namespace, owner.name) if owner and owner.kind == Deployment.KIND else None
        )
        is_stopped = _is_stopped(deployment)
        if not (surplus or has_exits or self._pods.without_controller(rs) or self._has_pods_to_release(rs, states)):
            return View(rs, failure=failure, states=states, is_stopped=is_stopped)
        # The number of pods per node is needed only to choose pods to delete.
        return View(rs, self._pods.of(rs), self._pods_by_node(rs) if surplus else {}, failure, is_stopped=is_stopped)

    def _has_pods_to_release(self, rs: ReplicaSet | ReplicationController, states: Mapping[PodState, int]) -> bool:
        selector = selector_of(rs)
        return any(not selector.matches(dict(labels)) for labels in {state.labels for state in states})

    def _pods_by_node(self, rs: ReplicaSet | ReplicationController) -> Mapping[str, int]:
        return Counter(
            pod.spec.node_name
            for sibling in self._with_siblings(rs)
            for pod in self._pods.controlled_by(sibling.uid)
            if pod.active and pod.spec.node_name
        )


class ReplicationControllerController(ReplicaSetController):
    """Reconciles ReplicationControllers, which differ from ReplicaSets only in the form of their selector."""

    name = "replication-controller"
    subject = "ReplicationController"
    kind = ReplicationController
