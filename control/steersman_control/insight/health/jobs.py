"""Judges Jobs and CronJobs."""

from __future__ import annotations

import datetime as dt
from collections.abc import Iterator
from typing import Final
from zoneinfo import ZoneInfo

from steersman.clock import rfc3339
from steersman.types import CronJob, Job
from steersman.types.meta import Condition
from steersman_common.pods import stopping
from steersman_control import cron
from steersman_control.controllers.workloads import failedruns
from steersman_control.insight.health.cluster import Cluster, time_of
from steersman_control.insight.health.pods import of_pod
from steersman_control.insight.health.relations import controlled
from steersman_control.insight.health.result import HEALTHY, Health, Reason, State, fine, waiting, worst, wrong
from steersman_control.insight.health.workloads import own_pods, refusal

START_DELAY_S: Final = 10  # a run counts as late only after this delay
RECENT_JOBS: Final = 3  # of a CronJob. A Job that has just started says nothing yet, so the ones before it count.


def of_job(job: Job, cluster: Cluster) -> Health:
    if job.status.holds("Complete"):
        return fine(Reason.COMPLETED)
    if stopping.is_workload_stopped(job.metadata.annotations):  # even if an eviction has failed it since
        return fine(Reason.STOPPED, "it is stopped")
    if failed := failure_of(job):
        if _is_superseded(job, cluster):
            return fine(Reason.COMPLETED, "it has failed, but a later Job of its CronJob has succeeded")
        return wrong(Reason.FAILED, failed.message or failed.reason)
    if job.spec.suspend or job.spec.parallelism == 0:
        return fine(Reason.STOPPED, "it is suspended" if job.spec.suspend else "its parallelism is 0")
    pods, attempts = own_pods(job, (job,), cluster)
    results = [of_pod(pod, cluster) for pod in pods]
    if len(pods) < (job.spec.parallelism or 1):
        results += filter(None, [refusal(job, cluster)])
    if not any(pod.ready for pod in pods):  # a failed attempt counts until a later one runs
        results += [of_pod(pod, cluster) for pod in attempts]
    failures = [health for health in results if health.state is State.WRONG]
    return worst(failures) if failures else waiting(Reason.PROGRESSING, "it has not completed yet")


def failure_of(job: Job) -> Condition | None:
    return next((entry for entry in job.status.conditions if (entry.type, entry.status) == ("Failed", "True")), None)


def _is_superseded(job: Job, cluster: Cluster) -> bool:
    """Whether a Job's CronJob has succeeded since. A CronJob keeps its last failed Job."""
    owner = job.metadata.controller
    if owner is None or owner.kind != CronJob.KIND:
        return False
    cron_job = cluster.objects.get(CronJob, job.namespace, owner.name)
    return cron_job is not None and (cron_job.status.last_successful_time or "") > job.metadata.creation_timestamp


def of_cron_job(cron_job: CronJob, cluster: Cluster) -> Health:
    if cron_job.spec.suspend:
        return fine(Reason.STOPPED, "it is suspended")
    if refused := refusal(cron_job, cluster):
        return refused
    results = [health for _, health in troubled_jobs(cron_job, cluster)]
    results.append(_of_schedule(cron_job, cluster))
    if run := cleaned_up_failure(cron_job, cluster):
        results.append(wrong(Reason.FAILED, f"Job {run.job} has failed, and no later Job has succeeded"))
    return worst(results)


def cleaned_up_failure(cron_job: CronJob, cluster: Cluster) -> failedruns.FailedRun | None:
    """Return a CronJob's last finished run, if it has failed and the cluster has deleted its Job."""
    jobs = controlled(Job, cron_job, cluster)
    run = failedruns.unresolved(cron_job, jobs)
    return run if run is not None and all(job.name != run.job for job in jobs) else None


def troubled_jobs(cron_job: CronJob, cluster: Cluster) -> Iterator[tuple[Job, Health]]:
    """Yield the Jobs since a CronJob's last success that have failed or are late, the newest first."""
    jobs = sorted(controlled(Job, cron_job, cluster), key=lambda job: job.metadata.creation_timestamp, reverse=True)
    for position, job in enumerate(jobs[:RECENT_JOBS]):
        health = of_job(job, cluster)
        if health.state is State.FINE:
            return
        is_late = not job.status.ready and cluster.has_passed(START_DELAY_S, job.metadata.creation_timestamp)
        if health.state is State.WRONG or is_late or position:
            yield job, health
        if job.status.finished:
            return


def zone_of(cron_job: CronJob) -> dt.tzinfo:
    name = cron_job.spec.time_zone
    return ZoneInfo(name) if name and cron.zone_problem(name) is None else dt.UTC


def missed_run(cron_job: CronJob, cluster: Cluster) -> dt.datetime | None:
    """Return the first scheduled time that got no Job. Times before the last change of the spec do not count."""
    changed = cron_job.metadata.annotations.get(cron.CHANGED)
    times = [cron_job.status.last_schedule_time or cron_job.metadata.creation_timestamp, changed]
    if _overdue_run(cron_job, times, cluster) is None:
        return None
    document = cluster.objects.get(f"{CronJob.API_VERSION}/{CronJob.KIND}", cron_job.namespace, cron_job.name)
    for entry in (document or {}).get("metadata", {}).get("managedFields") or ():
        if entry.get("subresource") != "status":  # such as the end of a suspension
            times.append(entry.get("time"))
    return _overdue_run(cron_job, times, cluster)


def _overdue_run(cron_job: CronJob, times: list[str | None], cluster: Cluster) -> dt.datetime | None:
    since = max(filter(None, map(time_of, times)), default=None)
    due = cron.parse(cron_job.spec.schedule).after(since.astimezone(zone_of(cron_job))) if since else None
    return due if due is not None and cluster.has_come(due + dt.timedelta(seconds=START_DELAY_S)) else None


def forbidding_jobs(cron_job: CronJob, due: dt.datetime, cluster: Cluster) -> list[Job]:
    """Return the Jobs because of which the concurrencyPolicy has skipped a run."""
    if cron_job.spec.concurrency_policy != "Forbid":
        return []
    jobs = []
    for job in controlled(Job, cron_job, cluster):
        failed = failure_of(job)
        ended = time_of(failed.last_transition_time if failed else job.status.completion_time)
        if not job.status.finished or (ended is not None and ended >= due):
            jobs.append(job)
    return jobs


def _of_schedule(cron_job: CronJob, cluster: Cluster) -> Health:
    due = missed_run(cron_job, cluster)
    if due is None or forbidding_jobs(cron_job, due, cluster):
        return HEALTHY
    return wrong(Reason.RUN_MISSED, f"it has started no Job for its run at {rfc3339(due)}")
