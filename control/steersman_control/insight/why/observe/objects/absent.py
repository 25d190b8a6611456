"""Explains why an object does not exist: it was deleted, never created, has another name, or is in another namespace.

It also adds what deleted pods printed to an answer. Their nodes keep that for longer than the history and the events last.
"""

from __future__ import annotations

from dataclasses import replace
from difflib import get_close_matches
from typing import Final

from steersman.answers import Detail, Finding
from steersman.document import Document
from steersman_common.backups.savedobjects import controller_of
from steersman_common.pods.keptlogs import KeptPod, KeptPods, Owner, last_failed
from steersman_control.insight.why.cause import Cause
from steersman_control.insight.why.clues import errors
from steersman_control.insight.why.cluster.view import View
from steersman_control.insight.why.explanation import Explanation, Grade, context, label, listed, wrong
from steersman_control.insight.why.fixes import advise, advise_check
from steersman_control.insight.why.observe.nodes import deadnodes
from steersman_control.insight.why.observe.objects import deletion
from steersman_control.registry import Resource

POD_OWNERS: Final = (
    "deployments.apps",
    "replicasets.apps",
    "statefulsets.apps",
    "daemonsets.apps",
    "jobs.batch",
    "cronjobs.batch",
    "replicationcontrollers",
)
SHOWN_LINES: Final = 5


def examine(view: View, resource: Resource, namespace: str, name: str) -> tuple[str, Explanation]:
    """Return the answer's state, and the explanation of why the object does not exist."""
    state, explanation = _from_objects(view, resource, namespace, name)
    if resource.qualified not in ("pods", *POD_OWNERS):
        return state, explanation
    kept = view.kept_logs.find(namespace, Owner(resource.kind, name), is_optional=False)
    if not kept.pods:
        notes = [Finding(text=f"logs of deleted pods: {note}") for note in kept.notes]
        return state, replace(explanation, findings=(*explanation.findings, *_unsearched(kept), *notes))
    if state != "gone":
        is_pod = resource.kind == "Pod"
        past = f"was deleted {view.age(kept.pods[0].deleted_at)} ago" if is_pod else "no longer exists"
        explanation = Explanation(grade=Grade.PAST, state=past)
    pod = last_failed(kept.pods) or kept.pods[0]
    return "gone", _with_log(view, namespace, explanation, kept, pod, is_prominent=True)


def with_deleted_pods(view: View, resource: Resource, document: Document, explanation: Explanation) -> Explanation:
    """Add the last failure among a workload's deleted pods, or among the earlier pods with a pod's name.

    The failure is the evidence for a Job or a CronJob that has none of its own. Otherwise it is only background.
    """
    metadata = document["metadata"]
    controller = controller_of(document)
    has_fixed_name = resource.qualified == "pods" and (not controller or controller["kind"] == "StatefulSet")
    if not has_fixed_name and resource.qualified not in POD_OWNERS:
        return explanation
    lacks_evidence = resource.group == "batch" and explanation.grade <= Grade.DEGRADED and explanation.log is None
    subject = Owner(resource.kind, metadata["name"], metadata["uid"] if resource.kind == "Job" else "")
    kept = view.kept_logs.find(metadata["namespace"], subject, is_optional=not lacks_evidence)
    pod = last_failed(kept.pods)
    if lacks_evidence and resource.kind == "Job" and kept.pods:
        pod = pod or kept.pods[0]  # stopped at the Job's deadline
    if pod is None:
        return replace(explanation, findings=(*explanation.findings, *_unsearched(kept)))
    is_prominent = lacks_evidence and explanation.is_symptom and pod is kept.pods[0]
    return _with_log(view, metadata["namespace"], explanation, kept, pod, is_prominent=is_prominent)


def _with_log(
    view: View, namespace: str, explanation: Explanation, kept: KeptPods, pod: KeptPod, *, is_prominent: bool
) -> Explanation:
    """Add how a deleted pod ended and what it printed: as a finding, and if `is_prominent` also below the cause."""
    log = pod.failure() or pod.log()
    assert log is not None
    is_last = log is pod.log(log.container)
    template = "steer logs {} -c {} --deleted" if is_last else "steer logs {} -c {} --deleted --previous"
    advice = advise_check("read its log", template, pod.name, log.container, namespace=namespace)
    ending = f"container {log.container} of the deleted pod {pod.name} {log.ending}"
    if pod.reason:
        ending += f" (the pod had failed: {pod.reason})"
    lines = view.kept_logs.last_lines(namespace, pod, log)
    shown = [errors.clipped(line) for line in lines[-SHOWN_LINES:] if line.strip()]
    excerpt = [errors.clipped(message) for message in errors.read(lines, has_exited=True).excerpt]
    if log.failed and not is_prominent:  # else the excerpt is shown below the cause
        shown = excerpt
    finding = Finding(text=f"last log lines ({advice.command}):", findings=tuple(Finding(text=line) for line in shown))
    if not (is_prominent and pod.failed):  # else the ending is shown below the cause
        finding = Finding(text=ending, time=log.finished_at or pod.deleted_at, findings=(finding,))
    explanation = replace(explanation, findings=(finding, *explanation.findings, *_unsearched(kept)))
    if not is_prominent:
        return explanation
    if explanation.is_symptom or not explanation.remedy:
        explanation = replace(explanation, remedy=advice)
    if not pod.failed:
        return explanation
    quotes = [Detail(kind="log", text=text) for text in excerpt if log.failed]
    return replace(explanation, details=(*quotes, context(ending), *explanation.details))


def _unsearched(kept: KeptPods) -> list[Finding]:
    if not kept.unanswered:
        return []
    return [Finding(text=f"logs of deleted pods: not checked on {listed(list(kept.unanswered))}, which did not answer")]


def _from_objects(view: View, resource: Resource, namespace: str, name: str) -> tuple[str, Explanation]:
    writes = view.writes(resource, namespace, name)
    has_volumes = resource.kind == "Node" and deadnodes.has_volumes(view, name)
    recovery = deadnodes.recover(name, f"rejoin node {name}, which has the data of claims")
    if writes and writes[0].deleted:
        explanation = deletion.gone(view, resource, namespace, name, writes)
        return "gone", replace(explanation, remedy=recovery) if has_volumes else explanation
    if has_volumes:
        return "wrong", wrong("does not exist", Cause("not-found", "it was deleted, or has not joined"), recovery)
    kind = f"{resource.api_version}/{resource.kind}"
    scope = f" in namespace {namespace}" if namespace else ""
    state = f"does not exist{scope}"
    if namespace and view.is_missing("Namespace", "", namespace):
        cause = Cause("namespace-not-found", "namespace {namespace} does not exist", namespace=namespace)
        return "wrong", wrong(
            state,
            cause,
            advise("choose another namespace with -n, or create it", "steer create namespace {}", namespace),
        )
    if namespace:
        other_namespaces = [obj["metadata"]["namespace"] for obj in view.list(kind) if obj["metadata"]["name"] == name]
        if other_namespaces:
            cause = Cause("in-other-namespace", "it is in namespace {namespaces}", namespaces=listed(other_namespaces))
            return "wrong", wrong(
                state,
                cause,
                f"try again with -n {other_namespaces[0]}",
            )
    existing_names = [obj["metadata"]["name"] for obj in view.list(kind, namespace)]
    similar_names = get_close_matches(name, existing_names, 3, 0.6)
    remedy = f"did you mean {listed(similar_names, 3, 'or')}?" if similar_names else ""
    findings = []
    if view.may_list(kind, namespace):
        findings.append(Finding(text=f"{resource.plural}{scope}: {listed(existing_names, 10)}"))
    if not similar_names:
        others = [
            label(other.singular, name)
            for other in view.kinds()
            if other is not resource
            and other.namespaced == resource.namespaced
            and other.categories
            and view.get(f"{other.api_version}/{other.kind}", namespace, name) is not None
        ]
        remedy = f"did you mean {listed(others, 3, 'or')}?" if others else ""
    if not remedy:
        findings.append(
            Finding(text="it is not in the history: it was never created, or was deleted before the history begins")
        )
    return "unknown", Explanation(
        grade=Grade.WRONG, state=state, cause=Cause("not-found"), remedy=remedy, findings=tuple(findings)
    )
