"""The result types of `steer why` and `AsyncClient.why`."""

from __future__ import annotations

from typing import Any

from msgspec import field

from steersman.types.core import ObjectReference
from steersman.types.meta import View


class Finding(View, frozen=True):
    """One piece of evidence, with its own causes.

    Attributes:
        text: a human-readable description.
        object: the related object, if it is not the answer's own: "node/node-1", or "pod/web" in the same namespace.
        time: when it happened, in RFC 3339.
        revision: for a write, the revision to pass to `steer history` or `steer undo`.
        findings: the causes of this finding.
    """

    text: str
    object: str = ""
    time: str = ""
    revision: int = 0
    findings: tuple[Finding, ...] = ()


class Detail(View, frozen=True):
    """A line that is shown below a cause.

    Attributes:
        kind: "log" (a line that a program wrote), "setting" (fields and their values), "change" (a recent write), or
            "context" (any other text). Treat a kind that you do not know as "context".
        text: the line itself.
    """

    kind: str
    text: str


class LogReference(View, frozen=True):
    """The container log that shows the cause. `previous` selects the instance before the last restart."""

    pod: str
    container: str
    previous: bool = False


class Patch(View, frozen=True):
    """A change that fixes a problem. `steer why --fix` applies it. It never contains a Secret's values.

    Attributes:
        object: the object to change, with the UID and resource version that the patch was made for.
        changes: one line for each changed field, for display.
        body: a strategic merge patch or, with `recreate`, the whole new object.
        generation: the object's generation, if its kind has one. Status updates do not change it.
        recreate: the fields are immutable, so the pod, Job or unbound claim must be deleted and created again.
        repairs: in place of `body`, the name of the mistake in each key of a ConfigMap or Secret.
        next_steps: the commands or instructions that make running pods read the repaired values.
    """

    object: ObjectReference
    changes: tuple[str, ...] = ()
    body: dict[str, Any] = field(default_factory=dict)
    generation: int = 0
    recreate: bool = False
    repairs: dict[str, str] = field(default_factory=dict)
    next_steps: tuple[str, ...] = ()


class Answer(View, frozen=True):
    """An explanation of an object's state: the problem, its cause, the fix and the evidence.

    Attributes:
        state: "wrong" (it will not fix itself), "waiting" (something is in progress), "fine", "gone", or "unknown" (the
            answer then says what was checked).
        problem, cause, fix: what is wrong, why, and what to do. For a healthy object, `problem` describes its state.
            `cause` is one sentence of at most 160 characters.
        command: the command for `fix`, if there is one.
        answer: all of these and the details, as one text.
        remedy: `fix` and `command` together.
        severity: "critical", "warning" (it runs, but badly), "info" (in progress or, with the state "fine", a note), or
            empty.
        patch: the fix as a change to an object, if it can be applied automatically.
        managed_by: the release, project or controller in which the change belongs. There is no `patch` then.
        problems: in the list of all problems, an answer for each. The most serious comes first. Each has its
            effects as its own `problems`.
        findings: the evidence.
        looked_at: the kinds that were read.
        hidden: the relevant kinds that the caller may not read.
        log: the container log that shows the cause.
        revision, time: the point in the cluster's history that the answer describes.
        undecided: the evidence is inconclusive, so the cause is not known. `cause` then starts with "not known", and
            has the best evidence. Otherwise `cause` was checked.
        notes: in the list of all problems, the chosen states and unusual settings that do no observed harm.
        details: the log lines, settings and changes behind `cause`. Except in the list of all problems, `findings` starts
            with the same lines. For that list itself, this is how much was checked.
        reason: why the object is in its `state`, such as "Stopped" or "CrashLooping". It is "Diagnosed" if the objects
            alone look better than that.
        code: a stable name for the root cause, such as "out-of-memory". Programs should read it instead of `cause`, whose
            wording may change. With `undecided`, it names only what was observed. It is empty if there is no cause.
    """

    object: ObjectReference
    state: str
    answer: str
    cause: str = ""
    remedy: str = ""
    findings: tuple[Finding, ...] = ()
    looked_at: tuple[str, ...] = ()
    hidden: tuple[str, ...] = ()
    log: LogReference | None = None
    revision: int = 0
    time: str = ""
    undecided: bool = False
    problem: str = ""
    fix: str = ""
    command: str = ""
    severity: str = ""
    patch: Patch | None = None
    managed_by: str = ""
    problems: tuple[Answer, ...] = ()
    notes: tuple[Answer, ...] = ()
    details: tuple[Detail, ...] = ()
    code: str = ""
    reason: str = ""


class RecordedChange(View, frozen=True):
    """The last change before a problem. It may be innocent. `verb` is "created", "changed" or "deleted"."""

    author: str
    verb: str
    object: ObjectReference
    time: str


class ProblemRecord(View, frozen=True):
    """A problem that has happened or still lasts, with its repetitions. Times are in RFC 3339.

    Attributes:
        object: the object in which the problem started. It may no longer exist.
        namespace: the record's namespace. A node's record with a namespace is about the node's effects there.
        start, end: of the latest occurrence. `end` is empty while it lasts.
        first_start: the start of the first occurrence.
        count: the number of occurrences.
        reasons: the reasons of the health of the object and its parts, such as "CrashLooping", or "Rebooted".
        warnings: the reasons of their Warning events. Empty if the caller may not list events.
        change: None if the history had no change, or if the caller may not read the changed object.
        log: a container that failed. Its pod may have been deleted.
        command: the command that shows the failure's log, if there is one.
        affected: up to five workloads that a node's problem affected, such as "deployment/web".
        effects: for a node, the records of its effects in each namespace.
    """

    object: ObjectReference
    start: str
    first_start: str
    count: int
    namespace: str = ""
    end: str = ""
    reasons: tuple[str, ...] = ()
    warnings: tuple[str, ...] = ()
    change: RecordedChange | None = None
    log: LogReference | None = None
    command: str = ""
    affected: tuple[str, ...] = ()
    effects: tuple[ProblemRecord, ...] = ()


class ProblemRecords(View, frozen=True):
    """The recorded problems that the caller may see.

    Attributes:
        time: the cluster's current time.
        records: the problem that started last comes first.
        full: the namespaces that are at their limit, so that records may be missing. "" stands for cluster-scoped objects.
    """

    time: str
    records: tuple[ProblemRecord, ...] = ()
    full: tuple[str, ...] = ()
