"""Finds the autoscaler that will start a workload without replicas."""

from __future__ import annotations

from steersman.types.autoscaling import HorizontalPodAutoscaler
from steersman_common import scaledtozero
from steersman_control.insight.health.cluster import Cluster
from steersman_control.insight.ref import Ref


def waiting_autoscaler(workload: Ref, cluster: Cluster) -> str:
    """Return the name of the autoscaler that has scaled a workload to zero and may start it, or an empty string."""
    for autoscaler in cluster.objects.list(HorizontalPodAutoscaler, workload.namespace):
        target = autoscaler.spec.scale_target_ref
        if (target.kind, target.name) == (workload.kind, workload.name) and scaledtozero.may_wake(autoscaler):
            return autoscaler.name
    return ""
