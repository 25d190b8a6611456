"""Finds what an object depends on and what it owns, for any kind, by the naming conventions of Kubernetes' API."""

from __future__ import annotations

import re
from collections import deque
from collections.abc import Iterable, Iterator, Mapping
from itertools import islice
from typing import Any, Final, NamedTuple, TypeVar

import msgspec

from steersman.document import Document
from steersman.types.core import ObjectReference
from steersman_common.backups.savedobjects import controller_of, core_kind, owner_uids
from steersman_common.changes import walk
from steersman_control.insight import health
from steersman_control.insight.health.labelindex import LabelIndex
from steersman_control.insight.health.parts import inventory
from steersman_control.insight.ref import Ref
from steersman_control.insight.why.clues import composevariables
from steersman_control.insight.why.clues.story import is_person
from steersman_control.insight.why.cluster.view import View, cluster_of, per_view
from steersman_control.registry import Resource
from steersman_control.store.interface import Cause

T = TypeVar("T")
WORKLOADS: Final = ("Deployment", "StatefulSet", "DaemonSet", "ReplicaSet", "ReplicationController", "CronJob", "Job")
POLICIES: Final = ("NetworkPolicy", "ResourceQuota", "LimitRange")  # they can affect every pod of their namespace
MAX_RELATED: Final = 60  # objects
MAX_MANAGED: Final = 500  # objects of one custom resource
MAX_FIELDS: Final = 1000  # of one object
MAX_TEXT: Final = 8192  # characters of a value that are searched,
MAX_TOTAL_TEXT: Final = 32_768  # and of all values of an object, or of a pod and its configuration
RECENT_REVISIONS: Final = 20_000  # searched for deleted objects,
RECENT_WRITES: Final = 500  # of which only the last ones by API clients are read
_ALIASES: Final = {
    "claim": "persistentvolumeclaim",
    "volume": "persistentvolume",
    "imagepullsecrets": "secret",
    "scaletarget": "deployment",
}
_KIND_AND_NAME: Final = re.compile(r"""\b(\w{1,63}) ['"](?:([a-z0-9-]{1,63})/)?([a-z0-9.-]{1,253})['"]""")
_PROGRAM_INPUT: Final = re.compile(r"^data\b|\.(?:command|args)\[\d+\]$|\]\.value$|\.externalName$")
_ADDRESS: Final = re.compile(r"(?<![\w.-])(?<![^/]/)(?<!^/)([a-z][a-z0-9.-]{0,252})(?::(\d{1,5})(?![\w@]))?")


class Key(NamedTuple):
    """Names an object, which may not exist."""

    resource: Resource
    namespace: str
    name: str

    def __str__(self) -> str:
        return f"{self.resource.kind} {self.name}"

    @property
    def kind(self) -> str:
        return f"{self.resource.api_version}/{self.resource.kind}"

    @property
    def ref(self) -> Ref:
        return Ref.to(self.resource.api_version, self.resource.kind, self.namespace, self.name)

    @property
    def reference(self) -> ObjectReference:
        resource, namespace, name = self
        return ObjectReference(api_version=resource.api_version, kind=resource.kind, namespace=namespace, name=name)


class Use(NamedTuple):
    """A field that refers to another object. `source` is the mapping that has the name, and may have a `key`."""

    target: Key
    path: str
    source: Document


def key(view: View, kind: str, namespace: str, name: str) -> Key:
    """Return the key of an object whose kind is served."""
    resource = view.resource(kind)
    assert resource is not None
    return Key(resource, namespace if resource.namespaced else "", name)


@per_view
def listed_keys(view: View, kind: str, namespace: str) -> list[Key]:
    """List the objects of a kind, including those that a client deleted recently."""
    if not view.may_list(kind, namespace):
        return []
    resource = view.resource(kind)
    existing = _existing(view, kind, namespace)
    written = (entry for entry in _recently_written(view) if entry[:2] == (resource, namespace))
    return [*existing, *(entry for entry in written if entry not in existing and view.writes(*entry))]


@per_view
def _existing(view: View, kind: str, namespace: str) -> dict[Key, Document]:
    return {key(view, kind, namespace, entry["metadata"]["name"]): entry for entry in view.list(kind, namespace)}


@per_view
def _recently_written(view: View) -> list[Key]:
    """Return the keys of clients' last writes. The caller's rights are not checked here."""
    revisions: deque[int] = deque(maxlen=RECENT_WRITES)

    def collect(revision: int, cause: Cause) -> bool:
        if revision <= view.revision and is_person(cause.actor):
            revisions.append(revision)
        return False

    list(view.search(max(view.revision - RECENT_REVISIONS, 0), collect))
    paths = dict.fromkeys(path for write in map(view.written, revisions) if write for path in write.keys)
    return [Key(*location) for location in map(view.resolve_key, paths) if location]


@per_view
def last_state(view: View, target: Key) -> Document:
    """Return an object as it is, or as it was before its deletion. Empty if it is unknown or hidden."""
    return view.get(target.kind, target.namespace, target.name) or msgspec.json.decode(
        next((write.kv.value for write in view.writes(*target) if write.kv.value), b"{}")
    )


@per_view
def settings(view: View, target: Key) -> dict[str, Any]:
    """Return all fields of an object by their paths, without its metadata and status."""
    parts = composevariables.inlined(view, target.namespace, last_state(view, target)).items()
    body = {name: part for name, part in parts if name not in ("apiVersion", "kind", "metadata", "status")}
    if target.kind == "v1/Secret":
        data = msgspec.convert(body.get("data") or {}, dict[str, bytes | None])
        body = {"data": {name: (value or b"").decode(errors="replace") for name, value in data.items()}}
    return dict(islice(walk(body), MAX_FIELDS))


def limited(fields: Iterable[tuple[T, Any]]) -> Iterator[tuple[T, Any]]:
    """Yield the fields with scalar values, as far as they may be searched."""
    left = MAX_TOTAL_TEXT
    for field, value in islice(fields, MAX_FIELDS):
        if left > 0 and not isinstance(value, dict | list):
            yield field, type(value)(value[:MAX_TEXT]) if isinstance(value, str) else value
            left -= min(len(str(value)), MAX_TEXT)


def uses(view: View, user: Key) -> Iterator[Use]:
    """Yield references such as `secretName: x`, `configMapKeyRef: {name: x}` and `{kind: Role, name: x}`."""
    fields = settings(view, user)
    for path, name in fields.items():
        parent, _, field = path.rpartition(".")
        if not (field.endswith(("name", "Name")) and name and isinstance(name, str)) or parent == "data":
            continue
        source = fields[parent] if isinstance(fields.get(parent), dict) else {}
        if field == "name":
            holder = parent.rpartition("[")[0] if parent.endswith("]") else parent
            field = str(source.get("kind") or holder.rpartition(".")[2])
        noun = field.removesuffix("Name").removesuffix("Ref").removesuffix("Key").lower()
        resource = _kinds(view).get("secret" if noun.endswith("secret") else _ALIASES.get(noun, noun))
        if resource is not None and "/" not in name and source.get("namespace", user.namespace) == user.namespace:
            yield Use(Key(resource, user.namespace if resource.namespaced else "", name), path, source)


def named_in(view: View, text: str, namespace: str) -> Iterator[Key]:
    """Yield the objects that a controller's message lists after their kind, as in `HelmChart "shop/web"`."""
    for kind, other_namespace, name in _KIND_AND_NAME.findall(text[:MAX_TEXT]):
        if resource := _kinds(view).get(kind.lower()):
            yield Key(resource, (other_namespace or namespace) if resource.namespaced else "", name)


def users(view: View, target: Key) -> set[Key]:
    """Return the workloads, and the pods without one, that refer to an object, or did until their recent deletion."""
    return _users_by_target(view, target.namespace).get(target, set())


@per_view
def _users_by_target(view: View, namespace: str) -> dict[Key, set[Key]]:
    pods = (pod for pod in listed_keys(view, "Pod", namespace) if template_of(view, pod)[0] == pod)
    workloads = (workload for kind in WORKLOADS for workload in listed_keys(view, kind, namespace))
    by_target: dict[Key, set[Key]] = {}
    for user in (*workloads, *pods):
        for use in uses(view, user):
            by_target.setdefault(use.target, set()).add(template_of(view, user)[0])
    return by_target


@per_view
def _kinds(view: View) -> dict[str, Resource]:
    return {kind.kind.lower(): kind for kind in sorted(view.kinds(), key=lambda kind: not kind.is_custom)}


def custom_kinds(view: View) -> list[str]:
    return [f"{resource.api_version}/{resource.kind}" for resource in view.kinds() if resource.is_custom]


def service_of(host: str, namespace: str) -> tuple[str, str] | None:
    """The namespace and name of the Service that a host name stands for. None for a name outside the cluster."""
    name, _, domain = host.rstrip(".").partition(".")
    if domain in ("", namespace, "cluster.local", "svc.cluster.local"):
        return namespace, name
    other, _, suffix = domain.partition(".")
    return (other, name) if suffix in ("svc", "svc.cluster.local") else None


def services_in(view: View, namespace: str, text: str) -> Iterator[tuple[Key, str]]:
    """Yield the Services that a text names, each with the port that follows its name, if any."""
    for host, port in dict.fromkeys(_ADDRESS.findall(text[:MAX_TEXT])):
        name, _, domain = host.partition(".")
        place = service_of(host, namespace) or (domain, name)
        exists = place[0] == namespace or key(view, "Namespace", "", place[0]) in _existing(view, "Namespace", "")
        if exists and (service := _services(view, place[0]).get(place[1])):
            yield service, port


@per_view
def _services(view: View, namespace: str) -> dict[str, Key]:
    return {service.name: service for service in listed_keys(view, "Service", namespace)}


def is_program_input(path: str) -> bool:
    """Whether a field's value is passed to a program, as a variable, an argument or a file."""
    return bool(_PROGRAM_INPUT.search(path))


def owned(view: View, owner: Key) -> list[Key]:
    """Return the workloads, claims and custom resources that an object owns in its namespace."""
    return _by_owner(view, owner.namespace).get(last_state(view, owner).get("metadata", {}).get("uid"), [])


def managed(view: View, manager: Key) -> list[Key]:
    """Return what a custom resource owns, and what its status lists as its objects."""
    return [*owned(view, manager), *listed_parts(view, manager)]


@per_view
def listed_parts(view: View, manager: Key) -> list[Key]:
    """Return the objects that a resource's status lists. They may not exist."""
    keys = []
    for group, kind, namespace, name in islice(inventory(last_state(view, manager).get("status")), MAX_MANAGED):
        if resource := view.stored_kind(group, kind):
            keys.append(Key(resource, (namespace or manager.namespace) if resource.namespaced else "", name))
    return keys


@per_view
def _by_owner(view: View, namespace: str) -> dict[str, list[Key]]:
    children: dict[str, list[Key]] = {}
    if namespace:
        for kind in (*WORKLOADS, "Pod", "PersistentVolumeClaim", *custom_kinds(view)):
            for child, document in _existing(view, kind, namespace).items():
                for uid in owner_uids(document):
                    children.setdefault(uid, []).append(child)
    return children


def template_of(view: View, pod: Key) -> tuple[Key, str]:
    """Return the built-in workload that defines a pod, or else the pod, and the path of the pod's spec in it."""
    for _ in range(2):  # a ReplicaSet or Job may have a controller too
        owner = controller_of(last_state(view, pod) or {"metadata": {}})
        if owner and core_kind(owner) in WORKLOADS:
            pod = key(view, owner["kind"], pod.namespace, owner["name"])
    return pod, pod_spec_path(pod.resource.kind)


def pod_spec_path(kind: str) -> str:
    return {"Pod": "spec", "CronJob": "spec.jobTemplate.spec.template.spec"}.get(kind, "spec.template.spec")


@per_view
def neighbours(view: View, origin: Key) -> list[Key]:
    """Return the objects that directly affect an object."""
    document = last_state(view, origin)
    namespace = origin.namespace
    if not document:
        return []
    kind = core_kind(document)
    fields = settings(view, origin)
    keys = [use.target for use in uses(view, origin)]
    for owner in document["metadata"].get("ownerReferences") or ():
        if view.resource(owner_kind := f"{owner['apiVersion']}/{owner['kind']}"):
            keys.append(key(view, owner_kind, namespace, owner["name"]))
    for _, value in limited(field for field in fields.items() if is_program_input(field[0])):
        keys += (service for service, _ in services_in(view, namespace, str(value)))
    if origin.resource.is_custom:
        keys += owned(view, origin)
    elif kind == "Service":
        keys += _backends(view, namespace, fields.get("spec.selector") or {})
    elif kind == "ServiceAccount":
        bindings = listed_keys(view, "RoleBinding", namespace)
        keys += (binding for binding in bindings if any(use.target == origin for use in uses(view, binding)))
    elif kind in (*WORKLOADS, "Pod"):
        keys += (policy for name in POLICIES for policy in listed_keys(view, name, namespace))
        keys.append(key(view, "Namespace", "", namespace))
        if kind == "DaemonSet" or (kind == "Pod" and "spec.nodeName" not in fields):
            keys += listed_keys(view, "Node", "")[: MAX_RELATED // 3]
    return keys


def _backends(view: View, namespace: str, selector: dict[str, str]) -> list[Key]:
    """Return the workloads whose pods match most of a selector, because a fault may be in one of the labels."""
    if selector and (exact := selected_workloads(view, namespace, selector)):
        return exact
    index = _by_pod_labels(view, namespace)
    labels = pod_labels(view, namespace)
    candidates = (workload for label in selector.items() for workload in index.with_label(label, MAX_RELATED))
    matches = {workload: len(selector.items() & labels[workload].items()) for workload in candidates}
    best = max(matches.values(), default=0)
    return [workload for workload, count in matches.items() if count == best]


def selected_workloads(view: View, namespace: str, selector: Mapping[str, str]) -> list[Key]:
    """Return the keys of `pod_labels` that match a selector."""
    return _by_pod_labels(view, namespace).with_all(selector)


@per_view
def _by_pod_labels(view: View, namespace: str) -> LabelIndex[Key]:
    return LabelIndex((labels, workload) for workload, labels in pod_labels(view, namespace).items())


@per_view
def pod_labels(view: View, namespace: str) -> dict[Key, dict[str, str]]:
    """Return the pods' labels for each workload, and for each pod without a controller."""
    pods = _existing(view, "Pod", namespace).items()
    return {
        workload: settings(view, workload).get("spec.template.metadata.labels") or {}
        for kind in ("Deployment", "StatefulSet", "DaemonSet")
        for workload in listed_keys(view, kind, namespace)
    } | {pod: body["metadata"].get("labels") or {} for pod, body in pods if not controller_of(body)}


def related(view: View, start: Iterable[Key]) -> list[Key]:
    """Return these objects and everything that affects them, the nearest first."""
    keys = list(dict.fromkeys(start))
    for current in islice(keys, MAX_RELATED):
        keys += [neighbour for neighbour in dict.fromkeys(neighbours(view, current)) if neighbour not in keys]
    return keys[:MAX_RELATED]


def pod_spec_patch(kind: str, patch: Document) -> Document:
    """Turn a patch of a pod spec into a patch of the object that has the spec."""
    for step in reversed(pod_spec_path(kind).split(".")):
        patch = {step: patch}
    return patch


def health_of(view: View, subject: Key, document: Document) -> health.Health:
    """Judge an object, once for each view. A caller who may only list it could not get its document by the key."""
    if (health_of, subject) not in view.results:
        view.results[health_of, subject] = health.health_of(subject.resource, document, cluster_of(view))
    verdict: health.Health = view.results[health_of, subject]
    return verdict
