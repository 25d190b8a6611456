"""Explains why a Job has not completed, or why a CronJob creates no Jobs."""

from __future__ import annotations

import datetime as dt
from collections.abc import Iterator, Sequence
from contextlib import suppress
from dataclasses import replace
from typing import Final

from steersman.answers import Finding
from steersman.clock import rfc3339
from steersman.selectors import from_label_selector
from steersman.types import CronJob, Job, Pod
from steersman_common.pods import stopping
from steersman_common.text.shell import shell_command
from steersman_control import cron
from steersman_control.controllers.workloads.failedruns import FailedRun
from steersman_control.insight.health.jobs import (
    START_DELAY_S,
    cleaned_up_failure,
    failure_of,
    forbidding_jobs,
    missed_run,
    troubled_jobs,
    zone_of,
)
from steersman_control.insight.health.workloads import FAILED_CREATE
from steersman_control.insight.why.cause import Cause, quoted
from steersman_control.insight.why.clues import graph, pastpods
from steersman_control.insight.why.cluster.view import View, cluster_of
from steersman_control.insight.why.explanation import (
    Explanation,
    Field,
    Grade,
    context,
    finding_of,
    label,
    listed,
    note,
    presumed,
    several,
    symptom,
    warnings,
    wrong,
)
from steersman_control.insight.why.fixes import advise, advise_check, fix_spec
from steersman_control.insight.why.observe.access import refusals
from steersman_control.insight.why.observe.nodes import deadnodes, outages
from steersman_control.insight.why.observe.objects import deletion
from steersman_control.insight.why.observe.pods import pods
from steersman_control.insight.why.observe.workloads import workloads
from steersman_control.store.interface import CompactedError

SLOW_OR_HUNG: Final = (
    "recreate the Job and follow its log to see whether it hangs. If it is only slow, extend the deadline"
)


def examine(view: View, job: Job) -> Iterator[Explanation]:
    """Explain whether a Job has completed, has failed or is still running."""
    status = job.status
    completions = job.spec.completions or 1
    state = f"has {status.succeeded} of {several(completions, 'completion')}"
    if status.holds("Complete"):
        yield Explanation(grade=Grade.FINE, state=f"completed {view.age(status.completion_time)} ago")
        return
    if stopping.is_workload_stopped(job.metadata.annotations):
        yield pods.stopped()
        return
    job_pods = view.list(Pod, job.namespace, from_label_selector(job.spec.selector))
    problem = pods.worst_of_unready(view, _suspects(job_pods))
    if failed := failure_of(job):
        finding = Finding(text=f"{failed.reason}: {failed.message}", time=failed.last_transition_time)
        failed_state = f"failed with {several(status.failed, 'failed pod')}"
        if failed.reason == "DeadlineExceeded":
            problem = _past_deadline(view, job)
        elif problem is None or (problem.pod is not None and problem.pod.deleting):
            problem = _lost_pod(view, job, failed.last_transition_time or "") or problem
        remedy = advise_check("read its events", "steer describe job {}", job.name, namespace=job.namespace)
        problem = problem or symptom("", quoted("job-failed", failed.message), remedy)
        yield problem.behind(failed_state if status.failed else "was terminated", finding)
        return
    if job.spec.suspend:
        yield _suspended(job, "is not running")
        return
    if job.spec.parallelism == 0:
        cause = Cause("parallelism-zero", "its parallelism is 0")
        yield note(state, cause, "raise parallelism", Field("spec.parallelism", job.KIND, job.name))
        return
    refused = workloads.refusal(view, job, state)
    if refused is not None and (refused.grade is Grade.WRONG or problem is None):
        yield refused
    elif problem is not None:
        yield problem.behind(state)
    else:
        yield _still_running(view, job, job_pods).behind(state)


def _suspects(job_pods: Sequence[Pod]) -> list[Pod]:
    """Return the pods that can explain a Job's state. An eviction from a silent node outdates earlier attempts."""
    last_lost = max((pod.metadata.creation_timestamp or "" for pod in job_pods if _was_evicted(pod)), default="")
    suspects = []
    for pod in job_pods:
        is_outdated = pod.finished and (pod.metadata.creation_timestamp or "") < last_lost
        if not is_outdated and not _is_partly_done(pod):
            suspects.append(pod)
    return suspects


def _was_evicted(pod: Pod) -> bool:
    return pod.deleting and deadnodes.is_on_silent_node(pod)


def _lost_pod(view: View, job: Job, failed_at: str) -> Explanation | None:
    """Explain a Job that failed because a pod was taken from it. A pod that the Job replaced was not the reason."""
    attempts = pastpods.of_workload(view, job)
    last_start = max((past.pod.metadata.creation_timestamp or "" for past in attempts), default="")
    remedy = "recreate the Job, with a higher backoffLimit or a podFailurePolicy that ignores DisruptionTarget"
    for past in attempts:
        pod, write = past
        if write is None or pod.finished or not last_start <= rfc3339(write.time) <= failed_at:
            continue
        if outage := outages.eviction(view, past):
            return wrong("", outage.cause.wrapped("pod {pod} was evicted when {cause}", pod=pod.name), remedy)
        disruption = pod.condition("DisruptionTarget")
        if disruption is not None and (cause := deletion.DISRUPTIONS.get(disruption.reason)):
            cause = cause.wrapped(
                "pod {pod} on node {node} was deleted: {cause}", pod=pod.name, node=pod.spec.node_name
            )
            return wrong("", cause, remedy)
    return None


def _past_deadline(view: View, job: Job) -> Explanation:
    """Explain what a Job was waiting for at its deadline. Its pods were deleted then, so only the history shows that."""
    cause = Cause(
        "deadline-exceeded",
        "it did not complete within {seconds} s (activeDeadlineSeconds)",
        seconds=job.spec.active_deadline_seconds,
    )
    writes = view.current_writes(*graph.key(view, "Job", job.namespace, job.name))
    ending = next((write for write in reversed(writes) if b'"reason":"DeadlineExceeded"' in write.kv.value), None)
    if ending is not None and ending is not writes[-1]:
        with suppress(CompactedError):
            past = view.at(ending.kv.mod_revision - 1)
            past.now = ending.time
            if (earlier := past.get(Job, job.namespace, job.name)) and not earlier.status.finished:
                obstacle = next(examine(past, earlier))
                if obstacle.cause.code == "node-silent" and obstacle.pod is not None:
                    outage = outages.at(view, obstacle.pod, ending.time)
                    if outage is not None:
                        obstacle = wrong("", outage.cause, "recreate the Job")
                if obstacle.grade is Grade.WRONG or obstacle.cause.code == "sidecar-keeps-pod":
                    return replace(obstacle, grade=Grade.WRONG, details=(*obstacle.details, context(cause)))
                if obstacle.cause.code == "still-running":
                    return _hung_or_slow(past, earlier, cause)
    return symptom("", cause, SLOW_OR_HUNG)


def _hung_or_slow(past: View, job: Job, deadline: Cause) -> Explanation:
    """Name the containers that ran at the deadline. Only their logs can tell whether they hung."""
    job_pods = past.list(Pod, job.namespace, from_label_selector(job.spec.selector))
    if running := _running_containers(job_pods):
        deadline = deadline.wrapped("{cause}: container {containers} was still running", containers=listed(running))
    return symptom("", deadline, SLOW_OR_HUNG)


def _running_containers(job_pods: Sequence[Pod]) -> list[str]:
    statuses = (status for pod in job_pods for status in pod.status.container_statuses)
    return sorted({status.name for status in statuses if status.state.running is not None})


def _suspended(job: Job | CronJob, state: str) -> Explanation:
    command = shell_command("steer patch {} -p {}", label(job.KIND, job.name), '{"spec":{"suspend":false}}')
    fix = fix_spec("resume it", job, command, suspend=False)
    return note(state, Cause("suspended", "it is suspended"), fix, Field("spec.suspend", job.KIND, job.name))


def _is_partly_done(pod: Pod) -> bool:
    """Whether some containers have succeeded, and all others are running."""
    states = [status.state for status in pod.status.container_statuses]
    done = sum(state.terminated is not None and state.terminated.exit_code == 0 for state in states)
    return 0 < done < len(states) == done + sum(state.running is not None for state in states)


def _still_running(view: View, job: Job, job_pods: Sequence[Pod]) -> Explanation:
    """Name the containers that a Job waits for. Whether they make progress is not known."""
    running = _running_containers(job_pods)
    age = view.age(job.status.start_time or job.metadata.creation_timestamp)
    who = f"container {listed(running)}" if running else "it"
    observed = Cause("still-running", "{containers} is still running after {age}", containers=who, age=age)
    fields = [Field(f"containers[{name}].{path}") for name in running for path in ("command", "args")]
    fields += [Field("spec.completions", job.KIND, job.name)] if job.status.succeeded else []
    remedy = "wait for it, or read its log"
    if any(map(_is_partly_done, job_pods)):
        observed = Cause(
            "sidecar-keeps-pod",
            "{containers} is still running after {age}, and keeps the pod from completing although another "
            "container has finished",
            containers=who,
            age=age,
        )
        remedy = "if it is a sidecar, move it to initContainers with restartPolicy: Always"
    return replace(presumed("", observed, remedy, *fields), grade=Grade.WAITING)


def examine_cron_job(view: View, cron_job: CronJob) -> Iterator[Explanation]:
    """Explain whether a CronJob creates its Jobs on schedule."""
    spec = cron_job.spec
    if spec.suspend:
        yield _suspended(cron_job, "creates no Jobs")
        return
    zone = zone_of(cron_job)
    schedule = cron.parse(spec.schedule)
    next_time = schedule.after(view.now.astimezone(zone))
    if next_time is None:
        cause = Cause("schedule-matches-no-date", "its schedule {schedule} matches no date", schedule=spec.schedule)
        yield note("creates no Jobs", cause, fix_spec("correct the schedule", cron_job))
        return
    next_run = f"next run at {rfc3339(next_time)}"
    due = Finding(text=f"schedule {spec.schedule} ({spec.time_zone or 'UTC'}): {next_run}")
    for position, (job, health) in enumerate(troubled_jobs(cron_job, cluster_of(view))):
        problem = next(examine(view, job)).explaining(health)
        if job.status.finished:
            is_last = not (position or cron_job.status.active)
            yield problem.behind(f"is on schedule, but its last {'' if is_last else 'finished '}Job failed", due)
        elif problem.grade is Grade.WRONG and spec.concurrency_policy == "Forbid":
            blocked = Finding(text=f"Job {job.name} is still running, and concurrencyPolicy is Forbid")
            yield problem.behind("creates no new Job", blocked, due)
        else:
            yield problem.behind(f"started Job {job.name}, which has not completed", due)
    if missed := missed_run(cron_job, cluster_of(view)):
        until = view.now - dt.timedelta(seconds=START_DELAY_S)
        latest = schedule.latest(until.astimezone(zone), missed) or missed
        yield _why_missed(view, cron_job, missed).behind(f"missed its run at {rfc3339(latest)}", due)
    if run := cleaned_up_failure(cron_job, cluster_of(view)):
        yield _cleaned_up(cron_job, run).behind("has not succeeded since a Job failed", due)
    last = cron_job.status.last_schedule_time
    state = f"started its last Job {view.age(last)} ago" if last else "has not been scheduled yet"
    zone_note = "" if spec.time_zone else ", because a schedule without timeZone is in UTC"
    yield Explanation(
        grade=Grade.FINE, state=f"{state} ({next_run}{zone_note})", findings=(due, *warnings(view, cron_job))
    )


def _cleaned_up(cron_job: CronJob, run: FailedRun) -> Explanation:
    """Explain a failed run of which only the kept logs can say more."""
    cause = Cause(
        "job-failed", "Job {job} failed ({reason}), and was cleaned up", job=run.job, reason=run.reason or "Failed"
    )
    target = label(cron_job.KIND, cron_job.name)
    remedy = advise_check("read its log", "steer logs {} --deleted", target, namespace=cron_job.namespace)
    return symptom("", cause, remedy)


def _why_missed(view: View, cron_job: CronJob, missed: dt.datetime) -> Explanation:
    spec = cron_job.spec
    if running := [job.name for job in forbidding_jobs(cron_job, missed, cluster_of(view))]:
        cause = Cause(
            "previous-job-running",
            "Job {jobs} was still running, and concurrencyPolicy is Forbid",
            jobs=listed(running),
        )
        return note(
            "",
            cause,
            advise_check(
                "stop that Job if it hangs, and set activeDeadlineSeconds in the template",
                "steer why job/{}",
                running[0],
                namespace=cron_job.namespace,
            ),
        )
    for event in reversed(view.events(cron_job.uid, cron_job.namespace)):
        if event.reason == FAILED_CREATE and (event.last_timestamp or "") >= rfc3339(missed):
            return refusals.explain(view, cron_job.namespace, event.message).behind("", finding_of(event))
    if spec.starting_deadline_seconds is not None:
        cause = Cause(
            "starting-deadline-missed",
            "no Job was started within startingDeadlineSeconds ({seconds} s)",
            seconds=spec.starting_deadline_seconds,
        )
        return wrong("", cause, fix_spec("remove or raise that deadline", cron_job, startingDeadlineSeconds=None))
    observed = Cause(
        "run-missed", "it is not suspended, has no starting deadline, and no Job is running or was rejected"
    )
    return symptom("", observed, advise("check the control plane", "steer cluster status"))
