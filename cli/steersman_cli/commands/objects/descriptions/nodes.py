"""Describes nodes, with the resource requests of their pods."""

from __future__ import annotations

import datetime as dt

from steersman import quantity
from steersman.document import Document
from steersman.types.core import Pod
from steersman_cli.commands.objects.descriptions.page import (
    Page,
    age_of,
    condition_lines,
    label_lines,
    long_time,
    title_of,
)
from steersman_cli.framework.output import aligned
from steersman_common.pods.resources import as_integers, reserved_requests, total_limits


def describe_node(page: Page, document: Document, pods: list[Document], now: dt.datetime) -> None:
    spec, status = document["spec"], document.get("status", {})
    roles = [
        k.removeprefix("node-role.kubernetes.io/")
        for k in document["metadata"].get("labels", {})
        if k.startswith("node-role.kubernetes.io/")
    ]
    page.put("Name", document["metadata"]["name"])
    page.put("Roles", ",".join(sorted(roles)) or "<none>")
    label_lines(page, document)
    page.put("CreationTimestamp", long_time(document["metadata"].get("creationTimestamp")))
    page.put(
        "Taints",
        [f"{t['key']}{'=' + t['value'] if t.get('value') else ''}:{t['effect']}" for t in spec.get("taints", ())]
        or ["<none>"],
    )
    page.put("Unschedulable", str(bool(spec.get("unschedulable"))).lower())
    condition_lines(page, document, ("type", "status", "lastHeartbeatTime", "lastTransitionTime", "reason", "message"))
    page.text("Addresses:")
    for address in status.get("addresses", ()):
        page.put(address["type"], address["address"], level=1)
    for title in ("capacity", "allocatable"):
        page.text(f"{title.capitalize()}:")
        for resource, amount in sorted(status.get(title, {}).items()):
            page.put(resource, amount, level=1)
    page.text("System Info:")
    for name, value in status.get("nodeInfo", {}).items():
        if value and isinstance(value, str):
            page.put("OS Image" if name == "osImage" else title_of(name), value, level=1)
    page.put("PodCIDR", spec.get("podCIDR", ""))
    if spec.get("podCIDRs"):
        page.put("PodCIDRs", ",".join(spec["podCIDRs"]))
    running = [pod for pod in pods if pod.get("status", {}).get("phase") not in ("Succeeded", "Failed")]
    page.text(f"Non-terminated Pods:  ({len(running)} in total)")
    rows = [["Namespace", "Name", "CPU Requests", "CPU Limits", "Memory Requests", "Memory Limits", "Age"]]
    rows.append(["-" * len(title) for title in rows[0]])
    totals = {("cpu", "requests"): 0, ("cpu", "limits"): 0, ("memory", "requests"): 0, ("memory", "limits"): 0}
    for pod in running:
        view, cells = Pod.from_dict(pod), []
        amounts = {"requests": as_integers(reserved_requests(view)), "limits": as_integers(total_limits(view))}
        for resource, kind in totals:
            amount = amounts[kind].get(resource, 0)
            totals[resource, kind] += amount
            cells.append(quantity.render(resource, amount))
        rows.append(
            [
                pod["metadata"]["namespace"],
                pod["metadata"]["name"],
                *cells,
                age_of(pod["metadata"].get("creationTimestamp"), now),
            ]
        )
    for line in aligned(rows, 2):
        page.text(line, level=1)
    page.text("Allocated resources:")
    table = [["Resource", "Requests", "Limits"], ["--------", "--------", "------"]]
    for resource in ("cpu", "memory"):
        usable = quantity.amount(resource, status.get("allocatable", {}).get(resource, "0"))
        cells = [
            f"{quantity.render(resource, totals[resource, kind])} ({totals[resource, kind] * 100 // usable if usable else 0}%)"
            for kind in ("requests", "limits")
        ]
        table.append([resource, *cells])
    for line in aligned(table, 2):
        page.text(line, level=1)
