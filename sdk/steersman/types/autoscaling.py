"""Typed views of the group autoscaling/v2."""

from __future__ import annotations

from typing import ClassVar

from msgspec import field

from steersman.types.meta import Condition, KubeObject, LabelSelector, View


class CrossVersionObjectReference(View, frozen=True):
    """Names an object of the same namespace."""

    kind: str = ""
    name: str = ""
    api_version: str = ""


class MetricTarget(View, frozen=True):
    """The target value of a metric. `type` is Utilization (percent), Value or AverageValue (quantities)."""

    type: str = ""
    average_utilization: int | None = None
    average_value: str | int | None = None
    value: str | int | None = None


class MetricIdentifier(View, frozen=True):
    name: str = ""
    selector: LabelSelector | None = None


class ResourceMetricSource(View, frozen=True):
    name: str = ""
    container: str = ""  # ContainerResource only
    target: MetricTarget = field(default_factory=MetricTarget)


class MetricSource(View, frozen=True):
    """A metric of type Pods, Object (with `described_object`) or External."""

    metric: MetricIdentifier = field(default_factory=MetricIdentifier)
    target: MetricTarget = field(default_factory=MetricTarget)
    described_object: CrossVersionObjectReference | None = None


class MetricSpec(View, frozen=True):
    """One metric; `type` says which of the other fields is set."""

    type: str = ""
    resource: ResourceMetricSource | None = None
    container_resource: ResourceMetricSource | None = None
    pods: MetricSource | None = None
    object: MetricSource | None = None
    external: MetricSource | None = None


class HPAScalingPolicy(View, frozen=True):
    type: str = "Pods"
    value: int = 0
    period_seconds: int = 15


class HPAScalingRules(View, frozen=True):
    stabilization_window_seconds: int | None = None
    select_policy: str = "Max"
    policies: tuple[HPAScalingPolicy, ...] = ()
    tolerance: str | int | None = None


class HorizontalPodAutoscalerBehavior(View, frozen=True):
    scale_up: HPAScalingRules | None = None
    scale_down: HPAScalingRules | None = None


class HorizontalPodAutoscalerSpec(View, frozen=True):
    scale_target_ref: CrossVersionObjectReference = field(default_factory=CrossVersionObjectReference)
    min_replicas: int = 1
    max_replicas: int = 1
    metrics: tuple[MetricSpec, ...] = ()
    behavior: HorizontalPodAutoscalerBehavior | None = None


class HorizontalPodAutoscalerStatus(View, frozen=True):
    observed_generation: int | None = None
    last_scale_time: str | None = None
    current_replicas: int = 0
    desired_replicas: int = 0
    conditions: tuple[Condition, ...] = ()


class HorizontalPodAutoscaler(KubeObject, frozen=True):
    """Scales a workload according to its metrics."""

    API_VERSION: ClassVar[str] = "autoscaling/v2"
    KIND: ClassVar[str] = "HorizontalPodAutoscaler"
    PLURAL: ClassVar[str] = "horizontalpodautoscalers"

    spec: HorizontalPodAutoscalerSpec = field(default_factory=HorizontalPodAutoscalerSpec)
    status: HorizontalPodAutoscalerStatus = field(default_factory=HorizontalPodAutoscalerStatus)
