"""The second argument of a reconcile function."""

from __future__ import annotations

import builtins
import datetime as dt
from collections.abc import Iterable
from dataclasses import dataclass, field
from functools import cached_property
from typing import Any, Final, NamedTuple, TypeVar

import msgspec

from steersman import selectors
from steersman._mergepatch import create_merge_patch
from steersman._objects import encode_json
from steersman._reconciliation.intents import NORMAL, WARNING, Plan, RecordEvent
from steersman.controller._conditions import READY, Conditions
from steersman.controller._settings import Kind, Settings
from steersman.controller._watches import Stored, Watches, type_name
from steersman.controller._writes import is_owned, owned_document
from steersman.document import Document
from steersman.models import Resource
from steersman.types.core import ObjectReference

R = TypeVar("R", bound=Resource)

MIN_REQUEUE_S: Final = 0.1  # keeps `requeue_after(0)` from occupying a CPU


class OwnedChange(NamedTuple):
    """A request to apply an owned object, or to delete it if `desired` is None."""

    kind: Kind
    namespace: str
    name: str
    desired: Document | None


class Edit(NamedTuple):
    """A request to save the changes to an object that the function has read."""

    kind: Kind
    original: Stored
    changes: Document  # a merge patch


@dataclass
class Call:
    """The input of one call of a reconcile function, and what the function asked for."""

    settings: Settings
    watches: Watches
    obj: Stored
    now: dt.datetime
    changes: list[OwnedChange | Edit] = field(default_factory=list)
    plan: Plan = field(default_factory=Plan)  # the events and the requeue delay
    reads: dict[tuple[str, str], Stored] = field(default_factory=dict)  # by UID and resource version
    sets_ready: bool = False
    deletes_itself: bool = False

    @cached_property
    def model(self) -> Resource:
        """The function's copy of the object."""
        return self.settings.kind.decode(self.obj.json)

    @property
    def conditions(self) -> Conditions:
        return Conditions(self.model, self.obj, self.settings.name, self.now)

    def edit(self) -> Edit:
        """Return the function's changes to its copy of the object."""
        return Edit(self.settings.kind, self.obj, create_merge_patch(self.obj.to_dict(), self.model.to_dict()))

    def context(self) -> Context:
        context = Context()
        context._call = self
        return context

    @property
    def reference(self) -> ObjectReference:
        obj = self.obj
        return ObjectReference(
            api_version=obj.api_version, kind=obj.kind, namespace=obj.namespace, name=obj.name, uid=obj.uid
        )


class Context:
    """Gives a reconcile function access to the cluster.

    Reads return copies from a cache, and the function is called again when their result changes. Writes are made in
    order after the function has returned. A namespace defaults to that of the reconciled object.
    """

    _call: Call

    @property
    def now(self) -> dt.datetime:
        """The time at which this call started. In a test, this is the simulated time."""
        return self._call.now

    def get(self, kind: type[R], name: str, namespace: str | None = None) -> R | None:
        """Return an object, or None if it does not exist."""
        namespace = self._track(kind, namespace, name)
        obj = self._call.watches.caches[kind].get(namespace, name)
        return self._copies(kind, [obj])[0] if obj is not None else None

    def list(self, kind: type[R], namespace: str | None = None, *, labels: str = "") -> builtins.list[R]:
        """Return the objects of a namespace, or of all watched namespaces (""), that match a label selector."""
        namespace, selector = self._track(kind, namespace, ""), selectors.parse(labels)
        objects = self._call.watches.caches[kind].list(namespace)  # copy first: another thread updates the cache
        return self._copies(kind, (obj for obj in objects if selector.matches(obj.metadata.labels)))

    def owned(self, kind: type[R]) -> builtins.list[R]:
        """Return the objects that this controller has applied for the reconciled object."""
        call = self._call
        objects = call.watches.caches[self._owned_kind(type_name(kind))].by_index("owner", call.obj.uid)
        return self._copies(kind, (obj for obj in objects if is_owned(obj, call.obj, call.settings.name)))

    def apply(self, obj: Resource | dict[str, Any]) -> None:
        """Create or update an owned object, which is garbage-collected with the reconciled object.

        Fields that you no longer set are removed, and fields that only others set are kept. If the name belongs to an
        object that is not owned, the reconciliation fails. To hand such an object over, give it a controller reference to
        its owner, and the label `steersman.io/controller=NAME`. `kubectl replace` can remove that reference.

        If somebody replaces one of your fields or list items, such as a port, yours is restored and theirs is removed.
        A value that Kubernetes treats as a whole, such as a selector or `args`, is restored as a whole. To change an
        immutable field, call `delete` and then `apply`.

        An object can own objects only in its own namespace. To put an object into many namespaces, reconcile `Namespace`,
        and set `metadata.namespace` in the object that you apply.
        """
        call, document = self._call, msgspec.json.decode(encode_json(obj))
        metadata = document.get("metadata", {})
        if not (document.get("apiVersion") and document.get("kind") and metadata.get("name")):
            raise ValueError("an applied object needs apiVersion, kind and metadata.name")
        kind = self._owned_kind(f"{document['apiVersion']}/{document['kind']}")
        namespace = self._track(kind, metadata.get("namespace") or None, metadata["name"])
        if call.obj.namespace not in ("", namespace):
            raise ValueError(f"an object in namespace {call.obj.namespace} cannot own one in namespace {namespace}")
        desired = owned_document(document, namespace, call.obj, call.settings.name)
        call.changes.append(OwnedChange(kind, namespace, metadata["name"], desired))

    def delete(self, kind: type[Resource], name: str, namespace: str | None = None) -> None:
        """Delete an owned object if it exists, or the reconciled object. For any other object, the reconciliation fails.

        The reconciled object is deleted after the other writes, and only if nobody has changed it since this call
        started. That needs the permission `delete` for its kind.
        """
        call = self._call
        is_own_name = name == call.obj.name and (namespace in (None, call.obj.namespace) or not kind.NAMESPACED)
        if kind is call.settings.kind and is_own_name:
            if not call.settings.may_delete(kind):
                raise ValueError(
                    f'the controller may not delete {kind.KIND}: add permissions={{{kind.__name__}: ["delete"]}}'
                )
            call.deletes_itself = True
            return
        kind = self._owned_kind(type_name(kind))
        call.changes.append(OwnedChange(kind, self._track(kind, namespace, name), name, None))

    def patch(self, obj: Resource) -> None:
        """Save your changes to an object from `get` or `list`, without owning it. An unchanged object is not written.

        If somebody else changes the same fields first, the function is called again.
        """
        call, kind = self._call, type(obj)
        if obj is call.model:
            return  # it is saved anyway
        original = call.reads.get((obj.uid, obj.metadata.resource_version)) if isinstance(obj, Resource) else None
        if original is None:
            raise ValueError("`patch` takes an object that `context.get` or `context.list` has returned in this call")
        if not call.settings.may_patch(kind):
            raise ValueError(
                f'the controller may not patch {kind.KIND}: add permissions={{{kind.__name__}: ["patch"]}}'
            )
        call.changes.append(Edit(kind, original, create_merge_patch(original.to_dict(), obj.to_dict())))

    def set_condition(self, condition: str, status: bool | None, reason: str, message: str = "") -> None:
        """Set a condition, such as "Ready", in the status of the reconciled object. None means "Unknown".

        The condition gets the object's generation. Its transition time changes only when its status does. To read
        conditions as models, add `conditions: list[Condition] = field()` to the status class, with `Condition` from
        `steersman.models.meta_v1`.
        """
        if status not in (True, False, None):
            raise TypeError(f"the status of a condition must be True, False or None, not {status!r}")
        self._call.conditions.set(condition, status, reason, message)
        self._call.sets_ready |= condition == READY

    def event(self, reason: str, message: str, *, warning: bool = False) -> None:
        """Record an event about the reconciled object, once all writes have succeeded."""
        self._call.plan.add(RecordEvent(self._call.reference, WARNING if warning else NORMAL, reason, message))

    def requeue_after(self, seconds: float) -> None:
        """Call the function again after at most this time, even if nothing changes."""
        self._call.plan.again(max(seconds, MIN_REQUEUE_S))

    def _owned_kind(self, name: str) -> Kind:
        for kind in self._call.settings.owns:
            if type_name(kind) == name:
                return kind
        raise ValueError(f"the controller does not own {name}: add the kind to `owns`")

    def _track(self, kind: Kind, namespace: str | None, name: str) -> str:
        """Record that the reconciliation depends on these objects, and return their namespace."""
        call = self._call
        if kind not in call.watches.caches:
            raise ValueError(f"the controller does not watch {kind!r}: add the kind to `reads`")
        namespace = "" if not kind.NAMESPACED else call.obj.namespace if namespace is None else namespace
        if kind.NAMESPACED and name and not namespace:
            raise ValueError(f"specify the namespace of {kind.KIND} {name}")
        if namespace and call.settings.namespace not in ("", namespace):
            raise ValueError(f"the controller watches only namespace {call.settings.namespace}, not {namespace}")
        call.watches.track((call.obj.namespace, call.obj.name), (kind, namespace, name))
        return namespace

    def _copies(self, kind: type[R], objects: Iterable[Stored]) -> builtins.list[R]:
        ordered = sorted(objects, key=lambda obj: obj.key)
        self._call.reads.update({(obj.uid, obj.metadata.resource_version): obj for obj in ordered})
        return [kind.decode(obj.json) for obj in ordered]
