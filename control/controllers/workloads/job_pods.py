"""The pods of a Job: what they look like, which indexes they stand for, and which of them are surplus.

An indexed pod has its index as an annotation, a label, the variable JOB_COMPLETION_INDEX and the end of its host name.
A Job that limits failures for each index has each pod say how often its index failed before; the last failed pod of an
index is therefore kept (its finalizer stays) until a pod that says so has taken its place.
"""

from __future__ import annotations

import datetime as dt
from collections.abc import Iterable, Mapping, Sequence
from typing import Any

import msgspec

from control.controllers.framework.ownerreferences import controller_reference
from control.controllers.workloads import job_policies as policies
from control.controllers.workloads.pods import GENERATED_BASE_MAX, deletion_rank
from control.views import Job, Pod
from steersman._reconciliation.intents import Patch
from steersman_common.annotations import JOB_FAILED

PREFIX = "batch.kubernetes.io/"
FINALIZER = f"{PREFIX}job-tracking"
INDEX = f"{PREFIX}job-completion-index"
FAILURES = f"{PREFIX}job-index-failure-count"
IGNORED_FAILURES = f"{PREFIX}job-index-ignored-failure-count"
INDEX_VARIABLE = "JOB_COMPLETION_INDEX"


def tracked(pod: Pod) -> bool:
    """Whether the pod's end is still to be counted."""
    return FINALIZER in pod.metadata.finalizers


def has_restarted(pod: Pod) -> bool:
    statuses = (*pod.status.container_statuses, *pod.status.init_container_statuses)
    return any(status.restart_count for status in statuses)


def stop_pod(pod: Pod, reason: str) -> Patch:
    """Make the node stop a pod. Unlike a deleted pod, it stays as Failed and keeps its logs."""
    patch = {"metadata": {"annotations": {JOB_FAILED: reason}}, "spec": {"activeDeadlineSeconds": 1}}
    return Patch(Pod, pod.name, patch, pod.namespace, uid=pod.uid)


def is_stopped(pod: Pod) -> bool:
    """Whether `stop_pod` was applied to the pod."""
    return JOB_FAILED in pod.metadata.annotations and pod.spec.active_deadline_seconds == 1


def index_of(pod: Pod) -> int | None:
    """The completion index that the pod stands for."""
    text = pod.metadata.annotations.get(INDEX, "")
    return int(text) if text.isdecimal() else None


def indexed(job: Job) -> bool:
    return job.spec.completion_mode == "Indexed"


def indexes_of(pods: Iterable[Pod]) -> set[int]:
    return {index for pod in pods if (index := index_of(pod)) is not None}


def pod_document(job: Job, index: int | None = None, replaced: Pod | None = None) -> dict[str, Any]:
    """The pod that the template describes, for an index of an indexed Job; `replaced` is the one that failed at it before."""
    template = msgspec.json.decode(job.spec.template)
    meta, spec = template.get("metadata") or {}, template.get("spec") or {}
    kept = {key: dict(meta[key]) for key in ("labels", "annotations") if meta.get(key)}
    finalizers = [name for name in meta.get("finalizers", ()) if name != FINALIZER]
    base = f"{job.name[: GENERATED_BASE_MAX - 1]}-"
    if index is not None:
        number = f"-{index}-"
        base = job.name[: GENERATED_BASE_MAX - len(number)] + number
        kept.setdefault("labels", {})[INDEX] = str(index)
        kept.setdefault("annotations", {})[INDEX] = str(index)
        if job.spec.backoff_limit_per_index is not None:
            failures, ignored = next_failures(replaced, job)
            kept["annotations"][FAILURES] = str(failures)
            if ignored:
                kept["annotations"][IGNORED_FAILURES] = str(ignored)
        spec["hostname"] = f"{job.name}-{index}"
        for container in (*spec.get("initContainers", ()), *spec.get("containers", ())):
            _set_index_variable(container)
    return {
        "apiVersion": "v1",
        "kind": "Pod",
        "metadata": {
            **kept,
            "generateName": base,
            "namespace": job.namespace,
            "finalizers": [*finalizers, FINALIZER],
            "ownerReferences": [controller_reference(job)],
        },
        "spec": spec,
    }


def _set_index_variable(container: dict[str, Any]) -> None:
    variables = container.setdefault("env", [])
    if not any(one.get("name") == INDEX_VARIABLE for one in variables):
        source = {"fieldRef": {"apiVersion": "v1", "fieldPath": f"metadata.labels['{INDEX}']"}}
        variables.append({"name": INDEX_VARIABLE, "valueFrom": source})


def _count(pod: Pod, annotation: str) -> int:
    text = pod.metadata.annotations.get(annotation, "")
    return int(text) if text.isdecimal() else 0


def next_failures(replaced: Pod | None, job: Job) -> tuple[int, int]:
    """How often an index failed once this pod of it has: failures that count, and ignored ones."""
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
    """The last failed pod of each index that is to be tried again: neither `excluded` nor taken by an active pod."""
    found: dict[int, Pod] = {}

    def rank(pod: Pod) -> tuple[int, dt.datetime]:
        return _count(pod, FAILURES) + _count(pod, IGNORED_FAILURES), policies.ended_at(pod)

    for pod in pods:
        index = index_of(pod)
        if index is None or index in excluded or index >= (job.spec.completions or 0) or not policies.failed(pod, job):
            continue
        if index not in found or rank(found[index]) <= rank(pod):
            found[index] = pod
    return found


def next_indexes(
    job: Job, count: int, taken: set[int], failures: Mapping[int, Pod], now: dt.datetime
) -> tuple[list[int], float | None]:
    """The lowest free indexes, at most `count`; and seconds until one of the other, failed indexes may be tried again."""
    found: list[int] = []
    soonest: float | None = None
    for index in range(job.spec.completions or 0):
        if len(found) == count:
            break
        if index in taken:
            continue
        if (last := failures.get(index)) is not None:
            wait = policies.pause(sum(next_failures(last, job)), policies.ended_at(last), now)
            if wait > 0:
                soonest = wait if soonest is None else min(soonest, wait)
                continue
        found.append(index)
    return found, soonest


def surplus(job: Job, active: Sequence[Pod], wanted: int) -> list[Pod]:
    """The active pods to delete: those without an index of their own, and the least needed ones above `wanted`."""
    ranked = sorted(active, key=lambda pod: deletion_rank(pod, {}))
    gone: list[Pod] = []
    if indexed(job):
        held: set[int] = set()
        for pod in reversed(ranked):  # of two with one index, the more advanced one stays
            index = index_of(pod)
            if index is None or index >= (job.spec.completions or 0) or index in held:
                gone.append(pod)
            else:
                held.add(index)
    names = {pod.name for pod in gone}
    rest = [pod for pod in ranked if pod.name not in names]
    return gone + rest[: max(len(rest) - wanted, 0)]
