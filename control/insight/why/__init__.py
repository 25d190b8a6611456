"""Answers `steer why`: the problem, its cause and its fix, and the findings that support them.

    answer(view, resource, namespace, name)
        does not exist      absent.py, deletion.py      who deleted it, or that it was never created
        being deleted       deletion.py                 what blocks the deletion
        pods                pods.py, containers.py, probes.py, placement.py, rejections.py, configuration.py
        container logs      clues.py, dependencies.py
        recent changes      since.py                    what changed before the object broke
        workloads           workloads.py, jobs.py, autoscalers.py, refusals.py
        networking          services.py, loadbalancers.py, listeners.py, connections.py, ingresses.py, gateways.py
        from a pod          clients.py, resolution.py   follows a real connection
        volumes, nodes      claims.py, trashed.py, nodes.py, podnetwork.py
        runs, but badly     rules/                      measurements, and well-known traps
        any other kind      anything.py                 conditions and events
    answer_url(view, url)   urls.py, requests.py        follows a real request
    overview.answer(view)   overview.py                 the problems of all objects, grouped by cause

A rule is a function from a `View` to explanations. The most severe explanation becomes the answer, and the others are
listed below it. A rule must not guess, because a wrong answer costs more than "I don't know".
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import replace
from typing import Any, Final

from msgspec import structs

from control.ingress.gateway.definitions import GROUP
from control.insight.why import (
    absent,
    anything,
    autoscalers,
    certificates,
    checks,
    claims,
    clients,
    deletion,
    dependencies,
    foreignsettings,
    gateways,
    ingresses,
    jobs,
    nodes,
    pods,
    refusals,
    rules,
    services,
    story,
    trashed,
    urls,
    workloads,
)
from control.insight.why import since as changed
from control.insight.why.explanation import Explanation, Grade, by_severity, label
from control.insight.why.offers import answer_of
from control.insight.why.view import View
from control.registry import Resource
from steersman import types
from steersman.answers import Answer, Finding
from steersman.clock import rfc3339
from steersman.types import KubeObject
from steersman.types.autoscaling import HorizontalPodAutoscaler
from steersman.types.core import ObjectReference
from steersman.types.policy import PodDisruptionBudget
from steersman.types.storage import PersistentVolume, PersistentVolumeClaim
from steersman_common.inspections import Url

Document = dict[str, Any]
Examine = Callable[[View, Any], Iterable[Explanation]]
EXAMINERS: Final[dict[type[KubeObject], Examine]] = {
    types.Pod: pods.examine,
    types.Service: services.examine,
    types.Deployment: workloads.examine,
    types.ReplicaSet: workloads.examine,
    types.ReplicationController: workloads.examine,
    types.StatefulSet: workloads.examine,
    types.DaemonSet: workloads.examine_daemon_set,
    types.Job: jobs.examine,
    types.CronJob: jobs.examine_cron_job,
    types.Node: nodes.examine,
    HorizontalPodAutoscaler: autoscalers.examine,
    PersistentVolumeClaim: claims.examine,
    PersistentVolume: claims.examine_volume,
    PodDisruptionBudget: nodes.examine_budget,
}


def answer(view: View, resource: Resource, namespace: str, name: str, *, since: int = 0, client: str = "") -> Answer:
    """Explain the state of an object, or why it does not exist.

    With `since`, the answer starts with the changes after that revision. With `client` ("NAME" or "NAMESPACE/NAME"), it
    says whether that pod can reach the Service.
    """
    document = view.get(f"{resource.api_version}/{resource.kind}", namespace, name)
    reference = ObjectReference(api_version=resource.api_version, kind=resource.kind, namespace=namespace, name=name)
    subject = f"{resource.kind} {name}"
    if document is None:
        state, absence = absent.examine(view, resource, namespace, name)
        if resource.kind == PersistentVolumeClaim.KIND and isinstance(remedy := absence.remedy, str):
            advice = trashed.how_to_restore(view, namespace, name, remedy.rstrip("?") or "create it")
            absence = replace(absence, remedy=advice or remedy)
        return structs.replace(_answer(view, reference, subject, [absence]), state=state)
    results = [changed.examine(view, resource, document, since)] if since else []
    if client:
        results += clients.follow(view, types.Service.from_dict(document), client)
    else:
        results += explanations(view, resource, document)
    is_fine = results[0].grade >= Grade.PAST and not results[0].undecided
    notes = list(checks.checked(view, document)) if is_fine and not client else []
    notes += _notes(view, resource, document)
    question = [label(resource.kind, name), *(["--from", client] if client else [])]
    return _answer(view, reference, subject, results, question, notes)


def answer_url(view: View, url: Url, namespace: str) -> Answer:
    """Trace a GET request for a URL. The answer's object is the matching Ingress or route, if any."""
    document, steps = urls.follow(view, url, namespace)
    resource = view.resource(f"{document['apiVersion']}/{document['kind']}" if document else urls.INGRESS)
    assert resource is not None
    metadata = document["metadata"] if document else {"namespace": namespace, "name": ""}
    reference = ObjectReference(
        api_version=resource.api_version, kind=resource.kind, namespace=metadata["namespace"], name=metadata["name"]
    )
    return _answer(view, reference, str(url), steps, [str(url)])


def explanations(view: View, resource: Resource, document: Document) -> list[Explanation]:
    """The explanations of an object, the most severe first. There is at least one."""
    namespace = document["metadata"].get("namespace", "")
    followed = (dependencies.followed(view, namespace, cause) for cause in _examine(view, resource, document))
    return by_severity(followed) or [Explanation(grade=Grade.FINE, state="exists")]


def refused(view: View, resource: Resource, namespace: str, name: str, verb: str, message: str) -> Answer:
    """Explain why the API rejected a request with `message`. An empty message means that the request is allowed."""
    reference = ObjectReference(api_version=resource.api_version, kind=resource.kind, namespace=namespace, name=name)
    target = f"{resource.plural}{f' {name}' if name else ''}{f' in namespace {namespace}' if namespace else ''}"
    if not message:
        return Answer(object=reference, state="fine", answer=f"You may {verb} {target}.", revision=view.revision)
    cause, remedy = refusals.reason(view, namespace, message)
    rejection = Explanation(
        grade=Grade.WRONG, state="is rejected", cause=cause, remedy=remedy, findings=(Finding(text=message),)
    )
    return _answer(view, reference, "The request", [rejection])


def _examine(view: View, resource: Resource, document: Document) -> Iterator[Explanation]:
    yield from deletion.terminating(view, resource, document)
    if resource.kind == "Namespace" and document["metadata"].get("deletionTimestamp"):
        return  # its conditions are False when all is well
    if not resource.is_custom:
        yield from rules.examine(view, document)
    yield from foreignsettings.examine(view, document)
    for kind, examine in EXAMINERS.items():
        if (resource.api_version, resource.kind) == (kind.API_VERSION, kind.KIND):
            yield from examine(view, kind.from_dict(document))
            yield from services.of_workload(view, document)
            return
    if resource.kind in ("Ingress", "Gateway", "ListenerSet"):
        pending = list(
            certificates.examine(view, document["metadata"].get("namespace", ""), document["metadata"]["uid"])
        )
        yield from pending
        if resource.kind != "Ingress" and any(explanation.grade is Grade.WAITING for explanation in pending):
            return  # its listener is invalid until the certificate exists
    if resource.kind == "Ingress" and resource.group == "networking.k8s.io":
        yield from ingresses.examine(view, document)
        return
    if (resource.group, resource.kind) == (GROUP, "HTTPRoute"):
        yield from gateways.examine_route(view, document)
        return
    if (resource.group, resource.kind) == (GROUP, "Gateway"):
        yield from gateways.examine_gateway(view, document)
    yield from anything.examine(view, resource, document)


def _notes(view: View, resource: Resource, document: Document) -> Iterator[Finding]:
    """Yield background findings: why a pod is on its node, who created the object, and who last changed it."""
    metadata = document["metadata"]
    if resource.kind == "Pod":
        yield from pods.notes(view, types.Pod.from_dict(document))
    writes = view.current_writes(resource, metadata.get("namespace", ""), metadata["name"])
    if writes and writes[-1].kv.create_revision == writes[-1].kv.mod_revision:
        creation = story.story(
            view, resource, metadata.get("namespace", ""), metadata["name"], writes[-1].kv.mod_revision
        )
        if creation is not None:
            yield creation
    last_change = story.author(view, resource, metadata.get("namespace", ""), metadata["name"])
    if last_change is not None and writes and last_change.revision != writes[-1].kv.mod_revision:
        yield last_change


def _answer(
    view: View,
    reference: ObjectReference,
    subject: str,
    results: list[Explanation],
    question: Sequence[str] = (),
    notes: Iterable[Finding] = (),
) -> Answer:
    """Build an answer from the first explanation. Explanations with other causes become findings."""
    first, *rest = results
    secondary = [
        Finding(
            text=answer_of(view, reference, "it", explanation, ()).answer.removesuffix("."),
            findings=explanation.findings,
        )
        for explanation in rest
        if explanation.cause != first.cause and not (explanation.grade is Grade.FINE and first.grade <= Grade.DEGRADED)
    ]
    return structs.replace(
        answer_of(view, reference, subject, first, question),
        findings=tuple(dict.fromkeys((*first.findings, *secondary, *notes))),
        looked_at=tuple(view.looked_at),
        hidden=tuple(view.hidden),
        revision=view.revision,
        time=rfc3339(view.now),
    )
