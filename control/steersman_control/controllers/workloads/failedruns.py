"""Keeps a CronJob's last failure in an annotation, when a time-to-live or the history limit deletes the failed Job.

Only the controller that deletes the Job writes the annotation, and does so first. A Job that a user deletes therefore
leaves nothing behind. The failure ends when a later Job finishes: that Job has succeeded, or is the last failure now.
"""

from __future__ import annotations

import datetime as dt
from collections.abc import Iterable
from typing import Annotated, Final

import msgspec

from steersman._reconciliation.intents import Failure, Patch
from steersman._wallclock import is_future
from steersman.clock import parse_time
from steersman.types import CronJob, Job

FAILED_RUN: Final = "steersman.io/failed-run"  # annotation of a CronJob: a `FailedRun` as JSON
MAX_REASON_LENGTH: Final = 64
TRANSIENT: Final = ("Conflict", "ServiceUnavailable", "Timeout")  # reasons for which the write is tried again


class FailedRun(msgspec.Struct, frozen=True):
    """A failed Job, when it was created, and the reason of its Failed condition."""

    job: Annotated[str, msgspec.Meta(max_length=253)]
    created: Annotated[str, msgspec.Meta(pattern=r"Z\Z")]
    reason: Annotated[str, msgspec.Meta(max_length=MAX_REASON_LENGTH)] = ""


def unresolved(cron_job: CronJob, jobs: Iterable[Job]) -> FailedRun | None:
    """Return the failure that a CronJob has recorded, unless a later run has finished."""
    if FAILED_RUN not in cron_job.metadata.annotations:
        return None
    try:
        run = msgspec.json.decode(cron_job.metadata.annotations[FAILED_RUN], type=FailedRun)
        parse_time(run.created)
    except (msgspec.DecodeError, ValueError):
        return None
    return None if _is_outdated(run, cron_job, jobs) else run


def _is_outdated(run: FailedRun, cron_job: CronJob, jobs: Iterable[Job]) -> bool:
    if run.created < cron_job.metadata.creation_timestamp:  # from an exported manifest or a backup
        return True
    if (cron_job.status.last_successful_time or "") > run.created:
        return True
    return any(job.status.finished and job.metadata.creation_timestamp > run.created for job in jobs)


def update(cron_job: CronJob, jobs: Iterable[Job], expired: Iterable[Job], now: dt.datetime) -> Patch | None:
    """Return the write that must come before the deletion of the `expired` ones among a CronJob's Jobs, if any."""
    jobs = list(jobs)
    runs = [unresolved(cron_job, jobs)]
    for job in expired:
        run = _failed_run(job)
        if run is not None and not _is_outdated(run, cron_job, jobs):
            runs.append(run)
    plausible = [run for run in runs if run is not None and not is_future(run.created, now)]
    last = max(plausible, key=lambda run: (run.created, run.job), default=None)
    value = msgspec.json.encode(last).decode() if last is not None else None
    if value == cron_job.metadata.annotations.get(FAILED_RUN):
        return None
    patch = {"metadata": {"annotations": {FAILED_RUN: value}}}
    return Patch.of(cron_job, patch, if_unchanged=True, subresource="status")


def was_refused(failure: Failure | None) -> bool:
    """Whether the last write of the annotation failed, as with a policy or a full store. That must not keep Jobs."""
    return failure is not None and failure.verb == "patch" and failure.reason not in TRANSIENT


def _failed_run(job: Job) -> FailedRun | None:
    for condition in job.status.conditions:
        if (condition.type, condition.status) == ("Failed", "True"):
            return FailedRun(job.name, job.metadata.creation_timestamp, condition.reason[:MAX_REASON_LENGTH])
    return None
