from __future__ import annotations

import datetime as dt
from typing import Any

import msgspec
import pytest

from steersman._reconciliation.intents import Create, Delete, RecordEvent, UpdateStatus
from steersman_control.controllers.workloads.cronjob import (
    MISSED_MAX,
    SCHEDULED,
    SLACK_S,
    View,
    job_document,
    reconcile,
)
from steersman_control.views.kinds import Job
from tests.unit.control.controllers.workloads.cronjobs import MINUTES, NOON, cron, job


def of(result: Any, kind: type) -> list[Any]:
    return [intent for intent in result.intents if isinstance(intent, kind)]


def created(result: Any) -> list[str]:
    return [intent.document["metadata"]["name"] for intent in of(result, Create)]


def reasons(result: Any) -> list[str]:
    return [intent.reason for intent in of(result, RecordEvent)]


def active(*jobs: Job) -> dict[str, Any]:
    return {"active": [{"name": one.name, "uid": one.uid} for one in jobs]}


@pytest.mark.parametrize(
    ("minute", "spec", "due"),
    [
        (59, {"cron_job": "2026-01-01T12:10:00Z"}, None),
        (0, {}, 0),
        (20, {}, 0),
        (20, {"cron_job": "2026-01-01T12:10:00Z"}, None),
        (20, {"status": {"lastScheduleTime": "2026-01-01T12:00:00Z"}}, None),
        (20, {"status": {"lastScheduleTime": "2026-01-01T08:00:00Z"}}, 0),  # of those missed, the last
        (20, {"suspend": True}, None),
        (20, {"startingDeadlineSeconds": 1201}, 0),
        (20, {"startingDeadlineSeconds": 600}, None),
        (20, {"schedule": "@hourly"}, 0),
        (20, {"schedule": "not one"}, None),
        (20, {"timeZone": "Asia/Kolkata"}, -30),  # half an hour off
        (20, {"timeZone": "Mars/Base"}, None),
    ],
)
def test_the_job_of_the_last_scheduled_time_is_made(minute: int, spec: dict[str, Any], due: int | None) -> None:
    cron_job = spec.pop("cron_job", "2026-01-01T11:15:00Z")
    result = reconcile(View(cron(cron_job=cron_job, **spec), ()), NOON + dt.timedelta(minutes=minute))
    assert created(result) == ([] if due is None else [f"tick-{MINUTES + due}"])


def test_it_looks_again_at_the_next_scheduled_time() -> None:
    result = reconcile(View(cron(), (job(0),)), NOON + dt.timedelta(minutes=20))
    assert created(result) == []
    assert result.requeue_after == 40 * 60 + SLACK_S


def test_every_counts_from_the_last_time() -> None:
    spec = cron("@every 10m", cron_job="2026-01-01T11:55:00Z")
    early = reconcile(View(spec, ()), NOON)
    assert (created(early), early.requeue_after) == ([], 300 + SLACK_S)
    assert created(reconcile(View(spec, ()), NOON + dt.timedelta(minutes=7))) == [f"tick-{MINUTES + 5}"]


def test_the_job_is_what_the_template_says_and_names_its_scheduled_time() -> None:
    document = job_document(cron(), NOON)
    assert document["metadata"] == {
        "name": f"tick-{MINUTES}",
        "namespace": "default",
        "labels": {"a": "b"},
        "annotations": {"c": "d", SCHEDULED: "2026-01-01T12:00:00Z"},
        "ownerReferences": [
            {
                "apiVersion": "batch/v1",
                "kind": "CronJob",
                "name": "tick",
                "uid": "uid-tick",
                "controller": True,
                "blockOwnerDeletion": True,
            }
        ],
    }
    assert document["spec"] == {"template": {"spec": {}}, "futureField": 1}


@pytest.mark.parametrize(
    ("policy", "condition", "makes", "deletes", "expected"),
    [
        ("Allow", "", True, False, []),
        ("Forbid", "", False, False, ["JobAlreadyActive"]),
        ("Replace", "", False, True, []),  # the next comes when this one is gone
        ("Forbid", "Failed", True, False, []),
        ("Replace", "Complete", True, False, []),
    ],
)
def test_what_runs_already_is_left_waited_for_or_replaced(
    policy: str, condition: str, makes: bool, deletes: bool, expected: list[str]
) -> None:
    before = job(-1, condition)
    status = {"lastScheduleTime": "2026-01-01T11:00:00Z", **({} if condition else active(before))}
    if condition == "Complete":
        status["lastSuccessfulTime"] = "2026-01-01T11:00:00Z"
    result = reconcile(View(cron(status=status, concurrencyPolicy=policy), (before,)), NOON)
    assert (bool(created(result)), bool(of(result, Delete))) == (makes, deletes)
    assert reasons(result) == expected
    assert of(result, UpdateStatus) == []


def test_the_status_is_read_from_the_jobs() -> None:
    jobs = (job(-3, "Complete"), job(-2), job(-1, "Failed"), job(0))
    (written,) = of(reconcile(View(cron(), jobs), NOON), UpdateStatus)
    assert [ref["name"] for ref in written.status["active"]] == [jobs[1].name, jobs[3].name]
    assert written.status["lastScheduleTime"] == "2026-01-01T12:00:00Z"
    assert written.status["lastSuccessfulTime"] == "2026-01-01T09:00:00Z"


def test_jobs_that_end_or_vanish_are_reported_and_no_longer_active() -> None:
    done, lost = job(-1, "Complete"), job(-2)
    result = reconcile(View(cron(status=active(done, lost)), (done,)), NOON)
    assert reasons(result) == ["SawCompletedJob", "MissingJob"]
    (written,) = of(result, UpdateStatus)
    assert written.status["active"] is None


def test_a_job_made_by_hand_is_no_scheduled_one() -> None:
    by_hand = job(0, name="now")
    result = reconcile(View(cron(concurrencyPolicy="Forbid"), (by_hand,)), NOON)
    assert created(result) == [f"tick-{MINUTES}"]
    assert of(result, UpdateStatus) == []


@pytest.mark.parametrize(("good", "bad", "left"), [(3, 1, 4), (1, 0, 1), (0, 0, 0)])
def test_the_oldest_finished_jobs_above_the_limits_go(good: int, bad: int, left: int) -> None:
    jobs = [job(-n, "Complete") for n in range(1, 5)] + [job(-n, "Failed") for n in range(5, 8)] + [job(-9)]
    spec = {"successfulJobsHistoryLimit": good, "failedJobsHistoryLimit": bad}
    result = reconcile(View(cron(suspend=True, **spec), tuple(jobs)), NOON)
    gone = {delete.uid for delete in of(result, Delete)}
    assert len(jobs) - 1 - len(gone) == left
    assert "uid--9" not in gone
    assert ("uid--1" in gone) == (good == 0)
    assert "uid--4" in gone


def test_too_many_missed_times_are_reported_and_the_last_made_up_for() -> None:
    spec = {"cron_job": "2025-01-01T00:00:00Z"}
    result = reconcile(View(cron("* * * * *", **spec), ()), NOON)
    assert (created(result), reasons(result)) == ([f"tick-{MINUTES}"], ["TooManyMissedTimes"])
    limited = reconcile(View(cron("* * * * *", startingDeadlineSeconds=MISSED_MAX * 60 - 1, **spec), ()), NOON)
    assert reasons(limited) == []


@pytest.mark.parametrize(
    ("spec", "reason"), [({"schedule": "x"}, "UnparseableSchedule"), ({"timeZone": "X"}, "UnknownTimeZone")]
)
def test_what_cannot_be_read_is_reported(spec: dict[str, Any], reason: str) -> None:
    assert reasons(reconcile(View(cron(**spec), ()), NOON)) == [reason]


def test_a_minute_has_one_job() -> None:
    seconds = NOON + dt.timedelta(seconds=20)
    assert created(reconcile(View(cron("@every 5s"), (job(0),)), seconds)) == []
    assert created(reconcile(View(cron("@every 5s"), (job(-1),)), seconds)) == [f"tick-{MINUTES}"]


@pytest.mark.parametrize(
    ("changed", "due"), [("2026-01-01T12:10:00Z", False), ("2026-01-01T11:50:00Z", True), ("nonsense", True)]
)
def test_a_time_before_the_schedule_changed_was_not_missed(changed: str, due: bool) -> None:
    cron_job = cron(status={"lastScheduleTime": "2026-01-01T08:00:00Z"})
    metadata = msgspec.structs.replace(cron_job.metadata, annotations={"steersman.io/schedule-changed": changed})
    view = View(msgspec.structs.replace(cron_job, metadata=metadata), ())
    assert created(reconcile(view, NOON + dt.timedelta(minutes=20))) == [f"tick-{MINUTES}"] * due


def test_forbid_waits_for_a_terminating_job() -> None:
    terminating = job(-1, deletionTimestamp="2026-01-01T11:59:00Z")
    assert created(reconcile(View(cron(concurrencyPolicy="Forbid"), (terminating,)), NOON)) == []
