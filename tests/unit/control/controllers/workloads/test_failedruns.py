"""Anyone who may edit a CronJob can write its annotation."""

import pytest
from msgspec.structs import replace

from control.controllers.workloads.failedruns import FAILED_RUN, update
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
