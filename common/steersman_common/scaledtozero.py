"""Tells a workload that its autoscaler has scaled to zero from one that somebody has stopped.

Only the first is started again. Source: KEP-2021, whose condition ScaledToZero records the difference.
"""

from __future__ import annotations

from typing import Final

from steersman.document import Document
from steersman.types.autoscaling import HorizontalPodAutoscaler

CONDITION: Final = "ScaledToZero"
ANNOTATION: Final = "steersman.io/scaled-to-zero"  # stands in for the condition until an autoscaler's first decision
DISABLED: Final = "ScalingDisabled"  # the reason of ScalingActive for a stopped workload


def is_scaled_to_zero(autoscaler: HorizontalPodAutoscaler) -> bool:
    """Return whether an autoscaler may start its target, if that has no replicas."""
    status = autoscaler.status
    conditions = {condition.type: condition for condition in status.conditions}
    if CONDITION in conditions and conditions[CONDITION].status == "True":
        return True
    active = conditions.get("ScalingActive")
    if active is None:
        return autoscaler.metadata.annotations.get(ANNOTATION) == "true"
    # Version 0.7.0 does not set the condition, and after a rollback it leaves an outdated one. Its status shows that it
    # has chosen zero, or that it waits for a metric at zero.
    is_waiting = active.reason.startswith("FailedGet") and status.current_replicas == 0
    return status.desired_replicas == 0 and (active.status == "True" or is_waiting)


def is_at_zero(autoscaler: HorizontalPodAutoscaler) -> bool:
    """Return whether an autoscaler's target has no replicas, and waits for load."""
    return autoscaler.status.current_replicas == 0 and is_scaled_to_zero(autoscaler)


def carry_over(saved: Document, document: Document) -> None:
    """Let an autoscaler that is created again without its `saved` status start the target that it had scaled to zero."""
    if is_scaled_to_zero(HorizontalPodAutoscaler.from_dict(saved)):
        document["metadata"].setdefault("annotations", {})[ANNOTATION] = "true"
    else:
        document["metadata"].get("annotations", {}).pop(ANNOTATION, None)
