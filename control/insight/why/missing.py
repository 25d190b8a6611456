"""Explains a node's message about a missing ConfigMap, Secret, claim or key, and suggests a fix."""

from __future__ import annotations

import re
from difflib import get_close_matches
from typing import Final

from control.insight.why.explanation import Explanation, Grade, label, listed
from control.insight.why.view import View
from steersman.types import Pod

_NOT_FOUND: Final = re.compile(r'(configmaps?|secrets?|persistentvolumeclaims?) "([^"]+)" not found', re.IGNORECASE)
_NO_KEY: Final = re.compile(r"couldn't find key (\S+) in (\w+) ([^/\s]+)/(\S+)")
_NO_CONFIG_KEY: Final = re.compile(r"(configmap|secret) references non-existent config key: (\S+)", re.IGNORECASE)
_KINDS: Final = {"configmap": "ConfigMap", "secret": "Secret", "persistentvolumeclaim": "PersistentVolumeClaim"}


def missing(view: View, pod: Pod, message: str, workload: str) -> tuple[str, str]:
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
            return f"{cause} (did you mean {similar_names[0]}?)", f"create it, or {how_to_fix(workload, 'the name')}"
        return cause, f"create it, or {how_to_fix(workload, 'the name')}"
    if match := _NO_KEY.search(message):
        key, kind, namespace, name = match.groups()
        return f"{kind} {name} has no key {key}{_keys(view, kind, namespace, name)}", (
            f"add the key, or {how_to_fix(workload, 'the key name')}"
        )
    if match := _NO_CONFIG_KEY.search(message):
        return f"a {_KINDS[match[1].lower()]} that it mounts has no key {match[2]}", (
            f"add the key, or {how_to_fix(workload, 'the items of the volume')}"
        )
    return "", ""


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


def _keys(view: View, kind: str, namespace: str, name: str) -> str:
    keys = (view.get(_KINDS[kind.lower()], namespace, name) or {}).get("data")
    return f" (its keys: {listed(sorted(keys), 5)})" if keys else ""


def how_to_fix(workload: str, change: str) -> str:
    """How to change a field of a pod. A pod or a Job must be replaced, because most of its fields are immutable."""
    command = (
        "edit the manifest, then run steer replace --force -f FILE"
        if workload.startswith(("pod/", "job/"))
        else f"steer edit {workload}"
    )
    return f"change {change} ({command})"
