"""Answers `steer why` without an object: everything that is wrong, grouped by cause.

Each object gets the same examination as if it had been asked about. Explanations with the same origin are one problem:
the object at the origin comes first, and the others are its consequences.

Asking nodes takes most of the time. All objects are therefore first examined without the nodes, which also collects the
rules' questions. The questions are then asked concurrently, and their objects are examined again.
"""

from __future__ import annotations

import dataclasses
import logging
from collections.abc import Callable, Collection, Iterator, Sequence
from typing import Final, NamedTuple

from msgspec.structs import replace

from steersman.answers import Answer, Finding, LogReference
from steersman.clock import rfc3339
from steersman.document import Document
from steersman.errors import ApiError
from steersman.types import Namespace
from steersman.types.core import ObjectReference
from steersman_common.backups.savedobjects import controller_of, core_kind
from steersman_control.ingress.gateway.definitions import GROUP
from steersman_control.insight.health import judged_kinds
from steersman_control.insight.ref import Ref
from steersman_control.insight.why.answer.offers import SEVERITIES, answer_of
from steersman_control.insight.why.cause import Cause
from steersman_control.insight.why.clues import graph
from steersman_control.insight.why.cluster.inspector import Questions
from steersman_control.insight.why.cluster.view import View
from steersman_control.insight.why.explanation import Explanation, Grade, context, label, several
from steersman_control.insight.why.investigate import quiet
from steersman_control.insight.why.investigate.examination import examination
from steersman_control.insight.why.observe.applications import releases
from steersman_control.registry import Resource
from steersman_control.store.interface import StoreError

log = logging.getLogger(__name__)

# The kinds to examine. Kinds that usually cause problems come before the kinds that they affect.
KINDS: Final = (
    "Node",
    "Namespace",
    "PersistentVolumeClaim",
    "Deployment",
    "StatefulSet",
    "DaemonSet",
    "ReplicaSet",
    "ReplicationController",
    "CronJob",
    "Job",
    "Pod",
    "HorizontalPodAutoscaler",
    "PodDisruptionBudget",
    "Service",
    "Ingress",
    "Gateway",
    "HTTPRoute",
    "GRPCRoute",
)
SKIPPED_KINDS: Final = ("Event", "Secret")  # there are many of the first, and listing the second is audited
BATCH: Final = 16  # objects whose questions are asked together
MAX_LOGS: Final = 200  # of ready pods. Each read is audited, and the dashboard asks repeatedly.


class Symptom(NamedTuple):
    """An object, and its most severe explanation."""

    key: graph.Key
    explanation: Explanation

    @property
    def origin(self) -> Ref:
        return self.explanation.origin or self.key.ref

    def answer(self, view: View) -> Answer:
        resource, namespace, name = self.key
        subject = f"{resource.kind} {namespace}/{name}" if namespace else self.key.ref
        return answer_of(view, self.key.reference, subject, self.explanation, [label(resource.kind, name)])


@dataclasses.dataclass(slots=True)
class Subject:
    """An examined object. `questions` are for the nodes, and `symptom` is None if the object has no problem."""

    resource: Resource
    document: Document
    symptom: Symptom | None
    questions: Questions
    may_read_logs: bool = True


class Examination(NamedTuple):
    """The symptoms of some objects, and how many of the objects were examined how far."""

    symptoms: list[Symptom]
    examined: int
    skipped: int  # not examined at all
    without_replies: int  # examined without the nodes' replies
    without_logs: int

    @property
    def coverage(self) -> str:
        checked = f"Checked {several(self.examined, 'object')} and their pods"
        if self.skipped:
            gap = f"There was no time for {self.skipped} more"
        elif self.without_replies:
            gap = f"There was no time to ask the nodes about {self.without_replies} of them"
        elif self.without_logs:
            gap = f"The logs of {self.without_logs} of them were not read"
        else:
            return checked
        return f"{checked}. {gap}: ask about one namespace at a time"


def answer(
    view: View, namespace: str, out_of_time: Callable[[], bool], other_problems: Sequence[Answer] = ()
) -> Answer:
    """The problems in a namespace, or in all namespaces. Each finding is a cause, with its consequences below it.

    `other_problems` concern the cluster itself, and no object.
    """
    groups: dict[Ref, list[Symptom]] = {}
    result = _examine(view, list(_objects(view, namespace)), out_of_time)
    rooted = _with_root_origins(result.symptoms)
    harmful = {symptom.origin for symptom in rooted if symptom.explanation.grade is Grade.WRONG}
    notes = []
    for symptom in rooted:
        if symptom.explanation.grade is Grade.NOTE and symptom.origin not in harmful:
            if not symptom.explanation.is_symptom:
                notes.append(symptom.answer(view))
        else:
            groups.setdefault(symptom.origin, []).append(symptom)
    if not result.skipped:
        affected = {ref for symptom in result.symptoms for ref in (symptom.origin, symptom.key.ref)}
        notes += _overcome(view, namespace, affected, out_of_time)
    ordered = sorted(groups.values(), key=lambda group: (_grade(group), -len(group)))
    problems = (*other_problems, *(_problem(view, group) for group in ordered))
    findings = tuple(_finding(problem, problem.answer) for problem in problems)
    problem_count = sum(problem.severity != "info" for problem in problems)
    scope = f"namespace {namespace}" if namespace else "the cluster"
    sentence = f"Found {_count(problem_count, len(notes))} in {scope}"
    if len(findings) > problem_count:
        sentence += f", and {several(len(findings) - problem_count, 'operation')} in progress"
    if problem_count:
        state = "wrong"
    elif namespace and view.is_missing(Namespace, "", namespace):
        sentence = f"Namespace {namespace} does not exist"
        state = "unknown"
    elif "pods" not in view.looked_at:
        sentence = f"You may not list the pods in {scope}, so its problems are unknown"
        state = "unknown"
    elif result.skipped or result.without_replies:
        state = "unknown"
    else:
        state = "waiting" if ordered else "fine"
    return Answer(
        object=ObjectReference(namespace=namespace),
        state=state,
        answer=f"{sentence}. {result.coverage}.",
        details=(context(f"{result.coverage}."),),
        findings=findings,
        problems=problems,
        notes=tuple(notes),
        looked_at=tuple(view.looked_at),
        hidden=tuple(view.hidden),
        revision=view.revision,
        time=rfc3339(view.now),
    )


def _count(problems: int, notes: int) -> str:
    """Say what was found. A note may describe a fault whose harm was not observed, so it is never "no problems"."""
    if problems:
        return several(problems, "problem")
    return f"{several(notes, 'note')} to review" if notes else "no problems"


def _with_root_origins(symptoms: Sequence[Symptom]) -> list[Symptom]:
    """Follow each origin to its own origin, as from a Service to its Deployment, and on to a dead node."""
    origins = {symptom.key.ref: symptom.origin for symptom in symptoms if symptom.explanation.grade <= Grade.WAITING}
    rooted = []
    for symptom in symptoms:
        chain = [symptom.origin]
        while (origin := origins.get(chain[-1], chain[-1])) not in chain:
            chain.append(origin)
        root = min(chain[chain.index(origin) :])  # objects that blame each other agree on one of them
        rooted.append(Symptom(symptom.key, dataclasses.replace(symptom.explanation, origin=root)))
    return rooted


def _examine(view: View, objects: Sequence[tuple[Resource, Document]], out_of_time: Callable[[], bool]) -> Examination:
    """Examine the objects without the nodes, and then again with the nodes' replies, for as long as there is time."""
    subjects = []
    for resource, document in objects:
        if out_of_time():
            break
        with view.nodes.deferring() as questions:
            symptom = _symptom(view, resource, document, thorough=False)
        subjects.append(Subject(resource, document, symptom, questions))
    waiting = [subject for subject in subjects if subject.questions]
    waiting.sort(key=lambda subject: subject.symptom is None)  # known problems first
    answered = _examine_with_nodes(view, waiting, out_of_time)
    return Examination(
        symptoms=[subject.symptom for subject in subjects if subject.symptom is not None],
        examined=len(subjects),
        skipped=len(objects) - len(subjects),
        without_replies=len(waiting) - answered,
        without_logs=sum(not subject.may_read_logs for subject in subjects),
    )


def _examine_with_nodes(view: View, subjects: Sequence[Subject], out_of_time: Callable[[], bool]) -> int:
    """Replace the subjects' symptoms with those that the nodes' replies give. Return for how many there was time."""
    requested_logs: set[tuple[str, LogReference]] = set()
    for done, subject in enumerate(subjects):
        if out_of_time():
            return done
        if done % BATCH == 0:
            _ask_nodes(view, subjects[done : done + BATCH], requested_logs)
        subject.symptom = _symptom(view, subject.resource, subject.document, thorough=subject.may_read_logs)
    return len(subjects)


def _ask_nodes(view: View, batch: Sequence[Subject], requested_logs: set[tuple[str, LogReference]]) -> None:
    """Ask a batch's questions together. Request each subject's logs too, unless that would exceed MAX_LOGS."""
    questions: Questions = {}
    for subject in batch:
        questions.update(subject.questions)
    view.nodes.ask_all(questions)
    for subject in batch:
        key = _key(subject.resource, subject.document)
        logs = quiet.logs(view, key)
        subject.may_read_logs = len(requested_logs | logs) <= MAX_LOGS
        if subject.may_read_logs:
            requested_logs.update(logs)
            quiet.request_logs(view, key)


def _key(resource: Resource, document: Document) -> graph.Key:
    return graph.Key(resource, document["metadata"].get("namespace", ""), document["metadata"]["name"])


def _symptom(view: View, resource: Resource, document: Document, *, thorough: bool) -> Symptom | None:
    key = _key(resource, document)
    try:
        first = examination(view, key, document, thorough=thorough)[0]
    except (ApiError, StoreError, TimeoutError):
        raise  # nothing else can be read either
    except Exception:
        # One object that an examiner cannot handle must not hide the problems of all others.
        log.exception("cannot examine %s in namespace %r", key, key.namespace)
        cause = Cause("not-examined", "an internal error occurred")
        first = Explanation(
            grade=Grade.DEGRADED,
            state="could not be examined",
            cause=cause,
            remedy="read the member's log, and report the error",
            undecided=True,
        )
    return Symptom(key, first) if first.grade < Grade.PAST else None


def _objects(view: View, namespace: str) -> Iterator[tuple[Resource, Document]]:
    """The objects to explain. An object that one of the others controls is explained through that owner."""
    terminating = {entry.name for entry in view.list(Namespace) if entry.deleting}
    for kind in (*KINDS, *(kind for kind in graph.custom_kinds(view) if not kind.startswith(f"{GROUP}/"))):
        resource = view.resource(kind)
        if resource is None or (namespace and resource.is_custom and not resource.namespaced):
            continue
        for document in view.list(kind, namespace if resource.namespaced else ""):
            metadata = document["metadata"]
            owner = controller_of(document)
            owned = owner and core_kind(owner) in KINDS and not resource.is_custom
            elsewhere = kind == "Namespace" and namespace not in ("", metadata["name"])
            is_covered = owned or metadata.get("namespace") in terminating
            if not elsewhere and (not is_covered or metadata.get("deletionTimestamp")):
                yield resource, document
    if config_maps := view.resource("ConfigMap"):
        for document in releases.records(view, namespace):
            if document["metadata"]["namespace"] not in terminating:
                yield config_maps, document
    for resource in view.kinds():
        is_done = resource.kind in (*KINDS, *SKIPPED_KINDS) or (resource.is_custom and resource.group != GROUP)
        if not is_done and (resource.namespaced or not namespace):
            # An object of a kind without a health has a problem only if it is terminating, or is a failed volume.
            markers = [b""] if judged_kinds([resource]) else [b'"deletionTimestamp":', b'"phase":"Failed"']
            for document in view.search_kind(resource, namespace, markers):
                if document["metadata"].get("namespace") not in terminating:
                    yield resource, document


def _overcome(
    view: View, namespace: str, affected: Collection[Ref], out_of_time: Callable[[], bool]
) -> Iterator[Answer]:
    """Yield a note for each failed Job whose CronJob has no problem, because a later Job has succeeded."""
    resource = view.resource("Job")
    assert resource is not None
    for document in view.search_kind(resource, namespace, [b'"type":"Failed"']):
        owner = controller_of(document)
        key = _key(resource, document)
        if not owner or owner["kind"] != "CronJob" or Ref("CronJob", key.namespace, owner["name"]) in affected:
            continue
        if not out_of_time() and (symptom := _symptom(view, resource, document, thorough=False)):
            yield replace(symptom.answer(view), state="fine", severity="info")


def _grade(group: Sequence[Symptom]) -> Grade:
    return min(symptom.explanation.grade for symptom in group)


def _finding(problem: Answer, text: str) -> Finding:
    reference = problem.object
    place = reference.name and label(reference.kind, reference.name) + (
        f" in {reference.namespace}" if reference.namespace else ""
    )
    return Finding(text=text, object=place, findings=problem.findings)


def _distance_from_cause(entry: Symptom) -> tuple[int, ...]:
    """A degraded server can be the cause of a client that fails completely, so a degraded origin ranks like a failure."""
    is_origin = entry.key.ref == entry.origin
    grade = entry.explanation.grade
    if is_origin and grade is Grade.DEGRADED:
        grade = Grade.WRONG
    return grade, entry.explanation.is_symptom, not is_origin


def _problem(view: View, group: Sequence[Symptom]) -> Answer:
    """Merge the symptoms of one origin into an answer: the root cause, with the other symptoms as its findings."""
    root = min(group, key=_distance_from_cause)
    effects = [symptom.answer(view) for symptom in group if symptom is not root]
    consequences = (_finding(effect, effect.problem) for effect in effects)
    return replace(
        root.answer(view), findings=tuple(consequences), problems=tuple(effects), severity=SEVERITIES[_grade(group)]
    )
