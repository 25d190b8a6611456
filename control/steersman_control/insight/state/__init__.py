"""Exports object state as kube-state-metrics does. Every member serves it at /metrics/state.

families                             building blocks for metric families
pods, workloads, cluster, storage    the metric families of each kind
collector                            renders the page from the store
health                               the health of all objects, which is at the end of the page
"""

from steersman_control.insight.state.collector import Collector
from steersman_control.insight.state.families import KindFamilies
from steersman_control.insight.state.health import HealthMetrics

__all__ = ["Collector", "HealthMetrics", "KindFamilies"]
