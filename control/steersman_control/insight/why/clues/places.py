"""Finds where a user wrote the fields of an explanation, and lists them with their values."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from typing import Any, Final, NamedTuple

from steersman_common.changes import IGNORED, walk
from steersman_control.insight.why.clues import graph, story
from steersman_control.insight.why.clues.graph import Key
from steersman_control.insight.why.cluster.view import View
from steersman_control.insight.why.explanation import Field

MAX_PARTS: Final = 3  # shown of a field that has parts
# A field with its default value was probably not written by the user.
DEFAULTS: Final = {
    "timeoutSeconds": 1,
    "periodSeconds": 10,
    "successThreshold": 1,
    "failureThreshold": 3,
    "scheme": "HTTP",
    "protocol": "TCP",
    "dnsPolicy": "ClusterFirst",
    "path": "/",
    "defaultMode": 0o644,
    "volumeMode": "Filesystem",
    "pathType": "Prefix",
}


class Place(NamedTuple):
    """A field of an object. `value` is None if the field is not set."""

    key: Key
    path: str
    value: Any


def is_chosen(path: str, value: Any) -> bool:
    """Whether a field is a single value that is no default, and more than the name of its list item."""
    is_plain = not isinstance(value, dict | list) and value not in ("", DEFAULTS.get(path.rpartition(".")[2]))
    return is_plain and not path.endswith((f"[{value}].name", "-hash")) and path not in IGNORED


def located(view: View, holder: Key, fields: Iterable[Field]) -> list[Place]:
    """Return the places of fields. `holder` is the pod or workload of the fields without a kind."""
    places = {place[:2]: place for field in fields for place in _parts(view, holder, field)}
    return [place for (key, path), place in places.items() if (key, path.rpartition("[")[0]) not in places]


def _parts(view: View, holder: Key, field: Field) -> Iterator[Place]:
    key = graph.key(view, field.kind, holder.namespace, field.name) if field.kind else holder
    path = field.path if field.kind else f"{graph.pod_spec_path(key.resource.kind)}.{field.path}"
    is_metadata = path.startswith("metadata.")
    values = (
        dict(walk(graph.last_state(view, key).get("metadata"), "metadata"))
        if is_metadata
        else graph.settings(view, key)
    )
    value = values.get(path)
    if not graph.last_state(view, key):
        return iter(())  # a field of a hidden object is unknown, not unset
    parts = [part for part in graph.limited(walk(value, path)) if is_chosen(*part)][:MAX_PARTS]
    if path.endswith(("command", "args")) or not parts:
        parts = (
            [(path, value)] if value not in (None, {}, DEFAULTS.get(path.rpartition(".")[2])) or field.if_unset else []
        )
    return (_origin(view, Place(key, *part)) for part in parts)


def _origin(view: View, place: Place) -> Place:
    """Follow a field of a generated object back to the template, or to the LimitRange, that it comes from."""
    key, path, value = place
    kind = key.resource.kind
    workload, prefix = graph.template_of(view, key)
    if kind == "PersistentVolumeClaim":
        for owner in graph.listed_keys(view, "StatefulSet", key.namespace):
            for index, template in enumerate(graph.settings(view, owner).get("spec.volumeClaimTemplates") or ()):
                if key.name.rpartition("-")[0] == f"{template['metadata']['name']}-{owner.name}":
                    return Place(owner, f"spec.volumeClaimTemplates[{index}].{path}", value)
    if workload == key or kind not in (*graph.WORKLOADS, "Pod"):
        return place
    path = {"Pod": prefix.removesuffix("spec"), "Job": "spec.jobTemplate."}.get(kind, "") + path
    if ".resources." in path and path not in graph.settings(view, workload):
        for limits in graph.listed_keys(view, "LimitRange", key.namespace):
            for source, default in graph.settings(view, limits).items():
                if default == value and ".default" in source:
                    return Place(limits, source, value)
    return Place(workload, path, value)


def described(places: Sequence[Place], container: str = "") -> list[str]:
    """List places by object. A path omits the failing container, and the list item or probe of the path before it."""
    texts: dict[Key, list[str]] = {}
    parents: dict[Key, str] = {}
    for key, path, value in places:
        name = path.rpartition("template.spec.")[2].rpartition(f"ontainers[{container}].")[2]
        name = name.replace("requiredDuringSchedulingIgnoredDuringExecution", "required…")
        shown = f"0{value:o}" if isinstance(value, int) and path.lower().endswith("mode") else story.short(value)
        is_shown = shown and key.resource.kind != "Secret"
        texts.setdefault(key, []).append(name.removeprefix(parents.get(key, "")) + (f"={shown}" if is_shown else ""))
        parents[key] = "".join(name.rpartition("]." if "]." in name else "Probe.")[:2])
    return [f"{key}: {', '.join(names)}" for key, names in texts.items()]
