"""Describes HorizontalPodAutoscalers."""

from __future__ import annotations

from steersman.manifests import Document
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
    now, wanted = status.get("currentReplicas", 0), status.get("desiredReplicas", 0)
    page.put(f"{target['kind']} pods", f"{now} current / {wanted} desired")
    condition_lines(page, document, ("type", "status", "reason", "message"))


def _metric(metric: Document, measured: Document) -> tuple[str, str]:
    """What a metric measures, and its value beside its target."""
    source = metric[metric["type"][0].lower() + metric["type"][1:]]
    current = measured.get(metric["type"][0].lower() + metric["type"][1:], {}).get("current", {})
    target = source["target"]
    share = target.get("averageUtilization")
    match metric["type"]:
        case "Resource" | "ContainerResource":
            where = f' of container "{source["container"]}"' if "container" in source else ""
            what = f"resource {source['name']}{where} on pods"
            if share is not None:
                used = current.get("averageUtilization")
                usage = "<unknown>" if used is None else f"{used}% ({current.get('averageValue')})"
                return f"{what}  (as a percentage of request)", f"{usage} / {share}%"
        case "Pods":
            what = f'"{source["metric"]["name"]}" on pods'
        case kind:
            of = source.get("describedObject")
            place = f" on {of['kind']}/{of['name']}" if kind == "Object" and of else ""
            average = "average " if "averageValue" in target else ""
            what = f'"{source["metric"]["name"]}"{place} (target {average}value)'
    key = "averageValue" if "averageValue" in target else "value"
    return what, f"{current.get(key, '<unknown>')} / {target[key]}"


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
