"""The rules that a node must satisfy to take a pod, in the order in which they are tried: cheap and final ones first."""

from __future__ import annotations

from control.scheduler.filters import (
    inter_pod_affinity,
    node_affinity,
    node_name,
    node_ports,
    node_resources_fit,
    node_unschedulable,
    node_volume_limits,
    pod_topology_spread,
    taint_toleration,
    volume_binding,
    volume_restrictions,
)
from control.scheduler.plugin import Filter

DEFAULT: tuple[Filter, ...] = (
    volume_binding.FILTER,  # first: when a claim isn't ready, no node is the reason
    node_unschedulable.FILTER,
    node_name.FILTER,
    taint_toleration.FILTER,
    node_affinity.FILTER,
    volume_restrictions.FILTER,
    node_volume_limits.FILTER,
    node_ports.FILTER,
    node_resources_fit.FILTER,
    pod_topology_spread.FILTER,
    inter_pod_affinity.FILTER,
)
