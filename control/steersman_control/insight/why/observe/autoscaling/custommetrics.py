"""Explains why Prometheus or the agents give an autoscaler no value, from the step that the autoscaler recorded."""

from __future__ import annotations

import datetime as dt
from collections.abc import Sequence
from dataclasses import replace

from steersman.types import Pod, Service
from steersman.types.autoscaling import HorizontalPodAutoscaler
from steersman.types.meta import Condition
from steersman_common import prometheusconnection
from steersman_common.nodes.recovery import RECOVER
from steersman_common.wellknown import PROMETHEUS_SCRAPE
from steersman_control.autoscale.gaps import MAX_SILENCE
from steersman_control.autoscale.proposals import custom_metric_names
from steersman_control.autoscale.steps import Step
from steersman_control.controllers.workloads.podautoscaler import kind_of
from steersman_control.insight.health import State
from steersman_control.insight.health.autoscalers import FIRST_SCRAPE_S, lacks_pods, of_autoscaler
from steersman_control.insight.why.cause import Cause, quoted
from steersman_control.insight.why.cluster.view import View, cluster_of
from steersman_control.insight.why.explanation import Explanation, context, label, waiting, wrong
from steersman_control.insight.why.fixes import Fix, advise, advise_check
from steersman_control.insight.why.observe.autoscaling import requestcounts
from steersman_control.insight.why.observe.pods import pods
from steersman_control.insight.why.wording import MAX_CAUSE_LENGTH
from steersman_control.promql.annotations import PREFIX, queries_in


def _misnamed_query(autoscaler: HorizontalPodAutoscaler) -> tuple[str, str] | None:
    """Return an annotation that is named after a metric without a query, and the name that would make it one."""
    annotations = autoscaler.metadata.annotations
    for name in custom_metric_names(autoscaler.spec.metrics):
        for key in annotations:
            is_misnamed = "steersman" in key and key.endswith(name) and not key.startswith(PREFIX)
            if is_misnamed and PREFIX + name not in annotations:
                return key, PREFIX + name
    return None


def for_silence() -> str:
    """Return the remedy for a metric that lacks the share of a silent node."""
    minutes = MAX_SILENCE // dt.timedelta(minutes=1)
    return (
        f"start or repair that node. If it is dead, run `{RECOVER}`, or wait until it is silent for {minutes} minutes"
    )


def explain(view: View, autoscaler: HorizontalPodAutoscaler, failed: Condition, state: str) -> Explanation:
    """Explain the condition `steps.CONDITION`. `state` says what the missing metric means for the autoscaler."""
    message = failed.message
    own = label("hpa", autoscaler.name)
    if failed.reason in (Step.NOT_SCRAPED, Step.NO_SUCH_NAME) and (renaming := _misnamed_query(autoscaler)):
        text = "if the annotation {} is the metric's query, rename it to {}".format(*renaming)
        return wrong(state, quoted("metric-not-found", message), Fix(text, own))
    if lacks_pods(autoscaler, failed):
        target = autoscaler.spec.scale_target_ref
        workload = label(target.kind, target.name)
        cause = Cause(
            "no-metric-at-zero",
            "{workload} is at 0 pods, and nothing exports the metric that would start it",
            workload=workload,
        )
        text = "export the metric from a pod that keeps running, correct its name, or set minReplicas to 1"
        return replace(wrong(state, cause, Fix(text, own)), details=(context(message),))
    if failed.reason in requestcounts.STEPS:
        return requestcounts.explain(view, autoscaler, failed, state)
    match failed.reason:
        case Step.NOT_CONNECTED:
            text = "install monitoring, or connect your own Prometheus (docs/guides/autoscale.md)"
            return wrong(state, quoted("prometheus-not-connected", message), advise(text, "steer monitoring install"))
        case Step.INVALID_CONNECTION:
            secret = f"{prometheusconnection.NAMESPACE}/{prometheusconnection.NAME}"
            cause = quoted("prometheus-url-invalid", message)
            return wrong(state, cause, f"correct Prometheus' URL, which is the key url of Secret {secret} by default")
        case Step.UNREACHABLE:
            text = "check that Prometheus is running, and that its URL and login are right"
            remedy = advise(text, "steer monitoring status")
            if len(message) <= MAX_CAUSE_LENGTH:
                return wrong(state, quoted("prometheus-unreachable", message), remedy)
            cause = Cause("prometheus-unreachable", "Prometheus does not answer the autoscaler's queries")
            return replace(wrong(state, cause, remedy), details=(context(message),))
        case Step.NOT_SCRAPED | Step.SCRAPE_FAILS:
            return _not_scraped(view, autoscaler, failed, state)
        case Step.PROXY_NOT_SCRAPED:
            text = "check the name of the Ingress or route, and that Prometheus scrapes the job envoy on every node"
            return wrong(state, quoted("proxy-not-scraped", message), advise(text, "steer monitoring status"))
        case Step.NODE_SILENT:
            is_waiting = of_autoscaler(autoscaler, cluster_of(view)).state is State.WAITING
            return (waiting if is_waiting else wrong)(state, quoted("metric-on-silent-node", message), for_silence())
        case Step.NO_SUCH_NAME:
            cause = quoted("metric-not-found", message)
            return wrong(state, cause, Fix("correct the metric's name, or make the application export it", own))
        case Step.NO_MATCH:
            return wrong(
                state, quoted("metric-selector-matches-nothing", message), Fix("correct the metric's selector", own)
            )
        case Step.NO_VALUE if of_autoscaler(autoscaler, cluster_of(view)).state is State.WAITING:
            return waiting(state, quoted("metric-has-no-value", message), "wait for the next scrape")
        case Step.NO_VALUE:
            cause = quoted("metric-has-no-value", message)
            if queries_in(autoscaler.metadata.annotations):
                return wrong(state, cause, Fix("give the query's rates a range of four scrape intervals", own))
            return wrong(state, cause, "make the application export a number, also while it is idle")
        case Step.EMPTY_RULE:
            cause = quoted("metric-rule-empty", message)
            return wrong(state, cause, "check the rule's query, and that Prometheus scrapes the series that it reads")
        case Step.EMPTY_QUERY:
            text = "check the query's labels. If an idle application has no value, write (QUERY) > 0 or vector(0)"
            return wrong(state, quoted("metric-query-empty", message), Fix(text, own))
    cause = quoted("metric-query-failed", message)
    if queries_in(autoscaler.metadata.annotations):
        return wrong(state, cause, Fix("correct the query in its annotation", own))
    return wrong(state, cause, Fix("correct the metric's selector, or its rule in --autoscaler-metrics", own))


def _not_scraped(view: View, autoscaler: HorizontalPodAutoscaler, failed: Condition, state: str) -> Explanation:
    """Tell a missing annotation from a pod that is still starting, and from a Prometheus that ignores annotations."""
    cause = quoted("pod-not-scraped", failed.message)
    if not (view.may_list(Pod, autoscaler.namespace) and view.may_list(Service, autoscaler.namespace)):
        return wrong(state, cause, "check that Prometheus scrapes the pods that have the metric")
    target = autoscaler.spec.scale_target_ref
    document = view.get(kind_of(target), autoscaler.namespace, target.name)
    # The source of an Object or External metric can be any pod.
    is_own_metric = all(metric.type not in ("Object", "External") for metric in autoscaler.spec.metrics)
    workload = label(target.kind, target.name)
    exporters = pods.members(view, document) if document and is_own_metric else view.list(Pod, autoscaler.namespace)
    services = view.list(Service, autoscaler.namespace)
    annotated = [pod for pod in exporters if _is_annotated(pod, services)]
    if is_own_metric and not any(pod.status.phase == "Running" for pod in exporters):
        remedy = advise_check("get its pods running", "steer why {}", workload, namespace=autoscaler.namespace)
        cause = Cause("no-pod-to-scrape", "{workload} has no running pod to scrape", workload=workload)
        return waiting(state, cause, remedy)
    are_new = bool(annotated) and all(view.seconds_since(pod.status.start_time) < FIRST_SCRAPE_S for pod in annotated)
    if failed.reason == Step.SCRAPE_FAILS:
        cause = quoted("scrape-fails", failed.message)
        text = (
            "set the annotations prometheus.io/port and prometheus.io/path, or a ServiceMonitor's endpoint, "
            "to where the pod serves its metrics"
        )
        if are_new:
            return waiting(state, cause, f"wait if the pod is still starting, or else {text}")
    elif are_new:
        cause = Cause("awaiting-scrape", "Prometheus has not scraped the new pods yet")
        return waiting(state, cause, "wait for the next scrape")
    elif annotated:
        text = "give your Prometheus a PodMonitor or a scrape job for the pod, which sets the labels namespace and pod"
        ignored = Cause(
            "pod-not-scraped",
            "Prometheus does not scrape pod {pod}, although it is annotated with {annotation}",
            pod=annotated[0].name,
            annotation=PROMETHEUS_SCRAPE,
        )
        return wrong(state, ignored, advise(text, "steer monitoring status"))
    else:
        text = (
            f'add the annotations {PROMETHEUS_SCRAPE}: "true" and prometheus.io/port to the pods that export the '
            "metric. The Prometheus operator needs a ServiceMonitor instead (docs/guides/autoscale.md)"
        )
    return wrong(state, cause, Fix(text, workload) if is_own_metric else text)


def _is_annotated(pod: Pod, services: Sequence[Service]) -> bool:
    selecting = [
        service
        for service in services
        if service.spec.selector and service.spec.selector.items() <= pod.metadata.labels.items()
    ]
    return any(obj.metadata.annotations.get(PROMETHEUS_SCRAPE) == "true" for obj in (pod, *selecting))
