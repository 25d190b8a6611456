"""Disruption budgets: how many of their pods may currently be evicted.

The status has all the numbers: `expectedPods`, of which `currentHealthy` are ready, `desiredHealthy` must stay,
`disruptionsAllowed` may go. An eviction (`control.api.writes.eviction`) decrements the last of these and notes its pod
in `disruptedPods`; such a pod is not counted as healthy from then on, until it is gone or, when nothing came of the
eviction, for two minutes. Every status is written only on the state it was computed from, because evictions write it
too.

A percentage, or `maxUnavailable`, refers to the replicas that the pods' controllers want, not to the pods that happen
to exist: any scalable kind provides that number, custom ones too. Pods without a controller have no such number: they
are left out, and an event says so. Source: KEP-85, Kubernetes' disruption controller.
"""

from __future__ import annotations

import datetime as dt
import math
from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Any

from control.controllers.framework.controller import Controller, ControllerContext, Enqueue, NamespacedName
from control.views import Deployment, Pod, ReplicaSet, ReplicationController, StatefulSet
from steersman import ApiError, AsyncClient, Cache
from steersman._reconciliation.events import reference
from steersman._reconciliation.intents import WARNING, Failure, Patch, Plan, RecordEvent, Result
from steersman.clock import parse_time, rfc3339
from steersman.selectors import from_label_selector
from steersman.types.meta import OwnerReference
from steersman.types.policy import PodDisruptionBudget

NAME = "disruption-controller"
DELETION_S = 120.0  # how long an eviction may take to become a deletion; Kubernetes' DeletionTimeout
SCALED = (ReplicaSet, StatefulSet, ReplicationController)  # kinds that own pods and say how many


@dataclass(frozen=True, slots=True)
class View:
    """A PodDisruptionBudget, its pods and the scale of their controllers.

    Attributes:
    pods: of the budget's namespace, those that it selects.
    scales: by the uid of each controller of a pod, how many pods it wants; one without a number is absent.
    owners: the uid that counts for each pod, by the pod's uid (a Deployment's in place of its ReplicaSet's).
    """

    budget: PodDisruptionBudget
    pods: tuple[Pod, ...]
    scales: Mapping[str, int] = field(default_factory=dict)
    owners: Mapping[str, str] = field(default_factory=dict)


def reconcile(view: View, now: dt.datetime) -> Result:
    """Update the status with how many pods may be evicted."""
    plan = Plan()
    budget = view.budget
    if budget.deleting:
        return plan.result()
    pods = [pod for pod in view.pods if not pod.finished]
    expected, desired, unmanaged = wanted(view, pods)
    disrupted = _still_going(budget, pods, now, plan)
    healthy = sum(1 for pod in pods if pod.ready and not pod.deleting and pod.name not in disrupted)
    allowed = max(0, healthy - desired) if expected > 0 else 0
    if unmanaged:
        selected = f"Pods selected by this PodDisruptionBudget (selector: {budget.name})"
        message = f"{selected} were found to be unmanaged: {unmanaged[0]}"
        if budget.status.observed_generation != budget.metadata.generation:
            plan.add(RecordEvent(reference(budget), WARNING, "UnmanagedPods", message))
    status = {
        "disruptionsAllowed": allowed,
        "currentHealthy": healthy,
        "desiredHealthy": desired,
        "expectedPods": expected,
        "observedGeneration": budget.metadata.generation,
    }
    present = {name: getattr(budget.status, _SNAKE[name]) for name in status}
    condition = _condition(budget, allowed, now)
    if present == status and condition is None and disrupted == budget.status.disrupted_pods:
        return plan.result()
    gone = dict.fromkeys(budget.status.disrupted_pods.keys() - disrupted.keys())
    patch: dict[str, Any] = {**status, "disruptedPods": {**gone, **disrupted}}
    if condition is not None:
        others = [one.to_dict() for one in budget.status.conditions if one.type != condition["type"]]
        patch["conditions"] = [*others, condition]
    plan.add(
        Patch(
            PodDisruptionBudget,
            budget.name,
            {"status": patch},
            budget.namespace,
            subresource="status",
            uid=budget.uid,
            revision=budget.metadata.resource_version,
        ),
        f"{healthy} of {expected} pods are healthy and {desired} are required: {allowed} disruptions are allowed",
    )
    return plan.result()


_SNAKE = {
    "disruptionsAllowed": "disruptions_allowed",
    "currentHealthy": "current_healthy",
    "desiredHealthy": "desired_healthy",
    "expectedPods": "expected_pods",
    "observedGeneration": "observed_generation",
}


def wanted(view: View, pods: list[Pod]) -> tuple[int, int, list[str]]:
    """How many pods there should be, how many must be healthy, and which pods have no controller that gives a number."""
    spec = view.budget.spec
    if spec.max_unavailable is None and not isinstance(spec.min_available, str):
        return len(pods), max(0, spec.min_available or 0), []
    unmanaged = [pod.name for pod in pods if pod.metadata.controller is None]
    owners = {view.owners[pod.uid] for pod in pods if pod.uid in view.owners}
    expected = sum(view.scales.get(uid, 0) for uid in owners)
    if spec.max_unavailable is not None:
        return expected, max(0, expected - _scaled(spec.max_unavailable, expected)), unmanaged
    assert spec.min_available is not None
    return expected, _scaled(spec.min_available, expected), unmanaged


def _scaled(value: int | str, of: int) -> int:
    """A number, or a percentage of another, rounded up."""
    if isinstance(value, int):
        return value
    return math.ceil(int(value.removesuffix("%")) * of / 100)


def _still_going(budget: PodDisruptionBudget, pods: list[Pod], now: dt.datetime, plan: Plan) -> dict[str, str]:
    """The evicted pods that have not begun to terminate yet; asks for another look when the first of them times out."""
    kept: dict[str, str] = {}
    here = {pod.name: pod for pod in pods}
    for name, at in budget.status.disrupted_pods.items():
        pod = here.get(name)
        if pod is None or pod.deleting:
            continue
        left = DELETION_S - (now - parse_time(at)).total_seconds()
        if left <= 0:
            about = reference(pod)
            plan.add(RecordEvent(about, WARNING, "NotDeleted", "Pod was expected by PDB to be deleted but it wasn't"))
            continue
        kept[name] = at
        plan.again(left)
    return kept


def _condition(budget: PodDisruptionBudget, allowed: int, now: dt.datetime) -> dict[str, Any] | None:
    """The condition DisruptionAllowed, when it is to be written."""
    status, reason = ("True", "SufficientPods") if allowed > 0 else ("False", "InsufficientPods")
    old = next((one for one in budget.status.conditions if one.type == "DisruptionAllowed"), None)
    generation = budget.metadata.generation
    if old is not None and (old.status, old.reason, old.observed_generation) == (status, reason, generation):
        return None
    since = old.last_transition_time if old is not None and old.status == status else rfc3339(now)
    return {
        "type": "DisruptionAllowed",
        "status": status,
        "reason": reason,
        "message": "",
        "lastTransitionTime": since,
        "observedGeneration": generation,
    }


class DisruptionController(Controller[NamespacedName, View]):
    """Looks at a budget when it, a pod that it selects or selected, or a controller of its pods changes."""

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
        def budget_changed(_old: PodDisruptionBudget | None, new: PodDisruptionBudget | None) -> None:
            if new is not None:
                enqueue((new.namespace, new.name), new.metadata.revision)

        def pod_changed(old: Pod | None, new: Pod | None) -> None:
            pod = new or old
            assert pod is not None
            budgets = self._budgets.list(pod.namespace)
            if not budgets or (old is not None and new is not None and _facts(old) == _facts(new)):
                return
            cause = self._pods.change_revision
            for budget in budgets:
                selector = from_label_selector(budget.spec.selector)
                if any(selector.matches(one.metadata.labels) for one in (old, new) if one is not None):
                    enqueue((budget.namespace, budget.name), cause)

        def scale_changed(old: Any, new: Any) -> None:
            if new is None or (old is not None and old.spec.replicas == new.spec.replicas):
                return
            for budget in self._budgets.list(new.namespace):
                enqueue((budget.namespace, budget.name), new.metadata.revision)

        self._budgets.subscribe(budget_changed)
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
        others: dict[str, OwnerReference] = {}
        for pod in pods:
            owner, found = pod.metadata.controller, self._counted(pod)
            if found is not None:
                owners[pod.uid], scales[found[0]] = found[0], found[1]
            elif owner is not None and owner.kind not in self._scaled:
                owners[pod.uid], others[owner.uid] = owner.uid, owner
        for uid, owner in others.items():
            replicas = await self._scale(owner, budget.namespace)
            if replicas is not None:
                scales[uid] = replicas
        return View(budget, pods, scales, owners)

    async def _scale(self, owner: OwnerReference, namespace: str) -> int | None:
        """How many pods an object of any other kind wants; None: it is gone, or of a kind that can't be scaled."""
        try:
            scale = await self._client.get(
                f"{owner.api_version}/{owner.kind}", owner.name, namespace, subresource="scale"
            )
        except ApiError as error:
            if error.reason in ("NotFound", "BadRequest", "MethodNotAllowed"):
                return None
            raise
        return int(scale["spec"].get("replicas", 0)) if scale["metadata"].get("uid") == owner.uid else None

    def _counted(self, pod: Pod) -> tuple[str, int] | None:
        """The uid of the object that sets the desired number of such pods, and that number."""
        owner = pod.metadata.controller
        if owner is None or owner.kind not in self._scaled:
            return None
        held = self._scaled[owner.kind].get(pod.namespace, owner.name)
        if held is None or held.uid != owner.uid:
            return None
        above = held.metadata.controller
        if above is not None and above.kind == "Deployment":
            deployment = self._deployments.get(pod.namespace, above.name)
            if deployment is not None and deployment.uid == above.uid:
                return deployment.uid, deployment.spec.replicas
        return held.uid, held.spec.replicas


def _facts(pod: Pod) -> tuple[Any, ...]:
    """The parts of a pod that matter to a budget."""
    return pod.metadata.labels, pod.ready, pod.deleting, pod.finished
