"""Describes HorizontalPodAutoscalers."""

from __future__ import annotations

from steersman.document import Document
from steersman_cli.commands.objects.descriptions.page import Page, condition_lines, header, label_lines, long_time
from steersman_cli.framework.output import aligned


def describe_autoscaler(page: Page, document: Document) -> None:
    spec, status = document["spec"], document.get("status", {})
    target = spec["scaleTargetRef"]
    header(page, document)
    label_lines(page, document)
    page.put("CreationTimestamp", long_time(document["metadata"].get("creationTimestamp")))
    page.put("Reference", f"{target['kind']}/{target['name']}")
    page.put("Metrics", "( current / target )")
    measured = status.get("currentMetrics") or []
    for number, metric in enumerate(spec.get("metrics", ())):
        page.put(*_metric(metric, measured[number] if number < len(measured) else {}), level=1)
    page.put("Min replicas", spec.get("minReplicas", 1))
    page.put("Max replicas", spec["maxReplicas"])
    if "behavior" in spec:
        page.text("Behavior:")
        for title, rules in (
            ("Scale Up", spec["behavior"].get("scaleUp")),
            ("Scale Down", spec["behavior"].get("scaleDown")),
        ):
            if rules:
                _scaling_rules(page, title, rules)
    current, desired = status.get("currentReplicas", 0), status.get("desiredReplicas", 0)
    page.put(f"{target['kind']} pods", f"{current} current / {desired} desired")
    condition_lines(page, document, ("type", "status", "reason", "message"))


def _metric(metric: Document, measured: Document) -> tuple[str, str]:
    """Return a metric's title, and its value as `current / target`."""
    source = metric[metric["type"][0].lower() + metric["type"][1:]]
    current = measured.get(metric["type"][0].lower() + metric["type"][1:], {}).get("current", {})
    target = source["target"]
    utilization = target.get("averageUtilization")
    match metric["type"]:
        case "Resource" | "ContainerResource":
            container_text = f' of container "{source["container"]}"' if "container" in source else ""
            title = f"resource {source['name']}{container_text} on pods"
            if utilization is not None:
                used = current.get("averageUtilization")
                usage = "<unknown>" if used is None else f"{used}% ({current.get('averageValue')})"
                return f"{title}  (as a percentage of request)", f"{usage} / {utilization}%"
        case "Pods":
            title = f'"{source["metric"]["name"]}" on pods'
        case kind:
            described = source.get("describedObject")
            object_text = f" on {described['kind']}/{described['name']}" if kind == "Object" and described else ""
            average = "average " if "averageValue" in target else ""
            title = f'"{source["metric"]["name"]}"{object_text} (target {average}value)'
    key = "averageValue" if "averageValue" in target else "value"
    return title, f"{current.get(key, '<unknown>')} / {target[key]}"


def _scaling_rules(page: Page, title: str, rules: Document) -> None:
    page.text(f"{title}:", level=1)
    window = rules.get("stabilizationWindowSeconds")
    if window is not None:
        page.text(f"Stabilization Window: {window} seconds", level=2)
    page.text(f"Select Policy: {rules.get('selectPolicy', 'Max')}", level=2)
    page.text("Policies:", level=2)
    rows = [
        [f"- Type: {policy['type']}", f"Value: {policy['value']}", f"Period: {policy['periodSeconds']} seconds"]
        for policy in rules.get("policies", ())
    ]
    for line in aligned(rows, 2):
        page.text(line, level=3)
