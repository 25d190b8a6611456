"""Computes the status of PodDisruptionBudgets, which says how many pods may currently be evicted.

`disruptionsAllowed` is `currentHealthy` minus `desiredHealthy`. An eviction (`steersman_control.api.writes.eviction`) decrements
it and adds the pod to `disruptedPods`. That pod no longer counts as healthy, unless it is still not terminating after
two minutes. Because evictions also write the status, each update is conditional on the observed resourceVersion.

Percentages and `maxUnavailable` refer to the desired replicas of the pods' controllers, and not to the existing pods.
Any kind with a scale subresource provides that number, including custom kinds. Pods without a controller do not add to
it, and cause a warning event. If a running pod has a controller without a scale, the number is unknown, and no
disruption is allowed.

Source: KEP-85, Kubernetes' disruption controller.

Unlike in Kubernetes, a Job's finished pod is ignored, so that a completed migration with the application's labels does
not block a drain.
"""

from __future__ import annotations

import datetime as dt
from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Any

from steersman import ApiError, AsyncClient, Cache
from steersman._reconciliation.events import reference
from steersman._reconciliation.intents import WARNING, Failure, Patch, Plan, RecordEvent, Result
from steersman._wallclock import elapsed_s
from steersman.clock import rfc3339
from steersman.selectors import from_label_selector
from steersman.types.meta import OwnerReference
from steersman.types.policy import PodDisruptionBudget
from steersman_control.controllers.framework.conditions import find
from steersman_control.controllers.framework.controller import (
    Controller,
    ControllerContext,
    Enqueue,
    NamespacedName,
    enqueue_changed,
)
from steersman_control.controllers.framework.ownerreferences import is_kind
from steersman_control.controllers.workloads.rollout import scaled
from steersman_control.views.kinds import Deployment, Pod, ReplicaSet, ReplicationController, StatefulSet

NAME = "disruption-controller"
CONDITION = "DisruptionAllowed"
DELETION_S = 120.0  # how long an eviction may take to become a deletion; Kubernetes' DeletionTimeout
SCALED = (ReplicaSet, StatefulSet, ReplicationController)  # pod owners whose replica counts are cached


@dataclass(frozen=True, slots=True)
class View:
    """A PodDisruptionBudget, its pods and the scale of their controllers.

    Attributes:
        pods: the pods that the budget selects.
        scales: the desired replicas of each workload, by UID. Workloads without a scale are omitted.
        owners: each pod's workload UID, by pod UID. A Deployment takes the place of its ReplicaSets.
    """

    budget: PodDisruptionBudget
    pods: tuple[Pod, ...]
    scales: Mapping[str, int] = field(default_factory=dict)
    owners: Mapping[str, str] = field(default_factory=dict)


def reconcile(view: View, now: dt.datetime) -> Result:
    """Update the status with how many pods may be evicted."""
    plan = Plan()
    budget = view.budget
    pods = list(view.pods)
    if problem := _scale_problem(view):
        _allow_nothing(budget, problem, now, plan)
        return plan.result()
    expected, desired, unmanaged = required_counts(view, pods)
    disrupted = _pending_evictions(budget, pods, now, plan)
    healthy = sum(1 for pod in pods if pod.ready and pod.active and pod.name not in disrupted)
    allowed = max(0, healthy - desired) if expected > 0 else 0
    if unmanaged:
        selected = f"Pods selected by this PodDisruptionBudget (selector: {budget.name})"
        message = f"{selected} were found to be unmanaged: {unmanaged[0]}"
        plan.add(RecordEvent(reference(budget), WARNING, "UnmanagedPods", message))
    status = {
        "disruptionsAllowed": allowed,
        "currentHealthy": healthy,
        "desiredHealthy": desired,
        "expectedPods": expected,
        "observedGeneration": budget.metadata.generation,
    }
    reported = {name: getattr(budget.status, _STATUS_ATTRIBUTES[name]) for name in status}
    verdict = ("True", "SufficientPods") if allowed > 0 else ("False", "InsufficientPods")
    conditions = _conditions(budget, *verdict, "", now)
    if reported == status and conditions is None and disrupted == budget.status.disrupted_pods:
        return plan.result()
    removed = dict.fromkeys(budget.status.disrupted_pods.keys() - disrupted.keys())
    patch: dict[str, Any] = {**status, "disruptedPods": {**removed, **disrupted}}
    if conditions is not None:
        patch["conditions"] = conditions
    plan.add(
        Patch.of(budget, {"status": patch}, subresource="status", if_unchanged=True),
        f"{healthy} of {expected} pods are healthy and {desired} are required: {allowed} disruptions are allowed",
    )
    return plan.result()


_STATUS_ATTRIBUTES = {
    "disruptionsAllowed": "disruptions_allowed",
    "currentHealthy": "current_healthy",
    "desiredHealthy": "desired_healthy",
    "expectedPods": "expected_pods",
    "observedGeneration": "observed_generation",
}


def _needs_scale(budget: PodDisruptionBudget) -> bool:
    return budget.spec.max_unavailable is not None or isinstance(budget.spec.min_available, str)


def _scale_problem(view: View) -> str:
    """Return why the expected number of pods is unknown, or "" if it is known or not needed."""
    if not _needs_scale(view.budget):
        return ""
    for pod in sorted(view.pods, key=lambda pod: pod.name):
        owner = pod.metadata.controller
        if owner is not None and not pod.finished and view.owners.get(pod.uid) not in view.scales:
            return (
                f'found no controllers for pod "{pod.name}": {owner.kind} {owner.name} does not exist or has no scale '
                "subresource. Exclude the pod from the selector, or set minAvailable to an integer"
            )
    return ""


def _allow_nothing(budget: PodDisruptionBudget, problem: str, now: dt.datetime, plan: Plan) -> None:
    conditions = _conditions(budget, "False", "SyncFailed", problem, now)
    if conditions is not None:
        status = {"disruptionsAllowed": 0, "conditions": conditions}
        plan.add(Patch.of(budget, {"status": status}, subresource="status", if_unchanged=True), problem)
        plan.add(RecordEvent(reference(budget), WARNING, "CalculateExpectedPodCountFailed", problem))


def required_counts(view: View, pods: list[Pod]) -> tuple[int, int, list[str]]:
    """Return the expected pod count, the required healthy count, and the names of pods without a controller."""
    spec = view.budget.spec
    if not _needs_scale(view.budget):
        return (len(pods), max(0, spec.min_available), []) if isinstance(spec.min_available, int) else (0, 0, [])
    unmanaged = [pod.name for pod in pods if pod.metadata.controller is None]
    owners = {view.owners[pod.uid] for pod in pods if pod.uid in view.owners}
    expected = sum(view.scales.get(uid, 0) for uid in owners)
    if spec.max_unavailable is not None:
        return expected, max(0, expected - scaled(spec.max_unavailable, expected, up=True)), unmanaged
    assert spec.min_available is not None
    return expected, scaled(spec.min_available, expected, up=True), unmanaged


def _pending_evictions(budget: PodDisruptionBudget, pods: list[Pod], now: dt.datetime, plan: Plan) -> dict[str, str]:
    """Return the evicted pods that are not terminating yet, and requeue for their timeout."""
    pending: dict[str, str] = {}
    by_name = {pod.name: pod for pod in pods}
    for name, evicted_at in budget.status.disrupted_pods.items():
        pod = by_name.get(name)
        if pod is None or pod.deleting:
            continue
        remaining_s = DELETION_S - elapsed_s(evicted_at, now)
        if remaining_s <= 0:
            pod_ref = reference(pod)
            plan.add(RecordEvent(pod_ref, WARNING, "NotDeleted", "Pod was expected by PDB to be deleted but it wasn't"))
            continue
        pending[name] = evicted_at
        plan.again(remaining_s)
    return pending


def _conditions(
    budget: PodDisruptionBudget, status: str, reason: str, message: str, now: dt.datetime
) -> list[dict[str, Any]] | None:
    """Return the conditions with a new DisruptionAllowed condition, or None if that condition is unchanged."""
    old = find(budget.status.conditions, CONDITION)
    generation = budget.status.observed_generation if reason == "SyncFailed" else budget.metadata.generation
    new = (status, reason, message, generation)
    if old is not None and (old.status, old.reason, old.message, old.observed_generation) == new:
        return None
    condition = {
        "type": CONDITION,
        "status": status,
        "reason": reason,
        "message": message,
        "lastTransitionTime": old.last_transition_time if old is not None and old.status == status else rfc3339(now),
        "observedGeneration": generation,
    }
    return [*(entry.to_dict() for entry in budget.status.conditions if entry is not old), condition]


class DisruptionController(Controller[NamespacedName, View]):
    """Reconciles a budget when it, a pod that it selects or selected, or a workload's replica count changes."""

    name = NAME
    subject = "PodDisruptionBudget"
    reconcile = staticmethod(reconcile)

    def __init__(self, context: ControllerContext) -> None:
        self._client: AsyncClient = context.client
        self._budgets = context.cache(PodDisruptionBudget)
        self._pods = context.cache(Pod)
        self._deployments = context.cache(Deployment)
        self._scaled: dict[str, Cache[Any]] = {view.KIND: context.cache(view) for view in SCALED}

    def watch(self, enqueue: Enqueue) -> None:
        def pod_changed(old: Pod | None, new: Pod | None) -> None:
            pod = new or old
            assert pod is not None
            budgets = self._budgets.list(pod.namespace)
            if not budgets or (old is not None and new is not None and _budget_fields(old) == _budget_fields(new)):
                return
            cause = self._pods.change_revision
            for budget in budgets:
                selector = from_label_selector(budget.spec.selector)
                if any(selector.matches(version.metadata.labels) for version in (old, new) if version is not None):
                    enqueue((budget.namespace, budget.name), cause)

        def scale_changed(old: Any, new: Any) -> None:
            if new is None or (old is not None and old.spec.replicas == new.spec.replicas):
                return
            for budget in self._budgets.list(new.namespace):
                enqueue((budget.namespace, budget.name), new.metadata.revision)

        enqueue_changed(self._budgets, enqueue)
        self._pods.subscribe(pod_changed)
        for cache in (self._deployments, *self._scaled.values()):
            cache.subscribe(scale_changed)

    async def observe(self, key: NamespacedName, failure: Failure | None) -> View | None:  # noqa: ARG002
        budget = self._budgets.get(*key)
        if budget is None:
            return None
        pods = tuple(self._pods.list(budget.namespace, from_label_selector(budget.spec.selector)))
        scales: dict[str, int] = {}
        owners: dict[str, str] = {}
        uncached: dict[str, OwnerReference] = {}
        for pod in pods:
            owner, scale = pod.metadata.controller, self._cached_scale(pod)
            if scale is not None:
                owners[pod.uid], scales[scale[0]] = scale[0], scale[1]
            elif owner is not None and not _is_cached(owner):
                owners[pod.uid], uncached[owner.uid] = owner.uid, owner
        for uid, owner in uncached.items():
            replicas = await self._scale(owner, budget.namespace)
            if replicas is not None:
                scales[uid] = replicas
        return View(budget, pods, scales, owners)

    async def _scale(self, owner: OwnerReference, namespace: str) -> int | None:
        """Read an owner's desired replicas from its scale subresource. Return None if it is gone or has none."""
        try:
            scale = await self._client.get(
                f"{owner.api_version}/{owner.kind}", owner.name, namespace, subresource="scale"
            )
        except ApiError as error:
            if error.reason in ("NotFound", "BadRequest", "MethodNotAllowed"):
                return None
            raise
        return int(scale["spec"].get("replicas", 0)) if scale["metadata"].get("uid") == owner.uid else None

    def _cached_scale(self, pod: Pod) -> tuple[str, int] | None:
        """Return the UID and desired replicas of a pod's workload, if that workload is cached."""
        owner = pod.metadata.controller
        if owner is None or not _is_cached(owner):
            return None
        workload = self._scaled[owner.kind].get(pod.namespace, owner.name)
        if workload is None or workload.uid != owner.uid:
            return None
        parent = workload.metadata.controller
        if parent is not None and parent.kind == "Deployment":
            deployment = self._deployments.get(pod.namespace, parent.name)
            if deployment is not None and deployment.uid == parent.uid:
                return deployment.uid, deployment.spec.replicas
        return workload.uid, workload.spec.replicas


def _is_cached(owner: OwnerReference) -> bool:
    return any(is_kind(owner, kind) for kind in SCALED)


def _budget_fields(pod: Pod) -> tuple[Any, ...]:
    """The parts of a pod that matter to a budget."""
    return pod.metadata.labels, pod.metadata.controller, pod.ready, pod.deleting, pod.finished
