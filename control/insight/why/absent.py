"""Explains why an object does not exist: it was deleted, never created, has another name, or is in another namespace."""

from __future__ import annotations

from difflib import get_close_matches

from control.insight.why import deletion
from control.insight.why.explanation import Explanation, Grade, label, listed
from control.insight.why.view import View
from control.registry import Resource
from steersman.answers import Finding


def examine(view: View, resource: Resource, namespace: str, name: str) -> tuple[str, Explanation]:
    """The answer's state, and why there is no such object."""
    writes = view.writes(resource, namespace, name)
    if writes and writes[0].deleted:
        return "gone", deletion.gone(view, resource, namespace, name, writes)
    kind = f"{resource.api_version}/{resource.kind}"
    place = f" in namespace {namespace}" if namespace else ""
    state = f"does not exist{place}"
    if namespace and view.is_missing("Namespace", "", namespace):
        return "wrong", Explanation(
            grade=Grade.WRONG,
            state=state,
            cause=f"namespace {namespace} does not exist",
            remedy=f"choose another namespace with -n, or create it: steer create namespace {namespace}",
        )
    if namespace:
        elsewhere = [one["metadata"]["namespace"] for one in view.list(kind) if one["metadata"]["name"] == name]
        if elsewhere:
            return "wrong", Explanation(
                grade=Grade.WRONG,
                state=state,
                cause=f"it is in namespace {listed(elsewhere)}",
                remedy=f"try again with -n {elsewhere[0]}",
            )
    there = [one["metadata"]["name"] for one in view.list(kind, namespace)]
    near = get_close_matches(name, there, 3, 0.6)
    remedy = f"did you mean {listed(near)}?" if near else ""
    findings = [Finding(text=f"{resource.plural}{place}: {listed(there, 10)}")]
    if not near:
        others = [
            label(other.singular, name)
            for other in view.kinds()
            if other is not resource
            and other.namespaced == resource.namespaced
            and other.categories
            and view.get(f"{other.api_version}/{other.kind}", namespace, name) is not None
        ]
        remedy = f"did you mean {listed(others)}?" if others else ""
    if not remedy:
        findings.append(
            Finding(text="it is not in the history: it was never created, or was deleted before the history begins")
        )
    return "unknown", Explanation(grade=Grade.WRONG, state=state, remedy=remedy, findings=tuple(findings))
