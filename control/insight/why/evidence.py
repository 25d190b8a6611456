"""Completes an explanation with what an operator would look at next. Nothing here knows a particular fault.

The evidence is the program's last error, the faults of its dependencies, the changes before the trouble began, the
settings that the error mentions, and the differences from a working replica. A symptom becomes a cause only if the error
names a fault that the cluster confirms. All reads go through the caller's view.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from dataclasses import replace
from typing import Final

import msgspec

from control.insight.why import dependencies, errors, graph, hazards, pods, story, timeline
from control.insight.why.explanation import Explanation, Field, Grade, label, several
from control.insight.why.fixes import Fix, Remedy, in_namespace
from control.insight.why.graph import Key
from control.insight.why.timeline import Edit
from control.insight.why.view import View, per_view
from steersman._document import Document
from steersman.answers import Finding, LogReference
from steersman.types import Pod
from steersman_common.changes import Change, changes

MAX_DEPTH: Final = 3  # dependencies of dependencies
SHORTLY_S: Final = 900  # an earlier change is suspected only if the problem mentions it
SETUP_S: Final = 10  # objects that were created this close together belong to one installation
# These decide whether and where a pod starts, so their changes do not explain a pod that has a node.
ADMITTING: Final = ("Node", "Namespace", "ResourceQuota", "LimitRange")
REACHING_PODS: Final = ("spec.template", "spec.jobTemplate", "spec.replicas")  # of a workload's fields
MAX_EDITS: Final = 5  # of one object, which may be suspected
MAX_CHANGES: Final = 20  # listed in an answer, which must stay readable


def investigate(view: View, subject: Key, problem: Explanation, depth: int = 0) -> Explanation:
    """Add the best evidence to a problem's cause, and the rest to its findings."""
    leads: list[Explanation] = []
    if problem.is_symptom and (pod := problem.pod or _pod_behind(view, subject)):
        has_own_error, problem = bool(problem.error), _with_log(view, pod, problem)
        lines = problem.error.splitlines()[:2] if depth < MAX_DEPTH else ()
        leads = [fault for line in lines for fault in dependencies.confirmed(view, pod, line)][:1]
        if leads and not has_own_error:  # beside a probe's own error, the logged one may be a coincidence
            fault = investigate(view, subject, replace(leads[0], pod=leads[0].pod or pod), depth + 1)
            return replace(
                fault.behind(problem.state, *problem.findings),
                grade=problem.grade if problem.grade is not Grade.WAITING else min(problem.grade, fault.grade),
                cause=f"{fault.cause}; {problem.cause}",
                origin=fault.origin or problem.origin,
                log=problem.log,
            )
        if not leads and depth < MAX_DEPTH:
            leads = [*dependencies.suspected(view, pod), *hazards.of_pods(view, [pod], failing=True)][:2]
    pod = problem.pod
    hints = [lead for lead in leads if lead.rule not in ("", "failed-lookups")]  # these may well be harmless
    faults = [
        investigate(view, subject, replace(lead, pod=lead.pod or pod), depth + 1) for lead in leads if lead not in hints
    ]
    container = problem.log.container if problem.log else ""
    traced = errors.mentioned(view, pod, problem.error, container) if pod is not None and problem.error else []
    places = _located(view, subject, pod, traced if problem.is_symptom and traced else (*problem.fields, *traced))
    suspects, others = _edits(view, subject, problem, places)
    clauses = [fault.cause for fault in faults]
    if suspects and not any(edit.finding().text in clause for edit in suspects for clause in clauses):
        clauses.append(f"{view.age(suspects[0].write.time)} ago, {suspects[0].finding().text}")
        if not problem.is_symptom and suspects[0].differences:  # the change names the field
            places = [place for place in places if place[0] != suspects[0].key]
    replica, differences = _working_replica(view, pod) if pod is not None else (None, [])
    findings = [edit.finding() for edit in (*suspects, *others)][:5]
    if replica is not None and differences:
        findings.append(Finding(text=f"pod {replica.name} works, and this pod differs in {story.summary(differences)}"))
        clauses += [findings[-1].text] if problem.is_symptom and not suspects else []
    observed = problem.cause + (f" (see {_described(view, places)})" if places else "")
    observed += "".join(f"; {lead.cause}" for lead in hints)
    return replace(
        problem,
        cause="; ".join(filter(None, (*clauses, observed) if problem.is_symptom else (observed, *clauses))),
        remedy=_remedy(view, problem, suspects, faults, replica),
        findings=(*findings, *problem.findings),
    )


def _pod_behind(view: View, subject: Key) -> Pod | None:
    """Return a pod of the nearest workload, for a Service or a route."""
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
    if last and not (logged or problem.error):
        logged, quote = [last], f", and its last output is {errors.quoted(last)}"
    return replace(problem, pod=pod, cause=problem.cause.rstrip() + quote, error="\n".join((*logged, problem.error)))


def _located(view: View, subject: Key, pod: Pod | None, fields: Iterable[Field]) -> list[tuple[Key, str]]:
    """Return the object and full path of each field. A pod's fields are in its workload, and count only if set."""
    holder = graph.key(view, "Pod", pod.namespace, pod.name) if pod is not None else subject
    workload, prefix = graph.template_of(view, holder)
    places = []
    for field in fields:
        if field.kind:
            places.append((graph.key(view, field.kind, holder.namespace, field.name), field.path))
        elif graph.settings(view, holder).get(f"{graph.pod_spec_path(holder.resource.kind)}.{field.path}", {}) != {}:
            places.append((workload, f"{prefix}.{field.path}"))
    return [
        (key, path)
        for key, path in dict.fromkeys(places)
        if not any(p.startswith((f"{path}[", f"{path}.")) for _, p in places)
    ]


def _described(view: View, places: Sequence[tuple[Key, str]]) -> str:
    paths: dict[Key, list[str]] = {}
    for key, path in places:
        value = graph.settings(view, key).get(path) if key.resource.kind != "Secret" else None
        shown = story.short(value) if isinstance(value, str | int) else ""
        names, name = paths.setdefault(key, []), path.rpartition("template.spec.")[2]
        if names:  # name a container once
            name = name.removeprefix(names[0].partition("].")[0] + "].")
        names.append(name + (shown and f"={shown}"))
    return "; ".join(f"{key}: {', '.join(names)}" for key, names in paths.items())


def _edits(
    view: View, subject: Key, problem: Explanation, places: Sequence[tuple[Key, str]]
) -> tuple[list[Edit], list[Edit]]:
    """Return the changes that may have caused a problem, the most likely first, and the other related changes."""
    failing = graph.key(view, "Pod", problem.pod.namespace, problem.pod.name) if problem.pod is not None else subject
    began = timeline.onset(view, failing)
    said = errors.words(f"{problem.cause} {problem.error}")
    workload, _ = graph.template_of(view, failing)
    age_s = view.seconds_since(graph.last_state(view, workload).get("metadata", {}).get("creationTimestamp"))

    is_pending = problem.pod is not None and not problem.pod.spec.node_name

    def is_mentioned(key: Key, change: Change) -> bool:
        paths = (path for place, path in places if place == key)
        values = errors.words(str(change.before)[:1024]) ^ errors.words(str(change.after)[:1024])
        values |= {name for name in change.path.split(".")[-1:] if not name.islower()}
        return any(path.startswith(change.path) or change.path.startswith(path) for path in paths) or bool(
            values & said
        )

    def is_plausible(edit: Edit) -> bool:
        """Whether a change that the problem does not mention can have led to it."""
        if workload.resource.kind not in ("Pod", "Job") and (view.now - edit.write.time).total_seconds() > age_s:
            return False
        if edit.key.resource.kind in ADMITTING:
            return is_pending
        paths = [change.path for change in edit.differences] if edit.key.resource.kind in graph.WORKLOADS else []
        runs = problem.is_symptom or (problem.pod is not None and not is_pending)
        if paths and not any(path.startswith(REACHING_PODS if runs else "spec.replicas") for path in paths):
            return False
        return problem.is_symptom or (edit.key == workload and began is not None)

    ranked = []
    for key in graph.related(view, [failing, subject, *(key for key, _ in places)]):
        for edit in timeline.edits(view, key)[:MAX_EDITS]:
            is_later = (view.now - edit.write.time).total_seconds() < age_s - SETUP_S
            if edit.verb == "created" and not (is_later and key.resource.kind in graph.POLICIES):
                continue
            mentioned = [change for change in edit.differences[:MAX_CHANGES] if is_mentioned(key, change)]
            is_named = bool(mentioned) or (
                {key.name, key.resource.kind} <= said
                and (key.resource.kind not in graph.WORKLOADS or not edit.differences)
            )
            lead_s = ((began.time if began else view.now) - edit.write.time).total_seconds()
            precedes = 0 <= lead_s < SHORTLY_S and is_plausible(edit)
            if key.resource.kind == "Node" and not problem.is_symptom and key.name not in said:
                # The cause is known, and concerns this node only if it lacks something that the node had.
                is_named, precedes = any(str(change.before) in said for change in mentioned), False
            ordered = sorted(edit.differences, key=lambda change: change not in mentioned)
            ranked.append((2 * is_named + precedes, edit._replace(differences=ordered)))
    ranked.sort(key=lambda entry: (-entry[0], -entry[1].revision))
    return [edit for rank, edit in ranked if rank], [edit for rank, edit in ranked if not rank]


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
    places = _located(view, service, None, problem.fields)
    return service in _needed(view, service.namespace) or bool(_edits(view, service, problem, places)[0])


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
        recent = ((log, (view.read_log(pod.namespace, log) or ())[-3:]) for log in logs)
        log, logged = next(((log, found) for log, lines in recent if (found := errors.last_errors(lines))), (None, []))
        named = [fault for line in logged for fault in dependencies.confirmed(view, pod, line)]
        is_broken = bool(named) or any(fault.grade is Grade.WRONG for fault in dependencies.suspected(view, pod))
        if log or is_broken:
            state = f"{healthy.state}, but a pod {'logs errors' if log else 'names an unreachable Service'}"
            grade = Grade.DEGRADED if log and is_broken else Grade.NOTE
            doubt = replace(healthy, grade=grade, state=state, cause=f"pod {pod.name} keeps running")
            return investigate(view, subject, replace(doubt, pod=pod, log=log, is_symptom=True))
    return healthy.behind(healthy.state, *(edit.finding() for edit in _edits(view, subject, healthy, ())[1][:3]))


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
