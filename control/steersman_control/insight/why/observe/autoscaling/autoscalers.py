"""Explains a HorizontalPodAutoscaler by quoting its decision: why it chose its count, or cannot choose one."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import replace
from typing import Final

from steersman.answers import Finding
from steersman.document import Document
from steersman.types.autoscaling import HorizontalPodAutoscaler
from steersman.types.meta import Condition
from steersman_common import scaledtozero
from steersman_control.autoscale import steps
from steersman_control.autoscale.adapters import CUSTOM, EXTERNAL
from steersman_control.autoscale.proposals import source_of
from steersman_control.autoscale.reasons import choice_of
from steersman_control.autoscale.replicas import MissingRequestError, request_of
from steersman_control.autoscale.steps import UnusableMetricError
from steersman_control.controllers.workloads.podautoscaler import kind_of, metrics_info
from steersman_control.insight.health.autoscalers import lacks_pods
from steersman_control.insight.ref import Ref
from steersman_control.insight.why.cause import Cause, quoted
from steersman_control.insight.why.clues import graph
from steersman_control.insight.why.cluster.view import View, cluster_of
from steersman_control.insight.why.explanation import Explanation, Field, Grade, label, note, several, waiting, wrong
from steersman_control.insight.why.fixes import Fix, advise_check, fix_spec, scale_up
from steersman_control.insight.why.observe.autoscaling import custommetrics, requestcounts
from steersman_control.insight.why.observe.custom import apiservices
from steersman_control.insight.why.observe.objects import missing
from steersman_control.insight.why.observe.pods import pods
from steersman_control.views import kinds as views

STUCK: Final = "cannot scale"
ADAPTER_GROUPS: Final = {
    "FailedGetPodsMetric": CUSTOM,
    "FailedGetObjectMetric": CUSTOM,
    "FailedGetExternalMetric": EXTERNAL,
}


def examine(view: View, autoscaler: HorizontalPodAutoscaler) -> Iterator[Explanation]:
    """Explain an autoscaler's current replica count."""
    spec = autoscaler.spec
    status = autoscaler.status
    counts = f"{status.current_replicas} current, {status.desired_replicas} desired"
    findings = [Finding(text=f"replicas: {counts}, {spec.min_replicas} to {spec.max_replicas} allowed")]
    for condition in status.conditions:
        findings.append(Finding(text=f"{condition.type} is {condition.status}: {condition.message}"))
    yield replace(_decision(view, autoscaler), findings=tuple(findings))


def of_target(view: View, document: Document) -> Iterator[Explanation]:
    """Note that the autoscaler of a workload cannot scale it. That is the autoscaler's problem."""
    if document["kind"] not in ("Deployment", "StatefulSet"):
        return
    for autoscaler in view.list(HorizontalPodAutoscaler, document["metadata"]["namespace"]):
        target = autoscaler.spec.scale_target_ref
        if (target.kind, target.name) != (document["kind"], document["metadata"]["name"]):
            continue
        if (decision := _decision(view, autoscaler)).grade is Grade.WRONG:
            state = f"is not scaled by its autoscaler {autoscaler.name}"
            yield replace(decision, grade=Grade.NOTE, state=state, origin=Ref.of(autoscaler))


def _decision(view: View, autoscaler: HorizontalPodAutoscaler) -> Explanation:
    """Follow the controller's steps: it reads the target's scale, gets the metrics, and chooses a count."""
    return _target_problem(view, autoscaler) or _metric_problem(view, autoscaler) or _choice(view, autoscaler)


def _condition(autoscaler: HorizontalPodAutoscaler, name: str) -> Condition | None:
    return next((condition for condition in autoscaler.status.conditions if condition.type == name), None)


def _change(autoscaler: HorizontalPodAutoscaler, text: str) -> Fix:
    return Fix(text, label("hpa", autoscaler.name))


def _target_problem(view: View, autoscaler: HorizontalPodAutoscaler) -> Explanation | None:
    """Explain that the controller cannot or may not scale the target."""
    target = autoscaler.spec.scale_target_ref
    workload = Ref.to(target.api_version, target.kind, autoscaler.namespace, target.name)
    able = _condition(autoscaler, "AbleToScale")
    active = _condition(autoscaler, "ScalingActive")
    if able is None and active is None:
        return waiting("has not made a scaling decision yet", Cause("awaiting-controller"))
    if able is not None and able.status == "False":
        if view.is_missing(kind_of(target), autoscaler.namespace, target.name):
            return _missing_target(view, autoscaler)
        text = "correct scaleTargetRef" if able.reason == "FailedGetScale" else f"allow the update of {workload}"
        return wrong(STUCK, quoted("scale-failed", able.message), _change(autoscaler, text))
    if active is not None and active.reason == scaledtozero.DISABLED:
        cause = Cause(
            "autoscaling-disabled", "{workload} is scaled to 0, which disables autoscaling", workload=workload
        )
        return note("does not scale", cause, scale_up(label(target.kind, target.name), autoscaler.namespace))
    return None


def _missing_target(view: View, autoscaler: HorizontalPodAutoscaler) -> Explanation:
    """Explain a target that does not exist. A similar name is offered, unless another autoscaler has that target."""
    target = autoscaler.spec.scale_target_ref
    namespace = autoscaler.namespace
    cause = missing.absence(view, kind_of(target), namespace, target.name).wrapped("its target {cause}")
    meant = missing.meant(view, graph.key(view, kind_of(target), namespace, target.name))
    others = [other.spec.scale_target_ref for other in view.list(HorizontalPodAutoscaler, namespace)]
    if not meant or any((other.kind, other.name) == (target.kind, meant) for other in others):
        return wrong(STUCK, cause, _change(autoscaler, "correct scaleTargetRef"))
    return wrong(
        STUCK, cause, fix_spec(f"change scaleTargetRef to {meant}", autoscaler, scaleTargetRef={"name": meant})
    )


def _metric_problem(view: View, autoscaler: HorizontalPodAutoscaler) -> Explanation | None:
    """Explain that the controller lacks some or all of its metrics."""
    active = _condition(autoscaler, "ScalingActive")
    failed_step = _condition(autoscaler, steps.CONDITION)
    if active is None or active.status != "False":
        if failed_step is None or lacks_pods(autoscaler, failed_step):
            return None
        return custommetrics.explain(view, autoscaler, failed_step, "can only scale up, by its other metrics")
    error = _error_behind(view, autoscaler, active)
    if active.reason in ADAPTER_GROUPS:
        if failed_step is not None:
            return custommetrics.explain(view, autoscaler, failed_step, STUCK)
        return _adapter_problem(view, autoscaler, ADAPTER_GROUPS[active.reason], error)
    if active.reason.endswith("ResourceMetric"):
        unmeasured = waiting(STUCK, quoted("awaiting-metrics", error), "wait until its pods are ready and measured")
        return _unusable_request(view, autoscaler) or unmeasured
    if active.reason == "AmbiguousSelector":
        remedy = "delete all but one of these autoscalers, or give their targets distinct selectors"
        return wrong(STUCK, quoted("autoscalers-overlap", error), remedy)
    return wrong(STUCK, quoted("metric-invalid", error), _change(autoscaler, "correct scaleTargetRef or the metrics"))


def _error_behind(view: View, autoscaler: HorizontalPodAutoscaler, active: Condition) -> str:
    """Return why scaling is not active. The event has only the error, without the condition's long preamble."""
    event = cluster_of(view).last_event(autoscaler, [active.reason])
    return event.message if event is not None and event.message in active.message else active.message


def _choice(view: View, autoscaler: HorizontalPodAutoscaler) -> Explanation:
    """Explain the count that a working autoscaler has chosen, and the setting that limits it."""
    target = autoscaler.spec.scale_target_ref
    stored = view.get(autoscaler.KIND, autoscaler.namespace, autoscaler.name) or {}
    choice = choice_of(autoscaler, stored.get("status", {}).get("currentMetrics") or ())
    state = f"keeps {target.kind} {target.name} at {several(autoscaler.status.current_replicas, 'pod')}"
    limited = _condition(autoscaler, "ScalingLimited")
    if limited is not None and limited.reason == steps.Step.NODE_SILENT:
        return note(state, quoted("metric-on-silent-node", limited.message), custommetrics.for_silence())
    if limited is not None and limited.reason in requestcounts.OBSTACLES:
        return requestcounts.explain_last_pod(limited, state)
    if not choice.limit:
        return Explanation(grade=Grade.FINE, state=state, cause=quoted("follows-metrics", choice.reason))
    if choice.limit == "minReplicas":
        return Explanation(grade=Grade.PAST, state=state, cause=quoted("at-min-replicas", choice.reason))
    field = Field(f"spec.{choice.limit}", autoscaler.KIND, autoscaler.name)
    if choice.limit == "maxReplicas":
        fix = _change(autoscaler, "raise maxReplicas, if the pods are overloaded")
        return note(state, quoted("at-max-replicas", choice.reason), fix, field)
    fix = _change(autoscaler, f"wait, or change {choice.limit}")
    return waiting(state, quoted("scaling-delayed", choice.reason), fix, field)


def _adapter_problem(view: View, autoscaler: HorizontalPodAutoscaler, group: str, error: str) -> Explanation:
    """Explain that whatever serves the API `group` does not provide a metric."""
    cause = quoted("metric-not-found", error)
    adapter = apiservices.serving(view, group)
    if adapter is None:
        source = "Prometheus" if view.may_list(apiservices.KIND, "") else "the metrics adapter or Prometheus"
        text = f"make {source} provide this metric, or correct its name and selector"
        return wrong(STUCK, cause, _change(autoscaler, text))
    if outage := next(apiservices.examine(view, adapter), None):
        return replace(outage, state=STUCK, cause=outage.cause.wrapped("its metrics adapter is unavailable: {cause}"))
    service = adapter["spec"]["service"]
    text = f"correct the metric's name, or make the adapter behind APIService {adapter['metadata']['name']} provide it"
    return wrong(
        STUCK, cause, advise_check(text, "steer logs service/{}", service["name"], namespace=service["namespace"])
    )


def _unusable_request(view: View, autoscaler: HorizontalPodAutoscaler) -> Explanation | None:
    """Find the pod whose request the controller cannot use."""
    target = autoscaler.spec.scale_target_ref
    document = view.get(kind_of(target), autoscaler.namespace, target.name)
    if document is None:
        return None
    sources = [source_of(metric) for metric in autoscaler.spec.metrics if metric.type.endswith("Resource")]
    for member in pods.members(view, document):
        pod = view.get(views.Pod, member.namespace, member.name)
        if pod is None or not pod.active:
            continue
        for source in sources:
            if source.target.average_utilization is None:
                continue
            try:
                request_of(metrics_info(pod, source.name), source.name, source.container)
            except MissingRequestError as error:
                scaled = label(target.kind, target.name)
                owner = pods.workload_of(view, pod)
                is_named_after_target = owner.rpartition("-")[0] == label("ReplicaSet", target.name)
                if is_named_after_target and not view.may_list("ReplicaSet", pod.namespace):
                    owner = scaled  # only its name says whose a hidden ReplicaSet is
                return _missing_request(scaled, owner, error.container, source.name)
            except UnusableMetricError as error:
                fix = _change(autoscaler, "correct the metric's container")
                return wrong(STUCK, quoted("metric-invalid", str(error)), fix)
    return None


def _missing_request(target: str, owner: str, container: str, resource: str) -> Explanation:
    """Explain a container without a request. Its `owner` is not the `target` if their selectors overlap."""
    text = f"set resources.requests.{resource} in container {container}"
    if owner == target:
        cause = Cause(
            "missing-request",
            "container {container} has no {resource} request, so its utilization cannot be computed",
            container=container,
            resource=resource,
        )
        return wrong(STUCK, cause, Fix(text, owner))
    cause = Cause(
        "selector-overlaps",
        "the selector of {target} also matches the pods of {workload}, whose container {container} has "
        "no {resource} request",
        target=target,
        workload=owner,
        container=container,
        resource=resource,
    )
    return wrong(STUCK, cause, Fix(f"{text} of {owner}, or give the two workloads distinct selectors", owner))
