"""An autoscaler's answer quotes its decision, and leads to whatever serves its metric."""

import datetime as dt

import pytest

from steersman.clock import rfc3339
from steersman_control.autoscale.steps import CONDITION, Step
from tests.unit.control.insight.why.situations import OWNED, WEB, deployed, service
from tests.unit.control.insight.why.world import START, Scene, pod

CPU = {"type": "Resource", "resource": {"name": "cpu", "target": {"type": "Utilization", "averageUtilization": 50}}}
ORDERS = {
    "type": "Pods",
    "pods": {"metric": {"name": "orders"}, "target": {"type": "AverageValue", "averageValue": "2"}},
}
FROM_CPU = ("ScalingActive", "True", "ValidMetricFound", "from cpu resource utilization (percentage of request)")
NO_REQUEST = ("ScalingActive", "False", "FailedGetResourceMetric", "missing request")
REQUESTS = {"resources": {"requests": {"cpu": "100m"}}}
ADAPTER = "v1beta1.external.metrics.k8s.io"


def autoscaled(*conditions, container=REQUESTS, replicas=2, **spec):
    world = Scene()
    deployed(world, replicas=1)
    world.change("Deployment", "web", status={"readyReplicas": 1})
    world.put(pod("web-1-a", ready=True, container=container, **OWNED))
    target = {"apiVersion": "apps/v1", "kind": "Deployment", "name": "web"}
    keys = ("type", "status", "reason", "message")
    status = {
        "conditions": [dict(zip(keys, entry, strict=True), lastTransitionTime=rfc3339(START)) for entry in conditions],
        "currentReplicas": replicas,
        "desiredReplicas": replicas,
        "currentMetrics": [{"type": "Resource", "resource": {"name": "cpu", "current": {"averageUtilization": 80}}}],
    }
    body = {"scaleTargetRef": target, "minReplicas": 1, "maxReplicas": 3, "metrics": [CPU], **spec}
    document = {"apiVersion": "autoscaling/v2", "kind": "HorizontalPodAutoscaler", "metadata": {"name": "web"}}
    world.put({**document, "spec": body, "status": status})
    return world


def ask(world):
    return world.why("HorizontalPodAutoscaler", "web")


def add_adapter(world, available):
    service = {"namespace": "default", "name": "adapter", "port": 443}
    condition = {"type": "Available", "status": str(available), "reason": "FailedDiscoveryCheck", "message": "silence"}
    world.put(
        {
            "apiVersion": "apiregistration.k8s.io/v1",
            "kind": "APIService",
            "metadata": {"name": ADAPTER},
            "spec": {"group": "external.metrics.k8s.io", "version": "v1beta1", "service": service},
            "status": {"conditions": [condition]},
        }
    )
    world.put(
        "{apiVersion: v1, kind: Service, metadata: {name: adapter}, spec: {selector: {a: b}, ports: [port: 443]}}"
    )


@pytest.mark.parametrize(
    ("condition", "cause"),
    [
        (("ScalingLimited", "True", "TooManyReplicas", ""), "calls for more pods, but its maxReplicas is 3"),
        (("ScalingLimited", "True", "ScaleUpLimit", ""), "behavior.scaleUp is disabled"),
        (("AbleToScale", "True", "ScaleDownStabilized", ""), "stabilization window of 300 s"),
        (("ScalingLimited", "False", "DesiredWithinRange", ""), "calls for this number, with a tolerance of 10%"),
    ],
)
def test_the_count_is_explained_by_the_metric_and_the_limit(condition, cause):
    answer = ask(autoscaled(FROM_CPU, condition, behavior={"scaleUp": {"selectPolicy": "Disabled"}}))
    assert answer.cause.startswith("cpu at 80% (target 50%)")
    assert cause in answer.cause


def test_an_autoscaler_at_its_minimum_does_not_wait_to_scale_down():
    world = autoscaled(FROM_CPU, ("AbleToScale", "True", "ScaleDownStabilized", ""), minReplicas=1)
    status = world.view().get("HorizontalPodAutoscaler", "default", "web")["status"]
    world.change("HorizontalPodAutoscaler", "web", status=status | {"currentReplicas": 1})
    assert (ask(world).state, ask(world).code) == ("fine", "at-min-replicas")


def test_a_missing_target_is_named():
    world = autoscaled(("AbleToScale", "False", "FailedGetScale", "not found"))
    world.delete("Deployment", "web")
    assert "its target Deployment web does not exist" in ask(world).cause


def test_a_missing_request_is_a_problem_of_the_autoscaler_and_a_note_on_its_target():
    world = autoscaled(NO_REQUEST, container={})
    answers = ask(world), world.why("Deployment", "web")
    assert [(answer.state, answer.code) for answer in answers] == [
        ("wrong", "missing-request"),
        ("fine", "missing-request"),
    ]


def test_a_hidden_replica_set_of_the_target_is_not_taken_for_another_workload():
    world = autoscaled(NO_REQUEST, container={})
    world.forbidden.add("replicasets")
    answer = ask(world)
    assert (answer.code, answer.command) == ("missing-request", "steer edit deployment/web -n default")


def test_a_request_that_another_workload_lacks_is_set_there():
    world = autoscaled(NO_REQUEST)
    owner = {"apiVersion": "apps/v1", "kind": "StatefulSet", "name": "mailer", "uid": "mailer"}
    world.put(pod("mailer-0", ready=True, labels=WEB, owner=owner))
    answer = ask(world)
    assert "also matches the pods of statefulset/mailer" in answer.cause
    assert answer.command == "steer edit statefulset/mailer -n default"


@pytest.mark.parametrize("available", [False, True])
def test_a_failing_adapter_is_not_mistaken_for_prometheus(available):
    world = autoscaled(("ScalingActive", "False", "FailedGetExternalMetric", "unable to fetch metrics"))
    add_adapter(world, available)
    answer = ask(world)
    assert (ADAPTER in answer.fix, "Prometheus" in answer.answer) == (True, False)


def without_metric(step):
    """Both messages are meaningless: only the reason may decide."""
    inactive = ("ScalingActive", "False", "FailedGetPodsMetric", "some words")
    return autoscaled(inactive, (CONDITION, "False", step.value, "other words"), metrics=[ORDERS])


@pytest.mark.parametrize(
    ("step", "fix", "command"),
    [
        (Step.NOT_CONNECTED, "install monitoring", "steer monitoring install"),
        (Step.INVALID_CONNECTION, "kube-system/autoscaler-prometheus", ""),
        (Step.UNREACHABLE, "Prometheus is running", "steer monitoring status"),
        (Step.NOT_SCRAPED, "prometheus.io/scrape", "steer edit deployment/web -n default"),
        (Step.SCRAPE_FAILS, "prometheus.io/path", "steer edit deployment/web -n default"),
        (Step.NOT_SCRAPED, "ServiceMonitor", "steer edit deployment/web -n default"),
        (Step.SCRAPE_FAILS, "ServiceMonitor", "steer edit deployment/web -n default"),
        (Step.NO_SUCH_NAME, "the metric's name", "steer edit hpa/web -n default"),
        (Step.NO_MATCH, "the metric's selector", "steer edit hpa/web -n default"),
        (Step.EMPTY_QUERY, "or vector(0)", "steer edit hpa/web -n default"),
        (Step.NOT_SERVED, "name of the Ingress", "steer edit hpa/web -n default"),
    ],
)
def test_each_failed_step_has_its_own_remedy(step, fix, command):
    answer = ask(without_metric(step))
    assert (answer.state, answer.cause, answer.command) == ("wrong", "other words", command)
    assert fix in answer.fix


@pytest.mark.parametrize(
    ("step", "age_s", "state", "fix"),
    [
        (Step.NOT_SCRAPED, 10, "waiting", "wait"),
        (Step.NOT_SCRAPED, 600, "wrong", "PodMonitor"),
        (Step.SCRAPE_FAILS, 10, "waiting", "prometheus.io/path"),
    ],
)
def test_an_annotated_pod_is_not_told_to_add_the_annotation(step, age_s, state, fix):
    world = without_metric(step)
    started = rfc3339(world.now - dt.timedelta(seconds=age_s))
    annotated = pod("web-1-a", ready=True, **OWNED)
    annotated["metadata"]["annotations"] = {"prometheus.io/scrape": "true"}
    annotated["status"]["startTime"] = started
    world.put(annotated)
    answer = ask(world)
    assert (answer.state, fix in answer.fix) == (state, True)


def test_a_missing_metric_is_reported_while_another_one_works():
    answer = ask(autoscaled(FROM_CPU, (CONDITION, "False", Step.NO_SUCH_NAME.value, "words"), metrics=[CPU, ORDERS]))
    assert (answer.state, answer.cause) == ("wrong", "words")


def test_autoscaler_that_waits_for_a_silent_node_is_not_broken():
    answer = ask(autoscaled(FROM_CPU, ("ScalingLimited", "True", Step.NODE_SILENT.value, "node a is silent")))
    assert (answer.state, answer.cause) == ("fine", "node a is silent")
    assert "steer node recover" in answer.fix


def test_metric_whose_only_source_is_on_a_silent_node_needs_no_annotation():
    answer = ask(without_metric(Step.NODE_SILENT))
    assert (answer.state, answer.code) == ("waiting", "metric-on-silent-node")


def at_zero(active):
    conditions = (active, (CONDITION, "False", Step.NOT_SCRAPED.value, "words"), ("ScaledToZero", "True", "", ""))
    world = autoscaled(*conditions, replicas=0, minReplicas=0)
    world.change("Deployment", "web", spec={"replicas": 0})
    return world


@pytest.mark.parametrize(("age_s", "state"), [(30, "waiting"), (600, "wrong")])
def test_autoscaler_at_zero_may_wait_a_while_for_request_counts(age_s, state):
    inactive = ("ScalingActive", "False", "FailedGetObjectMetric", "words")
    pending = (CONDITION, "False", Step.NO_COUNTS_YET.value, "words")
    world = autoscaled(inactive, pending, ("ScaledToZero", "True", "", ""), replicas=0, minReplicas=0)
    world.change("Deployment", "web", spec={"replicas": 0})
    world.now = START + dt.timedelta(seconds=age_s)
    answer = ask(world)
    assert (answer.state, answer.code) == (state, "request-counts-missing")
    assert "agent's log" in answer.fix


@pytest.mark.parametrize(
    ("step", "code"), [(Step.OPEN_REQUESTS, "requests-open"), (Step.NO_COUNTS_YET, "request-counts-missing")]
)
def test_autoscaler_that_keeps_the_last_pod_says_why(step, code):
    answer = ask(autoscaled(FROM_CPU, ("ScalingLimited", "True", step.value, "words"), replicas=1, minReplicas=0))
    assert (answer.state, answer.code, answer.cause) == ("fine", code, "words")


def test_an_autoscaler_at_zero_needs_a_metric_from_elsewhere():
    answer = ask(at_zero(("ScalingActive", "False", "FailedGetExternalMetric", "words")))
    assert (answer.state, answer.code) == ("wrong", "no-metric-at-zero")
    assert "a pod that keeps running" in answer.fix


def test_at_zero_one_metric_is_enough():
    world = at_zero(("ScalingActive", "True", "ValidMetricFound", "words"))
    assert ask(world).state == "fine"
    answer = world.why("Deployment", "web")
    assert (answer.state, answer.cause, answer.fix) == (
        "fine",
        "its autoscaler web has scaled it to 0 until there is load",
        "",
    )


def test_the_service_of_a_workload_at_zero_does_not_advise_scaling_by_hand():
    world = at_zero(("ScalingActive", "True", "ValidMetricFound", "words"))
    deployed(world, replicas=0)
    world.put(service(WEB))
    world.delete("Pod", "web-1-a")
    answer = world.why("Service", "web")
    assert answer.code == "scaled-to-zero"
    assert "its autoscaler starts it" in answer.fix


@pytest.mark.parametrize("key", ["query.steersman.com/orders", "steersman.io/query-orders"])
def test_a_misnamed_annotation_is_named(key):
    failed = ("ScalingActive", "False", "FailedGetPodsMetric", "words")
    world = autoscaled(failed, (CONDITION, "False", Step.NO_SUCH_NAME.value, "words"), metrics=[ORDERS])
    world.change("HorizontalPodAutoscaler", "web", metadata={"annotations": {key: "sum by (pod) (orders)"}})
    assert ask(world).fix == f"if the annotation {key} is the metric's query, rename it to query.steersman.io/orders"


def test_an_api_service_without_endpoints_leads_to_its_pods_and_to_the_built_in_api():
    world = Scene()
    add_adapter(world, False)
    answer = world.why("APIService", ADAPTER)
    assert "no pod in namespace default matches the selector a=b" in answer.cause
    assert answer.fix.endswith("to get the built-in API back")
    assert answer.command == "steer why service/adapter -n default"


@pytest.mark.parametrize(
    "reason",
    [
        'no endpoints available for service "prometheus"',
        "node worker-2.example.com, which runs the pod prometheus-6d9f8c7b54-x2x7k, is not connected to the control plane",
    ],
)
def test_prometheus_outage_is_told_whole_and_once(reason):
    message = f"cannot query Prometheus at http://prometheus.steersman-monitoring.svc:9090: {reason}"
    inactive = ("ScalingActive", "False", "FailedGetPodsMetric", "some words")
    failed = (CONDITION, "False", Step.UNREACHABLE.value, message)
    answer = ask(autoscaled(inactive, failed, metrics=[ORDERS]))
    shown = " ".join((answer.cause, *(detail.text for detail in answer.details)))
    assert "…" not in shown
    assert (shown.count("cannot query"), shown.count(reason)) == (1, 1)


def test_a_misspelled_target_is_corrected():
    target = {"apiVersion": "apps/v1", "kind": "Deployment", "name": "wbe"}
    world = autoscaled(("AbleToScale", "False", "FailedGetScale", "not found"), scaleTargetRef=target)
    assert ask(world).patch.body == {"spec": {"scaleTargetRef": {"name": "web"}}}


@pytest.mark.parametrize(("event", "is_quoted"), [("no pod reports the metric", True), ("an earlier error", False)])
def test_the_event_is_quoted_if_it_has_the_error_of_the_condition(event, is_quoted):
    message = "the HPA was unable to compute the replica count: no pod reports the metric"
    world = autoscaled(("ScalingActive", "False", "FailedGetPodsMetric", message), metrics=[ORDERS])
    world.event("HorizontalPodAutoscaler", "web", "FailedGetPodsMetric", event)
    assert ask(world).cause == (event if is_quoted else message)
