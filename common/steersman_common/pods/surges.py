"""What agents and the autoscaler agree on about CPU surges, which scale a workload up before the next measurement."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

if TYPE_CHECKING:
    from steersman.types.autoscaling import HorizontalPodAutoscaler

ENABLED: Final = "steersman.io/fast-scale-up"  # an annotation of kube-system
# A surge lasts for this many readings, one second apart. A burst of one second affects at most two of them.
READINGS: Final = 3


def key(pod_uid: str, container: str = "") -> str:
    """Return the key of a container, or of a whole pod, in a `CpuRates` message."""
    return f"{pod_uid}/{container}"


def watched_metrics(autoscaler: HorizontalPodAutoscaler) -> list[int]:
    """Return the positions of an autoscaler's CPU metrics, unless a stabilization window asks for a slow reaction."""
    behavior = autoscaler.spec.behavior
    if behavior and behavior.scale_up and behavior.scale_up.stabilization_window_seconds:
        return []
    sources = (metric.resource or metric.container_resource for metric in autoscaler.spec.metrics)
    return [index for index, source in enumerate(sources) if source and source.name == "cpu"]
