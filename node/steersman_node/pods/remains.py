"""Decides what to keep of a deleted pod: the logs that `kubectl logs` could last print, and what finds them. Pure.

A pod's creator chooses its labels and its controller, as for any search among living pods. They are bounded here, and
decide neither permissions nor shares. Those follow from the namespace's UID, which the agent records itself.
"""

from __future__ import annotations

import datetime as dt
from collections.abc import Iterator
from pathlib import Path
from typing import Final

from steersman.clock import parse_time, rfc3339
from steersman.types.core import Pod
from steersman_common.annotations import EXPECTED_UNREADY
from steersman_common.kubelet.state import ContainerLocal, PodLocal, Running, Terminated, Waiting
from steersman_common.kubelet.streams import RefusedError
from steersman_common.pods.keptlogs import KeptLog, KeptPod, Owner
from steersman_common.wellknown import CONTAINER_STATUS_UNKNOWN, DEFAULT_CONTAINER
from steersman_node.keptlogs.files import Entry
from steersman_node.keptlogs.store import KEPT_FOR
from steersman_node.pods.podlogs import log_attempt
from steersman_node.runtime.interface import ContainerKey, log_directory
from steersman_node.state.assignments import Assignments

MAX_LOGS: Final = 64  # instances of one pod
MAX_LABEL_BYTES: Final = 2 << 10
MAX_NAME: Final = 253
UNREADY_S: Final = 10  # after its probes have begun, a container that is unready for less was only starting


def record_origin(pod: Pod, local: PodLocal, assignments: Assignments) -> bool:
    """Note a pod's namespace and workload, which may be gone when the pod is. Returns whether anything changed."""
    before = local.namespace_uid, local.workload
    namespace = assignments.objects["Namespace"].get(pod.namespace)
    if not local.namespace_uid and namespace is not None:
        is_older = (namespace.metadata.creation_timestamp or "") <= (pod.metadata.creation_timestamp or "")
        if is_older:  # else the pod is from an earlier namespace with this name
            local.namespace_uid = namespace.uid
    local.workload = assignments.workloads.get(pod.uid, local.workload)
    return before != (local.namespace_uid, local.workload)


def is_unready(pod: Pod, local: PodLocal, now: dt.datetime) -> bool:
    """Whether a running container has had the time to pass its probes, and is not ready."""
    if pod.metadata.annotations.get(EXPECTED_UNREADY) == "true":
        return False
    for spec in pod.spec.containers:
        container = local.containers.get(spec.name)
        delays = [probe.initial_delay_seconds for probe in (spec.startup_probe, spec.readiness_probe) if probe]
        if container is None or not isinstance(container.state, Running) or container.ready or not delays:
            continue
        if (now - parse_time(container.state.started_at)).total_seconds() >= max(delays) + UNREADY_S:
            return True
    return False


def remains(pod: Pod, local: PodLocal, node: str, logs_root: Path, now: dt.datetime) -> tuple[Entry, list[Path]]:
    """Return the entry of a pod that is torn down, and the file of each of its logs."""
    default = pod.metadata.annotations.get(DEFAULT_CONTAINER, "")
    containers = [*local.containers.values(), *local.init.values(), *local.ephemeral.values()]
    # Sidecars are stopped when the work is done, with any exit code.
    has_succeeded = bool(local.containers) and all(container.succeeded for container in local.containers.values())
    logs = []
    paths = []
    for container in sorted(containers, key=lambda container: container.name != default):
        may_fail = container.name not in local.ephemeral and not (has_succeeded and container.name in local.init)
        for attempt, kept in _instances(pod, container, rfc3339(now - KEPT_FOR), may_fail=may_fail):
            key = ContainerKey(pod.uid, pod.namespace, pod.name, container.name, attempt)
            logs.append(kept)
            paths.append(log_directory(logs_root, key) / f"{attempt}.log")
    reason = local.ended[0] if local.ended else ""
    if not reason and local.was_unready and not any(kept.failed for kept in logs):
        reason = "NotReady"
    kept_pod = KeptPod(pod.name, pod.uid, node, rfc3339(now), tuple(logs[:MAX_LOGS]), _owners(pod, local), reason)
    labels = dict(pod.metadata.labels)
    has_few_labels = sum(len(name) + len(value) for name, value in labels.items()) <= MAX_LABEL_BYTES
    return Entry(kept_pod, local.namespace_uid, labels if has_few_labels else None), paths[:MAX_LOGS]


def _instances(pod: Pod, container: ContainerLocal, recent: str, *, may_fail: bool) -> Iterator[tuple[int, KeptLog]]:
    """Yield the last instance and the one before. The one before is a failure only if it crashed after `recent`."""
    is_waiting = isinstance(container.state, Waiting)
    for previous in (True,) if is_waiting else (False, True):
        try:
            attempt = log_attempt(pod, container.name, container, previous=previous)
        except RefusedError:
            continue
        end = container.last if previous else container.state
        if not isinstance(end, Terminated):
            yield attempt, KeptLog(container.name, previous)
            continue
        if previous and not is_waiting:
            failed = not end.was_stopped and end.reason != CONTAINER_STATUS_UNKNOWN and end.finished_at >= recent
        else:
            failed = not end.was_stopped or end.reason == CONTAINER_STATUS_UNKNOWN
        failed = failed and may_fail and end.exit_code != 0
        yield attempt, KeptLog(container.name, previous, end.exit_code, end.reason, end.finished_at, failed)


def _owners(pod: Pod, local: PodLocal) -> tuple[Owner, ...]:
    return tuple(
        Owner(owner.kind[:MAX_NAME], owner.name[:MAX_NAME], owner.uid[:MAX_NAME])
        for owner in (pod.metadata.controller, local.workload)
        if owner is not None
    )
