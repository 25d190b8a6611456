"""Finds evidence that a workload ran without failing. Without it, going back to an earlier state is not advised.

Readiness alone is no evidence, because a container without probes is ready from its start until it crashes. Such a
container must have run for `FIRST_RUN_S`.
"""

from __future__ import annotations

import datetime as dt
from contextlib import closing
from typing import Final

from steersman.types import Pod
from steersman.types.core import Container, ContainerStatus
from steersman_control.insight.health import State
from steersman_control.insight.health.cluster import time_of
from steersman_control.insight.why.clues import graph, timeline
from steersman_control.insight.why.clues.graph import Key
from steersman_control.insight.why.cluster.view import View
from steersman_control.insight.why.observe.pods import pods
from steersman_control.store.history import PastWrite
from steersman_control.store.interface import CompactedError

FIRST_RUN_S: Final = 10  # a program that fails as it starts has usually ended by then


def worked_before(view: View, failing: Key, write: PastWrite) -> bool:
    """Whether a failing object's workload is known to have worked just before a write. Other kinds have no runs."""
    workload, _ = graph.template_of(view, failing)
    if workload.resource.kind not in (*graph.WORKLOADS, "Pod"):
        return True
    try:
        revision = timeline.last_revision_before(view, workload, write)
        with closing(view.at(revision)) as past:
            past.now = write.time
            return _worked(view, past, workload)
    except CompactedError:
        return False


def _worked(view: View, past: View, workload: Key) -> bool:
    document = past.get(workload.kind, workload.namespace, workload.name)
    if document is None or graph.health_of(past, workload, document).state is State.WRONG:
        return False
    status = document.get("status", {})
    if status.get("lastSuccessfulTime") or status.get("succeeded") or status.get("phase") == "Succeeded":
        return True
    return any(runs_well(view, pod) for pod in pods.members(past, document))


def runs_well(view: View, pod: Pod) -> bool:
    """Whether a version of a pod is ready, and its containers are neither about to crash nor between two crashes."""
    containers = {container.name: container for container in pod.spec.containers}
    statuses = pod.status.container_statuses
    return pod.ready and all(_lasted(view, pod, containers[status.name], status) for status in statuses)


def _lasted(view: View, pod: Pod, container: Container, status: ContainerStatus) -> bool:
    if status.restart_count:
        return run_seconds(view, pod, status) >= timeline.WORKED_S
    has_probe = container.readiness_probe is not None or container.startup_probe is not None
    return has_probe or run_seconds(view, pod, status) >= FIRST_RUN_S


def run_seconds(view: View, pod: Pod, status: ContainerStatus) -> float:
    """Return how long the run in a version of a pod has lasted, including the time after that version."""
    running = status.state.running
    started = time_of(running.started_at) if running is not None else None
    return (_end_of_run(view, pod, status) - started).total_seconds() if started else 0.0


def _end_of_run(view: View, pod: Pod, status: ContainerStatus) -> dt.datetime:
    for write in reversed(view.writes(*graph.key(view, "Pod", pod.namespace, pod.name))):
        if write.kv.mod_revision <= int(pod.metadata.resource_version):
            continue
        later = () if write.deleted else Pod.decode(write.kv.value).status.container_statuses
        if not any(other.name == status.name and other.state.running == status.state.running for other in later):
            return write.time
    return view.now
