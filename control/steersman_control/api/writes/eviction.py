"""pods/eviction: a deletion that asks the pod's disruption budget first.

The budget's status says how many of its pods may be evicted (`disruptionsAllowed`). An eviction decrements that number
in the transaction that deletes the pod, on condition that neither object has changed. So concurrent evictions never
exceed the budget. The evicted pod is written into `disruptedPods`, so that the controller does not count it as healthy
while it terminates.

The budget does not protect pods that are pending, finished, superseded or already terminating. It also does not
protect an unready pod if enough other pods are healthy, or if its policy is AlwaysAllow.

Source: Kubernetes' registry of evictions, KEP-3017.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

import msgspec

from steersman.clock import rfc3339
from steersman.document import Document
from steersman.errors import ApiError, Cause, forbidden
from steersman.selectors import from_label_selector
from steersman.types.meta import LabelSelector
from steersman.v1 import objects_pb2 as pb
from steersman_common.pods import failover
from steersman_control import admission, registry
from steersman_control.api.context import ApiContext
from steersman_control.api.writes import replies
from steersman_control.api.writes.allocation import Allocator
from steersman_control.api.writes.deletion import Deletion
from steersman_control.api.writes.engine import Keys, Op
from steersman_control.api.writes.posted import addressed, admit_posted
from steersman_control.ca.identity import Caller
from steersman_control.store.interface import KeyValue, Put

# Evicted pods that a budget's controller has not yet seen terminate; above this it is too far behind to allow more.
MAX_DISRUPTED: Final = 2_000
UNPROTECTED_PHASES: Final = ("Succeeded", "Failed", "Pending")  # phases in which nobody relies on a pod
BUDGET_VIOLATION_MESSAGE: Final = "Cannot evict pod as it would violate the pod's disruption budget."


class Eviction(Deletion):
    """Delete a pod, if its disruption budget allows."""

    def __init__(
        self,
        context: ApiContext,
        allocator: Allocator,
        request: pb.DeleteRequest,
        caller: Caller,
        document: Document,
    ) -> None:
        """`document`: the Eviction, which webhooks and policies see."""
        super().__init__(context, allocator, request, caller, authorized=True)
        self._document = document
        self._budgets = context.registry.find(kind="PodDisruptionBudget")

    def keys(self) -> Keys:
        return Keys((*super().keys().writes, *self._budget_keys()))

    def reply(self, response: pb.WriteResponse) -> pb.WriteResponse:
        return replies.reduced(self._context.authorizer, self._caller, self._resource, "eviction", response)

    def _budget_keys(self) -> Iterator[str]:
        prefix = self._budgets.namespace_prefix(self._request.namespace)
        return (kv.key for kv in self._context.store.present(prefix).kvs)

    async def guard(self, pod: Document) -> tuple[Op, ...]:
        """Return the update of the budget's status. Raises ApiError if the budget allows no disruption now."""
        if pod["metadata"].get("deletionTimestamp") or pod.get("status", {}).get("phase") in UNPROTECTED_PHASES:
            return ()
        if pod.get("status", {}).get("reason") == failover.SUPERSEDED:
            return ()
        budgets = [
            (kv, document)
            for kv in self._context.store.present(self._budgets.namespace_prefix(self._request.namespace)).kvs
            if _covers(document := registry.decode_stored(kv.value), pod)
        ]
        if not budgets:
            return ()
        if len(budgets) > 1:
            raise ApiError(
                "InternalError",
                "This pod has more than one PodDisruptionBudget, which the eviction subresource does not support.",
            )
        kv, budget = budgets[0]
        if can_evict_unready(budget, pod):
            return ()
        consume_disruption(budget, pod["metadata"]["name"], rfc3339(self._context.clock.now()))
        return (_put(kv, budget),)

    async def admit(self, old: Document, current: KeyValue) -> list[str]:  # noqa: ARG002 - admission sees the Eviction
        """An eviction is admitted as the creation of an Eviction, not as the deletion of a pod."""
        context, pods = self._context, self._resource
        eviction = addressed(self._document, self._request.namespace, self._request.name)
        dry_run = self._request.options.dry_run
        request = admission.Request(admission.CREATE, pods, eviction, None, "eviction", self._caller, dry_run)
        admission.admit(request, context.admission_view(context.namespace_of(pods, eviction)))
        await admit_posted(context, request, self._webhook_responses)
        return request.warnings

    def touch(self, pod: Document) -> bool:
        """Record in the pod's status why it is evicted, unless an earlier eviction has."""
        now = rfc3339(self._context.clock.now())
        condition = {
            "type": "DisruptionTarget",
            "status": "True",
            "reason": "EvictionByEvictionAPI",
            "message": "Eviction API: evicting",
            "lastProbeTime": None,
            "lastTransitionTime": now,
        }
        status = pod.setdefault("status", {})
        for other in status.get("conditions", ()):
            if all(other.get(key) == condition[key] for key in ("type", "status", "reason")):
                return False
        others = [other for other in status.get("conditions", ()) if other.get("type") != condition["type"]]
        status["conditions"] = [*others, condition]
        return True


def _covers(budget: Document, pod: Document) -> bool:
    try:
        selector = msgspec.convert(budget["spec"].get("selector"), LabelSelector | None)
        return from_label_selector(selector).matches(pod["metadata"].get("labels", {}))
    except (ValueError, msgspec.ValidationError):
        return False  # validation rejects malformed selectors


def can_evict_unready(budget: Document, pod: Document) -> bool:
    """Return whether a pod is not ready and may be evicted without counting against the budget."""
    conditions = pod.get("status", {}).get("conditions", ())
    if any(condition.get("type") == "Ready" and condition.get("status") == "True" for condition in conditions):
        return False
    if budget["spec"].get("unhealthyPodEvictionPolicy") == "AlwaysAllow":
        return True
    status = budget.get("status", {})
    desired = status.get("desiredHealthy", 0)
    return bool(desired > 0 and status.get("currentHealthy", 0) >= desired)


def consume_disruption(budget: Document, pod: str, now: str) -> None:
    """Consume one of a budget's allowed disruptions, in place. Raises ApiError if none is left."""
    name, status = budget["metadata"]["name"], budget.setdefault("status", {})
    for condition in status.get("conditions") or ():
        if condition.get("reason") == "SyncFailed":
            raise _too_many(
                f"The disruption budget {name} does not allow evicting pods currently because it failed sync: "
                f"{condition.get('message')}"
            )
    if status.get("observedGeneration", 0) < budget["metadata"].get("generation", 0):
        raise _too_many(f"The disruption budget {name} is still being processed by the server.", retry_after=10)
    allowed = status.get("disruptionsAllowed", 0)
    disrupted = status.setdefault("disruptedPods", {})
    if len(disrupted) > MAX_DISRUPTED:
        reason = "DisruptedPods map too big - too many evictions not confirmed by PDB controller"
        raise forbidden("poddisruptionbudgets", name, reason, group="policy")
    if allowed <= 0:
        raise _too_many(
            f"The disruption budget {name} needs {status.get('desiredHealthy', 0)} healthy pods and has "
            f"{status.get('currentHealthy', 0)} currently"
        )
    status["disruptionsAllowed"] = allowed - 1
    disrupted[pod] = now
    if allowed == 1:
        for condition in status.get("conditions", ()):
            if condition.get("type") == "DisruptionAllowed" and condition.get("status") != "False":
                condition |= {"status": "False", "reason": "InsufficientPods", "lastTransitionTime": now}


def _too_many(reason: str, retry_after: int = 0) -> ApiError:
    return ApiError(
        "TooManyRequests",
        BUDGET_VIOLATION_MESSAGE,
        causes=(Cause("DisruptionBudget", reason),),
        retry_after=retry_after,
    )


def _put(kv: KeyValue, budget: Document) -> Put:
    value, splice = registry.encode(budget)
    return Put(kv.key, value, splice, expect=kv.mod_revision)
