"""Explains an object of any kind from its status, its events and the pods that refer to it."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import replace

from steersman.answers import Finding
from steersman.document import Document
from steersman.types import Pod
from steersman.types.meta import PartialObject
from steersman_common.pods.references import config_map_names, secret_names
from steersman_control.insight.health import Health, Reason, State
from steersman_control.insight.health.conventions.conditions import conditions_of, is_ready
from steersman_control.insight.health.conventions.signs import Sign
from steersman_control.insight.health.judge import is_conventional, reported_sign
from steersman_control.insight.ref import Ref
from steersman_control.insight.why.cause import Cause, quoted
from steersman_control.insight.why.clues import graph, mentions
from steersman_control.insight.why.cluster.view import View, cluster_of
from steersman_control.insight.why.explanation import (
    Explanation,
    Grade,
    as_clause,
    label,
    listed,
    note,
    waiting,
    warnings,
    wrong,
)
from steersman_control.insight.why.fixes import Fix
from steersman_control.insight.why.observe.objects import configuration
from steersman_control.insight.why.observe.pods import pods
from steersman_control.registry import Resource


def examine(view: View, resource: Resource, document: Document) -> Iterator[Explanation]:
    """Explain an object from its status and events."""
    obj = PartialObject.from_dict(document)
    key = graph.Key(resource, obj.namespace, obj.name)
    status = document.get("status")
    findings = list(warnings(view, obj))
    sign = None
    if is_conventional(resource):
        sign = reported_sign(resource, document, cluster_of(view))
    if sign is not None:
        yield _reported(view, key, sign).behind(f"has {sign.source}", *findings)
    is_silent = sign is None or sign.health.reason is Reason.NOT_UNDERSTOOD
    if is_silent and findings and not is_ready(status) and view.events(obj.uid, obj.namespace)[-1].type == "Warning":
        warning = note("", quoted("warning-event", findings[0].text), "read its events below")
        yield warning.behind("has warnings", *findings)
    if conditions := [f"{entry.get('type')}={entry.get('status', 'True')}" for entry in conditions_of(status)]:
        findings.append(Finding(text=f"conditions: {listed(conditions, 5)}"))
    if key.kind in ("v1/ConfigMap", "v1/Secret"):
        yield from _outdated_in_pods(view, resource, document)
        users = [pod.name for pod in _referring_pods(view, resource, document)]
        findings.append(Finding(text=f"used by pod {listed(users)}" if users else "no pod uses it"))
    if sign is None:
        yield Explanation(grade=Grade.FINE, state="has no known problems", findings=tuple(findings))


def _reported(view: View, key: graph.Key, sign: Sign) -> Explanation:
    """Quote what a controller reports, with the fields whose values it mentions."""
    health = sign.health
    message = as_clause(health.message)
    if health.reason in (Reason.NO_STATUS, Reason.NOT_OBSERVED):
        return _unhandled(key, health)
    if health.reason is Reason.NOT_UNDERSTOOD:
        return _not_understood(key, sign)
    if health.state is State.FINE:
        return note("", quoted("stopped", message))
    fields = mentions.quoted_in(view, key, message)
    text = f"change {fields[0].path if fields else 'its spec'}, or read the log of the controller that manages it"
    remedy = Fix(text, label(key.resource.qualified, key.name), namespace=key.namespace)
    failure = wrong("", quoted("reported-failure", message or "its controller gives no message"), remedy, *fields)
    if health.state is State.WAITING:
        failure = replace(
            failure, grade=Grade.WAITING, remedy="wait, or read the log of the controller that manages it"
        )
    return replace(failure, is_symptom=not message)


def _not_understood(key: graph.Key, sign: Sign) -> Explanation:
    cause = Cause("status-not-understood", "it has {source}, which does not tell whether it works", source=sign.source)
    advice = f"read what its status means in the documentation of {key.resource.qualified}"
    return Explanation(grade=Grade.PAST, state="", cause=cause, remedy=advice, undecided=True)


def _unhandled(key: graph.Key, health: Health) -> Explanation:
    """Explain a status that is missing or outdated. Many kinds never get one, so the list leaves out a missing status."""
    cause = quoted("not-handled", as_clause(health.message) or "its controller reports that its state is unknown")
    remedy = f"if a controller should handle {key.resource.qualified}, check that it runs and watches this namespace"
    if health.state is State.WAITING:
        return waiting("", cause, remedy)
    grade = Grade.PAST if health.reason is Reason.NO_STATUS else Grade.NOTE
    return Explanation(grade=grade, state="", cause=cause, remedy=remedy, undecided=True)


def _outdated_in_pods(view: View, resource: Resource, document: Document) -> Iterator[Explanation]:
    """The pods that still run with an earlier version of a ConfigMap or Secret."""
    origin = Ref(resource.kind, document["metadata"]["namespace"], document["metadata"]["name"])
    for pod in _referring_pods(view, resource, document)[: pods.MAX_EXAMINED_PODS]:
        for explanation in configuration.outdated(view, pod, pods.workload_of(view, pod)):
            if explanation.origin == origin:
                yield explanation.behind(f"is outdated in pod {pod.name}")


def _referring_pods(view: View, resource: Resource, document: Document) -> list[Pod]:
    """Return the pods that refer to a ConfigMap or Secret."""
    names = config_map_names if resource.kind == "ConfigMap" else secret_names
    metadata = document["metadata"]
    return [pod for pod in view.list(Pod, metadata["namespace"]) if metadata["name"] in names(pod)]
