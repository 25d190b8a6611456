"""Judges a HorizontalPodAutoscaler from its conditions."""

from __future__ import annotations

from control.autoscale import steps
from control.insight.health.cluster import Cluster
from control.insight.health.result import HEALTHY, Health, Reason, State, fine, waiting, wrong
from control.insight.health.workloads import of_replicated
from control.insight.ref import Ref
from steersman.types import Deployment, StatefulSet
from steersman.types.autoscaling import HorizontalPodAutoscaler
from steersman_common import scaledtozero


def of_autoscaler(autoscaler: HorizontalPodAutoscaler, cluster: Cluster) -> Health:
    conditions = {condition.type: condition for condition in autoscaler.status.conditions}
    able = conditions.get("AbleToScale")
    active = conditions.get("ScalingActive")
    if able is not None and able.status == "False":
        return wrong(Reason.CANNOT_SCALE, able.message)
    if active is None:
        return HEALTHY if able else waiting(Reason.PROGRESSING, "it has not made a scaling decision yet")
    if active.status != "False":
        return HEALTHY
    target = _target(autoscaler, cluster)
    of_target = of_replicated(target, cluster) if target is not None else HEALTHY
    if scaledtozero.is_at_zero(autoscaler):
        return wrong(Reason.CANNOT_SCALE, f"it cannot start its target from zero: {active.message}")
    if active.reason == scaledtozero.DISABLED or of_target.reason is Reason.STOPPED:
        return fine(Reason.STOPPED, "its target is stopped")
    # New pods have no metrics yet. The message for a missing request is Kubernetes'.
    is_measuring = active.reason.endswith("ResourceMetric") and "missing request" not in active.message
    origin = None
    if target is not None and of_target.state is not State.FINE:
        origin = of_target.origin or Ref.of(target)
    if not is_measuring and steps.CONDITION not in conditions:
        is_effect = active.reason == "FailedGetPodsMetric" and of_target.state is State.WRONG
        return wrong(Reason.CANNOT_SCALE, active.message, origin if is_effect else None)
    return Health(State.WAITING, Reason.CANNOT_SCALE, active.message, origin)


def _target(autoscaler: HorizontalPodAutoscaler, cluster: Cluster) -> Deployment | StatefulSet | None:
    reference = autoscaler.spec.scale_target_ref
    if reference.kind == StatefulSet.KIND:
        return cluster.objects.get(StatefulSet, autoscaler.namespace, reference.name)
    if reference.kind == Deployment.KIND:
        return cluster.objects.get(Deployment, autoscaler.namespace, reference.name)
    return None
