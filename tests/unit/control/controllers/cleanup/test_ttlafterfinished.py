from __future__ import annotations

from typing import Any

import msgspec
import pytest

from steersman._reconciliation.intents import Delete, Failure, Patch
from steersman_control.controllers.cleanup.ttlafterfinished import View, reconcile
from steersman_control.views.kinds import Job
from tests.unit.control.controllers.workloads.cronjobs import cron


@pytest.mark.parametrize(
    ("ttl", "condition", "ended", "deleted", "again"),
    [
        (60, "Complete", "2026-01-01T11:59:00Z", True, None),
        (60, "Failed", "2026-01-01T11:59:30Z", False, 30.0),
        (0, "Complete", "2026-01-01T12:00:00Z", True, None),
        (None, "Complete", "2026-01-01T11:00:00Z", False, None),
        (0, "Suspended", "2026-01-01T11:00:00Z", False, None),
    ],
)
def test_a_job_goes_so_long_after_its_end(
    now: Any, ttl: int | None, condition: str, ended: str, deleted: bool, again: float | None
) -> None:
    conditions = [{"type": condition, "status": "True", "lastTransitionTime": ended}]
    document = {
        "metadata": {"name": "work", "namespace": "default", "uid": "u", "resourceVersion": "7"},
        "spec": {"template": {}, **({} if ttl is None else {"ttlSecondsAfterFinished": ttl})},
        "status": {"conditions": conditions},
    }
    result = reconcile(View(Job.decode(msgspec.json.encode(document))), now)
    assert [(one.uid, one.propagation) for one in result.intents] == ([("u", "Foreground")] if deleted else [])
    assert result.requeue_after == again


@pytest.mark.parametrize("complete", ["False", "True"])
def test_a_false_condition_does_not_start_the_ttl(now: Any, complete: str) -> None:
    conditions = [
        {"type": "Failed", "status": "False", "lastTransitionTime": "2026-01-01T11:00:00Z"},
        {"type": "Complete", "status": complete, "lastTransitionTime": "2026-01-01T12:00:00Z"},
    ]
    spec = {"template": {}, "ttlSecondsAfterFinished": 60}
    document = msgspec.json.encode(
        {"metadata": {"name": "work", "resourceVersion": "7"}, "spec": spec, "status": {"conditions": conditions}}
    )
    assert not reconcile(View(Job.decode(document)), now).intents


@pytest.mark.parametrize(("error", "intent"), [("", Patch), ("Conflict", Patch), ("Forbidden", Delete)])
def test_a_failure_is_recorded_before_the_deletion_unless_that_is_refused(now: Any, error: str, intent: type) -> None:
    conditions = [{"type": "Failed", "status": "True", "lastTransitionTime": "2026-01-01T11:50:00Z"}]
    document = {
        "metadata": {"name": "work", "resourceVersion": "7", "creationTimestamp": "2026-01-01T11:45:00Z"},
        "spec": {"template": {}, "ttlSecondsAfterFinished": 0},
        "status": {"conditions": conditions},
    }
    job = Job.decode(msgspec.json.encode(document))
    failure = Failure(error, "", "CronJob", "patch") if error else None
    (write,) = reconcile(View(job, cron_job=cron(), runs=(job,), failure=failure), now).intents
    assert isinstance(write, intent)
