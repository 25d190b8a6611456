"""What the autoscaler's controller reads for a round: the target's scale, its competitors, and each kind of metric."""

from __future__ import annotations

from types import SimpleNamespace
from unittest.mock import AsyncMock, Mock

import pytest

from steersman import ApiError
from steersman._reconciliation.intents import Failure, Patch, RecordEvent
from steersman.clock import parse_time
from steersman.selectors import parse
from steersman.types.autoscaling import HorizontalPodAutoscaler
from steersman_control.autoscale.proposals import Measurement, Scale
from steersman_control.autoscale.replicas import PodMetricsInfo, Sample
from steersman_control.autoscale.steps import UnusableMetricError
from steersman_control.controllers.workloads import podautoscaler
from tests.support.caches import Caches
from tests.unit.control.controllers.workloads.intents import DELETING, NOON, condition, event, of, status_of

TARGET = {"type": "AverageValue", "averageValue": "1"}
METRIC = {"metric": {"name": "m", "selector": {"matchLabels": {"a": "b"}}}, "target": TARGET}
EXTERNAL = {"type": "External", "external": METRIC}
SAMPLES = {"p": Sample(5000, parse_time(NOON))}
ANSWERS = {"resource": SAMPLES, "pods": SAMPLES, "object": 5000, "external": 5000}
SCALE = {"spec": {"replicas": 2}, "status": {"replicas": 3, "selector": "app=web"}}
GOT_SCALE = "AbleToScale True SucceededGetScale the HPA controller was able to get the target's current scale"


def autoscaler(name="h", target="web", metric=EXTERNAL, status=None, **metadata):
    spec = {"scaleTargetRef": {"apiVersion": "apps/v1", "kind": "Deployment", "name": target}, "maxReplicas": 9}
    metadata |= {"name": name, "namespace": "default", "uid": name}
    return HorizontalPodAutoscaler.from_dict(
        {"metadata": metadata, "spec": spec | {"metrics": [metric]}, "status": status or {}}
    )


@pytest.fixture
def cluster():
    """A controller whose metric sources all answer with 5."""
    client, informers = SimpleNamespace(get=AsyncMock(return_value=SCALE)), SimpleNamespace(find=lambda *_: None)
    caches = Caches(client=client, informers=informers, enqueue=Mock(), clock=Mock())
    caches.controller = podautoscaler.HorizontalPodAutoscalerController(caches, podautoscaler.Options(Mock(), sync_s=7))
    caches.sources = caches.controller._sources = SimpleNamespace(
        **{name: AsyncMock(return_value=value) for name, value in ANSWERS.items()}
    )
    caches.controller.watch(caches.enqueue)
    caches.observe = lambda name="h", failure=None: caches.controller.observe(("default", name), failure)
    return caches


def test_only_a_new_spec_causes_an_extra_round(cluster):
    cluster.put(autoscaler(), autoscaler(status={"desiredReplicas": 1}), autoscaler(target="db"))
    key = ("default", "h")
    assert [call.args for call in cluster.enqueue.call_args_list] == [
        (key, cluster.revision - 2),
        (key, cluster.revision),
    ]


@pytest.mark.parametrize(
    ("metric", "source", "arguments", "field"),
    [
        ({"type": "Resource", "resource": {"name": "cpu", "target": TARGET}},
         "resource", (parse("app=web"), "cpu", ""), "samples"),
        ({"type": "ContainerResource", "containerResource": {"name": "cpu", "container": "c", "target": TARGET}},
         "resource", (parse("app=web"), "cpu", "c"), "samples"),
        ({"type": "Pods", "pods": METRIC}, "pods", (parse("app=web"), "m", parse("a=b")), "samples"),
        ({"type": "Object", "object": METRIC | {"describedObject": autoscaler().spec.scale_target_ref.to_dict()}},
         "object", (autoscaler().spec.scale_target_ref, "m", parse("a=b")), "value"),
        (EXTERNAL, "external", ("m", parse("a=b")), "value"),
        ({"type": "External", "external": METRIC | {"metric": {"name": "m"}}}, "external", ("m", None), "value"),
    ],
)  # fmt: skip
async def test_each_kind_of_metric_asks_its_source(cluster, pod, metric, source, arguments, field):
    requests = {"resources": {"requests": {"cpu": "1"}}}
    mine = pod("p", node="n", container=requests, meta=dict(DELETING), status={"startTime": NOON})
    cluster.put(autoscaler(metric=metric), mine, pod("other", labels={}))
    view = await cluster.observe()
    cluster.client.get.assert_awaited_once_with("apps/v1/Deployment", "web", "default", subresource="scale")
    getattr(cluster.sources, source).assert_awaited_once_with("default", *arguments)
    times = parse_time("2026-01-01T11:00:00Z"), parse_time(NOON)
    info = PodMetricsInfo(
        "p", "Running", True, True, *times, {"c": 1000 if source == "resource" else None}, None, "uid-p", "n"
    )
    assert (view.scale, view.measured, view.sync_s) == (
        Scale(2, 3, "app=web"),
        (Measurement(pods=(info,), **{field: ANSWERS[source]}),),
        7,
    )


@pytest.mark.parametrize(
    ("error", "problem"),
    [(UnusableMetricError("no data"), "no data"), (TimeoutError(), "the metric query timed out after 10 s")],
)
async def test_a_failed_query_is_a_missing_value(cluster, error, problem):
    cluster.sources.external.side_effect = error
    cluster.put(autoscaler())
    assert (await cluster.observe()).measured == (Measurement(problem=problem),)


NO_SELECTOR = "the HPA target's scale is missing a selector"
NO_SCALE = "AbleToScale False FailedGetScale the HPA controller was unable to get the target's current scale: gone"


@pytest.mark.parametrize(
    ("scale", "recorded", "conditions", "current"),
    [
        (ApiError("NotFound", "gone"), "FailedGetScale gone", [NO_SCALE], 4),
        ({"spec": {"replicas": 1}}, f"SelectorRequired {NO_SELECTOR}",
         [GOT_SCALE, f"ScalingActive False InvalidSelector {NO_SELECTOR}"], 1),
        ({"spec": {"replicas": 9}}, f"SelectorRequired {NO_SELECTOR}",
         [GOT_SCALE, f"ScalingActive False InvalidSelector {NO_SELECTOR}"], 9),
    ],
)  # fmt: skip
async def test_an_unusable_target_is_reported_as_kubernetes_does(cluster, now, scale, recorded, conditions, current):
    cluster.client.get.side_effect = [scale]
    cluster.put(autoscaler(status={"currentReplicas": 4, "desiredReplicas": 5}))
    view = await cluster.observe()
    result = cluster.controller.reconcile(view, now)
    assert of(result, RecordEvent) == [event(view.autoscaler, f"Warning {recorded}")]
    assert status_of(result) == {
        "observedGeneration": None,
        "currentReplicas": current,
        "desiredReplicas": 5,
        "conditions": [condition(text) for text in conditions],
        "currentMetrics": None,
    }


async def test_a_selector_that_cannot_be_parsed_is_reported(cluster):
    cluster.client.get.return_value = {"status": {"selector": "a in"}}
    cluster.put(autoscaler())
    *reasons, message = (await cluster.observe()).selector_problem
    assert reasons == ["InvalidSelector"] * 2
    assert message.startswith("couldn't convert selector into a corresponding internal selector object: ")


async def test_autoscalers_compete_by_their_target_or_by_their_pods(cluster, pod):
    others = autoscaler("a", **DELETING), autoscaler("b"), autoscaler("by-pods", "db"), autoscaler("apart", "x")
    cluster.put(autoscaler(), *others, pod("p"))
    await cluster.observe("by-pods")
    message = "pods by selector app=web are controlled by multiple HPAs: b, by-pods, h"
    assert (await cluster.observe()).selector_problem == ("AmbiguousSelector", "AmbiguousSelector", message)


async def test_a_refused_scaling_is_reported_and_leaves_the_history(cluster, now):
    cluster.put(autoscaler())
    view = await cluster.observe()
    (patch,) = of(cluster.controller.reconcile(view, now), Patch)
    size = patch.done.message
    assert (patch.namespace, patch.done, patch.failed) == (
        "default",
        event(view.autoscaler, f"Normal SuccessfulRescale {size}"),
        event(view.autoscaler, f"Warning FailedRescale {size}; error: "),
    )
    assert len((await cluster.observe(failure=Failure("Conflict", "no", verb="updatestatus"))).history.changes) == 1
    refused = await cluster.observe(failure=Failure("Forbidden", "no", verb="patch"))
    assert (refused.history.changes, refused.scale_error) == ((), "no")
    cluster.delete(autoscaler())
    cluster.put(autoscaler())
    assert (await cluster.observe()).history is None


def test_a_surge_causes_an_extra_round(cluster):
    cluster.controller._surges.on_surge(("default", "h"))
    cluster.enqueue.assert_called_once_with(("default", "h"), 0, podautoscaler.SURGE_BATCH_S)


@pytest.mark.parametrize(
    ("api_version", "group", "resource"), [("apps/v1", "apps", "things.apps"), ("v1", "", "things")]
)
def test_a_kind_is_found_by_its_group(cluster, api_version, group, resource):
    cluster.informers.find = lambda *key: SimpleNamespace(resource="things") if key == (group, "Thing") else None
    assert cluster.controller._resource_of(api_version, "Thing") == resource


async def test_an_autoscaler_that_is_gone_has_no_round(cluster):
    assert await cluster.observe() is None
