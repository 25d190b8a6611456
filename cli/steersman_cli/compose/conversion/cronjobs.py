"""Converts the schedule of a job, and translates between the two forms of its CronJob. Pure.

Conversions and releases hold a CronJob in a flat form, with its pod template at `spec.template`, so that one rule serves
all workloads. Only the cluster and `compose convert` see `spec.jobTemplate`.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from steersman.document import Document

if TYPE_CHECKING:  # `compose ps` starts sooner without it
    from steersman_cli.compose.conversion.notes import Notes

KIND: Final = "CronJob"
FIELDS: Final = ("schedule", "timeZone", "concurrencyPolicy", "startingDeadlineSeconds", "suspend")
SKIP_AFTER_S: Final = 60  # with `missed_fires: skip`, a run may be this late; an election takes a few seconds


def spec(triggers: Document, template: Document, notes: Notes) -> Document:
    """Return the flat spec of a scheduled job."""
    schedule, *others = triggers["schedule"]
    if others:
        reason = "as with Docker, a job can have only one schedule: add a job for each of the others"
        notes.change(reason, "triggers", "schedule", unsafe=True)
    if schedule.get("concurrency") == "queue":
        reason = "of the runs that become due while one is in progress, only the last starts afterwards"
        notes.change(reason, "triggers", "schedule", "concurrency")
    template["spec"]["restartPolicy"] = "Never"
    fields = {"schedule": schedule["cron"], "concurrencyPolicy": "Forbid", "suspend": False, "template": template}
    if schedule.get("timezone"):
        fields["timeZone"] = schedule["timezone"]
    if schedule.get("missed_fires") == "skip":
        fields["startingDeadlineSeconds"] = SKIP_AFTER_S
    return fields


def nested(document: Document) -> Document:
    """Return an object as the API has it."""
    if document["kind"] != KIND:
        return document
    fields = dict(document["spec"])
    job = {"backoffLimit": 0, "template": fields.pop("template")}
    return document | {"spec": fields | {"jobTemplate": {"spec": job}}}


def flat(document: Document) -> Document:
    """Return an object of the API in the form that Compose works with."""
    if document.get("kind") != KIND:
        return document
    fields = dict(document["spec"])
    template = fields.pop("jobTemplate")["spec"]["template"]
    return document | {"spec": fields | {"template": template}}
