"""Garbage collection: deletes an object when none of its owners exists any more.

`metadata.ownerReferences` identifies owners by UID. An owner is deleted with one of three propagation policies:

- Background: the API removes the owner at once, and this controller then deletes its dependents.
- Foreground: the API adds the finalizer `foregroundDeletion`. The dependents are deleted first, and the finalizer is
  removed when no blocking dependent remains. Objects that block each other in a cycle do not wait.
- Orphan: the API adds the finalizer `orphan`. The dependents lose their reference, and then the finalizer is removed.

An owner that is in no cache is read from the API before it counts as absent, because a cache may be stale and a wrong
deletion cannot be undone. A UID is remembered as absent only if its deletion was observed, which is safe because UIDs
are never reused. A failed read proves nothing about the UID: the reference may have the wrong namespace, kind or name.
An owner whose kind is not served cannot be checked, so it counts as present. A deletion is conditional on the observed
resourceVersion, because the object may have been given another owner meanwhile.

Most caches keep only objects that have owners, finalizers or a deletion timestamp (see `informers`). For other objects,
they report only the deletion.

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

from steersman._reconciliation.events import reference
from steersman._reconciliation.intents import WARNING, Delete, Failure, Patch, Plan, RecordEvent, Result
from steersman.types import KubeObject, OwnerReference
from steersman_common.notfound import or_none
from steersman_control.controllers.framework.controller import Controller, ControllerContext, Enqueue
from steersman_control.controllers.framework.informers import Informer
from steersman_control.controllers.framework.ownerreferences import remove_finalizer

NAME = "generic-garbage-collector"
FOREGROUND = "foregroundDeletion"
ORPHAN = "orphan"
ABSENT_REMEMBERED = 10_000  # UIDs of deleted owners; after eviction from this set, an owner is read from the API again


class Owner(Enum):
    """The state of an owner."""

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
    """An object with an owner reference to the reconciled object."""

    key: Key
    obj: KubeObject
    reference: OwnerReference
    has_other_owner: bool = False
    in_cycle: bool = False  # the reconciled object blocks it too, directly or indirectly


@dataclass(frozen=True, slots=True)
class View:
    """An object with the state of its owners and its dependents.

    Attributes:
        owners: the state of each owner, by UID.
        dependents: the objects that it owns. Set only while it is being deleted.
        has_dependents: whether it owns anything. Set only while an owner waits for its deletion.
    """

    key: Key
    obj: KubeObject
    owners: Mapping[str, Owner] = field(default_factory=dict)
    dependents: tuple[Dependent, ...] = ()
    has_dependents: bool = False


def reconcile(view: View, now: dt.datetime) -> Result:  # noqa: ARG001 - required by the Controller interface
    """Delete the object, its dependents or stale references, as its owners and finalizers require."""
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
    """Delete an object that has no live owner. If an owner remains, only remove the stale references."""
    obj, references = view.obj, view.obj.metadata.owner_references
    states = {ref.uid: view.owners.get(ref.uid, Owner.PRESENT) for ref in references}
    if Owner.INVALID in states.values():
        invalid = next(ref for ref in references if states[ref.uid] is Owner.INVALID)
        message = (
            f"a cluster-scoped object cannot be owned by the namespaced {_owner_title(invalid)}: it will not be garbage "
            "collected"
        )
        plan.add(RecordEvent(reference(obj), WARNING, "OwnerRefInvalidNamespace", message), message)
    existing = [ref for ref in references if states[ref.uid] in (Owner.PRESENT, Owner.INVALID)]
    absent = [ref for ref in references if states[ref.uid] is Owner.ABSENT]
    waiting = [ref for ref in references if states[ref.uid] is Owner.WAITING]
    if not absent and not waiting:
        return
    if existing:
        stale = [*absent, *waiting]
        plan.add(
            _drop_references(obj, [ref.uid for ref in stale]),
            f"remove the owner references to {', '.join(_owner_title(ref) for ref in stale)}: another owner remains",
        )
        return
    waiting_with_dependents = waiting and view.has_dependents
    if ORPHAN in obj.metadata.finalizers:
        propagation = "Orphan"
    elif waiting_with_dependents or FOREGROUND in obj.metadata.finalizers:
        propagation = "Foreground"
    else:
        propagation = "Background"
    owner_state = "no longer exists" if absent and not waiting else "is being deleted and waits for its dependents"
    owner = _owner_title((waiting or absent)[0])
    plan.add(
        Delete.of(obj, revision=obj.metadata.revision, propagation=propagation),
        f"delete {obj.name}: its owner {owner} {owner_state}",
    )


def _foreground(view: View, plan: Plan) -> None:
    """Delete the dependents, and remove the owner's finalizer when no blocking dependent remains."""
    blocking = [d for d in view.dependents if d.reference.block_owner_deletion and not d.in_cycle]
    for dependent in view.dependents:
        if dependent.obj.deleting:
            continue
        if dependent.has_other_owner:
            plan.add(
                _drop_references(dependent.obj, [view.obj.uid]),
                f"remove {dependent.obj.name}'s owner reference to {view.obj.name}: another owner remains",
            )
        else:
            plan.add(
                Delete.of(dependent.obj, revision=dependent.obj.metadata.revision, propagation="Foreground"),
                f"delete {dependent.obj.name}: its owner {view.obj.name} is being deleted in the foreground",
            )
    if not blocking:
        plan.add(
            remove_finalizer(view.obj, FOREGROUND),
            f"remove the finalizer of {view.obj.name}: no dependent blocks its deletion",
        )


def _orphan(view: View, plan: Plan) -> None:
    """Remove the owner reference from every dependent, and then the owner's finalizer."""
    for dependent in view.dependents:
        plan.add(
            _drop_references(dependent.obj, [view.obj.uid]),
            f"orphan {dependent.obj.name}: its owner {view.obj.name} is being deleted with the Orphan policy",
        )
    if not view.dependents:
        plan.add(
            remove_finalizer(view.obj, ORPHAN), f"remove the finalizer of {view.obj.name}: its dependents are orphaned"
        )


def _drop_references(obj: KubeObject, uids: Sequence[str]) -> Patch:
    remaining = [ref.to_dict() for ref in obj.metadata.owner_references if ref.uid not in uids]
    return Patch.of(obj, {"metadata": {"ownerReferences": remaining}}, if_unchanged=True)


def _owner_title(ref: OwnerReference) -> str:
    return f"{ref.kind} {ref.name}"


class GarbageCollector(Controller[Key, View]):
    """Reconciles objects whose owners changed, and owners that are being deleted."""

    name = NAME
    reconcile = staticmethod(reconcile)

    def __init__(self, context: ControllerContext) -> None:
        self._client = context.client
        self._informers = context.informers
        self._absent: OrderedDict[str, None] = OrderedDict()

    def watch(self, enqueue: Enqueue) -> None:
        self._informers.subscribe(partial(self._watch, enqueue))

    def _watch(self, enqueue: Enqueue, informer: Informer) -> None:
        def changed(old: Any, new: Any) -> None:
            if new is None:
                self._on_deleted(informer, old, enqueue)
                return
            meta = new.metadata
            if old is None:
                if not self._has_live_owners(new):
                    enqueue(Key(informer.kind, new.namespace, new.name), meta.revision)
            elif meta.owner_references != old.metadata.owner_references:
                enqueue(Key(informer.kind, new.namespace, new.name), meta.revision)
                self._enqueue_waiting(old.metadata.owner_references, new.namespace, meta.revision, enqueue)
            if new.deleting and (FOREGROUND in meta.finalizers or ORPHAN in meta.finalizers):
                enqueue(Key(informer.kind, new.namespace, new.name), meta.revision)

        informer.cache.subscribe(changed)
        informer.cache.on_gap(partial(self._enqueue_all_dependents, enqueue))

    def _has_live_owners(self, obj: KubeObject) -> bool:
        """Return whether all owners are cached and not terminating. Their deletion will then trigger a reconcile."""
        owners = (self._cached_owner(ref, obj.namespace) for ref in obj.metadata.owner_references)
        return all(owner is not None and not owner[1].deleting for owner in owners)

    def _enqueue_all_dependents(self, enqueue: Enqueue) -> None:
        """Enqueue every object that has owners, because a gap in a watch may have hidden a deletion."""
        for informer in self._informers:
            for obj in informer.cache.list():
                if obj.metadata.owner_references:
                    enqueue(Key(informer.kind, obj.namespace, obj.name), 0)

    def _on_deleted(self, informer: Informer, old: Any, enqueue: Enqueue) -> None:
        """Enqueue a deleted object's dependents, and the owners that waited for it."""
        cause = informer.cache.change_revision
        if cause:  # 0 after a relist, which also omits existing objects that the cache no longer needs
            self._remember_absent(old.uid)
        for dependent in self._dependents(old):
            enqueue(dependent.key, cause)
        self._enqueue_waiting(old.metadata.owner_references, old.namespace, cause, enqueue)

    def _enqueue_waiting(self, refs: Iterable[OwnerReference], namespace: str, cause: int, enqueue: Enqueue) -> None:
        """Enqueue terminating owners, which a dependent may no longer block."""
        for ref in refs:
            owner = self._cached_owner(ref, namespace)
            if owner is not None and owner[1].deleting:
                enqueue(Key(owner[0].kind, owner[1].namespace, owner[1].name), cause)

    def _remember_absent(self, uid: str) -> None:
        self._absent[uid] = None
        if len(self._absent) > ABSENT_REMEMBERED:
            self._absent.popitem(last=False)

    def _dependents(self, owner: KubeObject, ancestors: Set[str] = frozenset()) -> list[Dependent]:
        """Return an owner's dependents. `ancestors` holds the UIDs of the owners that it blocks."""
        dependents, uid = [], owner.uid
        for informer in self._informers:
            for obj in informer.cache.by_index("owners", uid):
                if owner.namespace not in ("", obj.namespace):
                    continue  # a namespaced object owns nothing outside its namespace
                references = obj.metadata.owner_references
                ref = next(r for r in references if r.uid == uid)
                has_other_owner = any(r.uid != uid and r.uid not in self._absent for r in references)
                dependents.append(
                    Dependent(
                        Key(informer.kind, obj.namespace, obj.name), obj, ref, has_other_owner, obj.uid in ancestors
                    )
                )
        return dependents

    def _ancestor_uids(self, obj: KubeObject) -> set[str]:
        """Return the UIDs of the owners that an object blocks, directly or indirectly, as far as the caches show them."""
        uids: set[str] = set()
        to_visit = [obj]
        while to_visit:
            current = to_visit.pop()
            for ref in current.metadata.owner_references:
                if not ref.block_owner_deletion:
                    continue
                owner = None if ref.uid in uids else self._cached_owner(ref, current.namespace)
                uids.add(ref.uid)
                if owner is not None:
                    to_visit.append(owner[1])
        return uids

    def _cached_owner(self, ref: OwnerReference, namespace: str) -> tuple[Informer, Any] | None:
        informer = self._informer_for(ref)
        if informer is None:
            return None
        obj = informer.cache.get(namespace if informer.namespaced else "", ref.name)
        return (informer, obj) if obj is not None and obj.uid == ref.uid else None

    def _informer_for(self, ref: OwnerReference) -> Informer | None:
        return self._informers.find(ref.api_version.rpartition("/")[0], ref.kind)

    async def observe(self, key: Key, failure: Failure | None) -> View | None:  # noqa: ARG002
        informer = self._informers.get(key.kind)
        obj = informer.cache.get(key.namespace, key.name) if informer is not None else None
        if obj is None:
            return None
        if obj.deleting:
            return View(key, obj, dependents=tuple(self._dependents(obj, self._ancestor_uids(obj))))
        owners = {}
        for ref in obj.metadata.owner_references:
            owners[ref.uid] = await self._owner_state(ref, obj.namespace)
        has_dependents = Owner.WAITING in owners.values() and any(
            other.cache.by_index("owners", obj.uid) for other in self._informers
        )
        return View(key, obj, owners, (), has_dependents)

    async def _owner_state(self, ref: OwnerReference, namespace: str) -> Owner:
        informer = self._informer_for(ref)
        if informer is not None and informer.namespaced and not namespace:
            return Owner.INVALID
        if ref.uid in self._absent:
            return Owner.ABSENT
        if informer is None:
            return Owner.PRESENT
        cached = self._cached_owner(ref, namespace)
        if cached is None:
            scope = namespace if informer.namespaced else ""
            live = await or_none(self._client.get(informer.cache.kind, ref.name, scope))
            if live is None or live.uid != ref.uid:
                return Owner.ABSENT
            owner: KubeObject = live
        else:
            owner = cached[1]
        waits = owner.deleting and FOREGROUND in owner.metadata.finalizers
        return Owner.WAITING if waits else Owner.PRESENT
