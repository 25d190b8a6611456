"""Deletes the contents of a terminating namespace, then removes its finalizer.

A terminating namespace takes no new objects (admission sees to that). Pods are deleted first, with their own grace, and
the rest when they are gone: while a pod still runs, nothing that protects it, such as a NetworkPolicy, may be missing
(KEP-5080). What has finalizers is waited for. When the caches show nothing any more, every kind is listed live once,
because an object may have been created at the last moment; only then the finalizer `kubernetes` is removed and the API
removes the namespace. Conditions say what is waited for, in Kubernetes' words.
"""

from __future__ import annotations

import datetime as dt
from collections import Counter
from dataclasses import dataclass
from functools import partial
from typing import Any

from control.controllers.framework import conditions
from control.controllers.framework.controller import Controller, ControllerContext, Enqueue
from control.controllers.framework.informers import Informer
from steersman import ApiError
from steersman._reconciliation.intents import Delete, Failure, Patch, Plan, Result, UpdateStatus
from steersman.types import KubeObject, Namespace
from steersman.types.meta import Condition

NAME = "namespace-controller"
FINALIZER = "kubernetes"
POD = "v1/Pod"  # how an intent names them
ROUND_MAX = 400  # deletions asked for at once: one batch
POLL_S = 5.0  # look again at what no watch reports; everything else comes by watch

CONTENT_DELETED = "All content successfully deleted, may be waiting on finalization"
CONTENT_GONE = "All content successfully removed"
FINALIZERS_GONE = "All content-preserving finalizers finished"


@dataclass(frozen=True, slots=True)
class Content:
    """One object in the namespace; `kind` as an intent names it, `resource` as users do ("pods")."""

    kind: str
    resource: str
    obj: KubeObject


@dataclass(frozen=True, slots=True)
class View:
    """A terminating namespace and the objects that remain in it.

    Attributes:
    namespace: the one that is looked at.
    content: what is in it, from the caches or, when these show nothing, from live lists.
    problem: why the content could not be listed, "" when it could.
    """

    namespace: Namespace
    content: tuple[Content, ...] = ()
    problem: str = ""
    failure: Failure | None = None


def reconcile(view: View, now: dt.datetime) -> Result:
    """Delete what is left, or finalize."""
    plan = Plan()
    namespace = view.namespace
    if not namespace.deleting:
        return plan.result()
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
    found = _conditions(view, now)
    if view.content or view.problem:
        plan.again(POLL_S)
    elif FINALIZER in namespace.spec.finalizers:
        rest = [name for name in namespace.spec.finalizers if name != FINALIZER]
        plan.add(
            Patch(Namespace, namespace.name, {"spec": {"finalizers": rest}}, subresource="finalize", uid=namespace.uid),
            f"remove the finalizer {FINALIZER} of namespace {namespace.name}: it is empty",
        )
        return plan.result()
    if found != namespace.status.conditions:
        status = {"phase": "Terminating", "conditions": conditions.documents(found)}
        plan.add(UpdateStatus(Namespace, namespace.name, status, uid=namespace.uid))
    return plan.result()


def _conditions(view: View, now: dt.datetime) -> tuple[Condition, ...]:
    found = view.namespace.status.conditions

    def set_to(kind: str, wrong: bool, reason: str, message: str, fine: tuple[str, str]) -> None:
        nonlocal found
        verdict = ("True", reason, message) if wrong else ("False", *fine)
        found = conditions.put(found, conditions.build(found, kind, *verdict, now))

    set_to(
        "NamespaceDeletionDiscoveryFailure",
        bool(view.problem),
        "DiscoveryFailed",
        view.problem,
        ("ResourcesDiscovered", "All resources successfully discovered"),
    )
    refused = view.failure is not None and view.failure.verb == "delete"
    set_to(
        "NamespaceDeletionContentFailure",
        refused,
        "ContentDeletionFailed",
        view.failure.message if view.failure is not None else "",
        ("ContentDeleted", CONTENT_DELETED),
    )
    kinds = Counter(item.resource for item in view.content)
    remaining = ", ".join(f"{resource} has {count} resource instances" for resource, count in sorted(kinds.items()))
    set_to(
        "NamespaceContentRemaining",
        bool(kinds),
        "SomeResourcesRemain",
        f"Some resources are remaining: {remaining}",
        ("ContentRemoved", CONTENT_GONE),
    )
    finalizers = Counter(name for item in view.content for name in item.obj.metadata.finalizers)
    holding = ", ".join(f"{name} in {count} resource instances" for name, count in sorted(finalizers.items()))
    set_to(
        "NamespaceFinalizersRemaining",
        bool(finalizers),
        "SomeFinalizersRemain",
        f"Some content in the namespace has finalizers remaining: {holding}",
        ("ContentHasNoFinalizers", FINALIZERS_GONE),
    )
    return found


class NamespaceController(Controller[str, View]):
    """Looks at a namespace that is being deleted, when it or anything in it changes."""

    name = NAME
    reconcile = staticmethod(reconcile)

    def __init__(self, context: ControllerContext) -> None:
        self._client = context.client
        self._namespaces = context.cache(Namespace)
        self._informers = context.informers

    def watch(self, enqueue: Enqueue) -> None:
        def changed(old: Namespace | None, new: Namespace | None) -> None:  # noqa: ARG001
            if new is not None and new.deleting:
                enqueue(new.name, new.metadata.revision)

        self._namespaces.subscribe(changed)
        self._informers.subscribe(partial(self._watch, enqueue))

    def _watch(self, enqueue: Enqueue, informer: Informer) -> None:
        """Look at a terminating namespace when something in it is gone."""

        def gone(old: Any, new: Any) -> None:
            if new is None and old is not None and old.namespace:
                namespace = self._namespaces.get("", old.namespace)
                if namespace is not None and namespace.deleting:
                    enqueue(old.namespace, informer.cache.change_revision)

        informer.cache.subscribe(gone)

    async def observe(self, key: str, failure: Failure | None) -> View | None:
        namespace = self._namespaces.get("", key)
        if namespace is None or not namespace.deleting:
            return None
        kinds = [one for one in self._informers if one.namespaced]
        found = [
            Content(one.kind, one.resource, obj)
            for one in kinds
            if one.cache.skip is None
            for obj in one.cache.list(key)
        ]
        # The last look lists all kinds live.
        to_list = [one for one in kinds if one.cache.skip is not None] if found else kinds
        try:
            for one in to_list:
                listed = await self._client.list(one.cache.kind, key, limit=ROUND_MAX)
                found.extend(Content(one.kind, one.resource, obj) for obj in listed.items)
        except ApiError as error:
            return View(namespace, (), f"Cannot list the objects in the namespace: {error}", failure)
        return View(namespace, tuple(found), "", failure)
