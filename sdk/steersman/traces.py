"""The result types of `steer trace` and `AsyncClient.trace`."""

from __future__ import annotations

from msgspec import field

from steersman.types.meta import View


class Span(View, frozen=True):
    """One timed step in a trace.

    Attributes:
        name: a human-readable name, such as "pull nginx:1.27".
        kind: "change", "decision" (a controller's), "pod", or a phase of a pod's startup: "schedule", "setup", "pull",
            "start", "probe".
        object: the affected object, such as "pod/web-1".
        start, end: RFC 3339 with microseconds. `end` is empty while the step is in progress.
        revision: the revision of the write that ended the step, if any.
    """

    name: str
    kind: str
    start: str
    end: str = ""
    object: str = ""
    revision: int = 0
    spans: tuple[Span, ...] = ()


class Trace(View, frozen=True):
    """The timeline of a change, until its pods were ready.

    Attributes:
        span: the root span, which stands for the change and contains all its effects.
        seconds: the time until the last pod was ready, or until now if the trace is not done.
        done: whether all pods are ready.
        shares: the fraction of all pods' startup time that each kind of step took. The fractions add up to 1.
        summary: one sentence on where the time went.
    """

    revision: int
    actor: str
    span: Span
    seconds: float
    done: bool
    shares: dict[str, float] = field(default_factory=dict)
    summary: str = ""
