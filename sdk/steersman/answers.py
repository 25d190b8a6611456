"""The result types of `steer why` and `AsyncClient.why`."""

from __future__ import annotations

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


class LogReference(View, frozen=True):
    """The container log that shows the cause. `previous` selects the instance before the last restart."""

    pod: str
    container: str
    previous: bool = False


class Answer(View, frozen=True):
    """An explanation of an object's state: the cause, the remedy and the evidence.

    Attributes:
        state: "wrong" (it will not fix itself), "waiting" (something is in progress), "fine", "gone", or "unknown" (the
            answer then says what was checked).
        answer: one sentence with the cause and the remedy.
        cause, remedy: the two parts of `answer`. Either may be empty.
        findings: the evidence.
        looked_at: the kinds that were read.
        hidden: the relevant kinds that the caller may not read.
        log: the container log that shows the cause.
        revision, time: the point in the cluster's history that the answer describes.
        undecided: the evidence is inconclusive, so `cause` is only a symptom. The findings say what was ruled out.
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
