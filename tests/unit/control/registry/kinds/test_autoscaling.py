"""HorizontalPodAutoscaler in both versions: nothing is lost on the way through v1."""

from __future__ import annotations

import copy
import datetime as dt
from typing import Any

import pytest

from steersman.errors import ApiError
from steersman_control.registry import prepare_create
from steersman_control.registry.kinds.autoscaling import ALPHA, HORIZONTAL_POD_AUTOSCALERS, from_v1, to_v1

TARGET = {"apiVersion": "apps/v1", "kind": "Deployment", "name": "a"}
CPU = {"type": "Resource", "resource": {"name": "cpu", "target": {"type": "Utilization", "averageUtilization": 60}}}
METRICS: list[dict[str, Any]] = [
    {"type": "Resource", "resource": {"name": "memory", "target": {"type": "AverageValue", "averageValue": "1Gi"}}},
    {"type": "Pods", "pods": {"metric": {"name": "rps"}, "target": {"type": "AverageValue", "averageValue": "100"}}},
    {
        "type": "Object",
        "object": {
            "describedObject": {"kind": "Ingress", "name": "i", "apiVersion": "networking.k8s.io/v1"},
            "metric": {"name": "hits", "selector": {"matchLabels": {"a": "b"}}},
            "target": {"type": "Value", "value": "2k"},
        },
    },
    {
        "type": "External",
        "external": {"metric": {"name": "q"}, "target": {"type": "AverageValue", "averageValue": "30"}},
    },
    {
        "type": "ContainerResource",
        "containerResource": {
            "name": "cpu",
            "container": "c",
            "target": {"type": "Utilization", "averageUtilization": 50},
        },
    },
]


def autoscaler(**spec: Any) -> dict[str, Any]:
    return {
        "apiVersion": "autoscaling/v2",
        "kind": "HorizontalPodAutoscaler",
        "metadata": {"name": "a", "annotations": {"mine": "kept"}},
        "spec": {"minReplicas": 1, "maxReplicas": 5, "scaleTargetRef": TARGET, **spec},
    }


@pytest.mark.parametrize(
    ("numbers", "current", "shown"),
    [
        ([0], [{"averageValue": "512Mi"}], "memory: 512Mi/1Gi"),
        ([1], [{"averageValue": "90500m"}], "90500m/100"),
        ([2], [{"value": "1500"}], "1500/2k"),
        ([3], [{"averageValue": "12"}], "12/30 (avg)"),
        ([4], [{"averageUtilization": 55}], "cpu: 55%/50%"),
        ([4, 0], [None, {"averageValue": "512Mi"}], "cpu: <unknown>/50%, memory: 512Mi/1Gi"),
        ([0, 1, 2, 3], [None] * 4, "memory: <unknown>/1Gi, <unknown>/100 + 2 more..."),
    ],
)
def test_targets_are_shown_as_kubernetes_shows_them(numbers: list[int], current: list[Any], shown: str) -> None:
    metrics = [METRICS[number] for number in numbers]
    statuses = []
    for metric, value in zip(metrics, current, strict=True):
        name = metric["type"][0].lower() + metric["type"][1:]
        statuses.append({"type": metric["type"], name: {"current": value}} if value is not None else {"type": ""})
    document = {**autoscaler(metrics=metrics), "status": {"currentMetrics": statuses}}
    document["metadata"]["creationTimestamp"] = "2026-01-01T00:00:00Z"
    row = HORIZONTAL_POD_AUTOSCALERS.row
    assert row is not None
    assert row(document, dt.datetime(2026, 1, 1, tzinfo=dt.UTC))[2] == shown


def test_the_use_of_cpu_is_v1s_own_field() -> None:
    old = to_v1(autoscaler(metrics=[copy.deepcopy(CPU)]))
    assert old["spec"]["targetCPUUtilizationPercentage"] == 60
    assert old["metadata"]["annotations"] == {"mine": "kept"}


@pytest.mark.parametrize("metric", METRICS, ids=lambda metric: metric["type"])
def test_every_metric_comes_back_from_v1(metric: dict[str, Any]) -> None:
    behavior = {
        "scaleDown": {"selectPolicy": "Min", "policies": [{"type": "Pods", "value": 1, "periodSeconds": 30}]},
        "scaleUp": {"stabilizationWindowSeconds": 0, "policies": [{"type": "Percent", "value": 9, "periodSeconds": 9}]},
    }
    there = autoscaler(metrics=[CPU, metric], behavior=behavior)
    there["status"] = {
        "desiredReplicas": 2,
        "currentReplicas": 1,
        "conditions": [{"type": "AbleToScale", "status": "True"}],
        "currentMetrics": [{"type": "Resource", "resource": {"name": "cpu", "current": {"averageUtilization": 55}}}],
    }
    old = to_v1(copy.deepcopy(there))
    assert set(old["spec"]) == {"minReplicas", "maxReplicas", "scaleTargetRef", "targetCPUUtilizationPercentage"}
    assert old["status"]["currentCPUUtilizationPercentage"] == 55
    assert f"{ALPHA}metrics" in old["metadata"]["annotations"]
    assert from_v1(old) == there


def test_v1_shows_metrics_that_were_not_measured() -> None:
    there = autoscaler(metrics=[CPU, METRICS[0]])
    there["status"] = {"desiredReplicas": 2, "currentMetrics": [{"type": ""}, {"type": ""}]}
    old = to_v1(there)
    assert "currentCPUUtilizationPercentage" not in old["status"]
    assert old["metadata"]["annotations"][f"{ALPHA}current-metrics"] == '[{"type":""},{"type":""}]'


def test_annotations_that_cannot_be_read_are_dropped() -> None:
    old = autoscaler()
    old["metadata"]["annotations"] = {f"{ALPHA}metrics": "{", f"{ALPHA}behavior": "[1]", "mine": "kept"}
    new = from_v1(old)
    assert "metrics" not in new["spec"]
    assert new["metadata"]["annotations"] == {"mine": "kept"}


def test_v1_is_served_with_its_default_and_stored_as_v2(client: Any) -> None:
    body = {**autoscaler(), "apiVersion": "autoscaling/v1"}
    resource, decoded, _ = client.decode(body)
    assert resource.hub is not None
    assert decoded["spec"]["targetCPUUtilizationPercentage"] == 80
    stored = from_v1(copy.deepcopy(decoded))
    assert stored["spec"]["metrics"][0]["resource"]["target"]["averageUtilization"] == 80


@pytest.mark.parametrize("name", ["../../../api/v1/secrets", "..", "a%2Fb"])
def test_a_metric_cannot_lead_out_of_the_path_that_adapters_are_asked_by(client: Any, name: str) -> None:
    target = {"type": "Value", "value": "1"}
    metric = {"type": "External", "external": {"metric": {"name": name}, "target": target}}
    resource, decoded, _ = client.decode(autoscaler(metrics=[metric]))
    with pytest.raises(ApiError) as refused:
        prepare_create(resource, decoded, client.context)
    assert [cause.field for cause in refused.value.causes] == ["spec.metrics[0].external.metric.name"]


@pytest.mark.parametrize(
    ("queries", "field", "message"),
    [
        ({"q": "sum(jobs"}, "metadata.annotations[query.steersman.io/q]", "must be valid PromQL"),
        ({"q": 'jobs{namespace="bank"}'}, "metadata.annotations[query.steersman.io/q]", "series of namespace ka"),
        ({"p": "jobs"}, "metadata.annotations[query.steersman.io/p]", "no metric in spec.metrics is named p"),
        ({"hits": "jobs"}, "spec.metrics[2].object.metric.selector", "put the labels into the query"),
        ({"q": "first_over_time(jobs[1m])"}, "metadata.annotations[query.steersman.io/q]", "experimental"),
        (dict.fromkeys("abcdef", "jobs"), "metadata.annotations", "at most 5 queries"),
    ],
)
def test_a_query_that_cannot_work_is_refused(client: Any, queries: dict[str, str], field: str, message: str) -> None:
    document = autoscaler(metrics=METRICS)
    annotations = {f"query.steersman.io/{name}": query for name, query in queries.items()}
    document["metadata"] |= {"annotations": annotations}
    resource, decoded, _ = client.decode(document)
    with pytest.raises(ApiError) as refused:
        prepare_create(resource, decoded, client.context)
    assert [(cause.field, message in cause.message) for cause in refused.value.causes] == [(field, True)]


def test_v2_omits_zero_current_replicas() -> None:
    converted = from_v1({"metadata": {}, "status": {"currentReplicas": 0, "desiredReplicas": 0}})
    assert converted["status"] == {"desiredReplicas": 0}


def test_conditions_in_an_annotation_become_a_status_even_if_there_was_none() -> None:
    metadata = {"name": "a", "annotations": {f"{ALPHA}conditions": '[{"type":"AbleToScale"}]'}}
    assert from_v1({"metadata": metadata, "spec": {}})["status"] == {"conditions": [{"type": "AbleToScale"}]}
