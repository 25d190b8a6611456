"""Traces a change until its containers run: the duration of each step, read from the log and from agents' events.

Each write carries the time at which it entered the log. Steps on a node are timed by events, whose names end in a
microsecond timestamp from the node's clock. If the clocks disagree, the log wins, so that no step ends before it begins.

Pods that are replaced much later also lead back to the change that created their Deployment. A trace therefore ends
when all its pods have been ready for `QUIET_S`, and no further pod was created.

A change is the writes of one user command (see `changes.py`). A trace has a span for each pod that the change started,
and a "decision" span for each other object that it created.
"""

from __future__ import annotations

import datetime as dt
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass
from typing import Final

from steersman.clock import rfc3339_micro
from steersman.traces import Span, Trace
from steersman.types import Event, KubeObject, Pod
from steersman_common.annotations import EVENT_PULLED_IMAGE
from steersman_control.insight.changes import Change, consequences, finding_of
from steersman_control.insight.why.clues.story import describe_write, writer
from steersman_control.insight.why.cluster.source import Written
from steersman_control.insight.why.cluster.view import View
from steersman_control.insight.why.explanation import label
from steersman_control.registry import Resource
from steersman_control.store.history import PastWrite

PARTS: Final = ("schedule", "setup", "pull", "start", "probe")  # the steps of a pod's start, in order
ACTIVITIES: Final = {
    "schedule": "waiting for a node",
    "setup": "setting up the pods' network and volumes",
    "pull": "pulling images, the longest being {}",
    "start": "starting containers, the longest being {} (which waits for any init containers)",
    "probe": "waiting for the started containers to become ready",
    "between": "waiting before or between the pods' starts, for example for old pods to stop",
}
QUIET_S: Final = 30.0  # a write this long after the last pod became ready is unrelated to the change
TIMESTAMP_DIGITS: Final = 16  # hexadecimal digits at the end of an event's name


@dataclass(frozen=True, slots=True)
class _Step:
    """A step of a pod's start. It begins where the previous step ends."""

    kind: str
    name: str
    end: dt.datetime | None
    revision: int = 0


def trace(view: View, change: Change, subject: str = "") -> Trace:
    """Trace the effects of a change, as far as the history has them.

    `subject` is an object's key. If the change wrote other objects too, only that object and what it owns are traced.
    """
    owners = _uids(view, subject) if any(key != subject for write in change.writes for key in write.keys) else None
    first = next((write for write in change.writes if owners and subject in write.keys), change.writes[0])
    pods: list[Span] = []
    decisions: list[Span] = []
    all_ready_at: dt.datetime | None = None
    for effect in consequences(view, change):
        if all_ready_at is not None and (effect.time - all_ready_at).total_seconds() > QUIET_S:
            break
        for key in effect.keys:
            object_id = view.resolve_key(key)
            if object_id is None or object_id[0].kind in ("Event", "EndpointSlice", "Endpoints"):
                continue
            creation = _find_creation(view, object_id, effect)
            if creation is None:
                continue
            writes, index = creation
            if owners is not None and not _belongs(writes[index], owners):
                continue
            if object_id[0].kind == "Pod":
                # A StatefulSet's pods reuse their names.
                own_writes = [write for write in writes if write.kv.create_revision == effect.revision]
                pods.append(_pod_span(view, object_id[1], object_id[2], own_writes))
                ends = [span.end for span in pods]
                all_ready_at = dt.datetime.fromisoformat(max(ends)) if all(ends) else None
            elif effect not in change.writes if owners else effect.revision != change.revision:
                decisions.append(_decision_span(view, object_id, writes, index))
    ends = [span.end for span in (*pods, *decisions)]
    done = all(ends)
    ended_at = dt.datetime.fromisoformat(max(ends)) if ends and done else view.now if ends else first.time
    first_action = finding_of(view, first._replace(keys=(subject,)) if owners and subject in first.keys else first)
    span = Span(
        name=first_action.text if first_action is not None else f"{writer(change.actor)} made a change",
        kind="change",
        start=rfc3339_micro(first.time),
        end=rfc3339_micro(ended_at) if done else "",
        revision=change.revision,
        spans=(*decisions, *pods),
    )
    seconds = max((ended_at - first.time).total_seconds(), 0.0)
    return Trace(
        revision=change.revision,
        actor=change.actor,
        span=span,
        seconds=seconds,
        done=done,
        shares=shares(pods),
        summary=summary(pods, seconds),
    )


def _uids(view: View, key: str) -> set[str] | None:
    """Return the UIDs that a namespaced object has had.

    Return None for other keys, because a change to a node affects pods that the node does not own.
    """
    object_id = view.resolve_key(key) if key else None
    if object_id is None or not object_id[1]:
        return None
    return {KubeObject.decode(write.kv.value).uid for write in view.writes(*object_id) if write.kv.value}


def _belongs(creation: PastWrite, owners: set[str]) -> bool:
    """Return whether a new object is in `owners` or has an owner there. If so, add its UID to `owners`."""
    metadata = KubeObject.decode(creation.kv.value).metadata
    if any(owner.uid in owners for owner in metadata.owner_references):
        owners.add(metadata.uid)
    return metadata.uid in owners


def summary(pods: Sequence[Span], seconds: float) -> str:
    """One sentence on where the time went. Steps that ran in several pods at once are counted once."""
    waiting = [pod for pod in pods if not pod.end]
    if waiting:
        state = "has no node" if waiting[0].spans[-1].kind == "schedule" else "has not become ready on its node"
        return f"After {seconds:.1f} s, {waiting[0].object} {state}; `steer why` explains it."
    if not pods:
        return "No containers had to be started."
    steps = [step for pod in pods for step in pod.spans]
    spent = {kind: _covered(step for step in steps if step.kind == kind) for kind in PARTS}
    spent["between"] = seconds - _covered(pods)
    kind = max(spent, key=lambda kind: spent[kind])
    longest = max((step for step in steps if step.kind == kind), key=lambda step: _covered([step]), default=None)
    activity = ACTIVITIES[kind].format(longest.name.partition(" ")[2] if longest is not None else "")
    return f"The largest part, {spent[kind]:.1f} of {seconds:.1f} s, went to {activity}."


def _covered(spans: Iterable[Span]) -> float:
    """The seconds during which at least one of the finished spans ran."""
    total, reached = 0.0, 0.0
    for span in sorted(spans, key=lambda span: span.start):
        start, end = (dt.datetime.fromisoformat(text).timestamp() for text in (span.start, span.end))
        total, reached = total + max(end - max(start, reached), 0.0), max(reached, end)
    return total


def shares(pods: Iterable[Span]) -> dict[str, float]:
    """Return the fraction of the pods' total start time that each kind of step takes."""
    spent = dict.fromkeys(PARTS, 0.0)
    for part in (part for pod in pods for part in pod.spans if part.end):
        started, ended = (dt.datetime.fromisoformat(text) for text in (part.start, part.end))
        spent[part.kind] += (ended - started).total_seconds()
    total = sum(spent.values())
    return {kind: round(seconds / total, 4) for kind, seconds in spent.items()} if total else {}


def _find_creation(
    view: View, place: tuple[Resource, str, str], effect: Written
) -> tuple[Sequence[PastWrite], int] | None:
    """Return an object's writes and the index of `effect`. None if it is not the creation, or is hidden."""
    writes = view.writes(*place)
    for index, write in enumerate(writes):
        if write.kv.mod_revision == effect.revision:
            return (writes, index) if write.kv.create_revision == effect.revision else None
    return None


def _decision_span(view: View, place: tuple[Resource, str, str], writes: Sequence[PastWrite], index: int) -> Span:
    """Return the span from the revision that a controller observed to its write."""
    write = writes[index]
    observed = view.written(write.cause.revision)
    return Span(
        name=f"{writer(write.cause.actor)} {describe_write(place[0], place[2], writes, index)}",
        kind="decision",
        object=label(place[0].singular, place[2]),
        start=rfc3339_micro(observed.time if observed is not None else write.time),
        end=rfc3339_micro(write.time),
        revision=write.kv.mod_revision,
    )


def _pod_span(view: View, namespace: str, name: str, writes: Sequence[PastWrite]) -> Span:
    """Return the span from a pod's creation until it first became ready."""
    ordered = [
        (write, Pod.decode(write.kv.value)) for write in reversed(writes) if write.kv.value and not write.deleted
    ]
    created = ordered[0][0]
    bound = next((write for write, pod in ordered if pod.spec.node_name), None)
    ready = next((write for write, pod in ordered if pod.ready or pod.status.phase == "Succeeded"), None)
    steps = [
        _Step("schedule", "schedule", bound.time if bound is not None else None, bound.kv.mod_revision if bound else 0)
    ]
    if bound is not None:
        steps += _steps_on_node(view.events(ordered[0][1].uid, namespace))
        steps.append(
            _Step("probe", "become ready", ready.time if ready else None, ready.kv.mod_revision if ready else 0)
        )
    spans, started = [], created.time
    limit = ready.time if ready is not None else None
    for step in steps:
        end = step.end
        if end is not None:
            # Clamp the step between the end of the previous step and the time at which the pod became ready.
            end = max(end, started) if limit is None else min(max(end, started), max(limit, started))
        spans.append(
            Span(
                name=step.name,
                kind=step.kind,
                start=rfc3339_micro(started),
                end=rfc3339_micro(end) if end is not None else "",
                revision=step.revision,
            )
        )
        if end is None:
            break
        started = end
    return Span(
        name=f"pod {name}" + (f" on {ordered[-1][1].spec.node_name}" if bound is not None else ""),
        kind="pod",
        object=label("pod", name),
        start=rfc3339_micro(created.time),
        end=rfc3339_micro(ready.time) if ready is not None else "",
        revision=created.kv.mod_revision,
        spans=tuple(spans),
    )


def _steps_on_node(events: Sequence[Event]) -> Iterator[_Step]:
    """Yield the steps that an agent's events report: the pod's setup, then image pulls and container starts."""
    stamped = sorted((event for event in events if stamp(event) is not None), key=lambda event: stamp(event) or 0.0)
    seen: set[tuple[str, str]] = set()
    first = True
    for event in stamped:
        container = event.involved_object.field_path.partition("{")[2].rstrip("}")
        if not container or (event.reason, container) in seen:
            continue
        seen.add((event.reason, container))
        when = dt.datetime.fromtimestamp(stamp(event) or 0.0, dt.UTC)
        if first:
            yield _Step("setup", "set up network and volumes", when)
            first = False
        if event.reason == "Pulled" and (image := _pulled_image(event)):
            yield _Step("pull", f"pull {image}", when)
        elif event.reason == "Started":
            yield _Step("start", f"start {container}", when)


def _pulled_image(event: Event) -> str:
    """Return the image of a Pulled event, or "" if it was already present."""
    return event.metadata.annotations.get(EVENT_PULLED_IMAGE, "")


def stamp(event: Event) -> float | None:
    """Return the Unix time that is encoded at the end of an event's name, or None if there is none."""
    text = event.metadata.name.rpartition(".")[2]
    try:
        return int(text, 16) / 1e9 if len(text) == TIMESTAMP_DIGITS else None
    except ValueError:
        return None
