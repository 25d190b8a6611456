"""Builds a Job's pods, assigns their completion indexes, and selects surplus pods.

An indexed pod has its index in an annotation, a label, the variable JOB_COMPLETION_INDEX and its hostname.

With backoffLimitPerIndex, each pod has an annotation that counts the earlier failures of its index. The last failed pod
of an index therefore keeps its finalizer until a replacement carries the count forward.
"""

from __future__ import annotations

import datetime as dt
from collections.abc import Iterable, Mapping, Sequence
from itertools import islice
from typing import Any

import msgspec

from steersman._reconciliation.intents import Patch
from steersman_common.annotations import JOB_FAILED
from steersman_control.controllers.workloads import job_policies as policies
from steersman_control.controllers.workloads import pods as workload_pods
from steersman_control.controllers.workloads.pods import GENERATED_BASE_MAX, deletion_rank
from steersman_control.views.kinds import Job, Pod

PREFIX = "batch.kubernetes.io/"
FINALIZER = f"{PREFIX}job-tracking"
INDEX = f"{PREFIX}job-completion-index"
FAILURES = f"{PREFIX}job-index-failure-count"
IGNORED_FAILURES = f"{PREFIX}job-index-ignored-failure-count"
INDEX_VARIABLE = "JOB_COMPLETION_INDEX"


def tracked(pod: Pod) -> bool:
    """Return whether a pod still has the tracking finalizer."""
    return FINALIZER in pod.metadata.finalizers


def has_restarted(pod: Pod) -> bool:
    statuses = (*pod.status.container_statuses, *pod.status.init_container_statuses)
    return any(status.restart_count for status in statuses)


def stop_pod(pod: Pod, reason: str) -> Patch:
    """Make the node stop a pod. Unlike a deleted pod, it stays as Failed and keeps its logs."""
    patch = {"metadata": {"annotations": {JOB_FAILED: reason}}, "spec": {"activeDeadlineSeconds": 1}}
    return Patch.of(pod, patch)


def is_stopped(pod: Pod) -> bool:
    """Whether `stop_pod` was applied to the pod."""
    return JOB_FAILED in pod.metadata.annotations and pod.spec.active_deadline_seconds == 1


def index_of(pod: Pod) -> int | None:
    """Return a pod's completion index, if it has one."""
    text = pod.metadata.annotations.get(INDEX, "")
    return int(text) if text.isdecimal() else None


def indexed(job: Job) -> bool:
    return job.spec.completion_mode == "Indexed"


def indexes_of(pods: Iterable[Pod]) -> set[int]:
    return {index for pod in pods if (index := index_of(pod)) is not None}


def pod_document(job: Job, index: int | None = None, replaced: Pod | None = None) -> dict[str, Any]:
    """Build a pod from the Job's template. `replaced` is the last failed pod of the same index."""
    document = workload_pods.pod_document(job, msgspec.json.decode(job.spec.template))
    metadata, spec = document["metadata"], document["spec"]
    metadata["finalizers"] = [*(name for name in metadata.get("finalizers", ()) if name != FINALIZER), FINALIZER]
    if index is not None:
        suffix = f"-{index}-"
        metadata["generateName"] = job.name[: GENERATED_BASE_MAX - len(suffix)] + suffix
        metadata.setdefault("labels", {})[INDEX] = str(index)
        metadata.setdefault("annotations", {})[INDEX] = str(index)
        if job.spec.backoff_limit_per_index is not None:
            failures, ignored = next_failures(replaced, job)
            metadata["annotations"][FAILURES] = str(failures)
            if ignored:
                metadata["annotations"][IGNORED_FAILURES] = str(ignored)
        spec["hostname"] = f"{job.name}-{index}"
        for container in (*spec.get("initContainers", ()), *spec.get("containers", ())):
            _set_index_variable(container)
    return document


def _set_index_variable(container: dict[str, Any]) -> None:
    variables = container.setdefault("env", [])
    if not any(variable.get("name") == INDEX_VARIABLE for variable in variables):
        source = {"fieldRef": {"apiVersion": "v1", "fieldPath": f"metadata.labels['{INDEX}']"}}
        variables.append({"name": INDEX_VARIABLE, "valueFrom": source})


def _count(pod: Pod, annotation: str) -> int:
    text = pod.metadata.annotations.get(annotation, "")
    return int(text) if text.isdecimal() else 0


def next_failures(replaced: Pod | None, job: Job) -> tuple[int, int]:
    """Return an index's counted and ignored failures, including the failure of `replaced`."""
    if replaced is None:
        return 0, 0
    counted, ignored = _count(replaced, FAILURES), _count(replaced, IGNORED_FAILURES)
    if policies.verdict(replaced, job)[0] == policies.IGNORE:
        return counted, ignored + 1
    return counted + 1, ignored


def index_failed(pod: Pod, job: Job) -> bool:
    """Whether a failed pod was its index's last try."""
    limit = job.spec.backoff_limit_per_index
    if limit is None:
        return False
    action = policies.verdict(pod, job)[0]
    return action == policies.FAIL_INDEX or (action != policies.IGNORE and _count(pod, FAILURES) >= limit)


def last_failures(pods: Iterable[Pod], job: Job, excluded: set[int]) -> dict[int, Pod]:
    """Return the last failed pod of each index that is not `excluded`."""
    latest: dict[int, Pod] = {}

    def rank(pod: Pod) -> tuple[int, dt.datetime]:
        return _count(pod, FAILURES) + _count(pod, IGNORED_FAILURES), policies.ended_at(pod)

    for pod in pods:
        index = index_of(pod)
        if index is None or index in excluded or index >= (job.spec.completions or 0) or not policies.failed(pod, job):
            continue
        if index not in latest or rank(latest[index]) <= rank(pod):
            latest[index] = pod
    return latest


def next_indexes(
    job: Job, count: int, taken: set[int], failures: Mapping[int, Pod], now: dt.datetime
) -> tuple[list[int], float | None]:
    """Return those of the `count` lowest free indexes that may start now, and the seconds until the next one may."""
    indexes: list[int] = []
    soonest: float | None = None
    free = (index for index in range(job.spec.completions or 0) if index not in taken)
    for index in islice(free, count):
        if (last := failures.get(index)) is not None:
            wait = policies.backoff_remaining(sum(next_failures(last, job)), policies.ended_at(last), now)
            if wait > 0:
                soonest = wait if soonest is None else min(soonest, wait)
                continue
        indexes.append(index)
    return indexes, soonest


def surplus(job: Job, active: Sequence[Pod], desired: int) -> list[Pod]:
    """Select pods to delete: those with an invalid or duplicate index, and the lowest ranked above `desired`."""
    ranked = sorted(active, key=lambda pod: deletion_rank(pod, {}))
    to_delete: list[Pod] = []
    if indexed(job):
        seen_indexes: set[int] = set()
        for pod in reversed(ranked):  # if two pods have the same index, keep the more advanced pod
            index = index_of(pod)
            if index is None or index >= (job.spec.completions or 0) or index in seen_indexes:
                to_delete.append(pod)
            else:
                seen_indexes.add(index)
    names = {pod.name for pod in to_delete}
    remaining = [pod for pod in ranked if pod.name not in names]
    return to_delete + remaining[: max(len(remaining) - desired, 0)]
