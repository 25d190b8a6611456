"""Finds the autoscaler that will start a workload without replicas."""

from __future__ import annotations

from control.insight.ref import Ref
from control.insight.why.cluster.view import View
from steersman.types.autoscaling import HorizontalPodAutoscaler
from steersman_common import scaledtozero


def waiting_autoscaler(view: View, workload: Ref) -> str:
    """Return the name of the autoscaler that has scaled a workload to zero, or an empty string."""
    for autoscaler in view.list(HorizontalPodAutoscaler, workload.namespace):
        target = autoscaler.spec.scale_target_ref
        if (target.kind, target.name) == (workload.kind, workload.name) and scaledtozero.is_at_zero(autoscaler):
            return autoscaler.name
    return ""
