"""Computes the replica count that one metric proposes, and names the metric for statuses and events."""

from __future__ import annotations

import datetime as dt
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any

from steersman import quantity
from steersman.types.autoscaling import MetricSpec, MetricTarget
from steersman_control.autoscale.replicas import (
    PodMetricsInfo,
    Proposal,
    Sample,
    Tolerances,
    by_average,
    by_total,
    by_utilization,
    by_value,
)
from steersman_control.autoscale.steps import Gap, Step, UnusableMetricError


@dataclass(frozen=True, slots=True)
class Scale:
    """The target's scale subresource: spec.replicas, status.replicas, and the selector that finds the pods."""

    spec_replicas: int
    status_replicas: int
    selector: str = ""


@dataclass(frozen=True, slots=True)
class Measurement:
    """The result of querying one metric.

    Attributes:
        samples: the values by pod name, for per-pod metrics.
        value: the value in thousandths, for Object and External metrics.
        problem: the error, if the query failed.
        pods: the target's pods, with their requests for the measured resource.
        step: the step that failed, if the metric comes from Prometheus or the request counts.
        gap: why the samples or the value lack a share, if they do.
    """

    samples: Mapping[str, Sample] = field(default_factory=dict)
    value: int = 0
    problem: str = ""
    pods: tuple[PodMetricsInfo, ...] = ()
    step: Step | None = None
    gap: Gap | None = None


def source_of(metric: MetricSpec) -> Any:
    """Return the source field that a metric's `type` selects."""
    return {
        "Resource": metric.resource,
        "ContainerResource": metric.container_resource,
        "Pods": metric.pods,
        "Object": metric.object,
        "External": metric.external,
    }.get(metric.type)


def custom_metric_names(metrics: Sequence[MetricSpec]) -> list[str]:
    """Return the names of the metrics of the types Pods, Object and External."""
    sources = (metric.pods or metric.object or metric.external for metric in metrics)
    return [source.metric.name for source in sources if source]


def propose(
    metric: MetricSpec, scale: Scale, measured: Measurement, tolerances: Tolerances, now: dt.datetime
) -> Proposal:
    """Compute the replica count for one metric. Raises UnusableMetricError."""
    source = source_of(metric)
    if source is None:
        raise UnusableMetricError(f"the metric of type {metric.type!r} has no source of that type")
    target: MetricTarget = source.target
    is_resource = metric.type in ("Resource", "ContainerResource")
    if is_resource and target.average_utilization is not None:
        return by_utilization(
            scale.spec_replicas,
            target.average_utilization,
            measured.pods,
            measured.samples,
            now,
            resource=source.name,
            container=source.container,
            tolerances=tolerances,
        )
    if is_resource or metric.type == "Pods":
        return by_average(
            scale.spec_replicas,
            _millis(target.average_value),
            measured.pods,
            measured.samples,
            now,
            resource=source.name if is_resource else "",
            tolerances=tolerances,
        )
    if target.average_value is not None:
        return by_total(scale.status_replicas, _millis(target.average_value), measured.value, tolerances=tolerances)
    return by_value(scale.spec_replicas, _millis(target.value), measured.value, measured.pods, tolerances=tolerances)


def name_of(metric: MetricSpec) -> str:
    """Name a metric for conditions and events."""
    source = source_of(metric)
    match metric.type:
        case "Resource" | "ContainerResource":
            share = " utilization (percentage of request)" if source.target.average_utilization is not None else ""
            return f"{source.name}{' container' if source.container else ''} resource{share}"
        case "Pods":
            return f"pods metric {source.metric.name}"
        case "Object":
            return f"{source.described_object.kind} metric {source.metric.name}"
    return f"external metric {source.metric.name}"


def status_of(metric: MetricSpec, proposal: Proposal) -> dict[str, Any]:
    """A metric's entry in status.currentMetrics."""
    source = source_of(metric)
    current: dict[str, Any] = {}
    if proposal.utilization is not None:
        current["averageUtilization"] = proposal.utilization
    if proposal.average is not None:
        current["averageValue"] = quantity.canonical(f"{proposal.average}m")
    if proposal.value is not None:
        current["value"] = quantity.canonical(f"{proposal.value}m")
    key = metric.type[:1].lower() + metric.type[1:]
    if metric.type in ("Resource", "ContainerResource"):
        status: dict[str, Any] = {"name": source.name, "current": current}
        if source.container:
            status["container"] = source.container
    else:
        status = {"metric": source.metric.to_dict(), "current": current}
        if source.described_object is not None:
            status["describedObject"] = source.described_object.to_dict()
    return {"type": metric.type, key: status}


def metric_key(metric: MetricSpec) -> str:
    """Name a metric for the message "unable to get …"."""
    source = source_of(metric)
    match metric.type:
        case "Resource" | "ContainerResource":
            return f"metrics for resource {source.name}"
        case "Object":
            return f"metric {source.metric.name} of {source.described_object.kind}/{source.described_object.name}"
        case "External":
            return f"external metric {source.metric.name}"
    return f"metric {source.metric.name}"


def failed_for(metric: MetricSpec, problem: str) -> str:
    """Format a metric's error as Kubernetes' events do."""
    if metric.type not in ("Resource", "ContainerResource"):
        return problem
    source = source_of(metric)
    measure = "utilization" if source.target.average_utilization is not None else "usage"
    return f"failed to get {source.name} {measure}: {problem}"


def value_of(metric: MetricSpec) -> str:
    """Name a metric's value for the FailedComputeMetricsReplicas event."""
    source = source_of(metric)
    match metric.type:
        case "Resource":
            return f"{source.name} resource metric value"
        case "ContainerResource":
            return f"{source.container} container metric value"
        case "External":
            return f"{source.metric.name} external metric value"
    return f"{metric.type.lower()} metric value"


def _millis(amount: str | int | None) -> int:
    if amount is None:
        raise UnusableMetricError("the metric's target has no value for its target type")
    return quantity.millis(amount)
