"""ReplicaSet and ReplicationController: keep as many matching pods as the spec says.

A pod counts while it is active: not finished, not being deleted. Too few: create the rest in one batch; too many:
delete those that are needed least (`deletion_rank`). Pods without a controller that the selector matches are adopted,
own pods that it no longer matches are released. Source of the rules: k8s.io/kubernetes/pkg/controller/replicaset.

Single pods are looked at only when some must be deleted, adopted or released. Otherwise it is enough to know how many
are in which state (`podcounts`), and a decision costs the same at any size.

When the API refuses creations (quota, admission), one pod at a time is tried until one passes, and the status says so
in the condition ReplicaFailure.
"""

from __future__ import annotations

import datetime as dt
from collections import Counter
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any, ClassVar

from control.controllers.framework import conditions
from control.controllers.framework.controller import (
    Controller,
    ControllerContext,
    Enqueue,
    NamespacedName,
    enqueue_changed,
)
from control.controllers.framework.dependents import Dependents, controller_uid, selector_of
from control.controllers.framework.intents import Failure, Plan, Result, UpdateStatus
from control.controllers.framework.ownerreferences import claim, controlled_by
from control.controllers.workloads.podcounts import PodCounts, PodState, count
from control.controllers.workloads.pods import (
    BURST,
    creatable,
    create_pod,
    delete_pod,
    deletion_rank,
    is_available,
    pod_document,
    template_of,
)
from control.views import Pod, ReplicaSet, ReplicationController
from steersman import Cache
from steersman.types.apps import ReplicaSetStatus

NAME = "replicaset-controller"


@dataclass(frozen=True, slots=True)
class View:
    """A ReplicaSet or ReplicationController and its pods.

    Attributes:
    replica_set: what to keep.
    pods: of its namespace, those that it controls and those without a controller that its selector matches.
    states: how many pods it has in each state, when nothing is to be decided about single ones; then `pods` is empty.
    pods_by_node: active pods by node name, of all ReplicaSets with the same owner: the more, the sooner one goes.
    failure: why the last round's writes were refused.
    """

    replica_set: ReplicaSet | ReplicationController
    pods: tuple[Pod, ...] = ()
    pods_by_node: Mapping[str, int] = field(default_factory=dict)
    failure: Failure | None = None
    states: Mapping[PodState, int] | None = None


def reconcile(view: View, now: dt.datetime) -> Result:
    """Adopt, release, create, delete, and update the status."""
    plan = Plan()
    rs = view.replica_set
    states, active = view.states, []
    if states is None:
        pods = claim(rs, selector_of(rs), (p for p in view.pods if controlled_by(p, rs) or p.active), plan)
        states, active = count(pods), [pod for pod in pods if pod.active]
    if not rs.deleting:
        missing = rs.spec.replicas - _active(states)
        if missing > 0:
            _create(view, missing, states, plan)
        elif missing < 0:
            _delete(view, active, -missing, plan)
    _status(view, states, now, plan)
    return plan.result()


def _active(states: Mapping[PodState, int]) -> int:
    return sum(number for state, number in states.items() if state.active)


def _create(view: View, missing: int, states: Mapping[PodState, int], plan: Plan) -> None:
    rs = view.replica_set
    pending = sum(number for state, number in states.items() if state.active and state.pending)
    count = creatable(rs, missing, pending, view.failure, plan)
    plan.reasons.append(f"create {count} of {missing} missing pods: {rs.spec.replicas} desired")
    plan.intents.extend([create_pod(rs, pod_document(rs, template_of(rs.spec.template)))] * count)


def _delete(view: View, active: Sequence[Pod], surplus: int, plan: Plan) -> None:
    rs = view.replica_set
    ranked = sorted(active, key=lambda pod: deletion_rank(pod, view.pods_by_node))
    for pod in ranked[: min(surplus, BURST)]:
        plan.add(delete_pod(rs, pod), f"delete pod {pod.name}: {len(active)} active, {rs.spec.replicas} desired")


def _status(view: View, states: Mapping[PodState, int], now: dt.datetime, plan: Plan) -> None:
    rs = view.replica_set
    labels = ((template_of(rs.spec.template).get("metadata") or {}).get("labels") or {}).items()
    active = [(state, number) for state, number in states.items() if state.active]
    terminating = sum(number for state, number in states.items() if state.terminating)
    available = (number for state, number in active if is_available(state, rs.spec.min_ready_seconds, now, plan))
    new = ReplicaSetStatus(
        replicas=sum(number for _, number in active),
        fully_labeled_replicas=sum(number for state, number in active if labels <= dict(state.labels).items()),
        ready_replicas=sum(number for state, number in active if state.ready),
        available_replicas=sum(available),
        terminating_replicas=terminating if rs.KIND == ReplicaSet.KIND else None,
        observed_generation=rs.metadata.generation,
        conditions=_conditions(view, now),
    )
    if new == rs.status:
        return
    status: dict[str, Any] = {
        "replicas": new.replicas,
        "fullyLabeledReplicas": new.fully_labeled_replicas,
        "readyReplicas": new.ready_replicas,
        "availableReplicas": new.available_replicas,
        "observedGeneration": new.observed_generation,
    }
    if new.terminating_replicas is not None:
        status["terminatingReplicas"] = new.terminating_replicas
    if new.conditions or rs.status.conditions:
        status["conditions"] = conditions.documents(new.conditions)
    plan.add(UpdateStatus(type(rs), rs.name, status, rs.namespace, uid=rs.uid))


def _conditions(view: View, now: dt.datetime) -> tuple[Any, ...]:
    present = view.replica_set.status.conditions
    failure = view.failure
    if failure is None or failure.kind != "Pod":
        return conditions.drop(present, "ReplicaFailure")
    reason = "FailedCreate" if failure.verb == "create" else "FailedDelete"
    reported = conditions.find(present, "ReplicaFailure")
    if reported is not None and (reported.status, reported.reason) == ("True", reason):
        # messages name the pod that was tried: writing each would be a change, which would trigger another try at once
        return present
    return conditions.put(present, conditions.build(present, "ReplicaFailure", "True", reason, failure.message, now))


class ReplicaSetController(Controller[NamespacedName, View]):
    """Looks at a ReplicaSet when it or one of its pods changes."""

    name = NAME
    subject = "ReplicaSet"
    kind: ClassVar[type[ReplicaSet | ReplicationController]] = ReplicaSet
    reconcile = staticmethod(reconcile)

    def __init__(self, context: ControllerContext) -> None:
        self._sets: Cache[Any] = context.cache(self.kind, owner=controller_uid)
        self._pods = Dependents(context, Pod, self._sets)
        self._counts = PodCounts(self._pods.cache, self.kind)

    def watch(self, enqueue: Enqueue) -> None:
        enqueue_changed(self._sets, enqueue)
        self._pods.watch(enqueue)

    async def observe(self, key: NamespacedName, failure: Failure | None) -> View | None:
        rs = self._sets.get(*key)
        if rs is None:
            return None
        states = self._counts.of(rs, times=rs.spec.min_ready_seconds > 0)
        surplus = _active(states) > rs.spec.replicas
        if not (surplus or self._pods.without_controller(rs) or self._has_pods_to_release(rs, states)):
            return View(rs, failure=failure, states=states)
        # How crowded nodes are matters only when pods are deleted.
        return View(rs, self._pods.of(rs), self._pods_by_node(rs) if surplus else {}, failure)

    def _has_pods_to_release(self, rs: ReplicaSet | ReplicationController, states: Mapping[PodState, int]) -> bool:
        selector = selector_of(rs)
        return any(not selector.matches(dict(labels)) for labels in {state.labels for state in states})

    def _pods_by_node(self, rs: ReplicaSet | ReplicationController) -> Mapping[str, int]:
        owner = rs.metadata.controller
        related = self._sets.by_index("owner", owner.uid) if owner is not None else [rs]
        return Counter(
            pod.spec.node_name
            for one in related
            for pod in self._pods.controlled_by(one.uid)
            if pod.active and pod.spec.node_name
        )


class ReplicationControllerController(ReplicaSetController):
    """The same for ReplicationControllers, from which ReplicaSets differ by their selectors alone."""

    name = "replication-controller"
    subject = "ReplicationController"
    kind = ReplicationController
