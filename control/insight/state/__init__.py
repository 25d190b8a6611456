"""Exports object state as kube-state-metrics does. Every member serves it at /metrics/state.

families                             building blocks for metric families
pods, workloads, cluster, storage    the metric families of each kind
collector                            renders the page from the store
"""

from control.insight.state.collector import Collector
from control.insight.state.families import KindFamilies

__all__ = ["Collector", "KindFamilies"]
