"""Garbage collection: deletes an object when none of its owners exists any more.

Owners are named by `metadata.ownerReferences`, by uid. The three ways to delete an owner:
- background: the API removes it at once; its dependents are found ownerless here and deleted.
- foreground: the API sets the finalizer `foregroundDeletion`; dependents are deleted first, and when none is left that
  blocks its owner's deletion, the finalizer is removed.
  Objects that own each other in a cycle do not wait for one another.
- orphan: the finalizer `orphan`; dependents lose their reference, then the finalizer is removed.

An owner that no cache shows is read live before it counts as absent: a cache may be behind, and a wrong deletion cannot
be undone. Only an owner whose deletion was seen is remembered as absent, since uids are never used twice. A failed read
says nothing about the uid, because the reference may have the wrong namespace, kind or name. A reference to a kind that is
not served counts as present, because nothing can be known of it. The caches of most kinds keep only what can matter
here: what has owners, finalizers or a deletion timestamp (`informers`); of other objects only the deletion is reported.
Source of the rules: k8s.io/kubernetes/pkg/controller/garbagecollector.
"""

from __future__ import annotations

import datetime as dt
from collections import OrderedDict
from collections.abc import Iterable, Mapping, Sequence, Set
from dataclasses import dataclass, field
from enum import Enum
from functools import partial
from typing import Any, NamedTuple

from control.controllers.framework.controller import Controller, ControllerContext, Enqueue
from control.controllers.framework.informers import Informer
from steersman import ApiError
from steersman._reconciliation.events import reference
from steersman._reconciliation.intents import WARNING, Delete, Failure, Patch, Plan, RecordEvent, Result
from steersman.types import KubeObject, OwnerReference

NAME = "generic-garbage-collector"
FOREGROUND = "foregroundDeletion"
ORPHAN = "orphan"
ABSENT_REMEMBERED = 10_000  # uids of owners known to be gone; a forgotten one is read live again


class Owner(Enum):
    """What is known of an owner."""

    PRESENT = "present"
    ABSENT = "absent"
    WAITING = "waiting for its dependents to be deleted"
    INVALID = "invalid"  # a namespaced owner of a cluster-scoped object: it cannot be found, so the object is kept


class Key(NamedTuple):
    """Names one object of any kind; `kind` is "apps/v1/Deployment"."""

    kind: str
    namespace: str
    name: str


@dataclass(frozen=True, slots=True)
class Dependent:
    """An object that names the one looked at as its owner."""

    key: Key
    obj: KubeObject
    reference: OwnerReference
    has_other_owner: bool = False
    in_circle: bool = False  # it is among the owners of the one looked at, or of its owners, …


@dataclass(frozen=True, slots=True)
class View:
    """An object with the state of its owners and its dependents.

    Attributes:
    key, obj: the object looked at.
    owners: what is known of each of its owners, by uid.
    dependents: objects that name it as their owner; only filled while it is being deleted with a finalizer of ours.
    has_dependents: whether it owns anything; only filled while an owner waits for it.
    """

    key: Key
    obj: KubeObject
    owners: Mapping[str, Owner] = field(default_factory=dict)
    dependents: tuple[Dependent, ...] = ()
    has_dependents: bool = False


def reconcile(view: View, now: dt.datetime) -> Result:  # noqa: ARG001 - every decision has this form
    """Delete the object, its dependents, or references, as its owners and finalizers ask."""
    plan = Plan()
    finalizers = view.obj.metadata.finalizers
    if view.obj.deleting:
        if ORPHAN in finalizers:
            _orphan(view, plan)
        elif FOREGROUND in finalizers:
            _foreground(view, plan)
        return plan.result()
    if view.obj.metadata.owner_references:
        _check_owners(view, plan)
    return plan.result()


def _check_owners(view: View, plan: Plan) -> None:
    obj, references = view.obj, view.obj.metadata.owner_references
    states = {ref.uid: view.owners.get(ref.uid, Owner.PRESENT) for ref in references}
    if Owner.INVALID in states.values():
        wrong = next(ref for ref in references if states[ref.uid] is Owner.INVALID)
        message = (
            f"a cluster-scoped object cannot be owned by the namespaced {_named(wrong)}: it will not be garbage "
            "collected"
        )
        plan.add(RecordEvent(reference(obj), WARNING, "OwnerRefInvalidNamespace", message), message)
    solid = [ref for ref in references if states[ref.uid] in (Owner.PRESENT, Owner.INVALID)]
    lost = [ref for ref in references if states[ref.uid] is Owner.ABSENT]
    blocking = [ref for ref in references if states[ref.uid] is Owner.WAITING]
    if not lost and not blocking:
        return
    if solid:
        gone = [*lost, *blocking]
        plan.add(
            _drop_references(view.key, obj, [ref.uid for ref in gone]),
            f"remove the owner references to {', '.join(_named(ref) for ref in gone)}: another owner remains",
        )
        return
    waiting_with_dependents = blocking and view.has_dependents
    if ORPHAN in obj.metadata.finalizers:
        propagation = "Orphan"
    elif waiting_with_dependents or FOREGROUND in obj.metadata.finalizers:
        propagation = "Foreground"
    else:
        propagation = "Background"
    why = "no longer exists" if lost and not blocking else "is being deleted and waits for its dependents"
    owner = _named((blocking or lost)[0])
    plan.add(
        Delete(view.key.kind, obj.name, obj.namespace, uid=obj.uid, propagation=propagation),
        f"delete {obj.name}: its owner {owner} {why}",
    )


def _foreground(view: View, plan: Plan) -> None:
    """Delete the dependents; let the owner go when none is left that blocks it."""
    blocking = [d for d in view.dependents if d.reference.block_owner_deletion and not d.in_circle]
    for dependent in view.dependents:
        if dependent.obj.deleting:
            continue
        if dependent.has_other_owner:
            plan.add(
                _drop_references(dependent.key, dependent.obj, [view.obj.uid]),
                f"remove {dependent.obj.name}'s owner reference to {view.obj.name}: another owner remains",
            )
        else:
            plan.add(
                Delete(
                    dependent.key.kind,
                    dependent.obj.name,
                    dependent.obj.namespace,
                    uid=dependent.obj.uid,
                    propagation="Foreground",
                ),
                f"delete {dependent.obj.name}: its owner {view.obj.name} is being deleted in the foreground",
            )
    if not blocking:
        plan.add(
            _drop_finalizer(view, FOREGROUND),
            f"remove the finalizer of {view.obj.name}: no dependent blocks its deletion",
        )


def _orphan(view: View, plan: Plan) -> None:
    """Remove the reference from every dependent, then let the owner go."""
    for dependent in view.dependents:
        plan.add(
            _drop_references(dependent.key, dependent.obj, [view.obj.uid]),
            f"orphan {dependent.obj.name}: its owner {view.obj.name} is being deleted with the Orphan policy",
        )
    if not view.dependents:
        plan.add(_drop_finalizer(view, ORPHAN), f"remove the finalizer of {view.obj.name}: its dependents are orphaned")


def _drop_references(key: Key, obj: KubeObject, uids: Sequence[str]) -> Patch:
    rest = [ref.to_dict() for ref in obj.metadata.owner_references if ref.uid not in uids]
    return Patch(
        key.kind,
        obj.name,
        {"metadata": {"ownerReferences": rest}},
        obj.namespace,
        uid=obj.uid,
        revision=obj.metadata.resource_version,
    )


def _drop_finalizer(view: View, finalizer: str) -> Patch:
    rest = [name for name in view.obj.metadata.finalizers if name != finalizer]
    return Patch(
        view.key.kind,
        view.obj.name,
        {"metadata": {"finalizers": rest}},
        view.obj.namespace,
        uid=view.obj.uid,
        revision=view.obj.metadata.resource_version,
    )


def _named(ref: OwnerReference) -> str:
    return f"{ref.kind} {ref.name}"


class GarbageCollector(Controller[Key, View]):
    """Looks at objects whose owners changed, and at owners that are being deleted."""

    name = NAME
    reconcile = staticmethod(reconcile)

    def __init__(self, context: ControllerContext) -> None:
        self._client = context.client
        self._informers = context.informers
        self._absent: OrderedDict[str, None] = OrderedDict()

    def watch(self, enqueue: Enqueue) -> None:
        self._informers.subscribe(partial(self._watch, enqueue))

    def _watch(self, enqueue: Enqueue, one: Informer) -> None:
        def changed(old: Any, new: Any) -> None:
            if new is None:
                self._gone(one, old, enqueue)
                return
            meta = new.metadata
            if old is None:
                if not self._owners_stay(new):
                    enqueue(Key(one.kind, new.namespace, new.name), meta.revision)
            elif meta.owner_references != old.metadata.owner_references:
                enqueue(Key(one.kind, new.namespace, new.name), meta.revision)
                kept = {ref.uid for ref in meta.owner_references}
                lost = [ref for ref in old.metadata.owner_references if ref.uid not in kept]
                self._enqueue_waiting(lost, new.namespace, meta.revision, enqueue)
            if new.deleting and (FOREGROUND in meta.finalizers or ORPHAN in meta.finalizers):
                enqueue(Key(one.kind, new.namespace, new.name), meta.revision)

        one.cache.subscribe(changed)
        one.cache.on_gap(partial(self._look_at_all, enqueue))

    def _owners_stay(self, obj: KubeObject) -> bool:
        """Whether the caches show all its owners, and none is being deleted. Their deletion will be seen; until then
        there is nothing to do.
        """
        owners = (self._cached(ref, obj.namespace) for ref in obj.metadata.owner_references)
        return all(owner is not None and not owner[1].deleting for owner in owners)

    def _look_at_all(self, enqueue: Enqueue) -> None:
        """Owners may have been deleted without our noticing."""
        for one in self._informers:
            for obj in one.cache.list():
                if obj.metadata.owner_references:
                    enqueue(Key(one.kind, obj.namespace, obj.name), 0)

    def _gone(self, one: Informer, old: Any, enqueue: Enqueue) -> None:
        """An object was deleted: look at what it owned, and at owners that waited for it."""
        cause = one.cache.change_revision
        if cause:  # 0 after a relist, which also omits existing objects that the cache no longer needs
            self._remember_absent(old.uid)
        for dependent in self._dependents(old):
            enqueue(dependent.key, cause)
        self._enqueue_waiting(old.metadata.owner_references, old.namespace, cause, enqueue)

    def _enqueue_waiting(self, refs: Iterable[OwnerReference], namespace: str, cause: int, enqueue: Enqueue) -> None:
        """Look at owners that may have waited for an object that is no longer their dependent."""
        for ref in refs:
            owner = self._cached(ref, namespace)
            if owner is not None and owner[1].deleting:
                enqueue(Key(owner[0].kind, owner[1].namespace, owner[1].name), cause)

    def _remember_absent(self, uid: str) -> None:
        self._absent[uid] = None
        if len(self._absent) > ABSENT_REMEMBERED:
            self._absent.popitem(last=False)

    def _dependents(self, owner: KubeObject, above: Set[str] = frozenset()) -> list[Dependent]:
        """What names an object as its owner; `above`: the owners of that one, and theirs."""
        found, uid = [], owner.uid
        for one in self._informers:
            for obj in one.cache.by_index("owners", uid):
                if owner.namespace not in ("", obj.namespace):
                    continue  # a namespaced object owns nothing outside its namespace
                references = obj.metadata.owner_references
                ref = next(r for r in references if r.uid == uid)
                others = any(r.uid != uid and r.uid not in self._absent for r in references)
                found.append(Dependent(Key(one.kind, obj.namespace, obj.name), obj, ref, others, obj.uid in above))
        return found

    def _above(self, obj: KubeObject) -> set[str]:
        """The uids of an object's owners, of theirs, and so on, as far as caches show them."""
        found: set[str] = set()
        waiting = [obj]
        while waiting:
            one = waiting.pop()
            for ref in one.metadata.owner_references:
                owner = None if ref.uid in found else self._cached(ref, one.namespace)
                found.add(ref.uid)
                if owner is not None:
                    waiting.append(owner[1])
        return found

    def _cached(self, ref: OwnerReference, namespace: str) -> tuple[Informer, Any] | None:
        one = self._kind(ref)
        if one is None:
            return None
        obj = one.cache.get(namespace if one.namespaced else "", ref.name)
        return (one, obj) if obj is not None and obj.uid == ref.uid else None

    def _kind(self, ref: OwnerReference) -> Informer | None:
        return self._informers.find(ref.api_version.rpartition("/")[0], ref.kind)

    async def observe(self, key: Key, failure: Failure | None) -> View | None:  # noqa: ARG002
        informer = self._informers.get(key.kind)
        obj = informer.cache.get(key.namespace, key.name) if informer is not None else None
        if obj is None:
            return None
        if obj.deleting:
            return View(key, obj, dependents=tuple(self._dependents(obj, self._above(obj))))
        owners = {}
        for ref in obj.metadata.owner_references:
            owners[ref.uid] = await self._owner(ref, obj.namespace)
        owns = Owner.WAITING in owners.values() and any(
            one.cache.by_index("owners", obj.uid) for one in self._informers
        )
        return View(key, obj, owners, (), owns)

    async def _owner(self, ref: OwnerReference, namespace: str) -> Owner:
        kind = self._kind(ref)
        if kind is not None and kind.namespaced and not namespace:
            return Owner.INVALID
        if ref.uid in self._absent:
            return Owner.ABSENT
        if kind is None:
            return Owner.PRESENT
        cached = self._cached(ref, namespace)
        if cached is None:
            try:
                live = await self._client.get(kind.cache.kind, ref.name, namespace if kind.namespaced else "")
            except ApiError as error:
                if error.reason != "NotFound":
                    raise
                return Owner.ABSENT
            if live.uid != ref.uid:
                return Owner.ABSENT
            owner: KubeObject = live
        else:
            owner = cached[1]
        waits = owner.deleting and FOREGROUND in owner.metadata.finalizers and ref.block_owner_deletion
        return Owner.WAITING if waits else Owner.PRESENT
