"""The second argument of a reconcile function."""

from __future__ import annotations

import builtins
import datetime as dt
from collections.abc import Iterable
from dataclasses import dataclass, field
from typing import Any, Final, NamedTuple, TypeVar

import msgspec

from steersman import selectors
from steersman._objects import encode_json
from steersman._reconciliation.intents import NORMAL, WARNING, Plan, RecordEvent
from steersman.controller._settings import Kind, Settings
from steersman.controller._watches import Stored, Watches, type_name
from steersman.controller._writes import is_owned, owned_document
from steersman.manifests import Document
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


@dataclass
class Call:
    """The input of one call of a reconcile function, and what the function asked for."""

    settings: Settings
    watches: Watches
    obj: Stored
    now: dt.datetime
    changes: list[OwnedChange] = field(default_factory=list)
    plan: Plan = field(default_factory=Plan)  # the events and the requeue delay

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
        return kind.decode(obj.json) if obj is not None else None

    def list(self, kind: type[R], namespace: str | None = None, *, labels: str = "") -> builtins.list[R]:
        """Return the objects of a namespace, or of all watched namespaces (""), that match a label selector."""
        namespace, selector = self._track(kind, namespace, ""), selectors.parse(labels)
        objects = self._call.watches.caches[kind].list(namespace)  # copy first: another thread updates the cache
        return _decode(kind, (obj for obj in objects if selector.matches(obj.metadata.labels)))

    def owned(self, kind: type[R]) -> builtins.list[R]:
        """Return the objects that this controller has applied for the reconciled object."""
        call = self._call
        objects = call.watches.caches[self._owned_kind(type_name(kind))].by_index("owner", call.obj.uid)
        return _decode(kind, (obj for obj in objects if is_owned(obj, call.obj, call.settings.name)))

    def apply(self, obj: Resource | dict[str, Any]) -> None:
        """Create or update an owned object, which is garbage-collected with the reconciled object.

        Fields that you no longer set are removed, and fields that only others set are kept. If the name belongs to an
        object that is not owned, the reconciliation fails.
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
        """Delete an owned object if it exists. If the object is not owned, the reconciliation fails."""
        kind = self._owned_kind(type_name(kind))
        self._call.changes.append(OwnedChange(kind, self._track(kind, namespace, name), name, None))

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


def _decode(kind: type[R], objects: Iterable[Stored]) -> list[R]:
    return [kind.decode(obj.json) for obj in sorted(objects, key=lambda obj: obj.key)]
