"""Describes namespaces, quotas, limit ranges, disruption budgets and priority classes."""

from __future__ import annotations

from typing import Final

from steersman.document import Document
from steersman_cli.commands.objects.descriptions.page import (
    Describer,
    Page,
    condition_lines,
    go_value,
    header,
    heading,
    selector_text,
)

LIMIT_FIELDS: Final = ("min", "max", "defaultRequest", "default", "maxLimitRequestRatio")


def describe_namespace(
    page: Page, document: Document, quotas: list[Document] | None, limits: list[Document] | None
) -> None:
    """`quotas` and `limits` are None if the user may not read them."""
    heading(page, document)
    page.put("Status", document.get("status", {}).get("phase", ""))
    condition_lines(page, document, ("type", "status", "lastTransitionTime", "reason", "message"))
    if quotas is not None:
        page.text("\nResource Quotas" if quotas else "\nNo resource quota.")
        for quota in quotas:
            page.put("Name", quota["metadata"]["name"], level=1)
            _quota_lines(page, quota, level=1)
    if limits is not None:
        page.text("\nResource Limits" if limits else "\nNo LimitRange resource.")
        if limits:
            _limit_table(page, limits, level=1)


def describe_quota(page: Page, document: Document) -> None:
    header(page, document)
    _quota_lines(page, document, level=0)


def _quota_lines(page: Page, quota: Document, *, level: int) -> None:
    spec = quota.get("spec", {})
    status = quota.get("status", {})
    page.optional("Scopes", ", ".join(sorted(spec.get("scopes") or ())), level=level)
    page.optional(
        "Scope Selector",
        [
            f"{each['scopeName']} {each['operator']} {go_value(each.get('values') or [])}"
            for each in spec.get("scopeSelector", {}).get("matchExpressions") or ()
        ],
        level=level,
    )
    hard = status.get("hard") or spec.get("hard") or {}
    rows = [[resource, status.get("used", {}).get(resource, "0"), amount] for resource, amount in sorted(hard.items())]
    page.table(["Resource", "Used", "Hard"], rows, level=level)


def describe_limit_range(page: Page, document: Document) -> None:
    header(page, document)
    _limit_table(page, [document], level=0)


def _limit_table(page: Page, limit_ranges: list[Document], *, level: int) -> None:
    rows = []
    for limit_range in limit_ranges:
        for limit in limit_range["spec"].get("limits") or ():
            resources = {resource for field in LIMIT_FIELDS for resource in limit.get(field) or ()}
            for resource in sorted(resources):
                amounts = [(limit.get(field) or {}).get(resource, "-") for field in LIMIT_FIELDS]
                rows.append([limit["type"], resource, *amounts])
    titles = ["Type", "Resource", "Min", "Max", "Default Request", "Default Limit", "Max Limit/Request Ratio"]
    page.table(titles, rows, level=level)


def describe_disruption_budget(page: Page, document: Document) -> None:
    spec = document.get("spec", {})
    status = document.get("status", {})
    header(page, document)
    page.optional("Min available", spec.get("minAvailable"))
    page.optional("Max unavailable", spec.get("maxUnavailable"))
    page.put("Selector", selector_text(spec["selector"]) if "selector" in spec else "<unset>")
    page.text("Status:")
    page.put("Allowed disruptions", status.get("disruptionsAllowed", 0), level=1)
    page.put("Current", status.get("currentHealthy", 0), level=1)
    page.put("Desired", status.get("desiredHealthy", 0), level=1)
    page.put("Total", status.get("expectedPods", 0), level=1)


def describe_priority_class(page: Page, document: Document) -> None:
    heading(page, document)
    page.put("Value", document.get("value", 0))
    page.put("GlobalDefault", go_value(bool(document.get("globalDefault"))))
    page.put("PreemptionPolicy", document.get("preemptionPolicy", ""))
    page.put("Description", document.get("description", ""))


DESCRIBERS: Final[dict[str, Describer]] = {
    "LimitRange": describe_limit_range,
    "PodDisruptionBudget": describe_disruption_budget,
    "PriorityClass": describe_priority_class,
    "ResourceQuota": describe_quota,
}
