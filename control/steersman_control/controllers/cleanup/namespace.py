"""Deletes the contents of a terminating namespace, then removes its finalizer.

Admission rejects new objects in a terminating namespace. Pods are deleted first, each with its own grace period. Other
objects follow when the pods are gone, so that no pod outlives a NetworkPolicy that protects it (KEP-5080). The controller
waits for objects with finalizers, and reports them in the same conditions as Kubernetes.

When the caches show no more objects, every kind is listed from the API, in case an object was created at the last moment.
Only then is the finalizer `kubernetes` removed, which makes the API remove the namespace.
"""

from __future__ import annotations

import datetime as dt
from collections import Counter
from dataclasses import dataclass
from functools import partial
from typing import Any

from steersman import ApiError
from steersman._reconciliation.intents import Delete, Failure, Patch, Plan, Result, UpdateStatus
from steersman.types import KubeObject, Namespace
from steersman.types.meta import Condition
from steersman_control.controllers.framework import conditions
from steersman_control.controllers.framework.controller import Controller, ControllerContext, Enqueue, enqueue_changed
from steersman_control.controllers.framework.informers import Informer

NAME = "namespace-controller"
FINALIZER = "kubernetes"
POD = "v1/Pod"  # the kind, as intents name it
ROUND_MAX = 400  # deletions per round, which form one batch
POLL_S = 5.0  # catches changes that no watch reports

CONTENT_DELETED = "All content successfully deleted, may be waiting on finalization"
CONTENT_GONE = "All content successfully removed"
FINALIZERS_GONE = "All content-preserving finalizers finished"


@dataclass(frozen=True, slots=True)
class Content:
    """An object in the namespace, with its kind ("v1/Pod") and its resource ("pods")."""

    kind: str
    resource: str
    obj: KubeObject


@dataclass(frozen=True, slots=True)
class View:
    """A terminating namespace and the objects that remain in it.

    Attributes:
        content: the remaining objects. Kinds that are not fully cached are listed from the API.
        problem: the error if listing failed, otherwise "".
    """

    namespace: Namespace
    content: tuple[Content, ...] = ()
    problem: str = ""
    failure: Failure | None = None


def reconcile(view: View, now: dt.datetime) -> Result:
    """Delete the remaining objects, or finalize the namespace if it is empty."""
    plan = Plan()
    namespace = view.namespace
    if not namespace.deleting:
        return plan.result()
    # Delete the pods first, and everything else when they are gone.
    pods = [item for item in view.content if item.kind == POD]
    pending = [item for item in pods or view.content if not item.obj.deleting]
    for item in pending[:ROUND_MAX]:
        obj = item.obj
        plan.add(
            Delete(item.kind, obj.name, obj.namespace, uid=obj.uid, propagation="Background"),
            f"delete {item.resource} {obj.name}: its namespace {namespace.name} is terminating",
        )
    if len(pending) > ROUND_MAX:
        plan.again(0.0)
    updated = _conditions(view, now)
    if view.content or view.problem:
        plan.again(POLL_S)
    elif FINALIZER in namespace.spec.finalizers:
        finalizers = [name for name in namespace.spec.finalizers if name != FINALIZER]
        plan.add(
            Patch.of(namespace, {"spec": {"finalizers": finalizers}}, subresource="finalize"),
            f"remove the finalizer {FINALIZER} of namespace {namespace.name}: it is empty",
        )
        return plan.result()
    if updated != namespace.status.conditions:
        status = {"phase": "Terminating", "conditions": conditions.documents(updated)}
        plan.add(UpdateStatus.of(namespace, status))
    return plan.result()


def _conditions(view: View, now: dt.datetime) -> tuple[Condition, ...]:
    updated = view.namespace.status.conditions

    def set_condition(kind: str, is_true: bool, reason: str, message: str, if_false: tuple[str, str]) -> None:
        nonlocal updated
        verdict = ("True", reason, message) if is_true else ("False", *if_false)
        updated = conditions.put(updated, conditions.build(updated, kind, *verdict, now))

    set_condition(
        "NamespaceDeletionDiscoveryFailure",
        bool(view.problem),
        "DiscoveryFailed",
        view.problem,
        ("ResourcesDiscovered", "All resources successfully discovered"),
    )
    refused = view.failure is not None and view.failure.verb == "delete"
    set_condition(
        "NamespaceDeletionContentFailure",
        refused,
        "ContentDeletionFailed",
        view.failure.message if view.failure is not None else "",
        ("ContentDeleted", CONTENT_DELETED),
    )
    kinds = Counter(item.resource for item in view.content)
    remaining = ", ".join(f"{resource} has {count} resource instances" for resource, count in sorted(kinds.items()))
    set_condition(
        "NamespaceContentRemaining",
        bool(kinds),
        "SomeResourcesRemain",
        f"Some resources are remaining: {remaining}",
        ("ContentRemoved", CONTENT_GONE),
    )
    finalizers = Counter(name for item in view.content for name in item.obj.metadata.finalizers)
    finalizer_counts = ", ".join(f"{name} in {count} resource instances" for name, count in sorted(finalizers.items()))
    set_condition(
        "NamespaceFinalizersRemaining",
        bool(finalizers),
        "SomeFinalizersRemain",
        f"Some content in the namespace has finalizers remaining: {finalizer_counts}",
        ("ContentHasNoFinalizers", FINALIZERS_GONE),
    )
    return updated


class NamespaceController(Controller[str, View]):
    """Reconciles a terminating namespace when it changes, or when an object in it is removed."""

    name = NAME
    reconcile = staticmethod(reconcile)

    def __init__(self, context: ControllerContext) -> None:
        self._client = context.client
        self._namespaces = context.cache(Namespace)
        self._informers = context.informers

    def watch(self, enqueue: Enqueue) -> None:
        enqueue_changed(self._namespaces, enqueue, lambda namespace: [namespace.name] if namespace.deleting else [])
        self._informers.subscribe(partial(self._watch, enqueue))

    def _watch(self, enqueue: Enqueue, informer: Informer) -> None:

        def on_deleted(old: Any, new: Any) -> None:
            if new is None and old is not None and old.namespace:
                namespace = self._namespaces.get("", old.namespace)
                if namespace is not None and namespace.deleting:
                    enqueue(old.namespace, informer.cache.change_revision)

        informer.cache.subscribe(on_deleted)

    async def observe(self, key: str, failure: Failure | None) -> View | None:
        namespace = self._namespaces.get("", key)
        if namespace is None or not namespace.deleting:
            return None
        informers = [informer for informer in self._informers if informer.namespaced]
        content = [
            Content(informer.kind, informer.resource, obj)
            for informer in informers
            if informer.cache.skip is None
            for obj in informer.cache.list(key)
        ]
        # If the caches show nothing, confirm that by listing every kind from the API.
        to_list = [informer for informer in informers if informer.cache.skip is not None] if content else informers
        try:
            for informer in to_list:
                listed = await self._client.list(informer.cache.kind, key, limit=ROUND_MAX)
                content.extend(Content(informer.kind, informer.resource, obj) for obj in listed.items)
        except ApiError as error:
            return View(namespace, (), f"Cannot list the objects in the namespace: {error}", failure)
        return View(namespace, tuple(content), "", failure)
