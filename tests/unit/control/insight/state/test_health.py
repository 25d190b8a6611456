"""The health metric: its size is bounded, and a scrape judges only what has changed."""

from types import SimpleNamespace
from unittest.mock import Mock

import pytest
from prometheus_client.parser import text_string_to_metric_families

from steersman_control.insight.health import cache
from steersman_control.insight.state import HealthMetrics, health
from steersman_control.insight.why.answer import overview
from steersman_control.registry import REGISTRY
from tests.unit.control.insight.why.situations import OWNED, RUNNING, WEB, spec
from tests.unit.control.insight.why.world import Scene, crashed, pod


@pytest.fixture
def world():
    return Scene()


@pytest.fixture
def scrape(world):
    def read(resource):
        return world.view().stored(resource, "")

    metrics = HealthMetrics(REGISTRY, read, SimpleNamespace(now=lambda: world.now))

    async def scrape(name=health.HEALTH):
        families = text_string_to_metric_families((await metrics.text()).decode())
        return [sample for family in families for sample in family.samples if sample.name == name]

    return scrape


@pytest.fixture
def surveys(monkeypatch):
    calls = []
    survey = cache.survey

    def recorded(resource, namespace, cluster):
        calls.append((resource.kind, namespace))
        return survey(resource, namespace, cluster)

    monkeypatch.setattr(cache, "survey", recorded)
    return calls


def in_namespace(namespace, document):
    document["metadata"]["namespace"] = namespace
    return document


async def test_only_an_object_that_is_not_fine_has_a_series(world, scrape):
    world.put(pod("good", ready=True))
    world.put(pod("bad", crashed(1)))
    (sample,) = await scrape()
    assert sample.labels == {
        "group": "",
        "kind": "Pod",
        "namespace": "default",
        "name": "bad",
        "state": "wrong",
        "reason": "CrashLooping",
        "object": "pod/bad",
        "origin": "pod/bad",
    }


async def test_three_pods_stand_for_their_workload_and_all_are_counted(world, scrape):
    for number in range(5):
        world.put(pod(f"web-{number}", crashed(1), **OWNED))
    assert [sample.labels["name"] for sample in await scrape()] == ["web-0", "web-1", "web-2"]
    assert {sample.labels["state"]: sample.value for sample in await scrape(health.OBJECTS)}["wrong"] == 5


async def test_one_namespace_cannot_use_up_the_series_of_another(world, scrape, monkeypatch):
    monkeypatch.setattr(health, "MAX_SERIES", 4)
    for number in range(10):
        world.put(in_namespace("a", pod(f"web-{number}", crashed(1))))
    world.put(in_namespace("b", pod("web", crashed(1))))
    assert sorted(sample.labels["namespace"] for sample in await scrape()) == ["a", "a", "a", "b"]
    assert [sample.value for sample in await scrape(health.DROPPED)] == [7]


async def test_a_scrape_judges_only_the_namespace_that_has_changed(world, scrape, surveys):
    world.put(in_namespace("a", pod(ready=True)))
    world.put(in_namespace("b", pod(ready=True)))
    await scrape()
    surveys.clear()
    world.later(3600)
    world.put(in_namespace("b", pod(state=crashed(1))))
    assert [sample.labels["namespace"] for sample in await scrape()] == ["b"]
    assert surveys == [("Pod", "b")]


async def test_objects_that_cannot_be_judged_are_unknown_until_they_change(world, scrape, monkeypatch):
    world.put(pod("web", crashed(1)))
    with monkeypatch.context() as patch:
        patch.setattr(cache, "survey", Mock(side_effect=ValueError("a malformed object")))
        (sample,) = [sample for sample in await scrape() if sample.labels["kind"] == "Pod"]
    assert [sample.labels[label] for label in ("object", "state", "reason")] == ["pod/web", "unknown", "NotJudged"]
    world.put(pod("web", ready=True))
    assert "Pod" not in [sample.labels["kind"] for sample in await scrape()]


async def test_a_result_changes_with_time_alone(world, scrape):
    world.put(pod(state=RUNNING, container={"readinessProbe": {"exec": {"command": ["check"]}}}))
    assert [sample.labels["state"] for sample in await scrape()] == ["waiting"]
    world.later(30)
    assert [sample.labels["state"] for sample in await scrape()] == ["wrong"]


@pytest.mark.parametrize(("api_version", "kind"), [("example.com/v1", "Uninstalled"), ("v1", "ConfigMap")])
async def test_a_service_may_have_an_owner_of_any_kind(world, scrape, api_version, kind):
    owner = {"apiVersion": api_version, "kind": kind, "name": "x", "uid": "x", "controller": True}
    metadata = {"name": "web", "ownerReferences": [owner]}
    world.put({"apiVersion": "v1", "kind": "Service", "metadata": metadata, "spec": {"selector": {"app": "web"}}})
    assert {sample.labels["state"]: sample.value for sample in await scrape(health.OBJECTS)}["unknown"] == 1


async def test_a_probe_may_allow_more_time_than_a_date_can_hold(world, scrape):
    probe = {"exec": {"command": ["check"]}, "periodSeconds": 3600, "failureThreshold": 2**31 - 1}
    world.put(pod(state=RUNNING, container={"readinessProbe": probe}))
    assert [sample.labels["state"] for sample in await scrape()] == ["waiting"]


async def test_a_custom_kind_does_not_share_the_origin_of_a_built_in_kind_with_its_name(world, scrape):
    metadata = {"name": "db", "uid": "ours"}
    world.put({"apiVersion": "apps/v1", "kind": "StatefulSet", "metadata": metadata, "spec": spec(replicas=1)})
    for name, api_version in (("ours", "apps/v1"), ("theirs", "apps.kruise.io/v1beta1")):
        document = pod(name, crashed(1), labels=WEB)
        owner = {"apiVersion": api_version, "kind": "StatefulSet", "name": "db", "uid": name, "controller": True}
        document["metadata"]["ownerReferences"] = [owner]
        world.put(document)
    origins = {sample.labels["name"]: sample.labels["origin"] for sample in await scrape()}
    assert origins == {"db": "statefulset/db", "ours": "statefulset/db", "theirs": "statefulset.apps.kruise.io/db"}
    assert len(overview.answer(world.view(), "default", lambda: False).problems) == 2
