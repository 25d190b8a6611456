"""Explains a node's message about a missing ConfigMap, Secret, claim or key, and suggests a fix."""

from __future__ import annotations

import re
from collections.abc import Iterable
from difflib import get_close_matches
from typing import Final

from control.insight.why import spelling
from control.insight.why.explanation import Explanation, Grade, label, listed
from control.insight.why.fixes import Fix, Reason
from control.insight.why.view import View
from steersman.types import Pod
from steersman_common.savedobjects import mappings

_NOT_FOUND: Final = re.compile(r'(configmaps?|secrets?|persistentvolumeclaims?) "([^"]+)" not found', re.IGNORECASE)
_NO_KEY: Final = re.compile(r"couldn't find key (\S+) in (\w+) ([^/\s]+)/(\S+)")
_NO_CONFIG_KEY: Final = re.compile(r"(configmap|secret) references non-existent config key: (\S+)", re.IGNORECASE)
_KINDS: Final = {"configmap": "ConfigMap", "secret": "Secret", "persistentvolumeclaim": "PersistentVolumeClaim"}


def missing(view: View, pod: Pod, message: str, workload: str) -> Reason:
    """Return the cause and the remedy for a missing object or key. Both are empty for other messages."""
    if match := _NOT_FOUND.search(message):
        kind, name = _KINDS[match[1].lower().removesuffix("s")], match[2]
        cause = f"{kind} {name} does not exist in namespace {pod.namespace}"
        other_namespaces = [obj["metadata"]["namespace"] for obj in view.list(kind) if obj["metadata"]["name"] == name]
        similar_names = get_close_matches(name, [obj["metadata"]["name"] for obj in view.list(kind, pod.namespace)], 1)
        if other_namespaces:
            return (
                f"{cause}, only in {listed(other_namespaces)}",
                "create it in the pod's namespace: pods cannot use objects from other namespaces",
            )
        if similar_names:
            cause += f" (did you mean {similar_names[0]}?)"
        typo = _respelled(view, pod, workload, kind, name, similar_names)
        return cause, typo or Fix("create it, or change the name", workload)
    if match := _NO_KEY.search(message):
        key, kind, namespace, name = match.groups()
        keys = sorted((view.get(_KINDS[kind.lower()], namespace, name) or {}).get("data") or ())
        cause = f"{kind} {name} has no key {key}" + (f" (its keys: {listed(keys, 5)})" if keys else "")
        typo = _respelled(view, pod, workload, kind, name, keys, key)
        return cause, typo or Fix("add the key, or change the key name", workload)
    if match := _NO_CONFIG_KEY.search(message):
        cause = f"a {_KINDS[match[1].lower()]} that it mounts has no key {match[2]}"
        return cause, Fix("add the key, or change the items of the volume", workload)
    return "", ""


def _respelled(
    view: View, pod: Pod, workload: str, kind: str, name: str, existing: Iterable[str], key: str = ""
) -> Fix | None:
    """Correct a typo in the references to a ConfigMap or Secret, or to one of its keys."""
    matches = [candidate for candidate in existing if spelling.is_similar(key or name, candidate)]
    document = view.get("Pod", pod.namespace, pod.name)
    if len(matches) != 1 or document is None:
        return None

    def correct(node: object) -> bool:
        """Fix the misspelled references below `node` in place, and return whether there were any."""
        sources = [
            source
            for mapping in mappings(node)
            for field, source in mapping.items()
            if re.fullmatch(f"{re.escape(kind)}(Ref|KeyRef)?", field, re.IGNORECASE) and isinstance(source, dict)
            if name in (source.get("name"), source.get("secretName")) and key in ("", source.get("key"))
        ]
        for source in sources:
            source["key" if key else "secretName" if "secretName" in source else "name"] = matches[0]
        return bool(sources)

    patch = {"volumes": list(filter(correct, document["spec"].get("volumes") or ()))}
    for group in ("initContainers", "containers"):
        for container in document["spec"].get(group) or ():
            if fields := {field: container[field] for field in ("env", "envFrom") if correct(container.get(field))}:
                patch.setdefault(group, []).append({"name": container["name"], **fields})
    patch = {group: items for group, items in patch.items() if items}
    return Fix(f"change {key or name} to {matches[0]}", workload, patch, pod)


def created_since(view: View, pod: Pod, message: str) -> Explanation | None:
    """The explanation for a message about a missing object that exists by now."""
    match = _NOT_FOUND.search(message)
    if match is None:
        return None
    kind, name = _KINDS[match[1].lower().removesuffix("s")], match[2]
    if view.get(kind, pod.namespace, name) is None:
        return None
    cause = f"{kind} {name} was missing at the last attempt, but exists now"
    return Explanation(grade=Grade.WAITING, state="has not started yet", cause=cause, remedy="the node will retry")


def origin_in(message: str) -> str:
    """The missing object that a message names, such as "secret/db", or ""."""
    match = _NOT_FOUND.search(message)
    return label(match[1].lower().removesuffix("s"), match[2]) if match else ""
