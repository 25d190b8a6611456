"""Explains the scaling decisions of a HorizontalPodAutoscaler."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import replace

from control.insight.why import pods
from control.insight.why.explanation import Explanation, Grade, label, note, waiting, wrong
from control.insight.why.fixes import Fix
from control.insight.why.view import View
from steersman.answers import Finding
from steersman.types.autoscaling import HorizontalPodAutoscaler


def examine(view: View, autoscaler: HorizontalPodAutoscaler) -> Iterator[Explanation]:
    """Explain an autoscaler's current replica count."""
    spec, status = autoscaler.spec, autoscaler.status
    counts = f"{status.current_replicas} current, {status.desired_replicas} desired, {spec.min_replicas} to {spec.max_replicas}"
    conditions = (Finding(text=f"{entry.type} is {entry.status}: {entry.message}") for entry in status.conditions)
    yield replace(_decision(view, autoscaler), findings=(Finding(text=f"replicas: {counts} allowed"), *conditions))


def _decision(view: View, autoscaler: HorizontalPodAutoscaler) -> Explanation:
    spec, target = autoscaler.spec, autoscaler.spec.scale_target_ref
    conditions = {condition.type: condition for condition in autoscaler.status.conditions}
    able, active, limited = (conditions.get(name) for name in ("AbleToScale", "ScalingActive", "ScalingLimited"))
    workload, own = f"{target.kind} {target.name}", label("hpa", autoscaler.name)
    place = f"{target.api_version}/{target.kind}", autoscaler.namespace, target.name
    state = f"keeps {workload} at {autoscaler.status.current_replicas} pods"
    if able is None and active is None:
        return Explanation(grade=Grade.WAITING, state="has not made a scaling decision yet")
    if able is not None and able.reason == "FailedGetScale":
        cause = f"its target {workload} does not exist" if view.is_missing(*place) else able.message
        return wrong("cannot scale", cause, Fix("fix scaleTargetRef", own))
    if active is not None and active.reason == "ScalingDisabled":
        return note("does not scale", f"{workload} is scaled to 0, which disables autoscaling", "scale it up")
    if active is not None and active.reason == "FailedGetResourceMetric":
        running = pods.running(view, document) if (document := view.get(*place)) else []
        for name in (metric.resource.name for metric in spec.metrics if metric.resource):
            for container in (container for pod in running for container in pod.spec.containers):
                if name not in container.resources.requests:
                    cause = f"container {container.name} has no {name} request, so its utilization cannot be computed"
                    return wrong("cannot scale", cause, Fix("set resources.requests", label(target.kind, target.name)))
        return waiting("cannot scale", active.message)
    if active is not None and active.status == "False":
        return wrong(
            "cannot scale", active.message, "fix that. Custom metrics need Prometheus (docs/operating/monitoring.md)"
        )
    if limited is not None and limited.reason in ("TooManyReplicas", "TooFewReplicas"):
        cause = f"the metrics call for fewer pods, but its minReplicas is {spec.min_replicas}"
        if limited.reason == "TooManyReplicas":
            cause = f"the metrics call for more pods, but its maxReplicas is {spec.max_replicas}"
        return Explanation(grade=Grade.PAST, state=state, cause=cause)
    if able is not None and able.reason in ("ScaleDownStabilized", "ScaleUpStabilized", "BackoffBoth"):
        return waiting(state, able.message)
    return Explanation(grade=Grade.FINE, state=state, cause="this number brings the metrics closest to their targets")
