"""Completes an explanation with what an operator would look at next. Nothing here knows a particular fault.

`reasoning.py` looks for the cause behind a symptom. The details below a cause are an excerpt of the log, the settings
that the cause is about, and the change before the trouble began. All reads go through the caller's view.
"""

from __future__ import annotations

import math
from collections.abc import Sequence
from dataclasses import replace
from typing import Final, NamedTuple

from steersman.answers import Detail, Finding
from steersman.types import Pod, Service
from steersman_common.pods.references import claim_names
from steersman_common.text.shell import shell_command
from steersman_common.wellknown import POD_TEMPLATE_HASH
from steersman_control.insight.why.cause import Cause, with_quote
from steersman_control.insight.why.clues import errors, graph, mentions, places, story, timeline, undoing
from steersman_control.insight.why.clues.graph import Key
from steersman_control.insight.why.clues.timeline import Edit
from steersman_control.insight.why.cluster.view import View
from steersman_control.insight.why.explanation import Explanation, Field, Grade, context, label, several
from steersman_control.insight.why.fixes import Advice, Fix, Purpose, Remedy, in_namespace, reworded
from steersman_control.insight.why.investigate import reasoning, replicas, runs, tags
from steersman_control.insight.why.investigate.reasoning import Report
from steersman_control.insight.why.investigate.suspects import Suspects
from steersman_control.insight.why.observe.applications import dependencies
from steersman_control.insight.why.observe.network import services
from steersman_control.insight.why.observe.nodes import outages
from steersman_control.insight.why.observe.objects.deletion import restore_in_git
from steersman_control.insight.why.observe.pods import pods
from steersman_control.insight.why.observe.workloads import workloads
from steersman_control.insight.why.wording import NOT_KNOWN

MAX_DEPTH: Final = 3  # dependencies of dependencies
SUSPICIONS: Final = ("recent-change", "differs-from-replica")  # codes that name a suspect, and no failure
MAX_SETTINGS: Final = 4  # shown below a cause; a longer list would point at nothing
MAX_CHANGES: Final = 20  # listed in an answer, which must stay readable


class _Clue(NamedTuple):
    """Something that may be behind a symptom. The best clue stands in for the cause, and the others become details."""

    kind: str
    cause: Cause


def investigate(view: View, subject: Key, problem: Explanation, depth: int = 0) -> Explanation:
    """Look for the cause of a symptom, and add the evidence for a cause."""
    problem = with_refusals(view, problem)
    origin = problem.origin
    if (
        _lacks_objects(view, problem)
        and origin
        and origin.namespace == subject.namespace
        and (idle := workloads.of_target(view, origin))
    ):
        subject, reason = idle
        also = (*reason.also, *problem.also)
        problem = replace(reason, grade=problem.grade, state=problem.state, origin=origin, also=also)
    if not (problem.is_symptom and (pod := problem.pod or next(iter(pods_behind(view, subject)), None))):
        return _with_evidence(view, subject, _with_excerpt(view, _settled(problem)))
    report = reasoning.report_of(view, pod, problem)
    if depth >= MAX_DEPTH:
        return _with_evidence(view, subject, _with_report(problem, report))

    def follow(lead: Explanation) -> Explanation:
        fault = investigate(view, subject, lead if lead.pod or lead.is_symptom else replace(lead, pod=pod), depth + 1)
        return _naming_server(fault, lead, pod)

    if named := next(reasoning.named_faults(view, report, problem), None):
        return _caused_by(problem, follow(named), report)
    if fault := reasoning.by_settings(view, report, problem.exit_code):
        explained = replace(_with_report(problem, report), cause=fault.cause, remedy=fault.remedy, fields=fault.fields)
        return _with_evidence(view, subject, replace(explained, is_symptom=False, error=""))
    faults, hints = reasoning.leads(view, report)
    if tried := reasoning.tried_fault(view, report, problem, faults):
        caused = _caused_by(problem, follow(tried), report)
        return replace(caused, grade=problem.grade) if pod.ready or report.reading is None else caused
    if report.telling and not report.lacks_connection and problem.exit_code is not None:
        faults, hints = [], [*faults, *hints]  # the program ends with a complaint about something else
    stated = reasoning.stale_setting(view, report, problem) or reasoning.own_error(report, problem)
    problem = reasoning.with_source(view, report, _with_report(stated or _slowed(problem, hints), report))
    harmless = (context(hint.cause) for hint in hints[:2] if hint.cause != problem.cause)
    problem = replace(problem, details=(*problem.details, *harmless))
    if not (report.lacks_connection or (report.is_failing and problem.exit_code is None)):
        problem = _settled(problem)
    elif problem.is_symptom and problem.may_be_cause and problem.exit_code is None and problem.grade is Grade.WRONG:
        problem = replace(problem, remedy=reworded(problem.remedy, "correct the error in its log, or else {}"))
    return _with_evidence(view, subject, problem, [follow(lead) for lead in faults[:2]])


def _naming_server(fault: Explanation, lead: Explanation, client: Pod) -> Explanation:
    """Name the server again if the cause that was found for a lead has replaced the one that named it."""
    server = lead.pod
    if server is None or server.key == client.key:
        return fault
    if fault.pod is None or fault.pod.key != server.key:  # a server of that server is named already
        return fault
    if fault.cause.code in (lead.cause.code, *SUSPICIONS):
        return fault
    return replace(fault, cause=reasoning.of_server(fault.cause, server))


def with_refusals(view: View, problem: Explanation) -> Explanation:
    """Where a further cause says only that a workload has no pods, say why it has none."""
    also: list[Cause] = []
    for cause in problem.also:
        idle = workloads.of_target(view, cause.object) if cause.code == "no-running-pods" and cause.object else None
        also += (idle[1].cause, *idle[1].also) if idle else (cause,)
    return replace(problem, also=tuple(dict.fromkeys(also)))


def _settled(problem: Explanation) -> Explanation:
    """Accept a presumed cause, because no deeper one was found."""
    return replace(problem, is_symptom=False) if problem.may_be_cause else problem


def _slowed(problem: Explanation, hints: Sequence[Explanation]) -> Explanation:
    """Explain a probe that runs out of time by the container's measured lack of CPU or memory."""
    slow = next((hint for hint in hints if hint.rule in ("cpu-throttled", "memory-stall")), None)
    if slow is None or not (problem.may_be_cause and any("Seconds" in field.path for field in problem.fields)):
        return problem
    cause = slow.cause.wrapped("{cause}, so it is too slow for its probe")
    details = (context(problem.cause),)
    return replace(problem, cause=cause, remedy=slow.remedy, fields=(*slow.fields, *problem.fields), details=details)


def _caused_by(problem: Explanation, fault: Explanation, report: Report) -> Explanation:
    has_own_log = any(detail.kind == "log" for detail in fault.details)  # two excerpts would fill the screen
    quotes = reasoning.quotes(report.errors) if has_own_log else report.details
    if has_own_log and fault.log is not None and fault.log.pod != report.pod.name:
        quotes += reasoning.quotes([f"(from pod {fault.log.pod})"])
    return replace(
        fault.behind(problem.state, Finding(text=str(problem.cause)), *problem.findings),
        grade=problem.grade if problem.grade is not Grade.WAITING else min(problem.grade, fault.grade),
        is_symptom=fault.is_symptom or fault.undecided,
        origin=fault.origin or problem.origin,
        log=problem.log,
        rule="",
        details=(*quotes, *fault.details, *problem.details),
        also=(*fault.also, *problem.also),
    )


def _with_excerpt(view: View, problem: Explanation) -> Explanation:
    """Add the log of a failed run whose cause is known without it."""
    pod = problem.pod
    if pod is None or problem.log is None or problem.grade is not Grade.WRONG:
        return problem
    if pod.spec.node_name in view.nodes.silent or not reasoning.has_ended(pod, problem.log):
        return problem
    reading = errors.read(view.read_log(pod.namespace, problem.log) or (), has_exited=True)
    return replace(problem, details=(*reasoning.quotes(reading.excerpt), *problem.details))


def _with_report(problem: Explanation, report: Report) -> Explanation:
    """Add what the container has said. For a symptom without an error, that is its last output."""
    problem = replace(problem, pod=report.pod)
    if report.reading is None:
        return problem.behind(problem.state, Finding(text="its log could not be read"))
    said = list(report.errors)
    details = report.details
    if said and problem.exit_code is not None and not report.telling:  # it has survived its errors
        said.insert(0, report.last_words)
    if not said and report.last_words and problem.log:
        details = details or reasoning.quotes([report.last_words])
        said = [] if problem.error or _is_specific(problem.fields) else [report.last_words]
    cause = problem.cause
    has_exited = problem.exit_code is not None and cause.code != "start-error"
    if problem.is_symptom and said and has_exited and not problem.may_be_cause:
        if report.is_ambiguous:
            cause = cause.wrapped("{cause} after several errors")
        elif report.final_errors:
            cause = with_quote(cause.wrapped("{cause} after logging"), report.telling or said[0], NOT_KNOWN)
        else:
            cause = with_quote(cause.wrapped("{cause}, and its last words are"), report.last_words, NOT_KNOWN)
    return replace(problem, cause=cause, error="\n".join((*said, problem.error)), details=(*details, *problem.details))


def _lacks_objects(view: View, problem: Explanation) -> bool:
    """Whether a workload's controller may have failed to create a pod, or a pod's claim."""
    if (pod := problem.pod) is None:
        return problem.is_symptom
    claims = (name for name in claim_names(pod) if name.endswith(f"-{pod.name}"))  # as a StatefulSet names them
    return any(view.is_missing("PersistentVolumeClaim", pod.namespace, name) for name in claims)


def _with_evidence(view: View, subject: Key, problem: Explanation, faults: Sequence[Explanation] = ()) -> Explanation:
    """Add the settings, the changes, a working replica's differences, and the `faults` of dependencies."""
    pod = problem.pod
    container = problem.log.container if problem.log else ""
    holder = graph.key(view, "Pod", pod.namespace, pod.name) if pod else subject
    fields = _fields(view, problem, container) if problem.error or not (faults and problem.is_symptom) else []
    settings = places.located(view, holder, fields)[:MAX_SETTINGS]
    suspects = Suspects(view, subject, problem, settings)
    replica = replicas.working(view, pod) if pod is not None else None
    changes = [*suspects.likely, *suspects.others] if problem.is_symptom else suspects.likely
    findings = [edit.finding() for edit in changes[:5]]
    details = [Detail(kind="setting", text=text) for text in places.described(settings, container)]
    clues = [_Clue("context", fault.cause) for fault in faults]
    for edit in suspects.likely[:1]:
        clues.append(_Clue("change", _recent_change(view, edit.finding())))
    rebuild = tags.suspect(view, pod, container) if pod is not None and suspects.is_open else None
    if rebuild is not None:
        findings.append(rebuild.finding())
        if not suspects.likely:
            clues.append(_Clue("change", _recent_change(view, rebuild.finding())))
    if replica is not None and replica.differences:
        difference = Cause(
            "differs-from-replica",
            "pod {pod} works, and this pod differs in {differences}",
            pod=replica.pod.name,
            differences=story.summary(replica.differences),
        )
        findings.append(Finding(text=str(difference)))
        if problem.is_symptom and not suspects.likely:
            clues.append(_Clue("context", difference))
    leads = faults if problem.is_symptom else ()
    remedy = _remedy(view, holder, problem, suspects.likely, leads, replica and replica.pod)
    if rebuild is not None and not (suspects.likely or leads) and _is_vague(problem) and problem.grade is Grade.WRONG:
        remedy = rebuild.advice()
    has_last_error = problem.exit_code is not None and any(detail.kind == "log" for detail in problem.details)
    if problem.is_symptom and clues and (faults or not has_last_error):  # a quotation says more than a suspicion
        details.insert(0, context(problem.cause))
        if pod and replica and not faults and _is_restoring(remedy) and replicas.proves_template(view, pod, replica):
            problem = replace(problem, cause=_new_template(replica), is_symptom=False)
        else:
            problem = replace(problem, cause=clues.pop(0).cause)
    details += (detail for fault in faults for detail in fault.details)
    details += (Detail(kind=clue.kind, text=str(clue.cause)) for clue in clues)
    return replace(
        problem,
        remedy=remedy,
        details=tuple(dict.fromkeys((*problem.details, *details))),
        findings=(*findings, *problem.findings),
    )


def _recent_change(view: View, change: Finding) -> Cause:
    return Cause("recent-change", "{age} ago, {change}", age=view.age(change.time), change=change.text)


def _is_vague(problem: Explanation) -> bool:
    """Whether a problem has no remedy that is known to help."""
    return problem.is_symptom or (isinstance(problem.remedy, Advice) and problem.remedy.purpose is Purpose.READ_LOG)


def _new_template(replica: replicas.Replica) -> Cause:
    """Blame the first change to the pod's spec, and count the others."""
    first, *others = (change for change in replica.differences if change.path.startswith("spec."))
    change = story.summary([replace(first, path=first.path.removeprefix("spec."))])
    cause = Cause("new-template-fails", "only the pods with the new template fail: {change}", change=change)
    if others:
        cause = cause.wrapped("{cause}, and {changes}", changes=several(len(others), "other change"))
    return cause


def _is_restoring(remedy: Remedy) -> bool:
    """Whether a remedy restores the previous template, which `_remedy` offers only if no other change is suspected."""
    return isinstance(remedy, Fix) and "$patch" in (remedy.patch or {}).get("spec", {}).get("template", ())


def _fields(view: View, problem: Explanation, container: str) -> list[Field]:
    """Return the examiner's fields, and those that the error leads to, at both ends of a failed request."""
    pod = problem.pod
    given = list(problem.fields)
    own = mentions.mentioned(view, pod, problem.error, container) if pod and problem.error else []
    if errors.is_relayed(problem.error):
        own = [field for field in own if field.kind or graph.is_program_input(field.path)]  # the files are the server's
    if pod is None or not (problem.is_symptom or (problem.error and not given)):
        return [*given[:1], *own[:2], *given[1:]]
    traced = [*own[:2], *dependencies.other_end(view, pod, problem.error), *own[2:]]
    if _is_specific(given) or not problem.is_symptom:
        return [*given[:1], *traced[:2], *given[1:], *traced[2:]]
    return traced or [*given[:2], *mentions.unusual(view, pod, container), *given[2:]]


def _is_specific(fields: Sequence[Field]) -> bool:
    """Whether an examiner has pointed at more than the program itself."""
    return not all(field.path.endswith((".command", ".args", ".image")) for field in fields)


def pods_behind(view: View, subject: Key) -> list[Pod]:
    """Return the running pods of a workload or a Service, or of the nearest workload for a route."""
    if subject.kind == "v1/Service" and (service := view.get(Service, subject.namespace, subject.name)):
        has_pods = service.spec.selector and service.spec.type != "ExternalName"
        return services.endpoints(view, service)[: pods.MAX_EXAMINED_PODS] if has_pods else []
    keys = [subject] if subject.resource.kind in (*graph.WORKLOADS, "Pod") else graph.related(view, [subject])
    documents = filter(None, (view.get(key.kind, key.namespace, key.name) for key in keys))
    return next(filter(None, (pods.running(view, document) for document in documents)), [])


def _remedy(
    view: View,
    failing: Key,
    problem: Explanation,
    suspects: Sequence[Edit],
    leads: Sequence[Explanation],
    replica: Pod | None,
) -> Remedy:
    """Choose the remedy. An unknown cause gets a patch only if a running pod shows that the result works.

    A suspect is reverted only if the workload ran without failing before it.
    """
    remedy = problem.remedy
    if leads:
        remedy = leads[0].remedy
        return replace(remedy, patch=None, repairs={}) if isinstance(remedy, Fix) else remedy
    is_vague = _is_vague(problem)
    is_open = is_vague or (isinstance(remedy, Fix) and not (remedy.patch or remedy.repairs or remedy.command))
    if not (is_open and suspects and suspects[0].verb != "created" and problem.grade is Grade.WRONG):
        return remedy
    edit = suspects[0]
    if not runs.worked_before(view, failing, edit.write):
        return remedy
    target = label(edit.key.resource.kind, edit.key.name)
    owner = replica and replica.metadata.controller
    if (
        owner
        and problem.pod
        and owner != problem.pod.metadata.controller
        and target == pods.workload_of(view, problem.pod)
    ):
        working = view.get("ReplicaSet", edit.key.namespace, owner.name)
        if working and all(other.key == edit.key for other in suspects):
            template = working["spec"]["template"] | {"$patch": "replace"}
            template["metadata"]["labels"].pop(POD_TEMPLATE_HASH, None)
            text = remedy.text if isinstance(remedy, Fix) and not is_vague else "correct that change"
            text += ", or restore the previous template, whose pod still works"
            return in_namespace(Fix(text, target, {"spec": {"template": template}}), edit.key.namespace)
    if edit.verb == "deleted" and (in_git := restore_in_git(view.writes(*edit.key))):
        return f"if the deletion of {edit.key} was a mistake, {in_git}"
    if is_vague or edit.verb == "deleted":
        return _undo(view, edit) or remedy
    return remedy


def _undo(view: View, edit: Edit) -> Fix | None:
    """Advise to undo an edit, if that is known to be safe and brings its object's earlier state back."""
    effects = view.undo_effects(edit.revision)
    if effects is None or str(edit.key) not in (*effects.reverted, *effects.recreated):
        return None
    text = f"if the change to {edit.key} was a mistake, run an undo, {undoing.cost(effects)}. Preview it first"
    command = shell_command("steer undo {} --dry-run", edit.revision)
    return Fix(text, label(edit.key.resource.kind, edit.key.name), namespace=edit.key.namespace, command=command)


def follows_change(view: View, subject: Key, problem: Explanation) -> bool:
    """Whether the history has a change that probably caused a problem."""
    return bool(Suspects(view, subject, problem, places.located(view, subject, problem.fields)).likely)


def recent_changes(view: View, subject: Key, healthy: Explanation) -> list[Finding]:
    return [edit.finding() for edit in Suspects(view, subject, healthy).others[:3]]


def since(view: View, subject: Key, revision: int, past_outages: Sequence[outages.Outage]) -> Explanation:
    """List the changes and the outages of nodes after a revision."""
    changes = _changes_since(view, subject, revision)
    if revision >= view.revision:
        return changes
    first = view.written(revision + 1)
    recent = [outage for outage in past_outages if first is None or outage.time >= first.time.replace(microsecond=0)]
    if recent and not changes.cause:
        changes = replace(changes, state=changes.state if changes.findings else "has not changed")
    return outages.added_to(view, changes, recent, within_s=math.inf)


def _changes_since(view: View, subject: Key, revision: int) -> Explanation:
    """List the changes after a revision, newest first, and name the last one before the object became unhealthy."""
    edits = [edit for key in graph.related(view, [subject]) for edit in timeline.edits(view, key)]
    edits = sorted((edit for edit in edits if edit.revision > revision), key=lambda edit: -edit.revision)
    findings = tuple(edit.finding() for edit in edits[:MAX_CHANGES])
    began = timeline.onset(view, subject)
    earlier = (edit for edit in edits if not timeline.follows_failure(view, subject, edit.write))
    if began and (suspect := next(earlier, None)):
        state = f"has been unhealthy for {view.age(began.time)}"
        cause = Cause("recent-change", "before that, {change}", change=suspect.finding().text)
        problem = Explanation(grade=Grade.WRONG, state=state, cause=cause, findings=findings, is_symptom=True)
        return replace(problem, remedy=_remedy(view, subject, problem, [suspect], (), None))
    state = "has not changed, and neither have its dependencies or the policies of its namespace"
    if edits:
        author = story.writer(edits[0].write.cause.actor)
        state = f"and its dependencies had {several(len(edits), 'change')}, the last by {author}"
    return Explanation(grade=Grade.PAST, state=state, findings=findings)
