"""The CronJob controller, which creates a Job at each scheduled time.

A Job is named CRONJOB-MINUTES, after its scheduled time in minutes since 1970, so no time gets two Jobs even if the
leader changes. As in Kubernetes, this limits `@every` to one Job a minute. An annotation also records the time.

The status is derived from the existing Jobs: `active` lists the unfinished scheduled Jobs, and `lastScheduleTime` is
the latest scheduled time. It therefore does not matter whether the Job or the status is written first.

If several runs were missed, only the latest is started, and only within startingDeadlineSeconds. Times before the last
change of the schedule do not count as missed. The Replace policy deletes the running Jobs first, and creates the new
Job in a later round. Schedules are in UTC unless spec.timeZone is set.

Times in the future were recorded by a wrong clock, or are read by one. The schedule then continues from the current time,
and no run counts as missed.

Source of the rules: k8s.io/kubernetes/pkg/controller/cronjob.
"""

from __future__ import annotations

import datetime as dt
from collections.abc import Iterable, Sequence
from contextlib import suppress
from dataclasses import dataclass
from typing import Any, NamedTuple
from zoneinfo import ZoneInfo

import msgspec

from steersman._reconciliation.events import reference
from steersman._reconciliation.intents import (
    NORMAL,
    WARNING,
    Create,
    Delete,
    Failure,
    Plan,
    RecordEvent,
    Result,
    UpdateStatus,
)
from steersman._wallclock import MAX_SKEW, is_future
from steersman.clock import parse_time, rfc3339
from steersman.types.batch import CronJobStatus
from steersman.types.core import ObjectReference
from steersman_control import cron
from steersman_control.controllers.framework.controller import (
    Controller,
    ControllerContext,
    Enqueue,
    NamespacedName,
    enqueue_changed,
)
from steersman_control.controllers.framework.dependents import Dependents
from steersman_control.controllers.framework.ownerreferences import controller_reference
from steersman_control.controllers.workloads import failedruns
from steersman_control.views.kinds import CronJob, Job

NAME = "cronjob-controller"
SCHEDULED = "batch.kubernetes.io/cronjob-scheduled-timestamp"
SLACK_S = 0.1  # added to each scheduled time, to cover clock skew between members
RESUME_S = 60  # how late a run may start while the time of the last run is unknown
MISSED_MAX = 100  # missed times; above this, users get a warning


@dataclass(frozen=True, slots=True)
class View:
    """A CronJob, the Jobs that it controls, and why a write of the previous reconciliation failed."""

    cron: CronJob
    jobs: tuple[Job, ...]
    failure: Failure | None = None


class _Due(NamedTuple):
    """The scheduled time that is due, if any, and the next scheduled time."""

    time: dt.datetime | None
    following: dt.datetime | None


def reconcile(view: View, now: dt.datetime) -> Result:
    """Update the status, delete old Jobs, and create the Job that is due."""
    plan, cron_job = Plan(), view.cron
    scheduled_jobs = sorted((job for job in view.jobs if _was_scheduled(cron_job, job)), key=_scheduled_time)
    running = [job for job in scheduled_jobs if not job.status.finished]
    _update_status(view, scheduled_jobs, running, now, plan)
    if cron_job.deleting:
        return plan.result()
    _delete_old_jobs(view, now, plan)
    if cron_job.spec.suspend:
        return plan.result()
    zone = _zone(cron_job, plan)
    if zone is None:
        return plan.result()
    due = _due(cron_job, scheduled_jobs, now.astimezone(zone), plan)
    if due.following is not None:
        plan.again((due.following - now).total_seconds() + SLACK_S)
    if due.time is not None and all(job.name != job_name(cron_job, due.time) for job in view.jobs):
        _start(cron_job, due.time, running, now, plan)
    return plan.result()


def job_name(cron_job: CronJob, scheduled: dt.datetime) -> str:
    return f"{cron_job.name}-{int(scheduled.timestamp()) // 60}"


def _scheduled_time(job: Job) -> str:
    """The time that a Job was scheduled for, in UTC; "" when it is missing or cannot be parsed."""
    try:
        return rfc3339(parse_time(job.metadata.annotations.get(SCHEDULED, "")).astimezone(dt.UTC))
    except ValueError:
        return ""


def _was_scheduled(cron_job: CronJob, job: Job) -> bool:
    """Whether the Job was created by the schedule, and not by hand (`kubectl create job --from`)."""
    scheduled = _scheduled_time(job)
    return bool(scheduled) and job.name == job_name(cron_job, parse_time(scheduled))


def _zone(cron_job: CronJob, plan: Plan) -> dt.tzinfo | None:
    name = cron_job.spec.time_zone
    if not name:
        return dt.UTC
    if (problem := cron.zone_problem(name)) is not None:  # time zone data differs between members' systems
        event = RecordEvent(reference(cron_job), WARNING, "UnknownTimeZone", f'invalid timeZone: "{name}": {problem}')
        plan.add(event, problem)
        return None
    return ZoneInfo(name)


def _due(cron_job: CronJob, scheduled_jobs: Sequence[Job], now: dt.datetime, plan: Plan) -> _Due:
    event_ref, deadline = reference(cron_job), cron_job.spec.starting_deadline_seconds
    try:
        schedule = cron.parse(cron_job.spec.schedule)
    except ValueError as error:
        message = f'unparseable schedule: "{cron_job.spec.schedule}" : {error}'
        plan.add(RecordEvent(event_ref, WARNING, "UnparseableSchedule", message), message)
        return _Due(None, None)
    last = _last_schedule_time(cron_job, scheduled_jobs, now)
    since = parse_time(last or cron_job.metadata.creation_timestamp).astimezone(now.tzinfo)
    if is_future(since, now):
        since = (now.astimezone(dt.UTC) - dt.timedelta(seconds=schedule.every or RESUME_S)).astimezone(now.tzinfo)
    with suppress(ValueError):  # the schedule never changed
        changed = parse_time(cron_job.metadata.annotations.get(cron.CHANGED, "")).astimezone(now.tzinfo)
        since = since if is_future(changed, now) else max(since, changed)
    if deadline is not None:
        since = max(since, now - dt.timedelta(seconds=deadline))
    scheduled = schedule.latest(now, since) if since < now else None
    following = schedule.after((scheduled or since) if schedule.every else max(now, since))
    if scheduled is None:
        return _Due(None, following)
    missed, cursor = 0, since
    while missed <= MISSED_MAX and (next_time := schedule.after(cursor)) is not None and next_time <= scheduled:
        missed, cursor = missed + 1, next_time
    if missed > MISSED_MAX:
        message = "too many missed start times. Set or decrease .spec.startingDeadlineSeconds or check clock skew"
        plan.add(RecordEvent(event_ref, WARNING, "TooManyMissedTimes", message), message)
    return _Due(scheduled, following)


def _start(cron_job: CronJob, scheduled: dt.datetime, running: Sequence[Job], now: dt.datetime, plan: Plan) -> None:
    """Create the Job for a scheduled time, if the running Jobs allow it."""
    event_ref, deadline = reference(cron_job), cron_job.spec.starting_deadline_seconds
    if deadline is not None and (now - scheduled).total_seconds() > deadline:
        text = f"Missed scheduled time to start a job: {scheduled.strftime('%a, %d %b %Y %H:%M:%S %z')}"
        plan.add(RecordEvent(event_ref, WARNING, "MissSchedule", text), text)
        return
    if running and cron_job.spec.concurrency_policy == "Forbid":
        text = "Not starting job because prior execution is running and concurrency policy is Forbid"
        plan.add(RecordEvent(event_ref, NORMAL, "JobAlreadyActive", text), text)
        return
    to_replace = [job for job in running if not job.deleting]
    if to_replace and cron_job.spec.concurrency_policy == "Replace":
        for job in to_replace:
            plan.add(_delete(cron_job, job), f"delete Job {job.name}: the next one replaces it")
        return
    plan.add(
        Create(
            job_document(cron_job, scheduled),
            cron_job.namespace,
            done=RecordEvent(event_ref, NORMAL, "SuccessfulCreate", "Created job {name}"),
            failed=RecordEvent(event_ref, WARNING, "FailedCreate", "Error creating job: "),
        ),
        f"create the Job scheduled for {rfc3339(scheduled)}",
    )


def job_document(cron_job: CronJob, scheduled: dt.datetime) -> dict[str, Any]:
    """Build the Job for a scheduled time from the CronJob's template."""
    template = msgspec.json.decode(cron_job.spec.job_template)
    meta = template.get("metadata") or {}
    return {
        "apiVersion": "batch/v1",
        "kind": "Job",
        "metadata": {
            **({"labels": meta["labels"]} if meta.get("labels") else {}),
            "annotations": {**(meta.get("annotations") or {}), SCHEDULED: scheduled.isoformat().replace("+00:00", "Z")},
            "name": job_name(cron_job, scheduled),
            "namespace": cron_job.namespace,
            "ownerReferences": [controller_reference(cron_job)],
        },
        "spec": template.get("spec") or {},
    }


def _delete(cron_job: CronJob, job: Job) -> Delete:
    event_ref = reference(cron_job)
    return Delete.of(
        job,
        propagation="Background",
        done=RecordEvent(event_ref, NORMAL, "SuccessfulDelete", f"Deleted job {job.name}"),
        failed=RecordEvent(event_ref, WARNING, "FailedDelete", f"Error deleting job {job.name}: "),
    )


def _delete_old_jobs(view: View, now: dt.datetime, plan: Plan) -> None:
    """Delete the oldest finished Jobs above the limits of the history, after a failure among them is recorded."""
    spec = view.cron.spec
    expired: list[tuple[Job, str]] = []
    for condition, limit in (
        ("Complete", spec.successful_jobs_history_limit),
        ("Failed", spec.failed_jobs_history_limit),
    ):
        ended = [job for job in view.jobs if job.status.holds(condition) and not job.deleting]
        ended.sort(key=lambda job: (job.status.start_time or job.metadata.creation_timestamp, job.name))
        ended.sort(key=lambda job: not is_future(job.metadata.creation_timestamp, now))
        for job in ended[: max(len(ended) - limit, 0)]:
            expired.append((job, f"delete Job {job.name}: the history limit for {condition} Jobs is {limit}"))
    record = failedruns.update(view.cron, view.jobs, (job for job, _ in expired), now)
    if record is not None and not failedruns.was_refused(view.failure):
        plan.add(record, "update the record of the last failed run")
        return
    for job, reason in expired:
        plan.add(_delete(view.cron, job), reason)


def _last_schedule_time(cron_job: CronJob, scheduled_jobs: Sequence[Job], now: dt.datetime) -> str:
    """Return the latest time for which a Job was created, or ""."""
    return _latest(cron_job.status.last_schedule_time or "", map(_scheduled_time, scheduled_jobs), now)


def _latest(recorded: str, job_times: Iterable[str], now: dt.datetime) -> str:
    """Update a time in the status. Only a new run replaces a future time, so a clock that is behind repeats no old run."""
    latest = max((time for time in job_times if not is_future(time, now)), default="")
    return latest if is_future(recorded, now) and latest >= rfc3339(now - MAX_SKEW) else max(recorded, latest)


def _update_status(
    view: View, scheduled_jobs: Sequence[Job], running: Sequence[Job], now: dt.datetime, plan: Plan
) -> None:
    cron_job, event_ref = view.cron, reference(view.cron)
    by_uid = {job.uid: job for job in view.jobs}
    for ref in cron_job.status.active:
        if (job := by_uid.get(ref.uid)) is None:
            plan.add(RecordEvent(event_ref, NORMAL, "MissingJob", f"Active job went missing: {ref.name}"))
        elif job.status.finished:
            condition = "Complete" if job.status.holds("Complete") else "Failed"
            message = f"Saw completed job: {job.name}, condition: {condition}"
            plan.add(RecordEvent(event_ref, NORMAL, "SawCompletedJob", message))
    completion_times = [job.status.completion_time for job in view.jobs if job.status.completion_time]
    new = CronJobStatus(
        active=tuple(_active_reference(cron_job, job) for job in running),
        last_schedule_time=_last_schedule_time(cron_job, scheduled_jobs, now) or None,
        last_successful_time=_latest(cron_job.status.last_successful_time or "", completion_times, now) or None,
    )
    old = {ref.uid for ref in cron_job.status.active}
    times = (cron_job.status.last_schedule_time, cron_job.status.last_successful_time)
    if old == {ref.uid for ref in new.active} and times == (new.last_schedule_time, new.last_successful_time):
        return
    status = {
        "active": [ref.to_dict() for ref in new.active] or None,
        "lastScheduleTime": new.last_schedule_time,
        "lastSuccessfulTime": new.last_successful_time,
    }
    plan.add(UpdateStatus.of(cron_job, status))


def _active_reference(cron_job: CronJob, job: Job) -> ObjectReference:
    """Return a Job's entry for status.active. An existing entry is kept even if the Job has changed."""
    return next((ref for ref in cron_job.status.active if ref.uid == job.uid), reference(job))


class CronJobController(Controller[NamespacedName, View]):
    """Reconciles a CronJob when it or one of its Jobs changes, and at its scheduled times."""

    name = NAME
    subject = "CronJob"
    reconcile = staticmethod(reconcile)

    def __init__(self, context: ControllerContext) -> None:
        self._crons = context.cache(CronJob)
        self._jobs = Dependents(context, Job, self._crons)

    def watch(self, enqueue: Enqueue) -> None:
        enqueue_changed(self._crons, enqueue)
        self._jobs.watch(enqueue)

    async def observe(self, key: NamespacedName, failure: Failure | None) -> View | None:
        cron_job = self._crons.get(*key)
        if cron_job is None:
            return None
        return View(cron_job, tuple(self._jobs.controlled_by(cron_job.uid)), failure)
