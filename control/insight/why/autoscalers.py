"""Explains the scaling decisions of a HorizontalPodAutoscaler."""

from __future__ import annotations

from collections.abc import Iterator

from control.insight.why.explanation import Explanation, Grade, label, listed, warnings
from control.insight.why.fixes import Fix, advise
from control.insight.why.view import View
from steersman.answers import Finding
from steersman.selectors import from_label_selector
from steersman.types import Pod
from steersman.types.autoscaling import HorizontalPodAutoscaler
from steersman.types.meta import Condition, LabelSelector
from steersman_common.shell import shell_command


def examine(view: View, autoscaler: HorizontalPodAutoscaler) -> Iterator[Explanation]:
    """Explain an autoscaler's current replica count."""
    conditions = {condition.type: condition for condition in autoscaler.status.conditions}
    target = autoscaler.spec.scale_target_ref
    workload = f"{target.kind} {target.name}"
    findings = (_replica_counts(autoscaler), *(_finding_of(condition) for condition in conditions.values()))
    able, active, limited = (conditions.get(name) for name in ("AbleToScale", "ScalingActive", "ScalingLimited"))
    status = autoscaler.status
    if able is None and active is None:
        yield Explanation(
            grade=Grade.WAITING,
            state="has not made a scaling decision yet",
            cause="metrics are evaluated only every 15 s",
        )
        return
    if able is not None and able.status == "False" and able.reason == "FailedGetScale":
        kind = f"{target.api_version}/{target.kind}" if target.api_version else target.kind
        missing = view.is_missing(kind, autoscaler.namespace, target.name)
        yield Explanation(
            grade=Grade.WRONG,
            state="cannot scale",
            cause=f"its target {workload} does not exist" if missing else able.message,
            remedy=Fix("fix scaleTargetRef", label("hpa", autoscaler.name)),
            findings=findings,
        )
        return
    if active is not None and active.status == "False":
        yield _inactive(view, autoscaler, active, findings)
        return
    if limited is not None and limited.status == "True":
        bound = "maxReplicas" if limited.reason == "TooManyReplicas" else "minReplicas"
        count = autoscaler.spec.max_replicas if bound == "maxReplicas" else autoscaler.spec.min_replicas
        yield Explanation(
            grade=Grade.PAST,
            state=f"keeps {workload} at {count} pods",
            cause=(
                f"the metrics call for {'more' if bound == 'maxReplicas' else 'fewer'} pods, but its {bound} is {count}"
            ),
            remedy=Fix(f"if this is not intended, change {bound}", label("hpa", autoscaler.name)),
            findings=findings,
        )
        return
    is_stabilizing = able is not None and able.reason in ("ScaleDownStabilized", "ScaleUpStabilized", "BackoffBoth")
    state = f"keeps {workload} at {status.current_replicas} pods"
    if is_stabilizing and able is not None:
        yield Explanation(grade=Grade.WAITING, state=state, cause=able.message, findings=findings)
        return
    yield Explanation(
        grade=Grade.FINE,
        state=state,
        cause="this number brings the metrics closest to their targets",
        findings=findings,
    )


def _inactive(
    view: View, autoscaler: HorizontalPodAutoscaler, active: Condition, findings: tuple[Finding, ...]
) -> Explanation:
    """Explain an autoscaler whose ScalingActive condition is False."""
    target = autoscaler.spec.scale_target_ref
    state, workload = "cannot scale", label(target.kind, target.name)
    if active.reason == "ScalingDisabled":
        return Explanation(
            grade=Grade.WRONG,
            state=state,
            cause=f"{target.kind} {target.name} is scaled to 0, which disables autoscaling",
            remedy=Fix(
                "scale it up",
                workload,
                {"spec": {"replicas": 1}},
                command=shell_command("steer scale {} --replicas 1", workload),
            ),
            findings=findings,
        )
    if "missing request for" in active.message or active.reason == "FailedGetResourceMetric":
        kind = f"{target.api_version}/{target.kind}" if target.api_version else target.kind
        document = view.get(kind, autoscaler.namespace, target.name) or {"spec": {}}
        selector = document["spec"].get("selector") or {}
        pods = view.list(Pod, autoscaler.namespace, from_label_selector(LabelSelector.from_dict(selector)))
        for metric in autoscaler.spec.metrics:
            resource = metric.resource.name if metric.resource is not None else ""
            without_request = [
                container.name
                for pod in pods
                for container in pod.spec.containers
                if resource
                and resource not in container.resources.requests
                and resource not in container.resources.limits
            ]
            if without_request:
                amount = "100m" if resource == "cpu" else "128Mi"
                return Explanation(
                    grade=Grade.WRONG,
                    state=state,
                    cause=(
                        f"container {listed(dict.fromkeys(without_request))} has no {resource} request, so its utilization "
                        "cannot be computed"
                    ),
                    remedy=Fix(
                        "set a request",
                        workload,
                        command=shell_command("steer set resources {} --requests {}={}", workload, resource, amount),
                    ),
                    findings=findings,
                )
        if not any(pod.ready for pod in pods):
            return Explanation(
                grade=Grade.WRONG,
                state=state,
                cause=f"no pod of {target.kind} {target.name} is ready, so there are no metrics",
                remedy=advise("find out why", "steer why {}", workload, namespace=autoscaler.namespace),
                findings=findings,
            )
    remedies = {
        "FailedGetPodsMetric": "check that Prometheus is configured for the cluster (docs/operating/monitoring.md)",
        "FailedGetObjectMetric": "check that Prometheus is configured for the cluster (docs/operating/monitoring.md)",
        "FailedGetExternalMetric": "check that Prometheus is configured for the cluster (docs/operating/monitoring.md)",
        "AmbiguousSelector": "keep only one autoscaler for these pods",
    }
    return Explanation(
        grade=Grade.WRONG,
        state=state,
        cause=active.message,
        remedy=remedies.get(active.reason, "wait for the next evaluation, within 15 s"),
        findings=(*findings, *warnings(view, autoscaler)),
    )


def _finding_of(condition: Condition) -> Finding:
    text = f"{condition.type} is {condition.status}: {condition.message}"
    return Finding(text=text, time=condition.last_transition_time)


def _replica_counts(autoscaler: HorizontalPodAutoscaler) -> Finding:
    spec, status = autoscaler.spec, autoscaler.status
    return Finding(
        text=(
            f"replicas: {status.current_replicas} current, {status.desired_replicas} desired, {spec.min_replicas} to "
            f"{spec.max_replicas} allowed"
        )
    )
