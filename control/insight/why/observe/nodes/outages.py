"""Explains afterwards that a node was silent, why, and which pods that affected.

A pod's outages come from its own events and history, so the caller needs no access to Nodes.
"""

from __future__ import annotations

import datetime as dt
from collections.abc import Iterator
from dataclasses import replace
from typing import Final, NamedTuple

from control.controllers.nodes import nodelifecycle
from control.insight.why.cause import Cause
from control.insight.why.clues import graph, pastpods
from control.insight.why.clues.pastpods import PastPod
from control.insight.why.cluster.view import View
from control.insight.why.explanation import Explanation, Grade, context, label
from control.views.kinds import NODE_NOT_READY
from steersman.answers import Finding
from steersman.clock import rfc3339
from steersman.document import Document
from steersman.types import Node, Pod
from steersman.types.meta import PartialObject
from steersman_common.nodes import silences
from steersman_common.nodes.silences import Silence

RECENT_S: Final = 3600  # an older outage is only listed in the evidence
MAX_LISTED: Final = 10
CODE: Final = "node-was-silent"


class Outage(NamedTuple):
    """A node's silence, and its effect on one pod.

    Attributes:
        time: when the pod was evicted, or else when the silence ended.
        silence: None if the node has not returned, or the caller cannot see the record.
        pod: empty for the node itself.
    """

    node: str
    time: dt.datetime
    silence: Silence | None
    pod: str = ""
    evicted: bool = False

    @property
    def cause(self) -> Cause:
        if self.silence is None:
            return Cause("node-was-silent", "node {node} had stopped sending heartbeats", node=self.node)
        return Cause(
            "node-was-silent",
            "node {node} was silent for {duration}: {reason}",
            node=self.node,
            duration=self.silence.duration,
            reason=self.silence.description,
        )

    @property
    def advice(self) -> str:
        return f"if this happens again, {self.silence.advice}" if self.silence else f"check node {self.node}"

    @property
    def effect(self) -> str:
        if not self.pod:
            return "was out of contact"
        return f"pod {self.pod} was {'evicted' if self.evicted else 'out of contact'}"

    def finding(self) -> Finding:
        effect = f"{self.effect} when " if self.pod else ""
        return Finding(text=f"{effect}{self.cause}", object=label("node", self.node), time=rfc3339(self.time))


def of_object(view: View, key: graph.Key, document: Document) -> list[Outage]:
    """Return the outages of a node, a pod or a workload, newest first."""
    subject = PartialObject.from_dict(document)
    outages: list[Outage] = []
    if key.kind == "v1/Node":
        outages += (Outage(key.name, each.ended, each) for each in silences.recorded(subject.metadata.annotations))
    elif key.kind == "v1/Pod":
        pod = Pod.from_dict(document)
        outages += (Outage(pod.spec.node_name, each.ended, each) for each in silences_of(view, pod))
    elif key.resource.kind in graph.WORKLOADS:
        for past in pastpods.of_workload(view, subject, (NODE_NOT_READY, silences.NODE_RETURNED)):
            outages += _of_member(view, past)
    return sorted(outages, key=lambda outage: (outage.time, outage.evicted), reverse=True)[:MAX_LISTED]


def silences_of(view: View, pod: Pod) -> list[Silence]:
    """Return the silences of a pod's node that ended while the pod was there, oldest first."""
    events = (event for event in view.events(pod.uid, pod.namespace) if event.reason == silences.NODE_RETURNED)
    return [silence for event in events for silence in silences.recorded(event.metadata.annotations)]


def _of_member(view: View, past: PastPod) -> Iterator[Outage]:
    evicted = eviction(view, past)
    if evicted is not None:
        yield evicted
    for silence in silences_of(view, past.pod):
        if evicted is None or silence != evicted.silence:
            yield Outage(past.pod.spec.node_name, silence.ended, silence, past.pod.name)


def eviction(view: View, past: PastPod) -> Outage | None:
    """Return the outage for which the cluster deleted a pod, if it did."""
    pod, deletion = past
    ready = pod.condition("Ready")
    if deletion is None or ready is None or ready.reason != NODE_NOT_READY:
        return None
    if deletion.cause.actor != nodelifecycle.NAME:
        return None
    return at(view, pod, deletion.time)._replace(time=deletion.time, evicted=True)


def at(view: View, pod: Pod, time: dt.datetime) -> Outage:
    """Return the outage of a pod whose node was silent at a certain time."""
    name = pod.spec.node_name
    for silence in _known_silences(view, pod):
        if -1 <= (silence.ended - time).total_seconds() <= silence.seconds:  # `ended` is rounded down
            return Outage(name, silence.ended, silence, pod.name)
    return Outage(name, time, None, pod.name)


def _known_silences(view: View, pod: Pod) -> Iterator[Silence]:
    yield from silences_of(view, pod)
    if node := view.get(Node, "", pod.spec.node_name):  # a pod that was removed before the return has no event
        yield from silences.recorded(node.metadata.annotations)


def added_to(view: View, explanation: Explanation, outages: list[Outage], within_s: float = RECENT_S) -> Explanation:
    """Add outages to an answer. The last eviction, or else the last outage, is the cause if there is nothing else to say."""
    explanation = replace(explanation, findings=(*explanation.findings, *(outage.finding() for outage in outages)))
    recent = [outage for outage in outages if (view.now - outage.time).total_seconds() <= within_s]
    if not recent or explanation.cause.code == CODE:
        return explanation
    last = next((outage for outage in recent if outage.evicted), recent[0])
    age = view.age(last.time)
    if explanation.grade >= Grade.PAST and not explanation.cause:
        state = f"{explanation.state}, but {last.effect} {age} ago"
        return replace(explanation, grade=Grade.PAST, state=state, cause=last.cause, remedy=last.advice)
    return replace(explanation, details=(*explanation.details, context(f"{age} ago, {last.finding().text}")))
