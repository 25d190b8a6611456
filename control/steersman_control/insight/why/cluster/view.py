"""The view that the rules of `steer why` read: objects, their events and their history, each loaded on first use.

Objects that the caller may not read appear not to exist, and their resources are recorded in `hidden`. A rule must
therefore call `is_missing` before it reports an object as missing. `looked_at` records the resources that were read,
so that an inconclusive answer can list them.
"""

from __future__ import annotations

import datetime as dt
from collections.abc import Callable, Container, Iterable, Iterator, Mapping, Sequence
from functools import cached_property, partial, wraps
from itertools import takewhile
from typing import Any, Concatenate, Final, NamedTuple, ParamSpec, TypeVar, cast, overload

import msgspec

from steersman._wallclock import is_future
from steersman.answers import LogReference
from steersman.clock import parse_time
from steersman.document import Document
from steersman.errors import ApiError
from steersman.selectors import Selector
from steersman.types import Event, KubeObject
from steersman_common.images.reference import Reference
from steersman_common.pods.keptlogs import KeptLog, KeptPod, KeptPods, Owner
from steersman_common.text.durations import human_duration
from steersman_control.images.names import NamedImage
from steersman_control.insight.health.cluster import MARKERS, Cluster, last_seen
from steersman_control.insight.health.labelindex import LabelIndex
from steersman_control.insight.why.cluster.inspector import Inspector
from steersman_control.insight.why.cluster.source import PAGE, RevisionFilter, Source, Written
from steersman_control.registry import Registry, Resource
from steersman_control.store.history import PastWrite
from steersman_control.store.interface import KeyValue

K = TypeVar("K", bound=KubeObject)
R = TypeVar("R")
P = ParamSpec("P")
# Takes a claim's namespace and name, and returns its PersistentVolumeClaimMetrics.
MeasureClaim = Callable[[str, str], Document | None]
# Takes a namespace and a log, and returns the log's last lines.
ReadLog = Callable[[str, LogReference], Sequence[str] | None]


class _Metadata(msgspec.Struct):
    labels: dict[str, str] | None = None


class _Labelled(msgspec.Struct):
    metadata: _Metadata


_LABELLED: Final = msgspec.json.Decoder(_Labelled)


class _Index(NamedTuple):
    """The objects of a kind by their labels. With `changed`, it has only those keys, and a later view has the others."""

    objects: LabelIndex[KeyValue]
    changed: Container[str] | None


class UndoEffects(NamedTuple):
    """The objects that an undo would write, such as "Deployment web"."""

    reverted: Sequence[str]
    recreated: Sequence[str]
    deleted: Sequence[str]


class Tag(NamedTuple):
    """A tag's record in the cluster's registry, and the digests to which it can be pointed back."""

    image: NamedImage
    kept: Sequence[str]


class KeptLogs:
    """The logs that nodes keep of deleted pods. The past and simulations have none. A member's subclass asks the nodes."""

    def find(self, namespace: str, subject: Owner, *, is_optional: bool) -> KeptPods:  # noqa: ARG002
        """Return the deleted pods with a name, or those of a workload. A large cluster skips an optional search."""
        return KeptPods()

    def last_lines(self, namespace: str, pod: KeptPod, log: KeptLog) -> Sequence[str]:  # noqa: ARG002
        return ()


class View:
    """The cluster at one revision, as one caller may see it. `nodes` asks the agents about the present."""

    def __init__(
        self,
        source: Source,
        registry: Registry,
        now: dt.datetime,
        measure: MeasureClaim | None = None,
        nodes: Inspector | None = None,
    ) -> None:
        self.now = now
        self.tls_time = now  # judges certificates; differs from `now` for some minutes after a clock jump
        self.nodes = nodes or Inspector()
        self.read_log: ReadLog = lambda _namespace, _log: None  # None: the log is not available to the caller
        self.request_log: Callable[[str, LogReference], object] = lambda *_: None  # starts a read, and does not wait
        self.kept_logs = KeptLogs()
        self.undo_effects: Callable[[int], UndoEffects | None] = lambda _revision: None  # None: do not advise it
        self.find_tag: Callable[[str, Reference], Tag | None] = lambda _namespace, _name: None  # None: unknown
        self._measure = measure
        self.is_present = measure is not None  # the past cannot be measured
        self.revision = source.revision
        self.looked_at: dict[str, None] = {}
        self.hidden: dict[str, None] = {}
        self.results: dict[object, Any] = {}  # of the functions with `per_view`
        self._forbidden: set[str] = set()  # keys
        self._source = source
        self._registry = registry
        self._values: dict[str, KeyValue | None] = {}
        self._pages: dict[tuple[str, str, str], Sequence[KeyValue]] = {}
        self._label_keys: dict[tuple[str, str, str], Sequence[str] | None] = {}
        self._label_indexes: dict[tuple[str, str], _Index] = {}
        self._later: View | None = None  # the view from which this one looks back
        self._events: dict[str, dict[str, list[Event]]] = {}  # by namespace and UID; replaces a missing index
        self._lists: dict[tuple[type[KubeObject], str, Selector | None], Sequence[KubeObject]] = {}

    def at(self, revision: int) -> View:
        """The cluster at another revision."""
        view = View(self._source.at(revision), self._registry, self.now)
        view.looked_at = self.looked_at
        view.hidden = self.hidden
        if revision < self.revision:
            view._later = self
        return view

    def close(self) -> None:
        """Forget the results, which refer to this view. Otherwise only the cycle collector frees what it has read."""
        self.results.clear()

    # --- objects ---

    @overload
    def get(self, kind: type[K], namespace: str, name: str) -> K | None: ...
    @overload
    def get(self, kind: str, namespace: str, name: str) -> Document | None: ...
    def get(self, kind: type[K] | str, namespace: str, name: str) -> Any:
        """Return an object, or None if it is missing or hidden. A kind given by name returns a plain document."""
        resource = self.resource(kind)
        if resource is None or not name:
            return None
        kv = self._load(resource, namespace, name)
        return _decoded(kind, kv) if kv is not None else None

    def is_missing(self, kind: type[KubeObject] | str, namespace: str, name: str) -> bool:
        """Return whether an object is known not to exist, as opposed to being hidden."""
        resource = self.resource(kind)
        if resource is None:
            return False
        return self._load(resource, namespace, name) is None and resource.key(namespace, name) not in self._forbidden

    @overload
    def list(self, kind: type[K], namespace: str = ..., selector: Selector | None = ...) -> list[K]: ...
    @overload
    def list(self, kind: str, namespace: str = ..., selector: Selector | None = ...) -> list[Document]: ...
    def list(self, kind: type[K] | str, namespace: str = "", selector: Selector | None = None) -> Any:
        """List the matching objects in a namespace, or in all namespaces for "". Hidden objects are omitted."""
        if isinstance(kind, str):  # documents are mutable, so they are not shared
            return self._read_list(kind, namespace, selector)
        if (kind, namespace, selector) not in self._lists:
            self._lists[kind, namespace, selector] = self._read_list(kind, namespace, selector)
        return [*self._lists[kind, namespace, selector]]

    def _read_list(self, kind: type[K] | str, namespace: str, selector: Selector | None) -> Sequence[Any]:
        resource = self.resource(kind)
        if resource is None and isinstance(kind, str):  # a document keeps the version in which it was last written
            api_version, _, name = kind.rpartition("/")
            resource = self.stored_kind(api_version.rpartition("/")[0], name)
        if resource is None:
            return []
        if selector is None:
            return [_decoded(kind, kv) for kv in self._load_all(resource, namespace, None)]
        objects: Iterable[Any]
        if equal := selector.equalities():
            objects = (_decoded(kind, kv) for kv in self._candidates(resource, namespace, equal))
        else:
            objects = self.list(kind, namespace)
        return [obj for obj in objects if selector.matches(_labels(obj))]

    def _candidates(self, resource: Resource, namespace: str, labels: Mapping[str, str]) -> Iterable[KeyValue]:
        """Return the objects with these labels, and perhaps others. The store's index serves only its newest revision."""
        indexed = [self._labelled(resource, namespace, f"{key}={value}") for key, value in labels.items()]
        if all(keys is not None for keys in indexed):
            return self._load_all(resource, namespace, min((keys or () for keys in indexed), key=len))
        return self.with_labels(resource, namespace, labels)

    def with_labels(self, resource: Resource, namespace: str, labels: Mapping[str, str]) -> Sequence[KeyValue]:
        """Return the objects with these labels, without the store's index.

        One answer may look back to many revisions. Each of those views reads only the objects that have changed since.
        """
        if (scope := (resource.qualified, namespace)) not in self._label_indexes:
            self._label_indexes[scope] = self._index(resource, namespace)
        index, changed = self._label_indexes[scope]
        if changed is None or self._later is None:
            return index.with_all(labels)
        unchanged = [kv for kv in self._later.with_labels(resource, namespace, labels) if kv.key not in changed]
        return sorted((*unchanged, *index.with_all(labels)), key=lambda kv: kv.key)

    def _index(self, resource: Resource, namespace: str) -> _Index:
        changed = None
        if self._later is not None:
            read = partial(self._source.differences, resource, namespace, self._later.revision)
            changed = self._tracked_read(resource, read, None)
        stored = self._load_all(resource, namespace, None) if changed is None else filter(None, changed.values())
        return _Index(LabelIndex((_LABELLED.decode(kv.value).metadata.labels or {}, kv) for kv in stored), changed)

    def _labelled(self, resource: Resource, namespace: str, label: str) -> Sequence[str] | None:
        """Return the keys of the objects with a label, or None without an index."""
        if (lookup := (resource.qualified, namespace, label)) not in self._label_keys:
            read = partial(self._source.keys, resource, namespace, "label", label)
            self._label_keys[lookup] = self._tracked_read(resource, read, ())
        return self._label_keys[lookup]

    def search_kind(self, resource: Resource, namespace: str, markers: Sequence[bytes]) -> Iterator[Document]:
        """Yield the objects whose JSON contains a marker, without decoding the others. A forbidden kind is not recorded."""
        try:
            self._source.keys(resource, namespace, "label", "")
        except PermissionError:
            return
        for kv in self._load_all(resource, namespace, None):
            if any(marker in kv.value for marker in markers):
                yield msgspec.json.decode(kv.value)

    def search_readable(self, kind: type[K], markers: Sequence[bytes]) -> Iterator[K]:
        """Yield the objects whose JSON contains a marker, from every namespace in which the caller may read them."""
        resource = self.resource(kind)
        if resource is None:
            return
        after = ""
        while True:
            after, matches = self._source.search_page(resource, markers, after)
            yield from (kind.decode(kv.value) for kv in matches)
            if not after:
                return

    def marked(self, kind: type[K], namespace: str) -> Sequence[K]:
        """Return the objects with a rare sign that health looks for, without decoding the others."""
        resource = self.resource(kind)
        marker = MARKERS[f"{kind.API_VERSION}/{kind.KIND}"]
        documents = self.search_kind(resource, namespace, [marker.encode()]) if resource else ()
        return [kind.from_dict(document) for document in documents]

    def stored(self, resource: Resource, namespace: str) -> Sequence[KeyValue]:
        """Return the objects of a kind without decoding them. Hidden objects are omitted."""
        return [*self._load_all(resource, namespace, None)]

    def may_list(self, kind: type[KubeObject] | str, namespace: str) -> bool:
        """Return whether the caller may list a kind. If not, an empty list proves nothing."""
        resource = self.resource(kind)
        if resource is None:
            return True
        keys: object = self._tracked_read(resource, lambda: self._source.keys(resource, namespace, "label", ""), False)
        return keys is not False

    def ingress_switch(self) -> Mapping[str, str]:
        """Return the settings that switch off the built-in proxies, even if the caller may not read kube-system."""
        resource = self.resource("v1/Namespace")
        return self._source.ingress_switch(resource) if resource is not None else {}

    def resource(self, kind: type[KubeObject] | str) -> Resource | None:
        """Look up the resource of a class, a "Kind" or a "group/version/Kind". Return None if it is not served."""
        api_version, _, name = kind.rpartition("/") if isinstance(kind, str) else (kind.API_VERSION, "", kind.KIND)
        try:
            return self._registry.find(api_version=api_version, kind=name)
        except ApiError:
            return None

    def resource_named(self, name: str) -> Resource | None:
        """Look up a resource as a command does, by a name such as "hpa" or "kafka.example.com"."""
        try:
            return self._registry.find(name=name)
        except ApiError:
            return None

    def kinds(self) -> Iterable[Resource]:
        """All kinds that are stored, each in one version."""
        return self._registry.by_prefix.values()

    def stored_kind(self, group: str, kind: str) -> Resource | None:
        """Look up a kind regardless of its version."""
        return self._stored_kinds.get((group, kind))

    @cached_property
    def _stored_kinds(self) -> dict[tuple[str, str], Resource]:
        return {(resource.group, resource.kind): resource for resource in self.kinds()}

    def events(self, uid: str, namespace: str) -> Sequence[Event]:
        """Return an object's events, oldest first."""
        resource = self.resource(Event)
        if resource is None or not uid:
            return []
        event_namespace = namespace or "default"
        keys = self._tracked_read(resource, lambda: self._source.keys(resource, event_namespace, "involved", uid), ())
        if keys is None:
            events = self._events_by_uid(event_namespace).get(uid, ())
        else:
            events = [Event.decode(kv.value) for kv in self._load_all(resource, event_namespace, keys)]
        return sorted((event for event in events if event.involved_object.uid == uid), key=last_seen)

    def _events_by_uid(self, namespace: str) -> Mapping[str, Sequence[Event]]:
        if namespace not in self._events:
            by_uid = self._events[namespace] = {}
            for event in self.list(Event, namespace):
                by_uid.setdefault(event.involved_object.uid, []).append(event)
        return self._events[namespace]

    def claim_usage(self, claim: KubeObject) -> Document | None:
        """Return a claim's PersistentVolumeClaimMetrics, or None if it is not measured or this view is of the past."""
        return self._measure(claim.namespace, claim.name) if self._measure is not None else None

    # --- history ---

    def writes(self, resource: Resource, namespace: str, name: str) -> Sequence[PastWrite]:
        """Return an object's retained writes, newest first."""
        return self._tracked_read(resource, lambda: self._source.writes(resource, namespace, name), ())

    def current_writes(self, resource: Resource, namespace: str, name: str) -> Sequence[PastWrite]:
        """Return an object's writes, newest first. Earlier objects with the same name are excluded."""
        return list(takewhile(lambda write: not write.deleted, self.writes(resource, namespace, name)))

    def written(self, revision: int) -> Written | None:
        """Describe a revision, or return None if it is not in the history."""
        return self._source.written(revision) if revision else None

    def search(self, after: int, predicate: RevisionFilter) -> Iterator[Written]:
        """Yield the retained revisions after `after` that match a predicate, oldest first."""
        while True:
            after, matches = self._source.search(after, predicate)
            yield from (written for revision in matches if (written := self._source.written(revision)) is not None)
            if not after:
                return

    def resolve_key(self, key: str) -> tuple[Resource, str, str] | None:
        """Split a store key into resource, namespace and name. Return None if it is not an object's key."""
        return self._registry.resolve_key(key)

    # --- time ---

    def age(self, time: str | dt.datetime | None) -> str:
        """Format the time since a timestamp, such as "5m". Return "" without a timestamp."""
        if not time:
            return ""
        when = parse_time(time) if isinstance(time, str) else time
        return str(human_duration(max((self.now - when).total_seconds(), 0.0)))

    def seconds_since(self, time: str | None) -> float:
        """Return the seconds since a timestamp, or 0 without one. A time that a wrong clock put far ahead counts as old."""
        seconds = (self.now - parse_time(time)).total_seconds() if time else 0.0
        return -seconds if is_future(time, self.now) else seconds

    # --- loading ---

    def _load(self, resource: Resource, namespace: str, name: str) -> KeyValue | None:
        key = resource.key(namespace, name)
        if key not in self._values:
            kv: Any = self._tracked_read(resource, lambda: self._source.one(resource, namespace, name), False)
            self._values[key] = kv or None
            if kv is False:
                self._forbidden.add(key)
        return self._values[key]

    def _load_all(self, resource: Resource, namespace: str, keys: Sequence[str] | None) -> Iterable[KeyValue]:
        if keys is not None:
            for key in keys:
                location = self.resolve_key(key)
                kv = self._load(*location) if location is not None else None
                if kv is not None:
                    yield kv
            return
        after = ""
        while True:
            position = resource.qualified, namespace, after
            if position not in self._pages:
                read = partial(self._source.page, resource, namespace, after)
                self._pages[position] = self._tracked_read(resource, read, ())
            page = self._pages[position]
            yield from page
            if len(page) < PAGE:
                return
            after = page[-1].key

    def _tracked_read(self, resource: Resource, read: Callable[[], R], if_forbidden: Any) -> R:
        """Run a read, and record its resource in `looked_at`, or in `hidden` if the caller may not read it."""
        try:
            result = read()
        except PermissionError:
            self.hidden[resource.qualified] = None
            return cast("R", if_forbidden)
        self.looked_at[resource.qualified] = None
        return result


def per_view(function: Callable[Concatenate[View, P], R]) -> Callable[Concatenate[View, P], R]:
    """Remember a function's results for as long as its view exists. Callers must not change them."""

    @wraps(function)
    def remembered(view: View, /, *args: P.args, **kwargs: P.kwargs) -> R:
        call = function, args, *kwargs.items()
        if call not in view.results:
            view.results[call] = function(view, *args, **kwargs)
        return view.results[call]

    return remembered


@per_view
def cluster_of(view: View) -> Cluster:
    """Return a view as the health rules read it."""
    return Cluster(view, view.now, view.ingress_switch)


def _decoded(kind: type[K] | str, kv: KeyValue) -> Any:
    return msgspec.json.decode(kv.value) if isinstance(kind, str) else kind.decode(kv.value)


def _labels(obj: Any) -> Mapping[str, str]:
    return obj.metadata.labels if isinstance(obj, KubeObject) else obj["metadata"].get("labels") or {}
