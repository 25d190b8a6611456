"""Builds the answer of `steer why` from an explanation, and decides whether to offer a patch for `--fix`.

No patch is offered for an object that a tool or a controller manages, because the manager would revert it.
Neither a patch nor a command changes another namespace, because a log line or a reference can name any object.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import Any, Final, NamedTuple

import msgspec

from steersman.answers import Answer, Patch
from steersman.document import Document
from steersman.types import Pod
from steersman.types.core import ObjectReference
from steersman_common import valuetraps
from steersman_common.backups import savedobjects
from steersman_common.changes import ABSENT, changes
from steersman_common.managers import Manager, manager_of
from steersman_common.pods.references import pod_references
from steersman_common.text.shell import shell_command, shell_join
from steersman_control.insight.ref import Ref
from steersman_control.insight.why.clues import graph
from steersman_control.insight.why.cluster.view import View
from steersman_control.insight.why.explanation import Explanation, Grade, context, label
from steersman_control.insight.why.fixes import Advice, Fix, Purpose, Remedy, advise_check
from steersman_control.insight.why.observe.objects import configuration
from steersman_control.insight.why.observe.pods.pods import workload_of
from steersman_control.insight.why.wording import NOT_KNOWN
from steersman_control.registry import Resource, strategic

SEVERITIES: Final = {Grade.WRONG: "critical", Grade.DEGRADED: "warning", Grade.WAITING: "info", Grade.NOTE: "info"}
IMMUTABLE_PODS: Final = ("pod", "job")  # most changes to their pod spec need a new object


class Offer(NamedTuple):
    """A remedy as an answer shows it."""

    fix: str
    command: str = ""
    patch: Patch | None = None
    managed_by: str = ""


def answer_of(
    view: View, reference: ObjectReference, subject: Ref | str, explanation: Explanation, question: Sequence[str]
) -> Answer:
    """Build an answer without findings. `question` is the arguments of `steer why` that produce this answer, if any."""
    offer = _offer(view, explanation.remedy or _general_advice(reference, explanation), reference.namespace, question)
    problem = f"{subject} {explanation.state}"
    prefix = NOT_KNOWN if explanation.is_symptom else ""
    cause, overflow = explanation.cause.summary(prefix)
    details = (context(overflow), *explanation.details) if overflow else explanation.details
    details += tuple(detail for detail in map(context, explanation.also) if detail not in details)
    remedy = f"{offer.fix}: {offer.command}" if offer.command else offer.fix
    sentence = problem
    if explanation.is_symptom:
        sentence = f"{problem.rstrip(',')}. The cause is {cause}"
    elif cause:
        clause, _ = explanation.cause.summary(topic=subject if isinstance(subject, Ref) else None)
        sentence += f" because {clause}"
    if details:
        sentence += f" ({'; '.join(detail.text for detail in details)})"
    if remedy:
        sentence += f"; {remedy}"
    return Answer(
        object=reference,
        state=explanation.health.value,
        reason=explanation.reason,
        answer=sentence if sentence.endswith("?") else f"{sentence}.",
        problem=problem.rstrip(","),
        cause=cause,
        details=details,
        remedy=remedy,
        severity=SEVERITIES.get(explanation.grade, ""),
        log=explanation.log,
        undecided=explanation.undecided or explanation.is_symptom,
        code=explanation.cause.code,
        **offer._asdict(),
    )


def _general_advice(reference: ObjectReference, explanation: Explanation) -> Remedy:
    """The next step for harm that no examiner has a remedy for."""
    if explanation.grade > Grade.DEGRADED or not (explanation.cause and reference.name):
        return ""
    target = label(reference.kind, reference.name)
    return advise_check("read its status and events", "steer describe {}", target, namespace=reference.namespace)


def _offer(view: View, remedy: Remedy, namespace: str, question: Sequence[str]) -> Offer:
    if isinstance(remedy, str):
        return Offer(remedy)
    target_namespace = remedy.namespace or namespace
    is_elsewhere = namespace not in ("", target_namespace)
    elsewhere = f"ask the owners of namespace {target_namespace} about this fix: {remedy.text}"
    if isinstance(remedy, Advice):
        is_withheld = is_elsewhere and remedy.purpose is Purpose.CHANGE
        return Offer(elsewhere) if is_withheld else Offer(remedy.text, remedy.command)
    if is_elsewhere:
        return Offer(elsewhere, shell_command("steer why {}", remedy.target, namespace=target_namespace))
    type_name, _, name = remedy.target.partition("/")
    resource = view.resource_named(type_name)
    if resource is not None and not resource.namespaced and namespace:
        target_namespace = ""
        question = ()  # no patch, because the object belongs to the whole cluster
    document = view.get(f"{resource.api_version}/{resource.kind}", target_namespace, name) if resource else None
    patch = None
    if resource is not None and document is not None:
        is_operator = resource.is_custom and remedy.pod is not None  # the fix is for a pod that it defines
        manager = manager_of(document) or (Manager(f"{resource.kind} {name}") if is_operator else None)
        if manager and not remedy.operational:
            return Offer(f"{remedy.text}. {manager.warning}", managed_by=manager.name)
        patch = _patch(view, resource, document, remedy) if question and view.is_present else None
    if remedy.command:
        return Offer(remedy.text, f"{remedy.command} {shell_join(_flag(target_namespace))}".rstrip(), patch)
    if patch is not None:
        return Offer(remedy.text, shell_join(["steer", "why", *question, "--fix", *_flag(namespace)]), patch)
    if type_name in IMMUTABLE_PODS:
        return Offer(f"{remedy.text}. A change to {remedy.target} takes effect only in a new {type_name}")
    return Offer(remedy.text, shell_command("steer edit {}", remedy.target, namespace=target_namespace))


def _flag(namespace: str) -> list[str]:
    return ["-n", namespace] if namespace else []


def _patch(view: View, resource: Resource, document: Document, fix: Fix) -> Patch | None:
    """The patch of a fix, unless it is impossible, outdated or without effect."""
    metadata = document["metadata"]
    if metadata.get("deletionTimestamp") or document.get("immutable"):
        return None
    reference = ObjectReference.from_dict({**metadata, "apiVersion": resource.api_version, "kind": resource.kind})
    if fix.repairs:
        lines = tuple(f"data[{key}]: {valuetraps.TRAPS[trap].fix}" for key, trap in fix.repairs.items())
        steps = tuple(dict.fromkeys(_restarts(view, reference, fix)))
        return Patch(object=reference, changes=lines, repairs=dict(fix.repairs), next_steps=steps)
    if not (body := fix.patch):
        return None
    if fix.pod is not None:
        path = graph.pod_spec_path(resource.kind).split(".")
        spec = document
        for step in path:
            spec = spec.get(step) or {}
        if not _matches_pod(view, spec, fix):
            return None
        body = graph.pod_spec_patch(resource.kind, body)
    patched = strategic.merge(resource.schema, document, body)
    lines = tuple(
        f"{change.path}: {_shown(change.before)} -> {_shown(change.after)}" for change in changes(document, patched)
    )
    if not lines:
        return None
    if recreate := fix.recreate or (fix.pod is not None and resource.singular in IMMUTABLE_PODS):
        if _loses_data(view, document):
            return None
        body = savedobjects.first_version({**patched, "status": {}})
    return Patch(
        object=reference, changes=lines, body=body, generation=metadata.get("generation", 0), recreate=recreate
    )


def _restarts(view: View, source: ObjectReference, fix: Fix) -> Iterator[str]:
    """How to restart each pod that reads a repaired key."""
    repaired = {(source.kind, source.name, key) for key in ("", *fix.repairs)}
    for pod in view.list(Pod, source.namespace):
        if not (pod.finished or pod.deleting) and any(
            use[:3] in repaired for use in pod_references(pod.spec.to_dict())
        ):
            offer = _offer(view, configuration.restart(view, pod, workload_of(view, pod)), pod.namespace, ())
            yield offer.command or offer.fix


def _loses_data(view: View, document: Document) -> bool:
    """Whether deleting a pod or Job may delete claims, or the record of completed work."""
    namespace = document["metadata"]["namespace"]
    uid = document["metadata"]["uid"]
    return (
        bool((document.get("status") or {}).get("succeeded"))
        or any("volumeClaimTemplate" in mapping for mapping in savedobjects.mappings(document["spec"]))
        or not view.may_list("PersistentVolumeClaim", namespace)
        or any(uid in savedobjects.owner_uids(claim) for claim in view.list("PersistentVolumeClaim", namespace))
    )


def _matches_pod(view: View, template: Document, fix: Fix) -> bool:
    """Whether a patch does the same to a pod template as to the pod, which may be outdated or have injected parts."""
    pods = view.resource("Pod")
    assert pods is not None
    assert fix.pod is not None
    pod = view.get("Pod", fix.pod.namespace, fix.pod.name)
    if pod is None or not template:
        return False
    of_pod, of_template = (
        changes({"spec": spec}, strategic.merge(pods.schema, {"spec": spec}, {"spec": fix.patch}))
        for spec in (pod["spec"], template)
    )
    # A field that only the pod has may be a default, such as a LimitRange's. A list item that only the pod has is not a
    # default, so it is a mismatch.
    return all(change in of_pod or (change.before is ABSENT and change.path[-1] != "]") for change in of_template)


def _shown(value: Any) -> str:
    return "<none>" if value is ABSENT else value if isinstance(value, str) else msgspec.json.encode(value).decode()
