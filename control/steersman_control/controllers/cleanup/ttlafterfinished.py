"""Deletes Jobs that have been finished for spec.ttlSecondsAfterFinished (KEP-592)."""

from __future__ import annotations

import datetime as dt
from dataclasses import dataclass

from steersman._reconciliation.intents import NOTHING, Delete, Failure, Result
from steersman._wallclock import Alarm, elapsed_s
from steersman_control.controllers.framework.controller import Controller, ControllerContext, Enqueue, NamespacedName
from steersman_control.controllers.framework.dependents import controller_uid
from steersman_control.controllers.workloads import failedruns
from steersman_control.views.kinds import CronJob, Job

NAME = "ttl-after-finished-controller"
RECORD_WAIT_S = 1.0  # between the write to a CronJob and the next look at its Job


@dataclass(frozen=True, slots=True)
class View:
    """The Job that may have expired."""

    job: Job
    steady_s: float = 0.0  # the age to assume if it finished in the future
    cron_job: CronJob | None = None  # its controller
    runs: tuple[Job, ...] = ()  # all Jobs of that CronJob
    failure: Failure | None = None


def reconcile(view: View, now: dt.datetime) -> Result:
    """Delete the Job, pods first, when its TTL has expired."""
    job = view.job
    ttl = job.spec.ttl_seconds_after_finished
    times = [
        c.last_transition_time for c in job.status.conditions if c.type in ("Complete", "Failed") and c.status == "True"
    ]
    if ttl is None or job.deleting or not times:
        return NOTHING
    remaining_s = ttl - elapsed_s(times[0], now, view.steady_s)
    if remaining_s > 0:
        return Result(requeue_after=remaining_s)
    if view.cron_job is not None and not failedruns.was_refused(view.failure):
        record = failedruns.update(view.cron_job, view.runs, [job], now)
        if record is not None:
            return Result((record,), RECORD_WAIT_S, (f"tell the CronJob how Job {job.name} has ended",))
    reason = f"Job {job.name} finished at {times[0]}, more than {ttl} s ago"
    delete = Delete(Job, job.name, job.namespace, job.uid, job.metadata.revision, propagation="Foreground")
    return Result((delete,), None, (reason,))


class TTLAfterFinishedController(Controller[NamespacedName, View]):
    """Reconciles a finished Job when it changes, and when its TTL expires."""

    name = NAME
    reconcile = staticmethod(reconcile)

    def __init__(self, context: ControllerContext) -> None:
        self._jobs = context.cache(Job, owner=controller_uid)
        self._cron_jobs = context.cache(CronJob)
        self._alarm = Alarm(context.clock)

    def watch(self, enqueue: Enqueue) -> None:
        def changed(old: Job | None, new: Job | None) -> None:  # noqa: ARG001
            if new is not None and new.status.finished and new.spec.ttl_seconds_after_finished is not None:
                enqueue((new.namespace, new.name), new.metadata.revision)

        self._jobs.subscribe(changed)

    async def observe(self, key: NamespacedName, failure: Failure | None) -> View | None:
        job = self._jobs.get(*key)
        if job is None:
            return None
        owner = job.metadata.controller
        cron_job = self._cron_jobs.get(job.namespace, owner.name) if owner is not None else None
        if owner is None or cron_job is None or cron_job.uid != owner.uid:
            return View(job, self._alarm.steady_s())
        return View(job, self._alarm.steady_s(), cron_job, tuple(self._jobs.by_index("owner", owner.uid)), failure)
