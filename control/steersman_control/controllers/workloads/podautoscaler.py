"""The HorizontalPodAutoscaler controller, which reads metrics and scales each target every `SYNC_S`.

`steersman_control.autoscale` computes the replica count. Any kind with a scale subresource can be a target, including custom
kinds. Metrics are queried concurrently, and a failed query counts as a missing value, never as zero. If two autoscalers
select the same pods, both stop scaling and report AmbiguousSelector.

Earlier recommendations are kept only in memory. After a leader change, scaling down waits for the full stabilization
window again.

The scale and the status are separate writes, and either can fail. A target at zero without the condition ScaledToZero
would never start again. So the condition is stored before the target reaches zero, and cleared only after it has left.
"""

from __future__ import annotations

import asyncio
import datetime as dt
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, replace
from typing import Any, Final

import msgspec

from steersman import ApiError, quantity
from steersman._reconciliation.events import reference
from steersman._reconciliation.intents import (
    NORMAL,
    WARNING,
    Failure,
    Patch,
    Plan,
    RecordEvent,
    Result,
    UpdateStatus,
)
from steersman.clock import parse_time, rfc3339
from steersman.selectors import Selector, from_label_selector, parse
from steersman.types import Namespace, Node, Service
from steersman.types.autoscaling import CrossVersionObjectReference, HorizontalPodAutoscaler, MetricSpec
from steersman_common import scaledtozero
from steersman_common.pods import stopping, surges
from steersman_common.settings import is_enabled
from steersman_common.wellknown import PROMETHEUS_SCRAPE
from steersman_control.autoscale import gaps, steps
from steersman_control.autoscale.adapters import Adapters, Ask
from steersman_control.autoscale.cluster_sources import ClusterSources
from steersman_control.autoscale.horizontal import GOT_SCALE, Condition, History, Outcome, evaluate, tolerances_of
from steersman_control.autoscale.metrics_cache import MetricsCache
from steersman_control.autoscale.prometheus.source import Prometheus
from steersman_control.autoscale.proposals import Measurement, Scale, source_of
from steersman_control.autoscale.replicas import PodMetricsInfo
from steersman_control.autoscale.requestcounts import RequestCounts, is_request_rate
from steersman_control.autoscale.steps import UnusableMetricError
from steersman_control.autoscale.surges import thresholds_of, without_start_ups
from steersman_control.controllers.framework import conditions
from steersman_control.controllers.framework.controller import Controller, ControllerContext, Enqueue, NamespacedName
from steersman_control.promql.annotations import queries_in
from steersman_control.views.kinds import Pod

NAME = "horizontal-pod-autoscaler"
SYNC_S: Final = 15.0  # Kubernetes' --horizontal-pod-autoscaler-sync-period; a metric is at most one interval old
SURGE_BATCH_S: Final = 0.1  # lets one round handle the reports of many nodes
FOLLOW_UP_S: Final = 0.1  # between the two rounds of a change to or from zero
MEASURE_S: Final = 10.0  # the timeout for all metrics of one autoscaler, so that it cannot delay the others
AWAITED: Final = steps.Gap(steps.Step.OPEN_REQUESTS, "a request waits for a pod, or has just done so")


@dataclass(frozen=True, slots=True)
class View:
    """An autoscaler with its target's scale, its measurements and its history.

    Attributes:
        scale: the target's scale. If it could not be read, this is None and `problem` has the error.
        measured: a measurement for each metric in the spec.
        history: earlier recommendations and scaling events. None in the first round.
        selector_problem: for a missing, invalid or ambiguous selector: the event reason, condition reason and message.
        scale_error: why the previous round could not update the target's scale.
        watches_surges: whether a CPU surge can cause an extra round.
        target_kind: the target's kind in the served version, if that may differ from the reference's.
        obstacle_to_zero: why the target must keep its last pod.
    """

    autoscaler: HorizontalPodAutoscaler
    scale: Scale | None
    problem: str = ""
    measured: tuple[Measurement, ...] = ()
    history: History | None = None
    selector_problem: tuple[str, str, str] | None = None
    scale_error: str = ""
    sync_s: float = SYNC_S
    watches_surges: bool = False
    target_kind: str = ""
    obstacle_to_zero: steps.Gap | None = None


def reconcile(view: View, now: dt.datetime) -> tuple[Result, History | None]:
    """Return the intents for an autoscaler, and the history for its next round."""
    plan = Plan()
    plan.again(view.sync_s)
    event_ref, autoscaler = reference(view.autoscaler), view.autoscaler
    if autoscaler.deleting:
        return Result(), view.history
    if view.scale is None:
        message = f"the HPA controller was unable to get the target's current scale: {view.problem}"
        plan.add(RecordEvent(event_ref, WARNING, "FailedGetScale", view.problem))
        _write_status(view, _unchanged(view, Condition("AbleToScale", False, "FailedGetScale", message)), now, plan)
        return plan.result(), view.history
    if view.selector_problem is not None and not _only_needs_bounds(view):
        event, reason, message = view.selector_problem
        plan.add(RecordEvent(event_ref, WARNING, event, message))
        inactive = Condition("ScalingActive", False, reason, message)
        _write_status(view, _unchanged(view, GOT_SCALE, inactive), now, plan)
        return plan.result(), view.history
    round_s = view.sync_s if view.watches_surges else 0.0
    outcome = evaluate(
        autoscaler, view.scale, view.measured, view.history, now, round_s, obstacle_to_zero=view.obstacle_to_zero
    )
    for problem in outcome.problems:
        plan.add(RecordEvent(event_ref, WARNING, problem.reason, problem.message))
    if (
        any(condition.type == "ScalingActive" and not condition.status for condition in outcome.conditions)
        and outcome.problems
    ):
        count = f"{len(outcome.problems)} invalid out of {len(autoscaler.spec.metrics)}"
        first = outcome.problems[0]
        message = f"invalid metrics ({count}), first error is: failed to get {first.value}: {first.message}"
        plan.add(RecordEvent(event_ref, WARNING, "FailedComputeMetricsReplicas", message))
    if outcome.replicas == 0 and not _has_zero_condition(autoscaler):
        plan.again(FOLLOW_UP_S)
        _write_status(view, outcome, now, plan)
        return plan.result(), view.history
    if outcome.replicas is not None:
        if view.scale.spec_replicas == 0:
            plan.again(FOLLOW_UP_S)
        target = autoscaler.spec.scale_target_ref
        plan.add(
            Patch(
                view.target_kind or kind_of(target),
                target.name,
                {"spec": {"replicas": outcome.replicas}},
                autoscaler.namespace,
                subresource="scale",
                done=RecordEvent(
                    event_ref, NORMAL, "SuccessfulRescale", f"New size: {outcome.replicas}; reason: {outcome.why}"
                ),
                failed=RecordEvent(
                    event_ref, WARNING, "FailedRescale", f"New size: {outcome.replicas}; reason: {outcome.why}; error: "
                ),
            ),
            f"{view.scale.spec_replicas} -> {outcome.replicas}: {outcome.why}",
        )
        if view.scale_error:
            message = f"the HPA controller was unable to update the target scale: {view.scale_error}"
            failed = Condition("AbleToScale", False, "FailedUpdateScale", message)
            others = (condition for condition in outcome.conditions if condition.type != failed.type)
            outcome = replace(outcome, conditions=(failed, *others))
    _write_status(view, outcome, now, plan)
    return plan.result(), outcome.history


def _only_needs_bounds(view: View) -> bool:
    """Return whether the target is outside the bounds of its only autoscaler. Correcting that needs no selector."""
    assert view.scale is not None
    assert view.selector_problem is not None
    spec, is_ambiguous = view.autoscaler.spec, view.selector_problem[0] == "AmbiguousSelector"
    return not is_ambiguous and not spec.min_replicas <= view.scale.spec_replicas <= spec.max_replicas


def _unchanged(view: View, *reasons: Condition) -> Outcome:
    """Return an outcome that keeps the replica count and only sets conditions."""
    return Outcome(None, view.autoscaler.status.desired_replicas, conditions=reasons)


def _write_status(view: View, outcome: Outcome, now: dt.datetime, plan: Plan) -> None:
    autoscaler = view.autoscaler
    status = autoscaler.status
    updated: Sequence[Any] = status.conditions
    failed_step = _failed_step(view, outcome)
    if not failed_step:
        updated = conditions.drop(updated, steps.CONDITION)
    for condition in (*outcome.conditions, *_zero_condition(view, outcome), *failed_step):
        state = "True" if condition.status else "False"
        updated = conditions.put(
            updated, conditions.build(updated, condition.type, state, condition.reason, condition.message, now)
        )
    document: dict[str, Any] = {
        "observedGeneration": autoscaler.metadata.generation or None,  # the API sets no generation for this kind
        "currentReplicas": view.scale.spec_replicas if view.scale is not None else status.current_replicas,
        "desiredReplicas": outcome.desired,
        "conditions": conditions.documents(updated),
        "currentMetrics": list(outcome.metrics) or None,
    }
    if outcome.replicas is not None:
        document["lastScaleTime"] = rfc3339(now)
    plan.add(UpdateStatus.of(autoscaler, document))


def _has_zero_condition(autoscaler: HorizontalPodAutoscaler) -> bool:
    condition = conditions.find(autoscaler.status.conditions, scaledtozero.CONDITION)
    return condition is not None and condition.status == "True"


def _zero_condition(view: View, outcome: Outcome) -> tuple[Condition, ...]:
    """Return the condition ScaledToZero, for an autoscaler that can scale to zero or has done so."""
    autoscaler = view.autoscaler
    if view.scale is None:
        return ()
    if outcome.replicas == 0 or (view.scale.spec_replicas == 0 and scaledtozero.is_scaled_to_zero(autoscaler)):
        return (
            Condition(scaledtozero.CONDITION, True, "ScaledToZero", "the HPA controller scaled the workload to zero"),
        )
    if autoscaler.spec.min_replicas == 0 or _has_zero_condition(autoscaler):
        message = "the HPA controller did not scale the workload to zero"
        return (Condition(scaledtozero.CONDITION, False, "NotScaledToZero", message),)
    return ()


def _failed_step(view: View, outcome: Outcome) -> tuple[Condition, ...]:
    """Return the condition for the first metric that Prometheus or the agents could not provide, if there is one."""
    is_at_zero = view.scale is not None and view.scale.spec_replicas == 0
    for metric, measurement in zip(view.autoscaler.spec.metrics, view.measured, strict=False):
        if measurement.step is not None and not (is_at_zero and metric.type == "Pods"):
            return (Condition(steps.CONDITION, False, measurement.step.value, measurement.problem),)
    for problem in outcome.problems:
        if problem.gap is not None:
            return (Condition(steps.CONDITION, False, problem.gap.step.value, problem.gap.message),)
    return ()


def kind_of(target: CrossVersionObjectReference) -> str:
    """Return a reference's kind in the client's form, such as "apps/v1/Deployment"."""
    return f"{target.api_version}/{target.kind}" if target.api_version else target.kind


def metrics_info(pod: Pod, resource: str) -> PodMetricsInfo:
    """The parts of a pod that the calculation needs."""
    condition = pod.condition("Ready")
    sidecars = tuple(c for c in pod.spec.init_containers if c.restart_policy == "Always")
    pod_requests = pod.spec.resources.requests
    return PodMetricsInfo(
        pod.name,
        pod.status.phase,
        pod.leaving,
        None if condition is None else condition.status == "True",
        parse_time(condition.last_transition_time)
        if condition is not None and condition.last_transition_time
        else None,
        parse_time(pod.status.start_time) if pod.status.start_time else None,
        {c.name: _request(c.resources.requests, resource) for c in (*pod.spec.containers, *sidecars)},
        _request(pod_requests, resource),
        pod.uid,
        pod.spec.node_name,
    )


def _request(requests: Mapping[str, Any], resource: str) -> int | None:
    return quantity.millis(requests[resource]) if resource in requests else None


async def _no_adapters(_group: str, _versions: Sequence[str], _path: str) -> None:
    """Report that no adapter exists. This is the default without APIServices."""


@dataclass(frozen=True, slots=True)
class Options:
    """The metric sources that this controller needs.

    Attributes:
        metrics_cache: the resource usage and the requests that agents report.
        prometheus: the source of custom and external metrics. A simulation has none.
        ask_adapters: queries the metrics adapters that APIServices register.
        sync_s: the seconds between reconciles of an autoscaler.
    """

    metrics_cache: MetricsCache
    prometheus: Prometheus | None = None
    ask_adapters: Ask = _no_adapters
    sync_s: float = SYNC_S


class HorizontalPodAutoscalerController(Controller[NamespacedName, View]):
    """Reconciles each autoscaler every `sync_s` seconds, when its spec changes, and when one of its pods has a surge."""

    name = NAME
    subject = "HorizontalPodAutoscaler"
    options = Options
    observes_concurrently = True

    def __init__(self, context: ControllerContext, options: Options) -> None:
        self._client = context.client
        self._informers = context.informers
        self._autoscalers = context.cache(HorizontalPodAutoscaler)
        self._pods = context.cache(Pod)
        self._nodes = context.cache(Node)
        self._clock = context.clock
        self._namespaces = context.cache(Namespace)
        self._surges = options.metrics_cache.surges
        self._waking = options.metrics_cache.waking
        adapters = Adapters(options.ask_adapters)
        self._sources = ClusterSources(
            options.metrics_cache, options.prometheus, self._pod_names, self._resource_of, adapters
        )
        self._services = context.cache(Service)
        self._requests = RequestCounts(options.metrics_cache.proxies, self._nodes.list, self._clock)
        self._sync_s = options.sync_s
        self._history: dict[str, History | None] = {}
        self._selectors: dict[str, Selector] = {}  # by the autoscaler's uid

    def _pod_names(self, namespace: str, selector: Selector) -> Iterable[str]:
        return (pod.name for pod in self._pods.list(namespace, selector))

    def _resource_of(self, api_version: str, kind: str) -> str:
        """Return a kind's qualified resource, such as "deployments.apps". The version is ignored."""
        group = api_version.rpartition("/")[0]
        informer = self._informers.find(group, kind)
        if informer is None:
            raise UnusableMetricError(f'no matches for kind "{kind}" in version "{api_version}"')
        return f"{informer.resource}.{group}" if group else informer.resource

    def watch(self, enqueue: Enqueue) -> None:
        def changed(old: HorizontalPodAutoscaler | None, new: HorizontalPodAutoscaler | None) -> None:
            if new is None:
                if old is not None:
                    self._history.pop(old.uid, None)
                    self._selectors.pop(old.uid, None)
                    self._surges.watch((old.namespace, old.name), {})
            elif old is None or (old.spec, _queries(old)) != (new.spec, _queries(new)):
                enqueue((new.namespace, new.name), new.metadata.revision)

        self._autoscalers.subscribe(changed)
        self._surges.on_surge = lambda key: enqueue(key, 0, SURGE_BATCH_S)
        self._waking.check_autoscaler = lambda key: enqueue(key, 0)

    def reconcile(self, view: View, now: dt.datetime) -> Result:
        """Reconcile an autoscaler, and store its history for the next round."""
        key = view.autoscaler.namespace, view.autoscaler.name
        latest = self._autoscalers.get(*key)
        if latest is not None and latest.uid == view.autoscaler.uid:  # `steer compose stop` may have changed the status
            view = replace(view, autoscaler=msgspec.structs.replace(view.autoscaler, status=latest.status))
        if self._waking.keeps_awake(key):
            view = replace(view, obstacle_to_zero=AWAITED)
        result, self._history[view.autoscaler.uid] = reconcile(view, now)
        return result

    async def observe(self, key: NamespacedName, failure: Failure | None) -> View | None:
        """Read the target's scale, and query the metrics."""
        autoscaler: HorizontalPodAutoscaler | None = self._autoscalers.get(*key)
        if autoscaler is None:
            self._surges.watch(key, {})
            return None
        history, scale_error = self._history.get(autoscaler.uid), ""
        if failure is not None and failure.verb == "patch":
            scale_error = failure.message
            # The last scaling did not happen.
            history = replace(history, changes=history.changes[:-1]) if history is not None else None
        target = autoscaler.spec.scale_target_ref
        informer = self._informers.find(target.api_version.rpartition("/")[0], target.kind)
        kind = informer.kind if informer is not None else kind_of(target)  # the reference's version is ignored
        view = View(autoscaler, None, history=history, scale_error=scale_error, sync_s=self._sync_s, target_kind=kind)
        try:
            document = await self._client.get(kind, target.name, key[0], subresource="scale")
            status = document.get("status", {})
            scale = Scale(
                document.get("spec", {}).get("replicas", 0), status.get("replicas", 0), status.get("selector", "")
            )
        except ApiError as error:
            return replace(view, problem=str(error))
        view = replace(view, scale=scale)
        try:
            selector = parse(scale.selector)
        except ValueError as error:
            message = f"couldn't convert selector into a corresponding internal selector object: {error}"
            return replace(view, selector_problem=("InvalidSelector", "InvalidSelector", message))
        if not scale.selector:
            message = "the HPA target's scale is missing a selector"
            return replace(view, selector_problem=("SelectorRequired", "InvalidSelector", message))
        self._selectors[autoscaler.uid] = selector
        pods = self._pods.list(key[0], selector)
        if any(map(stopping.is_stopped, pods)):  # scaling is disabled, as for a target that somebody has scaled to zero
            return replace(view, scale=Scale(0, 0, scale.selector))
        if competitors := self._competitors(autoscaler, pods):
            names = ", ".join(sorted((autoscaler.name, *competitors)))
            message = f"pods by selector {scale.selector} are controlled by multiple HPAs: {names}"
            return replace(view, selector_problem=("AmbiguousSelector", "AmbiguousSelector", message))
        measured = await asyncio.gather(
            *(self._measure(autoscaler, selector, metric, pods) for metric in autoscaler.spec.metrics)
        )
        view = self._with_surges(replace(view, measured=tuple(map(self._with_gap, measured))))
        return replace(view, obstacle_to_zero=await self._obstacle_to_zero(view, scale, pods))

    async def _obstacle_to_zero(self, view: View, scale: Scale, pods: Sequence[Pod]) -> steps.Gap | None:
        autoscaler = view.autoscaler
        if autoscaler.spec.min_replicas or not scale.spec_replicas:
            return None
        services = [
            service.key
            for service in self._services.list(autoscaler.namespace)
            if service.spec.selector
            and any(service.spec.selector.items() <= pod.metadata.labels.items() for pod in pods)
        ]
        outcome = evaluate(autoscaler, scale, view.measured, view.history, self._clock.now())
        return await self._requests.obstacle_to_zero(autoscaler, services, is_due=outcome.replicas == 0)

    def _with_gap(self, measurement: Measurement) -> Measurement:
        """Find the gap in a metric of pods. One without a sample counts as missing anyway, but not if it was replaced."""
        samples = measurement.samples
        if not samples:
            return measurement
        unreported = [
            gaps.Unreported(f"pod {pod.name}", self._nodes.get("", pod.node))
            for pod in measurement.pods
            if pod.name not in samples and pod.phase == "Running"
        ]
        of_pods = gaps.first_gap(unreported, self._clock.now())
        return replace(measurement, gap=gaps.most_serious([of_pods, *(sample.gap for sample in samples.values())]))

    def _with_surges(self, view: View) -> View:
        """Set an autoscaler's CPU thresholds, and put the current surges into its measurements."""
        autoscaler, measured, thresholds = view.autoscaler, list(view.measured), dict[str, int]()
        system = self._namespaces.get("", "kube-system")
        if is_enabled(system, surges.ENABLED):
            for index in surges.watched_metrics(autoscaler):
                source, tolerance = source_of(autoscaler.spec.metrics[index]), tolerances_of(autoscaler).up
                warm = without_start_ups(measured[index], self._sync_s)
                thresholds.update(thresholds_of(warm, source.target, source.container, tolerance))
                measured[index] = self._surges.applied(warm, source.container)
        self._surges.watch((autoscaler.namespace, autoscaler.name), thresholds)
        return replace(view, measured=tuple(measured), watches_surges=bool(thresholds))

    def _competitors(self, autoscaler: HorizontalPodAutoscaler, pods: Sequence[Pod]) -> list[str]:
        """Return the names of other autoscalers that have the same target or select some of the same pods."""
        target = autoscaler.spec.scale_target_ref
        names = []
        for other in self._autoscalers.list(autoscaler.namespace):
            if other.uid == autoscaler.uid or other.deleting:
                continue
            other_target, selector = other.spec.scale_target_ref, self._selectors.get(other.uid)
            same = (other_target.kind, other_target.name) == (target.kind, target.name)
            if same or (selector is not None and any(selector.matches(pod.metadata.labels) for pod in pods)):
                names.append(other.name)
        return names

    async def _measure(
        self, autoscaler: HorizontalPodAutoscaler, selector: Selector, metric: MetricSpec, pods: Sequence[Pod]
    ) -> Measurement:
        source, sources = source_of(metric), self._sources
        namespace, queries = autoscaler.namespace, _queries(autoscaler)
        resource = source.name if metric.type in ("Resource", "ContainerResource") else ""
        pod_infos = tuple(metrics_info(pod, resource) for pod in pods)
        try:
            async with asyncio.timeout(MEASURE_S):
                match metric.type:
                    case "Resource" | "ContainerResource":
                        samples = await sources.resource(namespace, selector, resource, source.container)
                        return Measurement(samples, pods=pod_infos)
                    case "Pods" if source.metric.name in queries:
                        samples = await sources.query_by_pod(namespace, selector, queries[source.metric.name])
                        return Measurement(samples, pods=pod_infos)
                    case "Object" | "External" if source.metric.name in queries:
                        value = await sources.query_total(namespace, queries[source.metric.name])
                        return Measurement(value=value, pods=pod_infos)
                    case "Pods":
                        samples = await sources.pods(namespace, selector, source.metric.name, _metric_selector(source))
                        return Measurement(samples, pods=pod_infos)
                    case "Object":
                        described = source.described_object
                        value = await sources.object(namespace, described, source.metric.name, _metric_selector(source))
                        return Measurement(value=value, pods=pod_infos)
                    case "External":
                        value = await sources.external(namespace, source.metric.name, _metric_selector(source))
                        return Measurement(value=value, pods=pod_infos)
        except steps.PartialValueError as error:
            return Measurement(value=error.value, pods=pod_infos, gap=error.gap)
        except steps.StepError as error:
            if error.step is steps.Step.NOT_CONNECTED and is_request_rate(metric) and source.metric.name not in queries:
                return self._requests.measure(metric, namespace, pod_infos)
            return Measurement(problem=_step_problem(error, metric, pods), pods=pod_infos, step=error.step)
        except UnusableMetricError as error:
            return Measurement(problem=str(error), pods=pod_infos)
        except TimeoutError:
            return Measurement(problem=f"the metric query timed out after {MEASURE_S:g} s")
        return Measurement(problem=f"unknown metric source type {metric.type!r}")


def _queries(autoscaler: HorizontalPodAutoscaler) -> dict[str, str]:
    return queries_in(autoscaler.metadata.annotations)


def _step_problem(error: steps.StepError, metric: MetricSpec, pods: Sequence[Pod]) -> str:
    """Prometheus cannot tell a pod that lacks the annotation from one that it has not discovered yet."""
    is_annotated = any(pod.metadata.annotations.get(PROMETHEUS_SCRAPE) == "true" for pod in pods)
    if error.step is steps.Step.NOT_SCRAPED and metric.type == "Pods" and is_annotated:
        return f"the pods have the annotation {PROMETHEUS_SCRAPE}, but Prometheus has not scraped them yet"
    return str(error)


def _metric_selector(source: Any) -> Selector | None:
    return from_label_selector(source.metric.selector) if source.metric.selector is not None else None
