"""Applies a Job's failure policy, success policy and back-off to its finished pods.

Decisions depend only on the existing pods, so a new leader reaches the same ones. Deleting failed pods by hand shortens
the back-off, but does not change the counts, which are in the Job's status.

Source of the rules: k8s.io/kubernetes/pkg/controller/job, KEP-3329, KEP-3850, KEP-3998.
"""

from __future__ import annotations

import datetime as dt
from bisect import bisect_left
from collections.abc import Iterable

from steersman._wallclock import is_future
from steersman.clock import parse_time
from steersman.types.batch import PodFailurePolicyOnExitCodes, PodFailurePolicyRule
from steersman_control.controllers.workloads import job_indexes
from steersman_control.views.kinds import ContainerStatus, Job, Pod

BACKOFF_FIRST_S = 10.0  # the delay after the first failure; it doubles with each further failure
BACKOFF_MAX_S = 360.0
COUNT, FAIL_INDEX, FAIL_JOB, IGNORE = "Count", "FailIndex", "FailJob", "Ignore"


def failed(pod: Pod, job: Job) -> bool:
    """Return whether a pod counts as failed.

    With podReplacementPolicy TerminatingOrFailed, a terminating pod counts at once. Otherwise it counts when its
    termination is confirmed, and only a finalizer keeps the object.
    """
    if pod.status.phase in ("Failed", "Succeeded") or not pod.deleting:
        return pod.status.phase == "Failed"
    return not replaces_only_failed(job) or pod.metadata.deletion_grace_period_seconds == 0


def replaces_only_failed(job: Job) -> bool:
    """Return whether a terminating pod is replaced only after it has fully terminated."""
    return job.spec.pod_replacement_policy == "Failed"


def verdict(pod: Pod, job: Job) -> tuple[str, str]:
    """Return the failure policy's action for a failed pod, and a message. The action is Count if no rule matches."""
    policy = job.spec.pod_failure_policy
    for number, rule in enumerate(policy.rules if policy is not None else ()):
        if (detail := _describe_match(pod, rule)) is not None:
            return rule.action, f"{detail} matching {rule.action} rule at index {number}"
    return COUNT, ""


def _describe_match(pod: Pod, rule: PodFailurePolicyRule) -> str | None:
    """Describe how a pod matches a rule, or return None if it does not."""
    if rule.on_exit_codes is not None:
        for status in (*pod.status.container_statuses, *pod.status.init_container_statuses):
            if (code := _exit_code(status, rule.on_exit_codes)) is not None:
                return f"Container {status.name} for pod {pod.key} failed with exit code {code}"
        return None
    for requirement in rule.on_pod_conditions:
        condition = pod.condition(requirement.type)
        if condition is not None and condition.status == requirement.status:
            return f"Pod {pod.key} has condition {requirement.type}"
    return None


def _exit_code(status: ContainerStatus, requirement: PodFailurePolicyOnExitCodes) -> int | None:
    """Return a failed container's exit code if it matches the requirement."""
    ended = status.state.terminated
    if ended is None or ended.exit_code == 0 or requirement.container_name not in ("", status.name):
        return None
    return ended.exit_code if (ended.exit_code in requirement.values) == (requirement.operator == "In") else None


def matched_success_rule(job: Job, succeeded: set[int]) -> str | None:
    """Return a message that names the first satisfied rule of the success policy, or None."""
    policy = job.spec.success_policy
    for number, rule in enumerate(policy.rules if policy is not None else ()):
        if rule.succeeded_indexes is None:
            achieved, needed = len(succeeded), rule.succeeded_count or 0
        else:
            spans, indexes = job_indexes.spans(rule.succeeded_indexes, job.spec.completions or 0), sorted(succeeded)
            achieved = sum(bisect_left(indexes, span.stop) - bisect_left(indexes, span.start) for span in spans if span)
            needed = rule.succeeded_count or sum(map(len, spans))
        if achieved >= needed:
            return f"Matched rules at index {number}"
    return None


def ended_at(pod: Pod) -> dt.datetime:
    """Return when a pod ended: its last container exit, or else its loss of readiness, deletion or creation."""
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


def backoff_remaining(failures: int, last: dt.datetime | None, now: dt.datetime) -> float:
    """Return the seconds of back-off that remain after consecutive failures."""
    if failures == 0 or last is None or is_future(last, now):
        return 0.0
    wait = min(BACKOFF_FIRST_S * 2.0 ** min(failures - 1, 16), BACKOFF_MAX_S)
    return max(wait - (now - last).total_seconds(), 0.0)


def failures_in_a_row(pods: Iterable[Pod], job: Job) -> tuple[int, dt.datetime | None]:
    """Return the number of failures since the last success, and the time of the last failure.

    A deleted pod counts as failed elsewhere, but causes no back-off, because its program may not be at fault.
    """
    ended = [pod for pod in pods if pod.finished and not pod.deleting]
    count, last = 0, None
    for pod in sorted(ended, key=ended_at):
        if pod.status.phase == "Succeeded":
            count, last = 0, None
        elif verdict(pod, job)[0] != IGNORE:
            count, last = count + 1, ended_at(pod)
    return count, last
