"""The explanations that examiners produce, and helpers for their wording. The most severe one becomes the answer."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping
from dataclasses import dataclass, replace
from enum import IntEnum
from typing import Final, NamedTuple

from steersman.answers import Detail, Finding, LogReference
from steersman.types import Event, KubeObject, Pod
from steersman.types.core import Container
from steersman_common.changes import walk
from steersman_control.ingress import holding
from steersman_control.insight.health import Health, State
from steersman_control.insight.ref import Ref
from steersman_control.insight.why.cause import NO_CAUSE, Cause
from steersman_control.insight.why.cluster.view import View
from steersman_control.insight.why.fixes import Remedy

NOT_STARTED: Final = 128  # the exit code of a container that the runtime could not start


class Grade(IntEnum):
    """The severity of an explanation. Lower values are more severe."""

    WRONG = 0  # harm was observed, and someone must act
    DEGRADED = 1  # works, but was observed to be slow or flaky
    WAITING = 2  # in progress, or may resolve itself
    NOTE = 3  # a state that the user chose, or a setting that does no observed harm
    PAST = 4  # informational, such as a problem that is over
    FINE = 5


class Field(NamedTuple):
    """A field of an object. Without a kind, the path is relative to the spec of the failing pod.

    A field that is not set is shown only with `if_unset`.
    """

    path: str
    kind: str = ""
    name: str = ""
    if_unset: bool = False

    @classmethod
    def of(cls, pod: Pod, container: Container, path: str) -> Field:
        return cls(f"{'containers' if container in pod.spec.containers else 'initContainers'}[{container.name}].{path}")

    @classmethod
    def labels(cls, obj: KubeObject, selector: Mapping[str, str]) -> list[Field]:
        """The labels of an object that do not match a selector."""
        unmatched = {key: value for key, value in selector.items() if obj.metadata.labels.get(key) != value}
        return [cls(path, obj.KIND, obj.name, if_unset=True) for path, _ in walk(unmatched, "metadata.labels")]


@dataclass(frozen=True, slots=True, kw_only=True)
class Explanation:
    """One reason for an object's state. It reads as "Pod web STATE because CAUSE; REMEDY."

    Attributes:
        state: a phrase such as "is pending".
        cause: why it is in that state.
        remedy: an instruction to the reader.
        origin: the object that causes the problem, by which the list groups it. None for the explained object itself.
        undecided: the evidence is inconclusive. Unless the grade is WRONG, the answer's state is "unknown".
        is_symptom: `cause` is only an observation, so the answer says that the cause is not known.
        may_be_cause: the observation is the cause after all, unless the evidence shows a deeper one.
        exit_code: the program has ended by itself, so its last error is probably the reason.
        details: the lines that are shown below the cause.
        pod: the pod that shows the problem.
        fields: the settings that the cause is about.
        error: what a program reported. The settings that it mentions are evidence.
        rule: the name of a hazard, with which users can turn it off.
        if_needed: a fault that is harm only if something needs its Service. Health knows that, except from the history.
        is_logged: the only evidence is a line in a log.
        has_recovered: the container that failed is ready again.
        also: other causes, each of which would stop the object by itself.
        reason: the reason of the object's health. Only the first explanation of an examination has one.
    """

    grade: Grade
    state: str
    cause: Cause = NO_CAUSE
    remedy: Remedy = ""
    findings: tuple[Finding, ...] = ()
    log: LogReference | None = None
    origin: Ref | None = None
    undecided: bool = False
    pod: Pod | None = None
    fields: tuple[Field, ...] = ()
    error: str = ""
    is_symptom: bool = False
    rule: str = ""
    if_needed: bool = False
    is_logged: bool = False
    has_recovered: bool = False
    also: tuple[Cause, ...] = ()
    may_be_cause: bool = False
    exit_code: int | None = None
    details: tuple[Detail, ...] = ()
    reason: str = ""

    @property
    def health(self) -> State:
        if self.undecided and self.grade is not Grade.WRONG:
            return State.UNKNOWN
        if self.grade <= Grade.DEGRADED:
            return State.WRONG
        return State.WAITING if self.grade is Grade.WAITING else State.FINE

    def explaining(self, health: Health) -> Explanation:
        """Take the state that health has decided."""
        if self.health is health.state:
            return self
        grade = {State.WRONG: Grade.WRONG, State.WAITING: Grade.WAITING}.get(health.state, max(self.grade, Grade.NOTE))
        return replace(self, grade=grade, undecided=health.state is State.UNKNOWN)

    def within(self, health: Health) -> Explanation:
        """Limit what was concluded from objects alone to the state that health has decided from them."""
        return self.explaining(health) if self.health.is_worse_than(health.state) else self

    def about(self, obj: Ref) -> Explanation:
        """Record the object whose examiner found the cause."""
        return replace(self, cause=self.cause.about(obj))

    def behind(self, state: str, *findings: Finding) -> Explanation:
        """Reuse this cause and remedy to explain the `state` of a dependent object."""
        return replace(self, state=state, findings=(*findings, *self.findings))


def wrong(state: str, cause: Cause, remedy: Remedy = "", *fields: Field) -> Explanation:
    """Observed harm, with a cause that was checked."""
    return Explanation(grade=Grade.WRONG, state=state, cause=cause, remedy=remedy, fields=fields)


def symptom(state: str, observed: Cause, remedy: Remedy, *fields: Field, error: str = "") -> Explanation:
    """Observed harm, whose cause is not known."""
    return replace(wrong(state, observed, remedy, *fields), is_symptom=True, error=error)


def presumed(state: str, cause: Cause, remedy: Remedy, *fields: Field) -> Explanation:
    """Observed harm, with a cause that holds unless the program's errors or its dependencies show a deeper one."""
    return replace(symptom(state, cause, remedy, *fields), may_be_cause=True)


def context(text: str | Cause) -> Detail:
    return Detail(kind="context", text=str(text))


def waiting(state: str, cause: Cause, remedy: Remedy = "", *fields: Field) -> Explanation:
    """Something that is in progress, or may resolve itself."""
    return Explanation(grade=Grade.WAITING, state=state, cause=cause, remedy=remedy, fields=fields)


def note(state: str, cause: Cause, remedy: Remedy = "", *fields: Field) -> Explanation:
    """A state or setting that does no observed harm."""
    return Explanation(grade=Grade.NOTE, state=state, cause=cause, remedy=remedy, fields=fields)


def as_clause(message: str) -> str:
    """Turn the message of an event or a status into a part of a sentence."""
    rest_of_word = message.partition(" ")[0][1:]
    is_name = rest_of_word != rest_of_word.lower()  # such as HelmChart or TLS
    return (message if is_name else f"{message[:1].lower()}{message[1:]}").rstrip(".")


def label(kind: str, name: str) -> str:
    """Name an object for a command: "pod/web-1"."""
    return f"{kind.lower()}/{name}"


def several(count: int, noun: str) -> str:
    """Format a count with a singular or plural noun.

    >>> several(1, "pod"), several(2, "pod")
    ('1 pod', '2 pods')
    """
    return f"{count} {noun}" if count == 1 else f"{count} {noun}s"


def listed(names: Iterable[str], limit: int = 3, conjunction: str = "and") -> str:
    """Join up to `limit` names, and count the rest.

    >>> listed(["a", "b"]), listed("abcde")
    ('a and b', 'a, b, c and 2 more')
    """
    items = list(names)
    if len(items) > limit:
        return f"{', '.join(items[:limit])} and {len(items) - limit} more"
    return f" {conjunction} ".join(filter(None, (", ".join(items[:-1]), items[-1]))) if items else "none"


def finding_of(event: Event) -> Finding:
    """Convert an event to a finding."""
    times = f" ({event.count} times)" if event.count > 1 else ""
    message = event.message.strip().partition("\n")[0]
    return Finding(text=f"{event.reason}: {message}{times}", time=event.last_timestamp or event.first_timestamp or "")


def warnings(view: View, obj: KubeObject, limit: int = 3, ignored: Collection[str] = ()) -> tuple[Finding, ...]:
    """Return an object's latest Warning events, newest first, except corrected ones and `ignored` reasons."""
    events = [
        event
        for event in view.events(obj.uid, obj.namespace)
        if event.type == "Warning"
        and event.reason not in ignored
        and not holding.is_corrected(event.message, obj.metadata.annotations)
    ]
    return tuple(finding_of(event) for event in reversed(events[-limit:]))
