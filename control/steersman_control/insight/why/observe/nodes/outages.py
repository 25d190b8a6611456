"""Explains afterwards that a node was silent or not ready, why, and which pods that affected.

A pod's silences come from its own events and history, so the caller needs no access to Nodes.
"""

from __future__ import annotations

import datetime as dt
from collections.abc import Iterator
from dataclasses import replace
from typing import Final, NamedTuple

from steersman.answers import Finding
from steersman.clock import rfc3339
from steersman.document import Document
from steersman.types import Node, Pod
from steersman.types.meta import PartialObject
from steersman_common.nodes import silences
from steersman_common.nodes.silences import Silence
from steersman_common.pods import failover
from steersman_common.text.durations import human_duration
from steersman_common.wellknown import NODE_NOT_READY
from steersman_control.controllers.nodes import nodelifecycle
from steersman_control.insight.why.cause import Cause
from steersman_control.insight.why.clues import graph, pastpods, story, timeline
from steersman_control.insight.why.clues.pastpods import PastPod
from steersman_control.insight.why.cluster.view import View
from steersman_control.insight.why.explanation import Explanation, Grade, context, label
from steersman_control.insight.why.observe.nodes import deadnodes

RECENT_S: Final = 3600  # an older outage is only listed in the evidence
MAX_LISTED: Final = 10
EVICTED: Final = "evicted"
REPLACED: Final = "replaced"
POD_EVENTS: Final = (NODE_NOT_READY, silences.NODE_RETURNED, "TaintManagerEviction")  # reasons


class Outage(NamedTuple):
    """A time in which a node was silent or not ready, and its effect on the object in question.

    Attributes:
        time: when the pod was evicted, or else when the outage ended.
        pod: the affected pod of a workload.
        state: what that pod, or the object itself, was.
    """

    node: str
    time: dt.datetime
    cause: Cause
    advice: str
    pod: str = ""
    state: str = "out of contact"

    @property
    def effect(self) -> str:
        return f"pod {self.pod} was {self.state}" if self.pod else f"was {self.state}"

    def finding(self) -> Finding:
        text = f"{self.effect} when {self.cause}" if self.pod else str(self.cause)
        return Finding(text=text, object=label("node", self.node), time=rfc3339(self.time))


def _silent(node: str, silence: Silence) -> Outage:
    cause = Cause(
        "node-was-silent",
        "node {node} was silent for {duration}: {reason}",
        node=node,
        duration=silence.duration,
        reason=silence.description,
    )
    return Outage(node, silence.ended, cause, f"if this happens again, {silence.advice}")


def _unready(node: str, period: timeline.Unreadiness) -> Outage:
    cause = Cause(
        "node-was-not-ready",
        "node {node} was not ready for {duration}: {message}",
        node=node,
        duration=human_duration((period.ended - period.began).total_seconds()),
        message=period.message,
    )
    return Outage(
        node, period.ended, cause, "if this happens again, read the agent's log on the node", state="not ready"
    )


def of_object(view: View, key: graph.Key, document: Document) -> list[Outage]:
    """Return the outages of a node, a pod or a workload, newest first."""
    outages: list[Outage] = []
    if key.kind == "v1/Node":
        recorded = silences.recorded(document["metadata"].get("annotations") or {})
        outages += (_silent(key.name, silence) for silence in recorded)
        outages += (_unready(key.name, period) for period in timeline.unready_periods(view, key.name))
    elif key.kind == "v1/Pod":
        pod = Pod.from_dict(document)
        outages += (_silent(pod.spec.node_name, silence) for silence in silences_of(view, pod))
    elif key.resource.kind in graph.WORKLOADS:
        for past in pastpods.of_workload(view, PartialObject.from_dict(document), POD_EVENTS):
            outages += _of_member(view, past)
    return sorted(outages, key=lambda outage: outage.time, reverse=True)


def silences_of(view: View, pod: Pod) -> list[Silence]:
    """Return the silences of a pod's node that ended while the pod was there, oldest first."""
    events = (event for event in view.events(pod.uid, pod.namespace) if event.reason == silences.NODE_RETURNED)
    return [silence for event in events for silence in silences.recorded(event.metadata.annotations)]


def last_reboot(view: View, pod: Pod) -> dt.datetime | None:
    """Return when a pod's node last returned from a reboot."""
    returns = (silence.ended for silence in silences_of(view, pod) if silence.cause == silences.REBOOT)
    return timeline.last_reboot(view, pod.spec.node_name) or max(returns, default=None)


def _of_member(view: View, past: PastPod) -> Iterator[Outage]:
    evicted = eviction(view, past)
    if evicted is not None:
        yield evicted
    for silence in silences_of(view, past.pod):
        if evicted is None or not _covers(silence, evicted.time):
            yield _silent(past.pod.spec.node_name, silence)._replace(pod=past.pod.name)


def eviction(view: View, past: PastPod) -> Outage | None:
    """Return the outage for which the cluster deleted a pod, if it did."""
    pod, deletion = past
    if deletion is None or story.is_person(deletion.cause.actor):
        return None
    if deletion.cause.actor == nodelifecycle.NAME:
        state = EVICTED
    elif failover.is_superseded(pod):
        state = REPLACED
    else:
        return None
    outage = at(view, pod, deletion.time)
    return outage._replace(time=deletion.time, pod=pod.name, state=state) if outage else None


def at(view: View, pod: Pod, time: dt.datetime) -> Outage | None:
    """Return the outage of a pod's node at a certain time. `pod` is the pod as it was then."""
    node = pod.spec.node_name
    for silence in _known_silences(view, pod):
        if _covers(silence, time):
            return _silent(node, silence)
    for period in timeline.unready_periods(view, node):
        if period.began <= time <= period.ended:
            return _unready(node, period)
    if not deadnodes.is_on_silent_node(pod):
        return None
    cause = Cause("node-was-silent", "node {node} had stopped sending heartbeats", node=node)
    return Outage(node, time, cause, f"check node {node}")


def _covers(silence: Silence, time: dt.datetime) -> bool:
    return -1 <= (silence.ended - time).total_seconds() <= silence.seconds  # `ended` is rounded down


def _known_silences(view: View, pod: Pod) -> Iterator[Silence]:
    yield from silences_of(view, pod)
    if node := view.get(Node, "", pod.spec.node_name):  # a pod that was removed before the return has no event
        yield from silences.recorded(node.metadata.annotations)


def added_to(view: View, explanation: Explanation, outages: list[Outage], within_s: float = RECENT_S) -> Explanation:
    """Add outages to an answer. The last eviction, or else the last outage, is the cause if there is nothing else to say."""
    findings = (outage.finding() for outage in outages[:MAX_LISTED])
    explanation = replace(explanation, findings=(*explanation.findings, *findings))
    recent = [outage for outage in outages if (view.now - outage.time).total_seconds() <= within_s]
    if not recent or any(explanation.cause.includes(outage.cause) for outage in recent):
        return explanation
    last = next((outage for outage in recent if outage.state in (EVICTED, REPLACED)), recent[0])
    age = view.age(last.time)
    if explanation.grade >= Grade.PAST and not explanation.cause:
        state = f"{explanation.state}, but {last.effect} {age} ago"
        return replace(explanation, grade=Grade.PAST, state=state, cause=last.cause, remedy=last.advice)
    return replace(explanation, details=(*explanation.details, context(f"{age} ago, {last.finding().text}")))
