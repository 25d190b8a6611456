"""Puts an autoscaler's last decision into words, for `steer why`.

The conditions that `horizontal.evaluate` records must keep Kubernetes' messages, which have no numbers. This module
joins each recorded reason with the measurement and the setting behind it.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import NamedTuple

from steersman.document import Document
from steersman.types.autoscaling import HorizontalPodAutoscaler, MetricSpec
from steersman_control.autoscale import behaviour
from steersman_control.autoscale.horizontal import rules_of, tolerances_of
from steersman_control.autoscale.proposals import name_of, source_of


class Choice(NamedTuple):
    """Why an autoscaler has its replica count. `limit` is the field that overrules the metrics, if one does."""

    reason: str
    limit: str = ""


def choice_of(autoscaler: HorizontalPodAutoscaler, current_metrics: Sequence[Document]) -> Choice:
    """Explain the count of an active autoscaler. `current_metrics` is that field of its status."""
    spec, (up, down) = autoscaler.spec, rules_of(autoscaler)
    reasons = {condition.reason for condition in autoscaler.status.conditions}
    load = _deciding_metric(autoscaler, current_metrics)
    current = autoscaler.status.current_replicas
    # At a bound, the end of a stabilization window changes nothing.
    if behaviour.TOO_MANY[1] in reasons or ("ScaleUpStabilized" in reasons and current == spec.max_replicas):
        return Choice(f"{load} calls for more pods, but its maxReplicas is {spec.max_replicas}", "maxReplicas")
    if behaviour.TOO_FEW[1] in reasons or ("ScaleDownStabilized" in reasons and current == spec.min_replicas):
        return Choice(f"{load} calls for fewer pods, but its minReplicas is {spec.min_replicas}", "minReplicas")
    for direction, field, rules, limited, stabilized in (
        ("more", "behavior.scaleUp", up, behaviour.UP_LIMITED[1], "ScaleUpStabilized"),
        ("fewer", "behavior.scaleDown", down, behaviour.DOWN_LIMITED[1], "ScaleDownStabilized"),
    ):
        wish = f"{load} calls for {direction} pods"
        if limited in reasons:
            effect = "is disabled" if rules.select == "Disabled" else "limits the rate of change"
            return Choice(f"{wish}, but {field} {effect}", field)
        if stabilized in reasons:
            window = f"{rules.window.total_seconds():.0f} s"
            return Choice(f"{wish}, but that must hold for the stabilization window of {window}", field)
    if autoscaler.status.desired_replicas != autoscaler.status.current_replicas:
        return Choice(f"{load} calls for {autoscaler.status.desired_replicas} pods")
    return Choice(f"{load} calls for this number, with a tolerance of {tolerances_of(autoscaler).up:.0%}")


def _deciding_metric(autoscaler: HorizontalPodAutoscaler, current_metrics: Sequence[Document]) -> str:
    """Describe the metric that proposed the most pods, such as "cpu at 80% (target 50%)"."""
    message = next((entry.message for entry in autoscaler.status.conditions if entry.type == "ScalingActive"), "")
    for metric, status in zip(autoscaler.spec.metrics, current_metrics, strict=False):
        if message.endswith(name_of(metric)) and (measured := _measured(metric, status)):
            return measured
    return "the load"


def _measured(metric: MetricSpec, status: Document) -> str:
    source = source_of(metric)
    name, target = source.name if metric.type.endswith("Resource") else source.metric.name, source.target
    current: Document = next((part.get("current", {}) for part in status.values() if isinstance(part, dict)), {})
    for field, wanted, unit in (
        ("averageUtilization", target.average_utilization, "%"),
        ("averageValue", target.average_value, ""),
        ("value", target.value, ""),
    ):
        if wanted is not None and field in current:
            return f"{name} at {current[field]}{unit} (target {wanted}{unit})"
    return ""
