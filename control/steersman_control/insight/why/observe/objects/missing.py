"""Checks that the ConfigMaps, Secrets and keys that a pod needs exist, and corrects typos in their names."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import replace
from typing import Final

from steersman.document import Document
from steersman.types import Namespace, Pod
from steersman_common.backups.savedobjects import mappings
from steersman_common.managers import manager_of
from steersman_control.insight.why.cause import Cause
from steersman_control.insight.why.clues import graph, spelling
from steersman_control.insight.why.clues.names import Names
from steersman_control.insight.why.cluster.view import View, per_view
from steersman_control.insight.why.explanation import Explanation, Field, listed, waiting, wrong
from steersman_control.insight.why.fixes import Fix
from steersman_control.insight.why.observe.objects.configuration import entries
from steersman_control.insight.why.observe.objects.deletion import restore_in_git
from steersman_control.insight.why.ranking import strongest

MAX_NAMESPACES: Final = 30  # searched for a missing object; each read of a Secret is audited
PRIVATE_KINDS: Final = ("PersistentVolumeClaim", "Secret", "ServiceAccount")
NAME_FIELDS: Final = ("name", "secretName", "claimName")


def of_pod(view: View, pod: Pod, workload: str, error: str) -> Explanation | None:
    """Explain the required objects and keys that do not exist, or else that a node's error is out of date."""
    own = graph.key(view, "Pod", pod.namespace, pod.name)
    if absent := strongest(references(view, own, workload, pod)):
        return absent
    created = next((write.kv.create_revision for write in view.writes(*own)), 0)
    for target, _, _ in _required(view, own):
        document = view.get(target.kind, target.namespace, target.name)
        if document is not None and _names(error, target) and int(document["metadata"]["resourceVersion"]) > created:
            cause = Cause(
                "awaiting-retry",
                "the last attempt failed ({error}), but {target} is complete now",
                error=error,
                target=target,
            )
            return waiting("", cause, "wait for the node to retry")
    return None


def _names(error: str, target: graph.Key) -> bool:
    """Whether a node's error has `kind "NAME"`, or ends with `Kind NAMESPACE/NAME`."""
    kind = target.resource.kind
    return f'{kind.lower()} "{target.name}"' in error or error.endswith(f"{kind} {target.namespace}/{target.name}")


def references(view: View, holder: graph.Key, workload: str, pod: Pod | None = None) -> Iterator[Explanation]:
    """Explain each ConfigMap, Secret and key that a pod or a template requires, and that does not exist."""
    for target, path, source in _required(view, holder):
        kind = target.resource.kind
        field = path.removeprefix("spec.")
        if view.is_missing(kind, target.namespace, target.name):
            cause = absence(view, kind, target.namespace, target.name)
            typo = pod and respelled(view, pod, workload, target)
            remedy = restore_in_git(view.writes(*target)) or typo or Fix("create it, or change the name", workload)
            yield replace(wrong("cannot start", cause, remedy, Field(field)), origin=target.ref)
        document = view.get(kind, target.namespace, target.name)
        for key in (item["key"] for item in source.get("items") or [source] if "key" in item):
            if document is not None and key not in (keys := sorted(entries(document))):
                cause = Cause(
                    "key-not-found",
                    "{object} has no key {key} (its keys: {keys})",
                    object=target.ref,
                    key=key,
                    keys=listed(keys, 5),
                )
                typo = pod and _corrected(view, pod, workload, target, spelling.meant(key, keys), key)
                manager = manager_of(document)
                addition = f"add the key to the source of {manager.name}" if manager else "add the key"
                fix = typo or Fix(f"{addition}, or change the key name", workload)
                yield wrong("cannot start", cause, fix, Field(field.rpartition(".")[0]))


def _required(view: View, holder: graph.Key) -> Iterator[graph.Use]:
    for use in graph.uses(view, holder):
        is_optional = use.source.get("optional") or "imagePullSecrets" in use.path
        if use.target.resource.kind in ("ConfigMap", "Secret") and not is_optional:
            yield use


def absence(view: View, kind: str, namespace: str, name: str, similar: Sequence[str] | None = None) -> Cause:
    """Say that an object does not exist, with a similar name or the namespaces that have it.

    A caller that knows better which names are `similar` passes them.
    """
    key = graph.key(view, kind, namespace, name)
    cause = Cause("not-found", "{object} does not exist in namespace {namespace}", object=key.ref, namespace=namespace)
    if similar := (_similar(view, key) if similar is None else similar):
        return cause.wrapped("{cause} (did you mean {similar}?)", similar=similar[0])
    if others := other_namespaces(view, key):
        return cause.wrapped("{cause}, only in {namespaces}", namespaces=listed(others))
    return cause


def other_namespaces(view: View, key: graph.Key) -> list[str]:
    """Return the namespaces in which the caller can read an object with the name of a missing one."""
    namespaces = [] if view.writes(*key) else view.list(Namespace)[:MAX_NAMESPACES]
    return [entry.name for entry in namespaces if view.get(key.kind, entry.name, key.name)]


def _similar(view: View, key: graph.Key) -> list[str]:
    name = meant(view, key) or _alternatives(view, key).closest(key.name)
    return [name] if name else []


def _alternatives(view: View, key: graph.Key) -> Names:
    has_existed = view.writes(*key)  # so its name is right
    return Names(()) if has_existed else _existing_names(view, key.kind, key.namespace)


@per_view
def _existing_names(view: View, kind: str, namespace: str) -> Names:
    return Names(obj["metadata"]["name"] for obj in view.list(kind, namespace))


def meant(view: View, key: graph.Key) -> str:
    """Return the existing object whose name was mistyped as that of a missing one, or ""."""
    return _alternatives(view, key).meant(key.name)


def meant_by(view: View, user: graph.Key, key: graph.Key) -> str:
    """Like `meant`, but never the data or the identity that only other workloads than that of `user` have."""
    name = meant(view, key)
    if name and key.resource.kind in PRIVATE_KINDS:
        users = graph.users(view, key._replace(name=name))
        if users and graph.template_of(view, user)[0] not in users:
            return ""
    return name


def respelled(view: View, pod: Pod, workload: str, target: graph.Key) -> Fix | None:
    """Correct a typo in a pod's references to a ConfigMap, a Secret or a claim."""
    own = graph.key(view, "Pod", pod.namespace, pod.name)
    return _corrected(view, pod, workload, target, meant_by(view, own, target))


def _corrected(view: View, pod: Pod, workload: str, target: graph.Key, value: str, key: str = "") -> Fix | None:
    """Put `value` in place of an object's name, or of one of its keys, in all references of a pod."""
    document = view.get("Pod", pod.namespace, pod.name)
    if not value or document is None:
        return None

    def correct(node: object) -> bool:
        """Fix the misspelled references below `node` in place, and return whether there were any."""
        places = list(_places(node, target, key))
        for mapping, field in places:
            mapping[field] = value
        return bool(places)

    patch = {"volumes": list(filter(correct, document["spec"].get("volumes") or ()))}
    for group in ("initContainers", "containers"):
        for container in document["spec"].get(group) or ():
            if fields := {field: container[field] for field in ("env", "envFrom") if correct(container.get(field))}:
                patch.setdefault(group, []).append({"name": container["name"], **fields})
    patch = {group: items for group, items in patch.items() if items}
    return Fix(f"change {key or target.name} to {value}", workload, patch, pod)


def _places(node: object, target: graph.Key, key: str) -> Iterator[tuple[Document, str]]:
    """Yield the mappings and fields below `node` that have an object's name, or else the name of one of its keys."""
    for mapping in mappings(node):
        for field, source in mapping.items():
            is_reference = field.removesuffix("Ref").removesuffix("Key").lower() == target.resource.kind.lower()
            if not (is_reference and isinstance(source, dict)):
                continue
            name_field = next((name for name in NAME_FIELDS if source.get(name) == target.name), "")
            if name_field and key:
                yield from ((item, "key") for item in source.get("items") or [source] if item.get("key") == key)
            elif name_field:
                yield source, name_field
