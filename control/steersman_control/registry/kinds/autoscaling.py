"""The group autoscaling: HorizontalPodAutoscaler, v2 (stored) and v1.

v1 supports only a CPU utilization target. A v2 object's other fields appear in v1 as JSON annotations in the old alpha
format (autoscaling.alpha.kubernetes.io/…), so that a v1 client can read and update the object without losing them.
Source: Kubernetes' autoscaling defaulting, validation and conversion.
"""

from __future__ import annotations

import datetime as dt
import json
from collections.abc import Callable, Mapping
from typing import Any, Final

from steersman import quantity
from steersman.document import Document
from steersman_control.registry import formats
from steersman_control.registry.fielderrors import ErrorList, at
from steersman_control.registry.kinds.autoscalerqueries import validate_queries
from steersman_control.registry.kinds.core import AGE, NAME
from steersman_control.registry.resources import Column, Resource
from steersman_control.registry.tables import created, list_text
from steersman_control.registry.versions import version_of

CPU_TARGET: Final = 80  # the default CPU utilization target, in per cent of the request
STABILIZATION_MAX: Final = 3600  # seconds
PERIOD_MAX: Final = 1800  # seconds
MAX_LISTED_METRICS: Final = 2  # metrics that the table lists; the rest are only counted
METRICS: Final[Mapping[str, str]] = {
    "ContainerResource": "containerResource",
    "External": "external",
    "Object": "object",
    "Pods": "pods",
    "Resource": "resource",
}
# The fields that can hold a metric's source. Only the first field that is present is validated.
_SOURCES: Final = ("object", "external", "pods", "resource", "containerResource")
_DEFAULT_SCALE_UP: Final[Document] = {
    "stabilizationWindowSeconds": 0,
    "selectPolicy": "Max",
    "policies": [
        {"type": "Pods", "value": 4, "periodSeconds": 15},
        {"type": "Percent", "value": 100, "periodSeconds": 15},
    ],
}
_DEFAULT_SCALE_DOWN: Final[Document] = {
    "selectPolicy": "Max",
    "policies": [{"type": "Percent", "value": 100, "periodSeconds": 15}],
}


def _cpu_metric(percent: int) -> Document:
    target = {"type": "Utilization", "averageUtilization": percent}
    return {"type": "Resource", "resource": {"name": "cpu", "target": target}}


def _default(document: Document) -> None:
    spec = document.setdefault("spec", {})
    spec.setdefault("minReplicas", 1)
    spec.setdefault("scaleTargetRef", {})
    if not spec.get("metrics"):
        spec["metrics"] = [_cpu_metric(CPU_TARGET)]
    behavior = spec.get("behavior")
    if behavior is not None:
        for name, defaults in (("scaleUp", _DEFAULT_SCALE_UP), ("scaleDown", _DEFAULT_SCALE_DOWN)):
            rules = behavior.setdefault(name, {})
            for key, value in defaults.items():
                if key == "policies":
                    rules.setdefault(key, [dict(policy) for policy in value])
                else:
                    rules.setdefault(key, value)
    status = document.setdefault("status", {})
    status.setdefault("desiredReplicas", 0)
    status.setdefault("currentMetrics", None)  # Kubernetes writes null when it is absent


def _validate(document: Document, errors: ErrorList) -> None:
    spec = document["spec"]
    min_replicas, max_replicas = spec["minReplicas"], spec.get("maxReplicas", 0)
    metrics = spec["metrics"]
    can_scale_to_zero = any(metric.get("type") in ("External", "Object") for metric in metrics)
    if min_replicas < 1 and not (min_replicas == 0 and can_scale_to_zero):
        errors.invalid("spec.minReplicas", min_replicas, "must be greater than or equal to 1")
    if min_replicas == 0 and not can_scale_to_zero:
        detail = "must specify at least one Object or External metric to support scaling to zero replicas"
        errors.forbidden("spec.metrics", detail)
    if max_replicas < 1:
        errors.invalid("spec.maxReplicas", max_replicas, "must be greater than 0")
    elif max_replicas < min_replicas:
        errors.invalid("spec.maxReplicas", max_replicas, "must be greater than or equal to `minReplicas`")
    target = spec["scaleTargetRef"]
    _validate_reference(target, "spec.scaleTargetRef", errors, core=target.get("kind") == "ReplicationController")
    for index, metric in enumerate(metrics):
        _validate_metric(metric, at("spec.metrics", index), errors)
    for name in ("scaleUp", "scaleDown"):
        rules = spec.get("behavior", {}).get(name)
        if rules is not None:
            _validate_rules(rules, f"spec.behavior.{name}", errors)
    with errors.stricter():
        validate_queries(document, errors)


def _validate_reference(reference: Mapping[str, Any], path: str, errors: ErrorList, *, core: bool = True) -> None:
    """Validate a CrossVersionObjectReference. `core` allows the core API group."""
    for name in ("kind", "name"):
        text = reference.get(name, "")
        errors.required_format(f"{path}.{name}", text, formats.path_segment)
    version = reference.get("apiVersion", "")
    if version.count("/") > 1:
        errors.invalid(f"{path}.apiVersion", version, f"unexpected GroupVersion string: {version}")
    elif not core and not version.partition("/")[1]:
        errors.invalid(f"{path}.apiVersion", version, "apiVersion must specify API group")
    elif not core and version.startswith("/"):
        with errors.stricter():
            errors.invalid(f"{path}.apiVersion", version, "apiVersion must specify API group")


def _validate_metric(metric: Mapping[str, Any], path: str, errors: ErrorList) -> None:
    kind = metric.get("type", "")
    if not kind:
        errors.required(f"{path}.type", "must specify a metric source type")
    elif kind not in METRICS:
        errors.unsupported(f"{path}.type", kind, METRICS)
    expected, present = METRICS.get(kind), [name for name in _SOURCES if name in metric]
    if present:
        _validate_source(metric[present[0]], present[0], f"{path}.{present[0]}", errors)
    if expected and expected not in present:
        errors.required(f"{path}.{expected}", "must populate information for the given metric source")
    if len(present) > 1:
        for name in present:
            if name != expected:
                errors.forbidden(f"{path}.{name}", "must populate the given metric source only")


def _validate_source(source: Mapping[str, Any], name: str, path: str, errors: ErrorList) -> None:
    if name in ("resource", "containerResource"):
        if not source.get("name"):
            errors.required(f"{path}.name", "must specify a resource name")
        if name == "containerResource":
            if not source.get("container"):
                errors.required(f"{path}.container", "must specify a container")
            else:
                errors.format(f"{path}.container", source["container"], formats.dns_label(source["container"]))
    else:
        metric = source.get("metric", {}).get("name", "")
        if not metric:
            errors.required(f"{path}.metric.name", "must specify a metric name")
        else:  # the name becomes part of a metrics adapter's URL
            errors.format(f"{path}.metric.name", metric, formats.path_segment(metric))
        if name == "object":
            _validate_reference(source.get("describedObject", {}), f"{path}.describedObject", errors)
    _validate_target(source.get("target", {}), name, f"{path}.target", errors)


def _validate_target(target: Mapping[str, Any], source: str, path: str, errors: ErrorList) -> None:
    target_type = target.get("type", "")
    if not target_type:
        errors.required(f"{path}.type", "must specify a metric target type")
    elif target_type not in ("Utilization", "Value", "AverageValue"):
        errors.invalid(f"{path}.type", target_type, "must be either Utilization, Value, or AverageValue")
    for name in ("value", "averageValue"):
        if name in target and quantity.parse(target[name]) <= 0:
            errors.invalid(f"{path}.{name}", target[name], "must be positive")
    utilization = target.get("averageUtilization")
    if utilization is not None and utilization < 1:
        errors.invalid(f"{path}.averageUtilization", utilization, "must be greater than 0")
    present = [name for name in ("value", "averageValue", "averageUtilization") if name in target]
    match source:
        case "pods":
            if "averageValue" not in target:
                errors.required(f"{path}.averageValue", "must specify a positive target averageValue")
        case "resource" | "containerResource":
            chosen = {"averageUtilization", "averageValue"} & set(present)
            if not chosen:
                errors.required(
                    f"{path}.averageUtilization", "must set either a target raw value or a target utilization"
                )
            elif len(chosen) > 1:
                errors.forbidden(f"{path}.averageValue", "may not set both a target raw value and a target utilization")
        case _:
            chosen = {"value", "averageValue"} & set(present)
            if not chosen:
                errors.required(f"{path}.averageValue", "must set either a target value for metric or a per-pod target")
            elif len(chosen) > 1 and source == "external":
                errors.forbidden(f"{path}.value", "may not set both a target value for metric and a per-pod target")


def _validate_rules(rules: Mapping[str, Any], path: str, errors: ErrorList) -> None:
    window = rules.get("stabilizationWindowSeconds")
    if window is not None and window < 0:
        errors.invalid(f"{path}.stabilizationWindowSeconds", window, "must be greater than or equal to zero")
    elif window is not None and window > STABILIZATION_MAX:
        errors.invalid(
            f"{path}.stabilizationWindowSeconds", window, f"must be less than or equal to {STABILIZATION_MAX}"
        )
    errors.one_of(f"{path}.selectPolicy", rules["selectPolicy"], ("Disabled", "Max", "Min"))
    if "tolerance" in rules and quantity.parse(rules["tolerance"]) < 0:
        errors.invalid(f"{path}.tolerance", rules["tolerance"], "must be greater than or equal to 0")
    if not rules["policies"]:
        errors.required(f"{path}.policies", "must specify at least one Policy")
    for index, policy in enumerate(rules["policies"]):
        policy_path = at(f"{path}.policies", index)
        errors.one_of(f"{policy_path}.type", policy.get("type", ""), ("Percent", "Pods"))
        if policy.get("value", 0) <= 0:
            errors.invalid(f"{policy_path}.value", policy.get("value", 0), "must be greater than zero")
        seconds = policy.get("periodSeconds", 0)
        if seconds <= 0:
            errors.invalid(f"{policy_path}.periodSeconds", seconds, "must be greater than zero")
        elif seconds > PERIOD_MAX:
            errors.invalid(f"{policy_path}.periodSeconds", seconds, f"must be less than or equal to {PERIOD_MAX}")


def _validate_status(new: Document, _old: Document, errors: ErrorList) -> None:
    status = new["status"]
    for name in ("currentReplicas", "desiredReplicas"):
        errors.at_least(f"status.{name}", status.get(name), 0)


def _target_text(spec: Mapping[str, Any], status: Mapping[str, Any]) -> str:
    """Format a metric's current value and target for the TARGETS column."""
    kind = spec.get("type", "")
    source, current = spec.get(METRICS.get(kind, ""), {}), status.get(METRICS.get(kind, ""), {}).get("current", {})
    target, unknown = source.get("target", {}), "<unknown>"
    if kind in ("Resource", "ContainerResource"):
        label = source.get("name", "")
        if "averageValue" in target:
            return f"{label}: {current.get('averageValue', unknown)}/{target['averageValue']}"
        percent = current.get("averageUtilization")
        usage = unknown if percent is None else f"{percent}%"
        return f"{label}: {usage}/{target.get('averageUtilization', '<auto>')}{'%' if 'averageUtilization' in target else ''}"
    if kind == "Pods" or ("averageValue" in target and kind in ("External", "Object")):
        suffix = "" if kind == "Pods" else " (avg)"
        return f"{current.get('averageValue', unknown)}/{target.get('averageValue', '')}{suffix}"
    if kind in ("External", "Object"):
        return f"{current.get('value', unknown)}/{target.get('value', '')}"
    return "<unknown type>"


def _row(document: Document, now: dt.datetime) -> list[Any]:
    spec, status = document["spec"], document.get("status", {})
    current = status.get("currentMetrics") or []
    metrics = [
        _target_text(metric, current[index] if index < len(current) else {})
        for index, metric in enumerate(spec.get("metrics", ()))
    ]
    reference = spec.get("scaleTargetRef", {})
    return [
        document["metadata"]["name"],
        f"{reference.get('kind', '')}/{reference.get('name', '')}",
        list_text(metrics, MAX_LISTED_METRICS, ", ") or "<none>",
        str(spec.get("minReplicas", "<unset>")),
        spec.get("maxReplicas", 0),
        status.get("currentReplicas", 0),
        created(document, now),
    ]


def _initial_status(_: Document) -> Document:
    return {"desiredReplicas": 0, "currentMetrics": None}


HORIZONTAL_POD_AUTOSCALERS = Resource(
    group="autoscaling",
    version="v2",
    kind="HorizontalPodAutoscaler",
    plural="horizontalpodautoscalers",
    short_names=("hpa",),
    categories=("all",),
    subresources=("status",),
    default=_default,
    validate=_validate,
    validate_status=_validate_status,
    initial_status=_initial_status,
    columns=(
        NAME,
        Column("Reference", description="The workload to scale"),
        Column("Targets", description="Current and target value of each metric"),
        Column("MinPods", description="Minimum number of replicas"),
        Column("MaxPods", "string", "Maximum number of replicas"),
        Column("Replicas", "string", "Current number of replicas"),
        AGE,
    ),
    row=_row,
)

# --- v1 -------------------------------------------------------------------------------------------------------------

ALPHA: Final = "autoscaling.alpha.kubernetes.io/"
_ANNOTATIONS: Final = tuple(f"{ALPHA}{name}" for name in ("metrics", "current-metrics", "conditions", "behavior"))

_STATUS_ANNOTATIONS: Final = (f"{ALPHA}current-metrics", f"{ALPHA}conditions")


def _pick(source: Mapping[str, Any], names: Mapping[str, str]) -> Document:
    """Copy the fields that `names` lists, renaming each from its key in `names` to its value."""
    return {new: source[old] for old, new in names.items() if old in source}


def _metric_to_v1(metric: Mapping[str, Any]) -> Document:
    """Convert a v2 metric spec or metric status to the format of v1's annotations."""
    kind = metric["type"]
    if kind not in METRICS:
        return dict(metric)  # the status of a metric that could not be measured
    name = METRICS[kind]
    source = metric.get(name, {})
    is_status = "current" in source
    values, identity, prefix = source.get("current" if is_status else "target", {}), source.get("metric", {}), ""
    prefix = "current" if is_status else "target"
    v1_names = {
        "averageUtilization": f"{prefix}AverageUtilization",
        "averageValue": f"{prefix}AverageValue",
        "value": f"{prefix}Value",
    }
    converted: Document
    match kind:
        case "Resource" | "ContainerResource":
            converted = {**_pick(source, {"name": "name", "container": "container"}), **_pick(values, v1_names)}
        case "Pods":
            converted = {
                "metricName": identity.get("name", ""),
                **_pick(identity, {"selector": "selector"}),
                **_pick(values, v1_names),
            }
        case "Object":
            converted = {
                "target": source.get("describedObject", {}),
                "metricName": identity.get("name", ""),
                **_pick(identity, {"selector": "selector"}),
                **_pick(values, {"value": f"{prefix}Value", "averageValue": "averageValue"}),
            }
        case _:
            converted = {
                "metricName": identity.get("name", ""),
                **_pick(identity, {"selector": "metricSelector"}),
                **_pick(values, v1_names),
            }
    return {"type": kind, name: converted}


def _metric_from_v1(metric: Mapping[str, Any], *, is_status: bool) -> Document:
    """The inverse of `_metric_to_v1`."""
    kind = metric["type"]
    name = METRICS[kind]
    old, prefix = metric.get(name, {}), "current" if is_status else "target"
    values: Document = {}
    for key in ("averageUtilization", "averageValue", "value"):
        for spelling in (f"{prefix}{key[0].upper()}{key[1:]}", key):
            if spelling in old:
                values[key] = old[spelling]
    if not is_status:
        utilization, average = "averageUtilization" in values, "averageValue" in values
        values["type"] = "Utilization" if utilization else "AverageValue" if average else "Value"
    converted: Document = {"current" if is_status else "target": values}
    if kind in ("Resource", "ContainerResource"):
        converted |= _pick(old, {"name": "name", "container": "container"})
    else:
        selector = _pick(old, {"selector": "selector", "metricSelector": "selector"})
        converted["metric"] = {"name": old.get("metricName", ""), **selector}
        if kind == "Object":
            converted["describedObject"] = old.get("target", {})
    return {"type": kind, name: converted}


def _is_cpu(metric: Mapping[str, Any], key: str) -> bool:
    source = metric.get("resource", {})
    return (
        metric.get("type") == "Resource" and source.get("name") == "cpu" and "averageUtilization" in source.get(key, {})
    )


def _split_cpu(metrics: Any, key: str) -> tuple[int | None, list[Document]]:
    """Return the CPU utilization, for which v1 has a field, and the other metrics."""
    percent: int | None = None
    rest = []
    for metric in metrics or ():
        if percent is None and _is_cpu(metric, key):
            percent = metric["resource"][key]["averageUtilization"]
        else:
            rest.append(metric)
    return percent, rest


def to_v1(document: Document) -> Document:
    """Convert a v2 object to v1, in place."""
    spec, status = document["spec"], document.get("status", {})
    annotations = dict(document["metadata"].get("annotations", {}))
    percent, rest = _split_cpu(spec.pop("metrics", ()), "target")
    if percent is not None:
        spec["targetCPUUtilizationPercentage"] = percent
    if rest:
        annotations[f"{ALPHA}metrics"] = _json([_metric_to_v1(metric) for metric in rest])
    behavior = spec.pop("behavior", None)
    if behavior is not None:
        annotations[f"{ALPHA}behavior"] = _json(
            {
                {"scaleUp": "ScaleUp", "scaleDown": "ScaleDown"}[k]: _rename_keys(v, _upper_first)
                for k, v in behavior.items()
            }
        )
    current_percent, others = _split_cpu(status.pop("currentMetrics", None), "current")
    if current_percent is not None:
        status["currentCPUUtilizationPercentage"] = current_percent
    if others:
        annotations[f"{ALPHA}current-metrics"] = _json([_metric_to_v1(metric) for metric in others])
    conditions = status.pop("conditions", None)
    if conditions:
        annotations[f"{ALPHA}conditions"] = _json(conditions)
    if "status" in document:
        status.setdefault("currentReplicas", 0)
    _annotate(document, annotations)
    return document


def from_v1(document: Document) -> Document:
    """Convert a v1 object to v2, in place. As in Kubernetes, an unparsable annotation is dropped."""
    spec, status = document.setdefault("spec", {}), document.get("status", {})
    annotations = dict(document["metadata"].get("annotations", {}))
    decoded = {name.removeprefix(ALPHA): _parsed(annotations.pop(name, "")) for name in _ANNOTATIONS}
    metrics = _metrics_from_v1(decoded["metrics"], is_status=False)
    percent = spec.pop("targetCPUUtilizationPercentage", None)
    if percent is not None:
        metrics.insert(0, _cpu_metric(percent))
    if metrics:
        spec["metrics"] = metrics
    behavior = decoded["behavior"]
    if isinstance(behavior, dict):
        spec["behavior"] = {
            key[0].lower() + key[1:]: _rename_keys(value, _lower_first)
            for key, value in behavior.items()
            if key in ("ScaleUp", "ScaleDown") and value
        }
    if status.get("currentReplicas") == 0:
        del status["currentReplicas"]
    current = _metrics_from_v1(decoded["current-metrics"], is_status=True)
    current_percent = status.pop("currentCPUUtilizationPercentage", None)
    if current_percent is not None:
        current.insert(
            0, {"type": "Resource", "resource": {"name": "cpu", "current": {"averageUtilization": current_percent}}}
        )
    if current:
        status["currentMetrics"] = current
    if isinstance(decoded["conditions"], list):
        status["conditions"] = decoded["conditions"]
    if status:
        document["status"] = status
    _annotate(document, annotations)
    return document


def _annotate(document: Document, annotations: Mapping[str, str]) -> None:
    if annotations:
        document["metadata"]["annotations"] = dict(annotations)
    else:
        document["metadata"].pop("annotations", None)


def _json(value: Any) -> str:
    return json.dumps(value, separators=(",", ":"))


def _parsed(text: str) -> Any:
    try:
        return json.loads(text) if text else None
    except ValueError:
        return None


def _metrics_from_v1(metrics: Any, *, is_status: bool) -> list[Document]:
    converted = []
    if isinstance(metrics, list):
        for metric in metrics:
            if is_status and metric == {"type": ""}:  # the metric could not be measured
                converted.append(metric)
            elif isinstance(metric, dict) and isinstance(metric.get(METRICS.get(str(metric.get("type")), "")), dict):
                converted.append(_metric_from_v1(metric, is_status=is_status))
    return converted


def _upper_first(name: str) -> str:
    return name[0].upper() + name[1:]


def _lower_first(name: str) -> str:
    return name[0].lower() + name[1:]


def _rename_keys(value: Any, rename: Callable[[str], str]) -> Any:
    """Rename all keys recursively. The behavior annotation uses Go's capitalized field names."""
    if isinstance(value, dict):
        return {rename(key): _rename_keys(child, rename) for key, child in value.items()}
    return [_rename_keys(child, rename) for child in value] if isinstance(value, list) else value


def _default_v1(document: Document) -> None:
    spec = document.setdefault("spec", {})
    spec.setdefault("minReplicas", 1)
    spec.setdefault("scaleTargetRef", {})
    metrics = document.get("metadata", {}).get("annotations", {}).get(f"{ALPHA}metrics")
    if not metrics and "targetCPUUtilizationPercentage" not in spec:
        spec["targetCPUUtilizationPercentage"] = CPU_TARGET


def _prepare_v1(document: Document) -> None:
    """Drop the annotations that hold status fields, because a client cannot set the status on create."""
    annotations = document["metadata"].get("annotations", {})
    remaining = {name: text for name, text in annotations.items() if name not in _STATUS_ANNOTATIONS}
    _annotate(document, remaining)


HORIZONTAL_POD_AUTOSCALERS_V1 = version_of(
    HORIZONTAL_POD_AUTOSCALERS, "v1", from_v1, to_v1, default=_default_v1, prepare_for_create=_prepare_v1
)

RESOURCES = (HORIZONTAL_POD_AUTOSCALERS, HORIZONTAL_POD_AUTOSCALERS_V1)
