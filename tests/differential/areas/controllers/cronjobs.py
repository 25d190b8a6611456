"""The scenario for CronJobs. Nothing waits for the clock: setting `lastScheduleTime` back makes a run due."""

from __future__ import annotations

from random import Random

from tests.differential.areas.controllers.jobs import JOBS
from tests.differential.areas.controllers.scenario import (
    PODS,
    Scenario,
    change_pods,
    change_spec,
    create,
    delete,
    pod_template,
)
from tests.differential.engine.steps import Step
from tests.differential.inputs.choices import some

CRON_JOBS = "/apis/batch/v1/namespaces/$NS/cronjobs"
CRON_JOB = f"{CRON_JOBS}/a"
SCHEDULES = ("0 3 1 6 *", "@yearly", "@monthly", "30 2 29 2 *", "15 4 1-7/3 3,9 *", "0 0 13 5 FRI")
POLICIES = ("Allow", "Forbid", "Replace")


def cronjob(rng: Random) -> Scenario:
    job = {
        "metadata": some(rng, labels=[{"a": "b"}], annotations=[{"a": "b"}]),
        "spec": {"backoffLimit": 0, "template": pod_template(restartPolicy="Never")},
    }
    options = some(
        rng,
        0.3,
        timeZone=("Europe/Berlin", "Pacific/Auckland"),
        suspend=[True],
        startingDeadlineSeconds=(60, 10**9),
        successfulJobsHistoryLimit=(0, 1),
        failedJobsHistoryLimit=(0, 1),
    )
    options |= {"schedule": rng.choice(SCHEDULES), "concurrencyPolicy": rng.choice(POLICIES)}
    manual = Step("create", JOBS, {"metadata": _manual_job_metadata(rng.choice("xy")), "spec": job["spec"]})

    def changes() -> list[Step]:
        return [
            change_pods(rng, "exited"),
            Step("pods", body={"to": "exited"}),
            *2 * [change_spec(CRON_JOB, suspend=rng.random() < 0.3), manual],
            change_spec(CRON_JOB, concurrencyPolicy=rng.choice(POLICIES)),
            change_spec(CRON_JOB, successfulJobsHistoryLimit=0, startingDeadlineSeconds=None),
            delete(rng, CRON_JOB),
        ]

    setup = [
        create(CRON_JOBS, "a", jobTemplate=job, **options),
        Step("merge", f"{CRON_JOB}/status", {"status": {"lastScheduleTime": "2020-01-01T00:00:00Z"}}),
    ]
    return Scenario(setup, changes, [CRON_JOBS, JOBS, PODS])


def _manual_job_metadata(name: str) -> dict[str, object]:
    """As `kubectl create job --from` writes it."""
    owner = {"apiVersion": "batch/v1", "kind": "CronJob", "name": "a", "uid": "$UID:a", "controller": True}
    return {"name": name, "annotations": {"cronjob.kubernetes.io/instantiate": "manual"}, "ownerReferences": [owner]}
