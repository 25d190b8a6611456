"""PodDisruptionBudgets: how many pods of a workload may be evicted at once."""

from __future__ import annotations

from typing import ClassVar

from msgspec import field

from steersman.types.core import IntOrString
from steersman.types.meta import Condition, KubeObject, LabelSelector, View


class DisruptionBudgetSpec(View, frozen=True):
    """A disruption budget. At most one of `min_available` and `max_unavailable` is set, as a number or a percentage."""

    selector: LabelSelector | None = None
    min_available: IntOrString | None = None
    max_unavailable: IntOrString | None = None


class DisruptionBudgetStatus(View, frozen=True):
    """Written by the disruption controller, and by evictions."""

    disruptions_allowed: int = 0
    current_healthy: int = 0
    desired_healthy: int = 0
    expected_pods: int = 0
    observed_generation: int = 0
    disrupted_pods: dict[str, str] = field(default_factory=dict)
    conditions: tuple[Condition, ...] = ()


class PodDisruptionBudget(KubeObject, frozen=True):
    API_VERSION: ClassVar[str] = "policy/v1"
    KIND: ClassVar[str] = "PodDisruptionBudget"
    PLURAL: ClassVar[str] = "poddisruptionbudgets"

    spec: DisruptionBudgetSpec = field(default_factory=DisruptionBudgetSpec)
    status: DisruptionBudgetStatus = field(default_factory=DisruptionBudgetStatus)
