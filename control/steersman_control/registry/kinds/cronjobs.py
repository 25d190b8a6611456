"""The group batch/v1, continued: CronJob. Source: Kubernetes' batch defaulting and validation."""

from __future__ import annotations

import datetime as dt
from collections.abc import Mapping
from typing import Any, Final

from steersman.document import Document
from steersman_control import cron
from steersman_control.registry.fielderrors import ErrorList
from steersman_control.registry.kinds.apps import TEMPLATE_COLUMNS, template_cells
from steersman_control.registry.kinds.batch import default_nested_fields, index_warnings, validate_job_spec
from steersman_control.registry.kinds.core import AGE, NAME
from steersman_control.registry.kinds.pods.warnings import of_template
from steersman_control.registry.resources import Column, Resource
from steersman_control.registry.tables import NONE, age, created

CRON_NAME_MAX: Final = 52  # characters; a CronJob's Jobs have names that are 11 characters longer


def _default_cron_job(document: Document) -> None:
    spec = document.setdefault("spec", {})
    if not spec.get("concurrencyPolicy"):
        spec["concurrencyPolicy"] = "Allow"
    spec.setdefault("suspend", False)
    spec.setdefault("successfulJobsHistoryLimit", 3)
    spec.setdefault("failedJobsHistoryLimit", 1)
    job = spec.setdefault("jobTemplate", {})
    job.setdefault("metadata", {})
    default_nested_fields(job.setdefault("spec", {}))


def _record_schedule_change(new: Document, old: Document, timestamp: str) -> None:
    """Note when the schedule last changed, so that the controller does not take earlier times for missed runs."""
    changed = any(new["spec"].get(name) != old["spec"].get(name) for name in ("schedule", "timeZone"))
    if since := timestamp if changed else (old["metadata"].get("annotations") or {}).get(cron.CHANGED):
        new["metadata"]["annotations"] = {**(new["metadata"].get("annotations") or {}), cron.CHANGED: since}


def _validate_cron_job(document: Document, errors: ErrorList) -> None:
    spec = document["spec"]
    if len(document["metadata"].get("name", "")) > CRON_NAME_MAX:
        errors.invalid(
            "metadata.name", document["metadata"]["name"], f"must be no more than {CRON_NAME_MAX} characters"
        )
    _validate_schedule(spec, errors)
    errors.at_least("spec.startingDeadlineSeconds", spec.get("startingDeadlineSeconds"), 0)
    errors.one_of("spec.concurrencyPolicy", spec["concurrencyPolicy"], ("Allow", "Forbid", "Replace"))
    for name in ("successfulJobsHistoryLimit", "failedJobsHistoryLimit"):
        errors.at_least(f"spec.{name}", spec[name], 0)
    job = spec["jobTemplate"]["spec"]
    validate_job_spec(job, "spec.jobTemplate.spec", errors)
    if "selector" in job:
        with errors.stricter():
            errors.invalid("spec.jobTemplate.spec.selector", job["selector"], "`selector` will be auto-generated")
    if job.get("manualSelector"):
        errors.unsupported("spec.jobTemplate.spec.manualSelector", True, ("nil", "false"))


def _validate_schedule(spec: Mapping[str, Any], errors: ErrorList) -> None:
    schedule = spec.get("schedule", "")
    if not schedule:
        errors.required("spec.schedule")
    elif "TZ=" in schedule:
        errors.invalid("spec.schedule", schedule, "cannot use TZ or CRON_TZ in schedule, use timeZone field instead")
    else:
        try:
            cron.parse(schedule)
        except ValueError as error:
            errors.invalid("spec.schedule", schedule, str(error))
    zone = spec.get("timeZone")
    if zone is not None:
        if not zone:
            errors.invalid("spec.timeZone", zone, "timeZone must be nil or non-empty string")
        else:
            errors.format("spec.timeZone", zone, cron.zone_problem(zone))


def _cron_job_warnings(document: Document, old: Document | None) -> list[str]:
    spec = document["spec"]
    warnings = [*index_warnings(spec["jobTemplate"]["spec"], "spec.jobTemplate.spec")]
    warnings += of_template("spec", "jobTemplate", "spec", "template")(document, old)
    if old is not None and "TZ" in spec["schedule"]:  # on create, this is a validation error
        warnings.append(
            "cannot use TZ or CRON_TZ in spec.schedule, use timeZone instead, see "
            "https://kubernetes.io/docs/concepts/workloads/controllers/cron-jobs/ for more details"
        )
    return warnings


def _cron_job_row(document: Document, now: dt.datetime) -> list[Any]:
    spec, status = document["spec"], document.get("status", {})
    last = status.get("lastScheduleTime")
    return [
        document["metadata"]["name"],
        spec.get("schedule", ""),
        spec.get("timeZone") or NONE,
        str(bool(spec["suspend"])),
        len(status.get("active", ())),
        age(last, now) if last else NONE,
        created(document, now),
        *template_cells(spec["jobTemplate"]["spec"]),
    ]


CRON_JOBS = Resource(
    group="batch",
    version="v1",
    kind="CronJob",
    plural="cronjobs",
    short_names=("cj",),
    categories=("all",),
    subresources=("status",),
    default=_default_cron_job,
    record_change=_record_schedule_change,
    validate=_validate_cron_job,
    warn=_cron_job_warnings,
    columns=(
        NAME,
        Column("Schedule", description="The schedule in cron format"),
        Column("Timezone", description="Time zone of the schedule"),
        Column("Suspend", "boolean", "Whether creating new Jobs is suspended"),
        Column("Active", "integer", "Number of running Jobs"),
        Column("Last Schedule", description="Time since the last Job was scheduled"),
        AGE,
        *TEMPLATE_COLUMNS,
    ),
    row=_cron_job_row,
    has_generation=True,
)

RESOURCES = (CRON_JOBS,)
