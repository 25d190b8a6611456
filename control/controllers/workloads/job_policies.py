"""Applies a Job's failure policy, success policy and back-off to its finished pods.

All are read from the pods that exist, and nothing is kept in memory: a new leader reaches the same decisions. Deleting
a Job's failed pods by hand shortens the pause, but never changes the counts, which are in the status. Source of the
rules: k8s.io/kubernetes/pkg/controller/job, KEP-3329, KEP-3850, KEP-3998.
"""

from __future__ import annotations

import datetime as dt
from bisect import bisect_left
from collections.abc import Iterable

from control.controllers.workloads import job_indexes
from control.views import ContainerStatus, Job, Pod
from steersman.clock import parse_time
from steersman.types.batch import PodFailurePolicyOnExitCodes, PodFailurePolicyRule

BACKOFF_FIRST_S = 10.0  # after the first failure; twice as long after each further one
BACKOFF_MAX_S = 360.0
COUNT, FAIL_INDEX, FAIL_JOB, IGNORE = "Count", "FailIndex", "FailJob", "Ignore"


def failed(pod: Pod, job: Job) -> bool:
    """Whether the pod counts as failed.

    One that is being deleted counts as failed when it is to be replaced at once (podReplacementPolicy
    TerminatingOrFailed), and in any case when its end is confirmed: only a finalizer keeps the object then.
    """
    if pod.status.phase in ("Failed", "Succeeded") or not pod.deleting:
        return pod.status.phase == "Failed"
    return not replaces_only_failed(job) or pod.metadata.deletion_grace_period_seconds == 0


def replaces_only_failed(job: Job) -> bool:
    """Whether a pod's place stays taken until it has ended."""
    return job.spec.pod_replacement_policy == "Failed"


def verdict(pod: Pod, job: Job) -> tuple[str, str]:
    """What the failure policy says of a failed pod: the action (Count when no rule fits), and why, for FailJob."""
    policy = job.spec.pod_failure_policy
    for number, rule in enumerate(policy.rules if policy is not None else ()):
        if (why := _fits(pod, rule)) is not None:
            return rule.action, f"{why} matching {rule.action} rule at index {number}"
    return COUNT, ""


def _fits(pod: Pod, rule: PodFailurePolicyRule) -> str | None:
    """Which part of a pod a rule is about; None: it does not fit the pod."""
    if rule.on_exit_codes is not None:
        for status in (*pod.status.container_statuses, *pod.status.init_container_statuses):
            if (code := _exit_code(status, rule.on_exit_codes)) is not None:
                return f"Container {status.name} for pod {pod.key} failed with exit code {code}"
        return None
    for wanted in rule.on_pod_conditions:
        condition = pod.condition(wanted.type)
        if condition is not None and condition.status == wanted.status:
            return f"Pod {pod.key} has condition {wanted.type}"
    return None


def _exit_code(status: ContainerStatus, wanted: PodFailurePolicyOnExitCodes) -> int | None:
    """The exit code of a container that failed with one of the codes that are asked for."""
    ended = status.state.terminated
    if ended is None or ended.exit_code == 0 or wanted.container_name not in ("", status.name):
        return None
    return ended.exit_code if (ended.exit_code in wanted.values) == (wanted.operator == "In") else None


def met(job: Job, succeeded: set[int]) -> str | None:
    """Which rule of the success policy holds, as a sentence; None: none does."""
    policy = job.spec.success_policy
    for number, rule in enumerate(policy.rules if policy is not None else ()):
        if rule.succeeded_indexes is None:
            there, needed = len(succeeded), rule.succeeded_count or 0
        else:
            spans, indexes = job_indexes.spans(rule.succeeded_indexes, job.spec.completions or 0), sorted(succeeded)
            there = sum(bisect_left(indexes, span.stop) - bisect_left(indexes, span.start) for span in spans if span)
            needed = rule.succeeded_count or sum(map(len, spans))
        if there >= needed:
            return f"Matched rules at index {number}"
    return None


def ended_at(pod: Pod) -> dt.datetime:
    """When the pod ended: its last container, or its readiness, or its deletion, whichever is known first."""
    times = [
        status.state.terminated.finished_at
        for status in pod.status.container_statuses
        if status.state.terminated is not None and status.state.terminated.finished_at
    ]
    if times and len(times) == len(pod.status.container_statuses):
        return parse_time(max(times))
    ready = pod.condition("Ready")
    if pod.finished and ready is not None and ready.last_transition_time:
        return parse_time(ready.last_transition_time)
    if pod.metadata.deletion_timestamp is not None:
        grace = dt.timedelta(seconds=pod.metadata.deletion_grace_period_seconds or 0)
        return parse_time(pod.metadata.deletion_timestamp) - grace
    return parse_time(pod.metadata.creation_timestamp)


def pause(failures: int, last: dt.datetime | None, now: dt.datetime) -> float:
    """Seconds until another pod may be made, after so many failures in a row; 0: now."""
    if failures == 0 or last is None:
        return 0.0
    wait = min(BACKOFF_FIRST_S * 2.0 ** min(failures - 1, 16), BACKOFF_MAX_S)
    return max(wait - (now - last).total_seconds(), 0.0)


def failures_in_a_row(pods: Iterable[Pod], job: Job) -> tuple[int, dt.datetime | None]:
    """How many pods failed since the last that succeeded, and when the last of them did.

    One that was deleted causes no pause, though it counts as failed: there is no sign that its program is at fault.
    """
    ended = [pod for pod in pods if pod.finished and not pod.deleting]
    count, last = 0, None
    for pod in sorted(ended, key=ended_at):
        if pod.status.phase == "Succeeded":
            count, last = 0, None
        elif verdict(pod, job)[0] != IGNORE:
            count, last = count + 1, ended_at(pod)
    return count, last
