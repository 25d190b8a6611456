"""The stored objects at one moment, for judging all of them. It notes what the rules read, so that results can be reused."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from operator import attrgetter
from typing import Any, Final

import msgspec

from steersman.selectors import Selector
from steersman.types import Event, KubeObject
from steersman_control.insight.health.cluster import MARKERS, Objects, last_seen
from steersman_control.insight.health.judge import judged_kinds
from steersman_control.registry import Resource
from steersman_control.store.interface import KeyValue

Kind = type[KubeObject] | str  # a view, or "group/version/Kind" for plain documents
Scope = tuple[str, str]  # "group/version/Kind", and a namespace. The namespace of a cluster-scoped kind is "".
# Changes with each write to a set of objects: a deletion lowers the count, and any other write raises the revision.
Stamp = tuple[int, int]

Stored = Sequence[tuple[Resource, Sequence[KeyValue]]]

NAMED_KINDS: Final = ("ClusterRole", "ConfigMap", "Secret")  # the rules read these only by name. They can be large.
SUPPORTING_KINDS: Final = ("Event", "EndpointSlice", "IngressClass", *NAMED_KINDS)  # read, but not judged
SEARCH: Final = "?"  # in a scope, "group/version/Kind?" stands for the objects that have their kind's marker
_revision = attrgetter("mod_revision")


class _Reference(msgspec.Struct, frozen=True):
    uid: str = ""


class _About(msgspec.Struct, rename="camel"):
    """The part of an Event that identifies its object."""

    involved_object: _Reference = _Reference()


_about_decoder = msgspec.json.Decoder(_About)


def name_of(kind: Kind | Resource) -> str:
    if isinstance(kind, Resource):
        return f"{kind.api_version}/{kind.kind}"
    return kind if isinstance(kind, str) else f"{kind.API_VERSION}/{kind.KIND}"


def needed_kinds(resources: Iterable[Resource]) -> list[Resource]:
    """Select the kinds that a snapshot must have."""
    resources = list(resources)
    supporting = [resource for resource in resources if resource.kind in SUPPORTING_KINDS and not resource.is_custom]
    return [*judged_kinds(resources), *supporting]


def scopes_of(resource: Resource, namespace: str, values: Iterable[bytes]) -> list[Scope]:
    """Return the scopes that a write changes. `values` are the object before and after it."""
    kind = name_of(resource)
    marker = MARKERS.get(kind)
    is_match = marker is not None and any(marker.encode() in value for value in values)
    return [(kind, namespace), (f"{kind}{SEARCH}", namespace)] if is_match else [(kind, namespace)]


def stamp_of(stored: Sequence[KeyValue]) -> Stamp:
    return len(stored), max(map(_revision, stored), default=0)


class Snapshot:
    """Implements `steersman_control.insight.health.Objects`. Objects are decoded on first use.

    Args:
        may_list: whether the objects of a scope are complete, because the reader may list them.
        others: looks up single objects of the kinds that are not `stored`. Without it, those do not exist.

    Attributes:
        reads: the scopes that were read. The caller may replace the set.
    """

    def __init__(
        self,
        stored: Stored,
        may_list: Callable[[str, str], bool] = lambda _kind, _namespace: True,
        others: Objects | None = None,
    ) -> None:
        self._others = others
        self._named: dict[Scope, dict[str, KeyValue]] = {}
        self._matches: dict[Scope, Sequence[KeyValue]] = {}
        self._may_list = may_list
        self.reads: set[Scope] = set()
        self._stored = {name_of(resource): (resource, kvs) for resource, kvs in stored}
        self._resources = {(resource.group, resource.kind): resource for resource, _ in stored}
        self._by_namespace: dict[str, Mapping[str, Sequence[KeyValue]]] = {}
        self._decoded: dict[tuple[Kind, str], dict[str, Any]] = {}
        self._by_label: dict[tuple[Kind, str], Mapping[tuple[str, str], Sequence[Any]]] = {}
        self._events: dict[Scope, Mapping[str, Sequence[KeyValue]]] = {}  # by the UID of their object
        self._decoded_events: dict[tuple[Scope, str], Sequence[Event]] = {}

    def by_namespace(self, kind: str) -> Mapping[str, Sequence[KeyValue]]:
        """Group the stored objects of a kind."""
        if kind not in self._by_namespace:
            resource, kvs = self._stored[kind]
            groups: dict[str, list[KeyValue]] = defaultdict(list)
            start = len(resource.prefix)
            for kv in kvs:
                groups[kv.key[start:].rpartition("/")[0]].append(kv)
            self._by_namespace[kind] = dict(groups)
        return self._by_namespace[kind]

    def stored_in(self, kind: str, namespace: str) -> Sequence[KeyValue]:
        return self.by_namespace(kind).get(namespace, ())

    def stamp(self, scope: Scope) -> Stamp:
        return stamp_of(self.matches(scope) if SEARCH in scope[0] else self.stored_in(*scope))

    def forget_decoded(self) -> None:
        """Free the memory of the decoded objects, except for the cluster-scoped ones, which each namespace may need."""
        self._decoded = {key: objects for key, objects in self._decoded.items() if not key[1]}
        self._by_label.clear()
        self._events.clear()
        self._decoded_events.clear()

    def get(self, kind: Kind, namespace: str, name: str) -> Any:
        resource = self._in_any_version(name_of(kind))  # an owner reference may name any kind, in any version
        if resource is None:
            return self._others.get(kind, namespace, name) if self._others else None
        namespace = namespace if resource.namespaced else ""
        kind = name_of(resource) if isinstance(kind, str) else kind
        if resource.kind not in NAMED_KINDS:
            return self._objects(kind, namespace).get(name)
        scope = name_of(kind), namespace
        self.reads.add(scope)
        if scope not in self._named:
            self._named[scope] = self._by_name(*scope)
        kv = self._named[scope].get(name)
        return _decoded(kind, kv) if kv is not None else None

    def _in_any_version(self, kind: str) -> Resource | None:
        api_version, _, kind_name = kind.rpartition("/")
        return self._resources.get((api_version.rpartition("/")[0], kind_name))

    def is_missing(self, kind: Kind, namespace: str, name: str) -> bool:
        if self._in_any_version(name_of(kind)) is None:
            return self._others is not None and self._others.is_missing(kind, namespace, name)
        return self.get(kind, namespace, name) is None and self.may_list(kind, namespace)

    def may_list(self, kind: Kind, namespace: str) -> bool:
        return self._may_list(name_of(kind), namespace)

    def marked(self, kind: Kind, namespace: str) -> Any:
        scope = f"{name_of(kind)}{SEARCH}", namespace
        self.reads.add(scope)
        return [_decoded(kind, kv) for kv in self.matches(scope)]

    def matches(self, scope: Scope) -> Sequence[KeyValue]:
        """Return the stored objects in the scope of a search."""
        if scope not in self._matches:
            kind = scope[0].removesuffix(SEARCH)
            marker = MARKERS[kind].encode()
            self._matches[scope] = [kv for kv in self.stored_in(kind, scope[1]) if marker in kv.value]
        return self._matches[scope]

    def events(self, uid: str, namespace: str) -> Sequence[Event]:
        """Decode only this object's events. A namespace with frequent rollouts has tens of thousands."""
        scope = name_of(Event), namespace or "default"
        self.reads.add(scope)
        if scope not in self._events:
            by_uid: dict[str, list[KeyValue]] = defaultdict(list)
            for kv in self.stored_in(*scope):
                by_uid[_about_decoder.decode(kv.value).involved_object.uid].append(kv)
            self._events[scope] = by_uid
        if (scope, uid) not in self._decoded_events:  # a pod is judged for itself, its ReplicaSet and its Deployment
            events = (Event.decode(kv.value) for kv in self._events[scope].get(uid, ()))
            self._decoded_events[scope, uid] = sorted(events, key=last_seen)
        return self._decoded_events[scope, uid]

    def list(self, kind: Kind, namespace: str = "", selector: Selector | None = None) -> Any:
        resource = self._in_any_version(name_of(kind))
        if resource is None:
            return []
        if isinstance(kind, str):  # a stored document keeps the version in which it was last written
            kind = name_of(resource)
        objects = self._objects(kind, namespace)
        if selector is None:
            return [*objects.values()]
        candidates: Collection[Any] = objects.values()
        if labels := selector.equalities().items():
            index = self._label_index(kind, namespace)
            candidates = min((index.get(label, ()) for label in labels), key=len)
        return [obj for obj in candidates if selector.matches(obj.metadata.labels)]

    def _objects(self, kind: Kind, namespace: str) -> dict[str, Any]:
        """Return the objects of a scope by their names."""
        self.reads.add((name_of(kind), namespace))
        if (kind, namespace) not in self._decoded:
            self._decoded[kind, namespace] = {
                name: _decoded(kind, kv) for name, kv in self._by_name(name_of(kind), namespace).items()
            }
        return self._decoded[kind, namespace]

    def _by_name(self, kind: str, namespace: str) -> dict[str, KeyValue]:
        return {kv.key.rpartition("/")[2]: kv for kv in self.stored_in(kind, namespace)}

    def _label_index(self, kind: Kind, namespace: str) -> Mapping[tuple[str, str], Sequence[Any]]:
        if (kind, namespace) not in self._by_label:
            index = defaultdict(list)
            for obj in self._objects(kind, namespace).values():
                for label in obj.metadata.labels.items():
                    index[label].append(obj)
            self._by_label[kind, namespace] = index
        return self._by_label[kind, namespace]


def _decoded(kind: Kind, kv: KeyValue) -> Any:
    return msgspec.json.decode(kv.value) if isinstance(kind, str) else kind.decode(kv.value)
