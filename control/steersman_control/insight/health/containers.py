"""Judges one container of a pod from its status."""

from __future__ import annotations

import re
from typing import Final

from msgspec import UNSET

from steersman.types import Event, Pod
from steersman.types.core import Container, ContainerStateTerminated, ContainerStatus, Probe
from steersman_common.pods import oomkills
from steersman_common.pods.containeroptions import valid_options_of
from steersman_common.wellknown import CONTAINER_STATUS_UNKNOWN
from steersman_control.insight.health.cluster import Cluster, last_seen, time_of
from steersman_control.insight.health.result import HEALTHY, Health, Reason, State, fine, unknown, waiting, wrong

PULL_FAILURES: Final = frozenset(("ErrImagePull", "ImagePullBackOff", "InvalidImageName", "ErrImageNeverPull"))
STARTING: Final = frozenset(("", "ContainerCreating", "PodInitializing", "WaitingForAttach"))  # nothing is wrong yet
SHUTDOWN_CODES: Final = (0, 137, 143)  # a container ends with one of these when its node shuts down
CRASH_LOOP_RESET_S: Final = 600  # after a run this long, a restart is not part of a crash loop, as in Kubernetes
STABLE_AFTER_S: Final = 10  # a restarted container has recovered when it outlives its previous run by this long
EVENT_DELAY_S: Final = 300  # repeated events are rate-limited, so the last one can be this old
_PROBE_KILL: Final = re.compile(
    r" failed (liveness|startup) probe"
)  # the kubelet's wording, after the container's name


def of_container(pod: Pod, container: Container, status: ContainerStatus, cluster: Cluster) -> Health:
    """Judge a container or an init container of a pod that has not finished."""
    state = status.state
    last_run = status.last_state.terminated
    if state.terminated is not None:
        return _of_terminated(pod, container, status, state.terminated, cluster)
    if state.waiting is not None and state.waiting.reason == "CrashLoopBackOff" and last_run is not None:
        return _of_restarting(pod, status, last_run, cluster)
    if state.waiting is not None and state.waiting.reason not in STARTING:
        reason = Reason.IMAGE_PULL if state.waiting.reason in PULL_FAILURES else Reason.CANNOT_START
        return wrong(reason, state.waiting.message or state.waiting.reason)
    if last_run is not None and _is_in_crash_loop(pod, status, cluster):
        return _crashing(status, last_run)
    kill = process_kill(pod, status, cluster)
    if kill is not None and not cluster.has_passed(CRASH_LOOP_RESET_S, last_seen(kill)):
        return wrong(Reason.OUT_OF_MEMORY, f"a process in container {status.name} was OOM-killed")
    if failed := failed_devices(status):
        return wrong(Reason.FAILED, f"container {status.name} has an unhealthy device of {min(failed)}")
    if state.running is None or status.ready:
        return HEALTHY
    has_started = status.started is UNSET or status.started
    probe = container.readiness_probe if has_started else container.startup_probe
    if probe is None:
        return HEALTHY
    message = f"container {status.name} does not pass its {'readiness' if has_started else 'startup'} probe"
    if state.running.started_at and cluster.has_passed(allowed_s(probe), state.running.started_at):
        return wrong(Reason.NOT_READY, message)
    return waiting(Reason.NOT_READY, message)


def allowed_s(probe: Probe) -> int:
    """How long a probe may fail after the start before that has an effect."""
    return probe.initial_delay_seconds + probe.period_seconds * probe.failure_threshold


def _is_in_crash_loop(pod: Pod, status: ContainerStatus, cluster: Cluster) -> bool:
    """Whether a container that runs, or is being created, is probably between two crashes. One restart is no loop."""
    last_run = status.last_state.terminated
    if last_run is not None and last_run.reason == "StartError" and status.state.running is None:
        return not cluster.has_passed(CRASH_LOOP_RESET_S, last_run.finished_at)
    if last_run is None or status.restart_count < 2 or not 0 <= _duration_s(last_run) < CRASH_LOOP_RESET_S:
        return False
    if running := status.state.running:
        has_recovered = cluster.has_passed(_duration_s(last_run) + STABLE_AFTER_S, running.started_at)
    else:
        has_recovered = cluster.has_passed(CRASH_LOOP_RESET_S, last_run.finished_at)
    if has_recovered or last_run.reason == CONTAINER_STATUS_UNKNOWN:
        return False
    if last_run.reason == "OOMKilled" or last_run.exit_code not in SHUTDOWN_CODES:
        return True
    return probe_kill(pod, status, last_run, cluster) is not None


def _of_terminated(
    pod: Pod, container: Container, status: ContainerStatus, run: ContainerStateTerminated, cluster: Cluster
) -> Health:
    if not run.exit_code and (pod.spec.restart_policy != "Always" or container in pod.spec.init_containers):
        return HEALTHY
    if pod.deleting and run.exit_code in SHUTDOWN_CODES:
        return HEALTHY
    message = f"container {status.name} exited with code {run.exit_code}"
    if not valid_options_of(pod).restarts(run.exit_code, run.reason or "", status.restart_count):
        return wrong(Reason.FAILED, message) if run.exit_code else fine(Reason.STOPPED, message)
    health = _of_restarting(pod, status, run, cluster)
    if health.state is State.WRONG and pod.spec.restart_policy == "Always" and not status.restart_count:
        return waiting(Reason.PROGRESSING, message)
    return health


def _of_restarting(pod: Pod, status: ContainerStatus, run: ContainerStateTerminated, cluster: Cluster) -> Health:
    """Judge a container between two runs. One that exits with 0 may be a worker that relies on being restarted."""
    has_worked = not run.exit_code and _duration_s(run) >= STABLE_AFTER_S
    if has_worked and probe_kill(pod, status, run, cluster) is None:
        return unknown(Reason.NOT_READY, f"container {status.name} has exited with code 0, and will be restarted")
    return _crashing(status, run)


def _crashing(status: ContainerStatus, run: ContainerStateTerminated) -> Health:
    if run.reason == "OOMKilled":
        return wrong(Reason.OUT_OF_MEMORY, f"container {status.name} was OOM-killed")
    return wrong(Reason.CRASH_LOOPING, f"container {status.name} exits with code {run.exit_code}")


def _duration_s(run: ContainerStateTerminated) -> float:
    started = time_of(run.started_at)
    finished = time_of(run.finished_at)
    return (finished - started).total_seconds() if started and finished else 0.0


def probe_kill(
    pod: Pod, status: ContainerStatus, run: ContainerStateTerminated | None, cluster: Cluster
) -> Event | None:
    """Return the event with which a failed probe ended a run. One about an earlier run does not count."""
    started = time_of(run.started_at) if run is not None else None
    for event in reversed(cluster.objects.events(pod.uid, pod.namespace)):
        if event.reason == "Killing" and is_about(event, status.name) and killing_probe(event):
            killed = time_of(event.last_timestamp)
            if not (started and killed) or (started - killed).total_seconds() < EVENT_DELAY_S:
                return event
    return None


def killing_probe(event: Event) -> str:
    """Return the kind of the probe for which a container was stopped, or ""."""
    match = _PROBE_KILL.search(event.message)
    return match[1] if match else ""


def is_about(event: Event, container: str) -> bool:
    return event.involved_object.field_path.endswith(f"{{{container}}}")


def process_kill(pod: Pod, status: ContainerStatus, cluster: Cluster) -> Event | None:
    """Return the last report that a running container has lost a process other than its main one to an OOM kill."""
    if status.state.running is None:
        return None
    for event in cluster.shared(_process_kills, pod.namespace).get(pod.uid, ()):
        if is_about(event, status.name) and last_seen(event) >= (status.state.running.started_at or ""):
            return event
    return None


def _process_kills(namespace: str, cluster: Cluster) -> dict[str, list[Event]]:
    """Group the reports by their pod's UID, the newest first."""
    kills: dict[str, list[Event]] = {}
    for event in sorted(cluster.objects.marked(Event, namespace), key=last_seen):
        if event.reason == oomkills.PROCESS_EVENT:
            kills.setdefault(event.involved_object.uid, []).insert(0, event)
    return kills


def failed_devices(status: ContainerStatus) -> dict[str, list[str]]:
    """Return the unhealthy devices of a running container, by their resource."""
    failed: dict[str, list[str]] = {}
    if status.state.running is None:
        return failed
    for allocated in status.allocated_resources_status or ():
        for device in allocated.get("resources") or ():
            if device.get("health") == "Unhealthy":
                failed.setdefault(allocated["name"], []).append(device["resourceID"])
    return failed
