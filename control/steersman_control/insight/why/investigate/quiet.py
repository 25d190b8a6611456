"""Finds the faults of pods that stay ready, from their logs and their dependencies.

A repeated error or a broken dependency alone is a note, and a single line is nothing. It is harm if the cluster
confirms the error, if the program keeps repeating an error that its settings explain, or if its lookups show that it
keeps trying the broken dependency.
"""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import replace
from typing import Final

from steersman.answers import LogReference
from steersman.types import Pod
from steersman_control.insight.why.cause import Cause, with_quote
from steersman_control.insight.why.clues import errors, graph, ignored
from steersman_control.insight.why.clues.entries import Level, entries
from steersman_control.insight.why.clues.graph import Key
from steersman_control.insight.why.cluster.view import View
from steersman_control.insight.why.explanation import Explanation, Grade, symptom
from steersman_control.insight.why.fixes import advise_log
from steersman_control.insight.why.investigate import evidence, reasoning
from steersman_control.insight.why.observe.applications import dependencies, stale
from steersman_control.insight.why.observe.pods import pods
from steersman_control.insight.why.ranking import by_severity
from steersman_control.insight.why.wording import NOT_KNOWN

RECENT_LINES: Final = 100  # enough for two stack traces; the list of all problems reads many logs


def logs(view: View, subject: Key) -> set[tuple[str, LogReference]]:
    """The logs that `examine` reads, with their namespace."""
    return {(pod.namespace, log) for pod in _ready_pods(view, subject) for log in _logs(pod)}


def request_logs(view: View, subject: Key) -> None:
    """Start to read the logs that `examine` needs, so that they arrive concurrently."""
    for namespace, log in logs(view, subject):
        view.request_log(namespace, log)


def examine(view: View, subject: Key, state: str) -> Explanation | None:
    """Return the worst symptom in the ready pods of an object, whose own `state` is fine."""
    request_logs(view, subject)
    doubts = (doubt for pod in _ready_pods(view, subject) for doubt in _of_pod(view, subject, pod, state))
    return next(iter(by_severity(doubts)), None)


def _ready_pods(view: View, subject: Key) -> list[Pod]:
    if subject.resource.kind not in (*graph.WORKLOADS, "Pod", "Service"):
        return []
    ready = (pod for pod in evidence.pods_behind(view, subject) if pod.ready)
    return [pod for pod in ready if pod.spec.node_name not in view.nodes.silent]


def _logs(pod: Pod) -> list[LogReference]:
    return [LogReference(pod=pod.name, container=container.name) for container in pod.spec.containers]


def _of_pod(view: View, subject: Key, pod: Pod, state: str) -> Iterator[Explanation]:
    is_intended = ignored.ignores_lookups(view, subject) or ignored.has_intended_lookups(view, pod)
    is_cut_off = any(dependencies.suspected(view, pod))
    for log in _logs(pod):
        output = (view.read_log(pod.namespace, log) or ())[-RECENT_LINES:]
        reading = errors.read(output, has_exited=False, skips_lookups=is_intended)
        logged = reading.errors
        is_stuck = reading.last_words in logged and (reading.is_repeated or entries(output)[-1].level >= Level.FATAL)
        if not is_stuck:  # it may have continued without an optional host
            logged = [line for line in logged if not dependencies.has_given_up(view, pod, line)]
        if not logged:
            continue
        remedy = advise_log("read its log", log, pod.namespace)
        cause = Cause("logs-errors", "container {container} logs", container=log.container)
        doubt = symptom(f"{state}, but a pod logs errors", with_quote(cause, logged[0], NOT_KNOWN), remedy)
        doubt = replace(doubt, pod=pod, log=log, origin=pods.workload_ref(view, pod), is_logged=True)
        is_harm = is_cut_off or any(any(dependencies.confirmed(view, pod, line)) for line in logged)
        is_harm = is_harm or stale.in_errors(view, pod, log, logged) is not None
        if not is_harm:
            if not reading.is_repeated:
                continue
            report = reasoning.report_of(view, pod, doubt)
            fault = reasoning.by_settings(view, report) or stale.by_class(view, pod, log, report.telling)
            is_harm = fault is not None and fault.grade is Grade.WRONG
        yield replace(doubt, grade=Grade.DEGRADED if is_harm else Grade.NOTE)
    if is_cut_off:
        cause = Cause("uses-unreachable-service", "pod {pod} keeps running", pod=pod.name)
        doubt = symptom(f"{state}, but a pod uses an unreachable Service", cause, "")
        grade = Grade.DEGRADED if any(dependencies.retried(view, pod)) else Grade.NOTE
        yield replace(doubt, grade=grade, pod=pod, origin=pods.workload_ref(view, pod))
