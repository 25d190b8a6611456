"""Judges a HorizontalPodAutoscaler from its conditions."""

from __future__ import annotations

from typing import Final

from steersman.types import Deployment, Pod, StatefulSet
from steersman.types.autoscaling import HorizontalPodAutoscaler
from steersman.types.meta import Condition
from steersman_common import scaledtozero
from steersman_control.autoscale import steps
from steersman_control.insight.health.cluster import Cluster
from steersman_control.insight.health.result import HEALTHY, Health, Reason, State, fine, waiting, wrong
from steersman_control.insight.health.workloads import of_replicated
from steersman_control.insight.ref import Ref

FIRST_SCRAPE_S: Final = 90.0  # how long Prometheus may take to discover and scrape a new pod


def of_autoscaler(autoscaler: HorizontalPodAutoscaler, cluster: Cluster) -> Health:
    conditions = {condition.type: condition for condition in autoscaler.status.conditions}
    able = conditions.get("AbleToScale")
    active = conditions.get("ScalingActive")
    if able is not None and able.status == "False":
        return wrong(Reason.CANNOT_SCALE, able.message)
    if active is None:
        return HEALTHY if able else waiting(Reason.PROGRESSING, "it has not made a scaling decision yet")
    failed_step = conditions.get(steps.CONDITION)
    if active.status != "False" and (failed_step is None or lacks_pods(autoscaler, failed_step)):
        return HEALTHY
    if failed_step is not None and failed_step.reason == steps.Step.NO_COUNTS_YET:  # after a restart, also at zero
        is_late = cluster.has_passed(2 * FIRST_SCRAPE_S, failed_step.last_transition_time)
        return (wrong if is_late else waiting)(Reason.CANNOT_SCALE, failed_step.message)
    target = _target(autoscaler, cluster)
    of_target = of_replicated(target, cluster) if target is not None else HEALTHY
    if active.status == "False" and scaledtozero.is_at_zero(autoscaler):
        return wrong(Reason.CANNOT_SCALE, f"it cannot start its target from zero: {active.message}")
    if active.reason == scaledtozero.DISABLED or of_target.reason in (Reason.STOPPED, Reason.ASLEEP):
        return fine(Reason.STOPPED, "its target is stopped")
    # New pods have no metrics yet. The message for a missing request is Kubernetes'.
    is_measuring = active.reason.endswith("ResourceMetric") and "missing request" not in active.message
    origin = None
    if target is not None and of_target.state is not State.FINE:
        origin = of_target.origin or Ref.of(target)
    if failed_step is not None:
        is_warming_up = _is_warming_up(autoscaler, failed_step, cluster, has_pods=origin is None)
        return Health(State.WAITING if is_warming_up else State.WRONG, Reason.CANNOT_SCALE, failed_step.message, origin)
    if not is_measuring:
        is_effect = active.reason == "FailedGetPodsMetric" and of_target.state is State.WRONG
        return wrong(Reason.CANNOT_SCALE, active.message, origin if is_effect else None)
    return Health(State.WAITING, Reason.CANNOT_SCALE, active.message, origin)


def _is_warming_up(autoscaler: HorizontalPodAutoscaler, failed: Condition, cluster: Cluster, *, has_pods: bool) -> bool:
    """Whether a failed step may only mean that the pods are new. A rate needs several scrapes."""
    if failed.reason == steps.Step.NO_VALUE:
        return not cluster.has_passed(2 * FIRST_SCRAPE_S, failed.last_transition_time)
    if failed.reason == steps.Step.NODE_SILENT:  # until the node returns, or its pods are replaced
        return True
    if failed.reason not in (steps.Step.NOT_SCRAPED, steps.Step.SCRAPE_FAILS):
        return False
    newest = max((pod.status.start_time or "" for pod in cluster.objects.list(Pod, autoscaler.namespace)), default="")
    is_new = not cluster.has_passed(FIRST_SCRAPE_S, min(newest, failed.last_transition_time or newest))
    return is_new or not has_pods


def lacks_pods(autoscaler: HorizontalPodAutoscaler, failed: Condition) -> bool:
    """Return whether the target is at zero, and nothing exports the metric. Its own pods may be the only source."""
    return scaledtozero.is_at_zero(autoscaler) and failed.reason in (steps.Step.NOT_SCRAPED, steps.Step.NO_SUCH_NAME)


def _target(autoscaler: HorizontalPodAutoscaler, cluster: Cluster) -> Deployment | StatefulSet | None:
    reference = autoscaler.spec.scale_target_ref
    if reference.kind == StatefulSet.KIND:
        return cluster.objects.get(StatefulSet, autoscaler.namespace, reference.name)
    if reference.kind == Deployment.KIND:
        return cluster.objects.get(Deployment, autoscaler.namespace, reference.name)
    return None
