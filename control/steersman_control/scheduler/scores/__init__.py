"""The score plug-ins, with Kubernetes' weights. `published_ports` is our own."""

from __future__ import annotations

from steersman_control.scheduler.plugin import Score
from steersman_control.scheduler.scores import (
    balanced_allocation,
    image_locality,
    inter_pod_affinity,
    least_allocated,
    node_affinity,
    pod_topology_spread,
    published_ports,
    taint_toleration,
)

DEFAULT: tuple[Score, ...] = (
    taint_toleration.SCORE,
    node_affinity.SCORE,
    pod_topology_spread.SCORE,
    inter_pod_affinity.SCORE,
    least_allocated.SCORE,
    balanced_allocation.SCORE,
    image_locality.SCORE,
    published_ports.SCORE,
)
