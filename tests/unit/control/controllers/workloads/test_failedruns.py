"""The record of a failed run must never keep its Job. Anyone who may edit a CronJob can write the annotation."""

import json

import pytest
from msgspec.structs import replace

from steersman._reconciliation.intents import Delete, Patch
from steersman_control.controllers.cleanup import ttlafterfinished
from steersman_control.controllers.workloads.failedruns import FAILED_RUN, update
from steersman_control.views.kinds import Job
from tests.unit.control.controllers.workloads.cronjobs import NOON, cron


@pytest.mark.parametrize(
    "value",
    [
        "",
        "[]",
        '{"job": "a", "created": "Z"}',
        '{"job": "a", "created": "2026-01-01T11:45:00"}',
        '{"job": "a", "created": "2036-01-01T11:45:00Z"}',
    ],
)
def test_an_invalid_or_future_record_is_removed(value):
    cron_job = cron()
    cron_job = replace(cron_job, metadata=replace(cron_job.metadata, annotations={FAILED_RUN: value}))
    assert update(cron_job, (), (), NOON).patch == {"metadata": {"annotations": {FAILED_RUN: None}}}


@pytest.mark.parametrize(
    ("cron_job_created", "intent"),
    [
        pytest.param("2026-01-01T11:30:00Z", Patch, id="usual"),
        pytest.param("2026-01-01T11:55:00Z", Delete, id="older-than-its-cron-job"),
    ],
)
def test_an_expired_job_waits_only_for_a_record_that_would_last(cron_job_created, intent):
    document = {
        "metadata": {"name": "run", "uid": "u", "resourceVersion": "7", "creationTimestamp": "2026-01-01T11:45:00Z"},
        "spec": {"template": {}, "ttlSecondsAfterFinished": 0},
        "status": {"conditions": [{"type": "Failed", "status": "True", "lastTransitionTime": "2026-01-01T11:59:00Z"}]},
    }
    job = Job.decode(json.dumps(document).encode())
    view = ttlafterfinished.View(job, cron_job=cron(cron_job=cron_job_created), runs=(job,))
    assert [type(step) for step in ttlafterfinished.reconcile(view, NOON).intents] == [intent]
