"""Describes Jobs and CronJobs."""

from __future__ import annotations

from typing import Final

from steersman.clock import parse_time
from steersman.document import Document
from steersman_cli.commands.objects.descriptions.page import (
    Describer,
    Page,
    condition_lines,
    controlled_by,
    header,
    heading,
    label_lines,
    long_time,
    selector_text,
)
from steersman_cli.commands.objects.descriptions.pods import template_lines
from steersman_common.text.durations import human_duration


def describe_job(page: Page, document: Document) -> None:
    spec = document["spec"]
    status = document.get("status", {})
    header(page, document)
    page.put("Selector", selector_text(spec.get("selector")))
    label_lines(page, document)
    controlled_by(page, document)
    page.optional("Parallelism", spec.get("parallelism"))
    page.put("Completions", spec.get("completions", "<unset>"))
    page.optional("Completion Mode", spec.get("completionMode"))
    page.optional("Suspend", spec.get("suspend"))
    page.optional("Backoff Limit", spec.get("backoffLimit"))
    page.optional("TTL Seconds After Finished", spec.get("ttlSecondsAfterFinished"))
    if started := status.get("startTime"):
        page.put("Start Time", long_time(started))
        if completed := status.get("completionTime"):
            page.put("Completed At", long_time(completed))
            page.put("Duration", human_duration((parse_time(completed) - parse_time(started)).total_seconds()))
    if "activeDeadlineSeconds" in spec:
        page.put("Active Deadline Seconds", f"{spec['activeDeadlineSeconds']}s")
    ready = f" ({status['ready']} Ready)" if "ready" in status else ""
    page.put(
        "Pods Statuses",
        f"{status.get('active', 0)} Active{ready} / {status.get('succeeded', 0)} Succeeded / {status.get('failed', 0)} Failed",
    )
    if spec.get("completionMode") == "Indexed":
        page.put("Completed Indexes", status.get("completedIndexes") or "<none>")
    template_lines(page, spec["template"])
    condition_lines(page, document)


def describe_cron_job(page: Page, document: Document) -> None:
    spec = document["spec"]
    status = document.get("status", {})
    job = spec["jobTemplate"]["spec"]
    heading(page, document)
    page.put("Schedule", spec["schedule"])
    page.optional("Time Zone", spec.get("timeZone"))
    page.put("Concurrency Policy", spec.get("concurrencyPolicy", "Allow"))
    page.put("Suspend", bool(spec.get("suspend")))
    page.put("Successful Job History Limit", spec.get("successfulJobsHistoryLimit", "<unset>"))
    page.put("Failed Job History Limit", spec.get("failedJobsHistoryLimit", "<unset>"))
    deadline = spec.get("startingDeadlineSeconds")
    page.put("Starting Deadline Seconds", "<unset>" if deadline is None else f"{deadline}s")
    page.put("Selector", selector_text(job["selector"]) if job.get("selector") else "<unset>")
    page.put("Parallelism", job.get("parallelism", "<unset>"))
    page.put("Completions", job.get("completions", "<unset>"))
    if "activeDeadlineSeconds" in job:
        page.put("Active Deadline Seconds", f"{job['activeDeadlineSeconds']}s")
    template_lines(page, job["template"])
    page.put("Last Schedule Time", long_time(status.get("lastScheduleTime")))
    page.put("Active Jobs", ", ".join(active["name"] for active in status.get("active", ())) or "<none>")


DESCRIBERS: Final[dict[str, Describer]] = {
    "CronJob": describe_cron_job,
    "Job": describe_job,
}
