"""Why a Job is not done, or a CronJob starts none."""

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
        yield Explanation(grade=Grade.FINE, state=f"did its work {view.age(status.completion_time)} ago")
        return
    found = view.list(Pod, job.namespace, from_label_selector(job.spec.selector))
    trouble = pods.in_trouble(view, found)
    failed = next((one for one in status.conditions if one.type == "Failed" and one.status == "True"), None)
    if failed is not None:
        finding = Finding(text=f"{failed.reason}: {failed.message}", time=failed.last_transition_time)
        gave_up = f"gave up after {several(status.failed, 'failed pod')}"
        if failed.reason == "DeadlineExceeded":
            yield Explanation(
                grade=Grade.WRONG,
                state=gave_up if status.failed else "was ended",
                cause=f"it was not done within {job.spec.active_deadline_seconds} s (activeDeadlineSeconds)",
                remedy="give it more time, or make it faster; a Job that ended has to be recreated",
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
            state="does nothing",
            cause="it is suspended",
            remedy=f"""let it begin: steer patch {label("job", job.name)} -p '{{"spec":{{"suspend":false}}}}'""",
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
            grade=Grade.WAITING, state=state, cause=f"{several(status.active, 'pod')} of it work, since {since}"
        )


def examine_cron_job(view: View, cron_job: CronJob) -> Iterator[Explanation]:
    """Why a CronJob starts Jobs, or none."""
    spec, name = cron_job.spec, cron_job.name
    if spec.suspend:
        changed = workloads.change_of(view, cron_job, "spec.suspend")
        yield Explanation(
            grade=Grade.WRONG,
            state="starts no Jobs",
            cause="it is suspended",
            remedy=f"""let it go on: steer patch {label("cronjob", name)} -p '{{"spec":{{"suspend":false}}}}'""",
            findings=(changed,) if changed is not None else (),
        )
        return
    events = view.events(cron_job.uid, cron_job.namespace)
    zone = ZoneInfo(spec.time_zone) if spec.time_zone and cron.zone_problem(spec.time_zone) is None else dt.UTC
    following = cron.parse(spec.schedule).after(view.now.astimezone(zone))
    when = f"the next one at {rfc3339(following)}" if following is not None else "and names no moment that comes"
    due = Finding(text=f"schedule {spec.schedule} ({spec.time_zone or 'UTC'}): {when}")
    jobs = [one for one in view.list(Job, cron_job.namespace) if _is_of(one, cron_job)]
    running = [one for one in jobs if not one.status.finished]
    if running and spec.concurrency_policy == "Forbid":
        trouble = next((one for one in examine(view, running[0]) if one.grade is Grade.WRONG), None)
        finding = Finding(text=f"Job {listed(one.name for one in running)} still runs, and concurrencyPolicy is Forbid")
        if trouble is not None:
            yield trouble.behind("starts no other Job", finding, due)
    missed = next((one for one in reversed(events) if one.reason in ("MissSchedule", "FailedCreate")), None)
    if missed is not None:
        yield Explanation(
            grade=Grade.WRONG, state="could not start a Job", cause=missed.message, findings=(finding_of(missed), due)
        )
    newest = max(jobs, key=lambda one: one.metadata.creation_timestamp, default=None)
    if newest is not None and newest.status.holds("Failed"):
        trouble = next(iter(examine(view, newest)), None)
        if trouble is not None:
            yield trouble.behind("starts Jobs, and the last one failed", due)
    last = cron_job.status.last_schedule_time
    state = f"started its last Job {view.age(last)} ago" if last else "has not been due yet"
    yield Explanation(grade=Grade.FINE, state=state, findings=(due, *warnings(view, cron_job)))


def _is_of(job: Job, cron_job: CronJob) -> bool:
    owner = job.metadata.controller
    return owner is not None and owner.uid == cron_job.uid
