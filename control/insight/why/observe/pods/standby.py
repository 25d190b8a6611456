"""Tells pods that wait by design, such as standbys and placeholders, from pods that keep an application down."""

from __future__ import annotations

from dataclasses import replace
from typing import Final

from control.insight.health.pods import ROLE, active_peer, probes_role
from control.insight.why.cause import Cause
from control.insight.why.cluster.view import View, cluster_of
from control.insight.why.explanation import Explanation, Grade, context
from steersman.answers import LogReference
from steersman.types import Pod

RULE: Final = "standby"
LOG_LINES: Final = 5


def regraded(view: View, pod: Pod, problem: Explanation) -> Explanation:
    """Lower the grade of a pod that is pending, or that runs without being ready, if nothing is seen to depend on it."""
    if problem.grade is not Grade.WRONG:
        return problem
    is_pending = not pod.spec.node_name
    if is_pending and pod.spec.priority < 0:
        hint = context(f"its priority is {pod.spec.priority}, so it is meant to wait for spare capacity")
        return replace(problem, grade=Grade.NOTE, details=(hint,))
    peer = active_peer(pod, cluster_of(view))
    if peer is None:
        return problem  # its Service is down, or a rollout is stuck
    hint = context(f"Service {peer.service.name} still answers, from pod {peer.pod.name}")
    may_stand_by = not is_pending and (peer.is_twin or problem.is_symptom)
    return replace(problem, grade=Grade.DEGRADED, rule=RULE if may_stand_by else "", details=(hint,))


def _has_role(view: View, pod: Pod) -> bool:
    """Whether a pod's readiness probes or its last log lines speak of a role."""
    if probes_role(pod):
        return True
    for container in pod.spec.containers:
        log = view.read_log(pod.namespace, LogReference(pod=pod.name, container=container.name)) or ()
        if any(map(ROLE.search, log[-LOG_LINES:])):
            return True
    return False


def excused(view: View, observed: Explanation, explained: Explanation) -> Explanation:
    """Call an unready pod a standby if it has a role, and the investigation has found no error about anything else."""
    logged = [detail.text for detail in explained.details if detail.kind == "log" and detail.text in explained.error]
    if explained.rule != RULE or observed.pod is None or not all(map(ROLE.search, logged)):
        return explained
    if (explained.cause != observed.cause and not (explained.is_symptom or logged)) or not _has_role(
        view, observed.pod
    ):
        return explained
    cause = Cause(
        "standby",
        "pod {pod} does not pass its readiness probe, as a standby does, while its Service answers",
        pod=observed.pod.name,
    )
    return replace(
        observed,
        grade=Grade.NOTE,
        cause=cause,
        remedy="if all pods should serve, read this pod's log and check its probe",
        is_symptom=False,
        details=(context(observed.cause), *observed.details),
    )
