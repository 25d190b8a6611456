"""The filter plug-ins, in the order in which they run. Cheap and decisive filters come first."""

from __future__ import annotations

from steersman_control.scheduler.filters import (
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
    volume_zone,
)
from steersman_control.scheduler.plugin import Filter

DEFAULT: tuple[Filter, ...] = (
    volume_binding.FILTER,  # first, so that an unready claim is not reported as a problem of the nodes
    node_unschedulable.FILTER,
    node_name.FILTER,
    taint_toleration.FILTER,
    node_affinity.FILTER,
    volume_restrictions.FILTER,
    node_volume_limits.FILTER,
    volume_zone.FILTER,
    node_ports.FILTER,
    node_resources_fit.FILTER,
    pod_topology_spread.FILTER,
    inter_pod_affinity.FILTER,
)
