"""Builds a CronJob and its Jobs."""

from __future__ import annotations

import datetime as dt
from typing import Any

import msgspec

from steersman_control.controllers.workloads.cronjob import SCHEDULED
from steersman_control.views.kinds import CronJob, Job

NOON = dt.datetime(2026, 1, 1, 12, tzinfo=dt.UTC)
MINUTES = int(NOON.timestamp()) // 60


def cron(
    schedule: str = "0 * * * *", status: Any = None, cron_job: str = "2026-01-01T11:30:00Z", **spec: Any
) -> CronJob:
    template = {
        "metadata": {"labels": {"a": "b"}, "annotations": {"c": "d"}},
        "spec": {"template": {"spec": {}}, "futureField": 1},
    }
    document = {
        "metadata": {"name": "tick", "namespace": "default", "uid": "uid-tick", "creationTimestamp": cron_job},
        "spec": {"schedule": schedule, "jobTemplate": template, **spec},
        "status": status or {},
    }
    return CronJob.decode(msgspec.json.encode(document))


def job(hours: int, condition: str = "", *, name: str = "", **meta: Any) -> Job:
    """The Job scheduled this many hours after noon."""
    scheduled = NOON + dt.timedelta(hours=hours)
    text = scheduled.strftime("%Y-%m-%dT%H:%M:%SZ")
    document: dict[str, Any] = {
        "metadata": {
            "name": name or f"tick-{MINUTES + 60 * hours}",
            "namespace": "default",
            "uid": f"uid-{name or hours}",
            "annotations": {} if name else {SCHEDULED: text},
            "creationTimestamp": text,
            **meta,
        },
        "spec": {"template": {}},
        "status": {"startTime": text},
    }
    if condition:
        document["status"]["conditions"] = [{"type": condition, "status": "True"}]
        if condition == "Complete":
            document["status"]["completionTime"] = text
    return Job.decode(msgspec.json.encode(document))
