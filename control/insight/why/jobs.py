"""Explains why a Job has not completed, or why a CronJob creates no Jobs."""

from __future__ import annotations

import datetime as dt
from collections.abc import Iterator
from zoneinfo import ZoneInfo

from control import cron
from control.insight.why import pods, workloads
from control.insight.why.explanation import Explanation, Grade, finding_of, label, listed, several, warnings
from control.insight.why.view import View
from steersman.answers import Finding
from steersman.clock import rfc3339
from steersman.selectors import from_label_selector
from steersman.types import CronJob, Job, Pod


def examine(view: View, job: Job) -> Iterator[Explanation]:
    """Why a Job is done, or not."""
    status = job.status
    wanted = job.spec.completions or 1
    state = f"has {status.succeeded} of {several(wanted, 'completion')}"
    if status.holds("Complete"):
        yield Explanation(grade=Grade.FINE, state=f"completed {view.age(status.completion_time)} ago")
        return
    found = view.list(Pod, job.namespace, from_label_selector(job.spec.selector))
    trouble = pods.in_trouble(view, found)
    failed = next((one for one in status.conditions if one.type == "Failed" and one.status == "True"), None)
    if failed is not None:
        finding = Finding(text=f"{failed.reason}: {failed.message}", time=failed.last_transition_time)
        gave_up = f"failed with {several(status.failed, 'failed pod')}"
        if failed.reason == "DeadlineExceeded":
            yield Explanation(
                grade=Grade.WRONG,
                state=gave_up if status.failed else "was terminated",
                cause=f"it did not complete within {job.spec.active_deadline_seconds} s (activeDeadlineSeconds)",
                remedy="recreate the Job with a longer deadline, or make it faster",
                findings=(finding,),
            )
        elif trouble is not None:
            yield trouble.behind(gave_up, finding)
        else:
            yield Explanation(grade=Grade.WRONG, state=gave_up, cause=failed.message, findings=(finding,))
        return
    if job.spec.suspend:
        yield Explanation(
            grade=Grade.WRONG,
            state="is not running",
            cause="it is suspended",
            remedy=f"""resume it: steer patch {label("job", job.name)} -p '{{"spec":{{"suspend":false}}}}'""",
        )
        return
    refused = workloads.refusal(view, job, state)
    if refused is not None:
        yield refused
    elif trouble is not None:
        yield trouble.behind(state)
    else:
        since = view.age(status.start_time or job.metadata.creation_timestamp)
        yield Explanation(
            grade=Grade.WAITING,
            state=state,
            cause=f"it is still running, with {several(status.active, 'active pod')}, after {since}",
        )


def examine_cron_job(view: View, cron_job: CronJob) -> Iterator[Explanation]:
    """Why a CronJob starts Jobs, or none."""
    spec, name = cron_job.spec, cron_job.name
    if spec.suspend:
        changed = workloads.change_of(view, cron_job, "spec.suspend")
        yield Explanation(
            grade=Grade.WRONG,
            state="creates no Jobs",
            cause="it is suspended",
            remedy=f"""resume it: steer patch {label("cronjob", name)} -p '{{"spec":{{"suspend":false}}}}'""",
            findings=(changed,) if changed is not None else (),
        )
        return
    events = view.events(cron_job.uid, cron_job.namespace)
    zone = ZoneInfo(spec.time_zone) if spec.time_zone and cron.zone_problem(spec.time_zone) is None else dt.UTC
    following = cron.parse(spec.schedule).after(view.now.astimezone(zone))
    when = f"next run at {rfc3339(following)}" if following is not None else "it matches no future time"
    due = Finding(text=f"schedule {spec.schedule} ({spec.time_zone or 'UTC'}): {when}")
    jobs = [one for one in view.list(Job, cron_job.namespace) if _is_of(one, cron_job)]
    running = [one for one in jobs if not one.status.finished]
    if running and spec.concurrency_policy == "Forbid":
        trouble = next((one for one in examine(view, running[0]) if one.grade is Grade.WRONG), None)
        finding = Finding(
            text=f"Job {listed(one.name for one in running)} is still running, and concurrencyPolicy is Forbid"
        )
        if trouble is not None:
            yield trouble.behind("creates no new Job", finding, due)
    missed = next((one for one in reversed(events) if one.reason in ("MissSchedule", "FailedCreate")), None)
    if missed is not None:
        yield Explanation(
            grade=Grade.WRONG, state="could not create a Job", cause=missed.message, findings=(finding_of(missed), due)
        )
    newest = max(jobs, key=lambda one: one.metadata.creation_timestamp, default=None)
    if newest is not None and newest.status.holds("Failed"):
        trouble = next(iter(examine(view, newest)), None)
        if trouble is not None:
            yield trouble.behind("is on schedule, but its last Job failed", due)
    last = cron_job.status.last_schedule_time
    state = f"started its last Job {view.age(last)} ago" if last else "has not been scheduled yet"
    yield Explanation(grade=Grade.FINE, state=state, findings=(due, *warnings(view, cron_job)))


def _is_of(job: Job, cron_job: CronJob) -> bool:
    owner = job.metadata.controller
    return owner is not None and owner.uid == cron_job.uid
