"""Completes an explanation with what an operator would look at next. Nothing here knows a particular fault.

The evidence is the program's last error, the faults of its dependencies, the changes before the trouble began, the
settings that the error mentions, and the differences from a working replica. A symptom becomes a cause only if the error
names a fault that the cluster confirms. All reads go through the caller's view.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace
from typing import Final

import msgspec

from control.insight.why import (
    dependencies,
    errors,
    graph,
    hazards,
    mentions,
    places,
    pods,
    services,
    story,
    timeline,
    workloads,
)
from control.insight.why.explanation import Explanation, Field, Grade, label, several
from control.insight.why.fixes import Fix, Remedy, in_namespace
from control.insight.why.graph import Key
from control.insight.why.suspects import Suspects
from control.insight.why.timeline import Edit
from control.insight.why.view import View, per_view
from steersman.answers import Finding, LogReference
from steersman.document import Document
from steersman.types import Pod, Service
from steersman_common.changes import Change, changes
from steersman_common.references import claim_names

MAX_DEPTH: Final = 3  # dependencies of dependencies
MAX_SETTINGS: Final = 4  # named in a cause; a longer list would point at nothing
MAX_CHANGES: Final = 20  # listed in an answer, which must stay readable


def investigate(view: View, subject: Key, problem: Explanation, depth: int = 0) -> Explanation:
    """Add the best evidence to a problem's cause, and the rest to its findings."""
    if _lacks_objects(view, problem) and (idle := workloads.of_target(view, subject.namespace, problem.origin)):
        subject, reason = idle
        problem = replace(reason, grade=problem.grade, state=problem.state, origin=problem.origin)
    if not (problem.is_symptom and (pod := problem.pod or _pod_behind(view, subject))):
        return _with_evidence(view, subject, problem)
    has_own_error, problem = bool(problem.error), _with_log(view, pod, problem)
    if depth >= MAX_DEPTH:
        return _with_evidence(view, subject, problem)

    def follow(lead: Explanation) -> Explanation:
        return investigate(view, subject, lead if lead.pod or lead.is_symptom else replace(lead, pod=pod), depth + 1)

    named = [fault for line in problem.error.splitlines()[:2] for fault in dependencies.confirmed(view, pod, line)]
    if named and not has_own_error:  # beside a probe's own error, the logged one may be a coincidence
        fault = follow(named[0])
        return replace(
            fault.behind(problem.state, Finding(text=problem.cause), *problem.findings),
            grade=problem.grade if problem.grade is not Grade.WAITING else min(problem.grade, fault.grade),
            is_symptom=fault.is_symptom or fault.undecided or fault.grade is Grade.WAITING,
            origin=fault.origin or problem.origin,
            log=problem.log,
        )
    leads = named[:1] or [*dependencies.suspected(view, pod), *hazards.of_pods(view, [pod], failing=True)]
    leads = [lead for lead in leads if not (lead.rule and lead.error and lead.error in problem.error)]  # in the log
    faults = [follow(lead) for lead in leads[:2] if lead.rule in ("", "failed-lookups")]
    hints = [lead for lead in leads if lead.rule not in ("", "failed-lookups", *hazards.OF_BUSY_NODES)][:2]
    cause = "; ".join((problem.cause, *(hint.cause for hint in hints)))  # these may well be harmless
    return _with_evidence(view, subject, replace(problem, cause=cause), faults)


def _lacks_objects(view: View, problem: Explanation) -> bool:
    """Whether a workload's controller may have failed to create a pod, or a pod's claim."""
    if (pod := problem.pod) is None:
        return problem.is_symptom
    claims = (name for name in claim_names(pod) if name.endswith(f"-{pod.name}"))  # as a StatefulSet names them
    return any(view.is_missing("PersistentVolumeClaim", pod.namespace, name) for name in claims)


def _with_evidence(view: View, subject: Key, problem: Explanation, faults: Sequence[Explanation] = ()) -> Explanation:
    """Add the settings, the changes, a working replica's differences, and the `faults` of dependencies."""
    pod, container = problem.pod, problem.log.container if problem.log else ""
    holder = graph.key(view, "Pod", pod.namespace, pod.name) if pod else subject
    fields = _fields(view, problem, container) if problem.error or not faults else []
    settings = places.located(view, holder, fields)[:MAX_SETTINGS]
    suspects = Suspects(view, subject, problem, settings)
    clauses = list(dict.fromkeys(fault.cause for fault in faults))
    if suspects.likely and not any(edit.finding().text in clause for edit in suspects.likely for clause in clauses):
        edit = suspects.likely[0]
        clauses.append(f"{view.age(edit.write.time)} ago, {edit.finding().text}")
        shown = tuple(change.path for change in edit.differences[: story.FIELDS_PER_WRITE] if not problem.is_symptom)
        settings = [place for place in settings if place.key != edit.key or not place.path.startswith(shown)]
    is_only_suspect = problem.is_symptom and problem.grade is Grade.WRONG and len(settings) == 1 and not faults
    if is_only_suspect and pod and mentions.is_confirmed(view, pod, settings[0].path, problem.error):
        target = label(settings[0].key.resource.kind, settings[0].key.name)
        problem = replace(problem, is_symptom=False, remedy=Fix("change that setting, or adapt the program", target))
    replica, differences = _working_replica(view, pod) if pod is not None else (None, [])
    findings = [edit.finding() for edit in (*suspects.likely, *suspects.others)][:5]
    if replica is not None and differences:
        findings.append(Finding(text=f"pod {replica.name} works, and this pod differs in {story.summary(differences)}"))
        clauses += [findings[-1].text] if problem.is_symptom and not suspects.likely else []
    parts = (*clauses, problem.cause) if problem.is_symptom else (problem.cause, *clauses)
    return replace(
        problem,
        cause="; ".join(filter(None, parts)) + (f" (see {places.described(settings, container)})" if settings else ""),
        remedy=_remedy(view, problem, suspects.likely, faults, replica),
        findings=(*findings, *problem.findings),
    )


def _fields(view: View, problem: Explanation, container: str) -> list[Field]:
    """Return the examiner's fields, and those that the error leads to, at both ends of a failed request."""
    pod, given = problem.pod, list(problem.fields)
    own = mentions.mentioned(view, pod, problem.error, container) if pod and problem.error else []
    if pod is None or not problem.is_symptom:
        return [*given[:1], *own[:2], *given[1:]]
    traced = [*own[:2], *dependencies.other_end(view, pod, problem.error), *own[2:]]
    if _is_specific(given):
        return [*given[:1], *traced[:2], *given[1:], *traced[2:]]
    return traced or [*given[:2], *mentions.unusual(view, pod, container), *given[2:]]


def _is_specific(fields: Sequence[Field]) -> bool:
    """Whether an examiner has pointed at more than the program itself."""
    return not all(field.path.endswith((".command", ".args", ".image")) for field in fields)


def _pod_behind(view: View, subject: Key) -> Pod | None:
    """Return a pod of the nearest workload, for a Service or a route."""
    if subject.kind == "v1/Service" and (service := view.get(Service, subject.namespace, subject.name)):
        has_pods = service.spec.selector and service.spec.type != "ExternalName"
        return next(iter(services.endpoints(view, service) if has_pods else ()), None)
    keys = [subject] if subject.resource.kind in (*graph.WORKLOADS, "Pod") else graph.related(view, [subject])
    documents = filter(None, (view.get(key.kind, key.namespace, key.name) for key in keys))
    return next((pod for document in documents for pod in pods.running(view, document)), None)


def _with_log(view: View, pod: Pod, problem: Explanation) -> Explanation:
    log = problem.log or LogReference(pod=pod.name, container=pod.spec.containers[0].name)
    lines = view.read_log(pod.namespace, log)
    if lines is None:
        return replace(problem.behind(problem.state, Finding(text="its log could not be read")), pod=pod)
    last = next((line.strip()[: errors.MAX_LINE_LENGTH] for line in reversed(lines) if line.strip()), "")
    logged = errors.last_errors(lines)
    quote = f", after logging {errors.quoted(logged[0])}" if logged else ""
    if last and problem.log and not (logged or problem.error or _is_specific(problem.fields)):
        logged, quote = [last], f", and its last output is {errors.quoted(last)}"
    return replace(problem, pod=pod, cause=problem.cause.rstrip() + quote, error="\n".join((*logged, problem.error)))


def _working_replica(view: View, pod: Pod) -> tuple[Pod | None, list[Change]]:
    """Return the most similar replica that works, and how a pod differs from it."""
    workload, _ = graph.template_of(view, graph.key(view, "Pod", pod.namespace, pod.name))
    document = graph.last_state(view, workload)
    candidates = [
        (other, changes(_traits(other), _traits(pod)))
        for other in (pods.running(view, document) if document and not pods.works(view, pod) else ())
        if pods.works(view, other)
    ]
    return min(candidates, key=lambda candidate: len(candidate[1]), default=(None, []))


def _traits(pod: Pod) -> Document:
    """What can differ between replicas, without the generated names. The node comes last, because it usually differs."""
    spec: Document = msgspec.json.decode(pod.encode())["spec"] | {"hostname": "", "nodeName": ""}
    for holder in (spec, *spec["containers"], *spec.get("initContainers", ())):
        for name in holder.keys() & {"volumes", "volumeMounts"}:
            holder[name] = [item for item in holder[name] if not item["name"].startswith("kube-api-access")]
    digests = {status.name: status.image_id[-12:] for status in pod.status.container_statuses}
    return {"spec": spec, "imageID": digests, "node": pod.spec.node_name}


def _remedy(
    view: View, problem: Explanation, suspects: Sequence[Edit], leads: Sequence[Explanation], replica: Pod | None
) -> Remedy:
    """Choose the remedy. An unknown cause gets a patch only if a running pod shows that the result works."""
    remedy = problem.remedy
    is_open = problem.is_symptom or (isinstance(remedy, Fix) and not (remedy.patch or remedy.repairs or remedy.command))
    if leads:
        remedy = leads[0].remedy
        return replace(remedy, patch=None, repairs={}) if isinstance(remedy, Fix) else remedy
    if not (is_open and suspects and suspects[0].verb != "created" and problem.grade is Grade.WRONG):
        return remedy
    edit = suspects[0]
    target, owner = label(edit.key.resource.kind, edit.key.name), replica and replica.metadata.controller
    if (
        owner
        and problem.pod
        and owner != problem.pod.metadata.controller
        and target == pods.workload_of(view, problem.pod)
    ):
        working = view.get("ReplicaSet", edit.key.namespace, owner.name)
        if working and all(other.key == edit.key for other in suspects):
            template = working["spec"]["template"] | {"$patch": "replace"}
            template["metadata"]["labels"].pop("pod-template-hash", None)
            text = "correct that change, or restore the previous template, whose pod still works"
            return in_namespace(Fix(text, target, {"spec": {"template": template}}), edit.key.namespace)
    if problem.is_symptom or edit.verb == "deleted":
        text = f"if the change to {edit.key} was a mistake, revert it, after this preview"
        return Fix(text, target, namespace=edit.key.namespace, command=f"steer undo {edit.revision} --dry-run")
    return remedy


def is_needed(view: View, service: Key, problem: Explanation) -> bool:
    """Whether a workload's settings name a Service, or a change has led to its problem."""
    settings = places.located(view, service, problem.fields)
    return service in _needed(view, service.namespace) or bool(Suspects(view, service, problem, settings).likely)


@per_view
def _needed(view: View, namespace: str) -> set[Key]:
    return {
        service
        for workload in graph.pod_labels(view, namespace)
        for service in graph.related(view, [workload])
        if service.resource.kind == "Service" and workload not in graph.neighbours(view, service)
    }


def of_healthy(view: View, subject: Key, healthy: Explanation) -> Explanation:
    """Add the recent changes to an answer. A logged error or a broken dependency is a note, and both are harm."""
    if subject.resource.kind in (*graph.WORKLOADS, "Pod", "Service") and (pod := _pod_behind(view, subject)):
        logs = (LogReference(pod=pod.name, container=container.name) for container in pod.spec.containers)
        recent = ((log, (view.read_log(pod.namespace, log) or ())[-5:]) for log in logs)
        log, logged = next(((log, found) for log, lines in recent if (found := errors.last_errors(lines))), (None, []))
        named = [fault for line in logged for fault in dependencies.confirmed(view, pod, line)]
        is_broken = bool(named) or any(dependencies.suspected(view, pod))
        if log or is_broken:
            state = f"{healthy.state}, but a pod {'logs errors' if log else 'uses an unreachable Service'}"
            grade = Grade.DEGRADED if log and is_broken else Grade.NOTE
            doubt = replace(healthy, grade=grade, state=state, cause=f"pod {pod.name} keeps running")
            return investigate(view, subject, replace(doubt, pod=pod, log=log, is_symptom=True))
    return healthy.behind(healthy.state, *(edit.finding() for edit in Suspects(view, subject, healthy).others[:3]))


def since(view: View, subject: Key, revision: int) -> Explanation:
    """List the changes after a revision, newest first, and name the last one before the object became unhealthy."""
    edits = [edit for key in graph.related(view, [subject]) for edit in timeline.edits(view, key)]
    edits = sorted((edit for edit in edits if edit.revision > revision), key=lambda edit: -edit.revision)
    findings, began = tuple(edit.finding() for edit in edits[:MAX_CHANGES]), timeline.onset(view, subject)
    if began and (suspect := next((edit for edit in edits if edit.revision <= began.kv.mod_revision), None)):
        state, cause = f"has been unhealthy for {view.age(began.time)}", f"before that, {suspect.finding().text}"
        problem = Explanation(grade=Grade.WRONG, state=state, cause=cause, findings=findings, is_symptom=True)
        return replace(problem, remedy=_remedy(view, problem, [suspect], (), None))
    state = "has not changed, and neither have its dependencies or the policies of its namespace"
    if edits:
        author = story.writer(edits[0].write.cause.actor)
        state = f"and its dependencies had {several(len(edits), 'change')}, the last by {author}"
    return Explanation(grade=Grade.PAST, state=state, findings=findings)
