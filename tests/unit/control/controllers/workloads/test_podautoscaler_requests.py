"""An autoscaler's rounds with the agents' request counts: as its metric, and before the step to zero."""

from __future__ import annotations

import asyncio
from types import SimpleNamespace
from unittest.mock import AsyncMock

import pytest

from steersman._reconciliation.intents import Patch, UpdateStatus
from steersman.clock import ManualClock, rfc3339
from steersman.types import Node, Service
from steersman.types.autoscaling import HorizontalPodAutoscaler
from steersman.types.proxy import Backend, Route
from steersman.v1 import node_pb2
from steersman_common.network.proxymetrics import RATE_METRICS, counted_objects
from steersman_control.autoscale import proxies, steps
from steersman_control.autoscale.gaps import MAX_SILENCE
from steersman_control.autoscale.metrics_cache import MetricsCache
from steersman_control.autoscale.replicas import Sample
from steersman_control.controllers.workloads import podautoscaler
from tests.support.caches import Caches
from tests.unit.control.controllers.workloads.intents import of

TARGET = {"type": "AverageValue", "averageValue": "5"}
INGRESS = {"apiVersion": "networking.k8s.io/v1", "kind": "Ingress", "name": "shop"}
OBJECT = {"type": "Object", "object": {"describedObject": INGRESS, "metric": {"name": RATE_METRICS[0]}}}
QUEUE = {"type": "External", "external": {"metric": {"name": "queue"}}}
OLD_AGENT = None


def route(name="ingress/default/shop", uid="1", service="default/web"):
    return Route(name=name, uid=uid, backends=(Backend(service=service, port="80"),))


def counts(rate=0.0, of_route=None, **open_requests):
    [counted] = counted_objects([of_route or route()]).values()
    by_service = {f"default/{service}": count for service, count in open_requests.items()}
    return node_pb2.RequestCounts(rates={counted.key: rate}, open=by_service)


class Cluster:
    """The nodes a and b, which are idle, and the Deployment web behind the Ingress shop."""

    def __init__(self):
        self.clock = ManualClock()
        self.cache = MetricsCache(self.clock, lambda *_: None)
        self.cache.proxies.send = self._ask
        self.current = {}  # what each agent would answer now
        self.asked = []
        self.prometheus = None
        self.adapter = AsyncMock(return_value=None)
        informer = SimpleNamespace(kind="Deployment", resource="ingresses")
        self.objects = Caches(
            client=SimpleNamespace(get=AsyncMock()),
            informers=SimpleNamespace(find=lambda *_: informer),
            clock=self.clock,
        )
        self.serve(route())
        for name in "ab":
            self.add_node(name)
            self.report(name, counts())

    def serve(self, *routes, excluded=()):
        self.cache.proxies.publish({"http/*": routes}, excluded)

    def add_node(self, name, ready="True", version="v1.37.0+steersman.0.9.0"):
        condition = {"type": "Ready", "status": ready, "lastTransitionTime": rfc3339(self.clock.now())}
        status = {"conditions": [condition], "nodeInfo": {"kubeletVersion": version}}
        self.objects.put(Node.from_dict({"metadata": {"name": name}, "status": status}))

    def report(self, node, report):
        self.current[node] = report
        samples = node_pb2.ResourceSamples(interval_ms=15_000, requests=report)
        self.cache.take(node, node_pb2.AgentMessage(samples=samples))

    def connect_prometheus(self, millis):
        self.prometheus = SimpleNamespace(
            of_objects=AsyncMock(return_value={"shop": Sample(millis, self.clock.now())}),
            external=AsyncMock(return_value=[SimpleNamespace(millis=millis, gap=None)]),
        )

    def _ask(self, node, message):
        self.asked.append(node)
        if node in self.current:
            answer = node_pb2.AgentMessage(request_counts=self.current[node])
            answer.request_counts.query_id = message.request_query.id
            asyncio.get_running_loop().call_soon(self.cache.take, node, answer)
        return True

    async def round(self, replicas=1, metric=OBJECT, window_s=0):
        """Return the replicas after one round, and the reason of the condition that tells why they are not fewer."""
        [(field, source)] = [(field, source) for field, source in metric.items() if field != "type"]
        spec = {
            "scaleTargetRef": {"apiVersion": "apps/v1", "kind": "Deployment", "name": "web"},
            "minReplicas": 0,
            "maxReplicas": 9,
            "metrics": [metric | {field: source | {"target": TARGET}}],
            "behavior": {"scaleDown": {"stabilizationWindowSeconds": window_s}},
        }
        status = {"conditions": [{"type": "ScaledToZero", "status": "True"}]}
        metadata = {"name": "web", "namespace": "default", "uid": "web"}
        self.objects.put(HorizontalPodAutoscaler.from_dict({"metadata": metadata, "spec": spec, "status": status}))
        scale = {"spec": {"replicas": replicas}, "status": {"replicas": replicas, "selector": "app=web"}}
        self.objects.client.get.return_value = scale
        options = podautoscaler.Options(self.cache, self.prometheus, self.adapter)
        controller = podautoscaler.HorizontalPodAutoscalerController(self.objects, options)
        view = await controller.observe(("default", "web"), None)
        self.clock.advance(0.001)
        result = controller.reconcile(view, self.clock.now())
        [update] = of(result, UpdateStatus)
        conditions = {condition["type"]: condition for condition in update.status["conditions"]}
        limited = conditions.get("ScalingLimited", {})
        reason = conditions.get(steps.CONDITION, limited if limited.get("status") == "True" else {}).get("reason", "")
        patches = of(result, Patch)
        return patches[0].patch["spec"]["replicas"] if patches else replicas, reason


@pytest.fixture
def cluster():
    return Cluster()


@pytest.fixture(params=["counts", "prometheus"])
def idle(request, cluster):
    """A cluster whose metric is 0, from either source."""
    if request.param == "prometheus":
        cluster.connect_prometheus(0)
    return cluster


async def test_rates_of_all_nodes_are_added_up(cluster):
    cluster.report("a", counts(8))
    cluster.report("b", counts(6))
    assert await cluster.round() == (3, "")


async def test_smallest_rate_starts_a_pod(cluster):
    cluster.report("a", counts(0.0001))
    assert await cluster.round(replicas=0) == (1, "")


@pytest.mark.parametrize(("labels", "replicas"), [({}, 3), ({"httproute": "api"}, 2), ({"ingress": "shop"}, 1)])
async def test_external_metric_selects_routes_of_its_own_namespace(cluster, labels, replicas):
    routes = {route(): 5, route("httproute/default/api"): 10, route("ingress/bank/shop"): 100}
    cluster.serve(*routes, excluded=["b"])
    report = node_pb2.RequestCounts()
    for served, rate in routes.items():
        report.MergeFrom(counts(rate, served))
    cluster.report("a", report)
    metric = {
        "type": "External",
        "external": {"metric": {"name": RATE_METRICS[1], "selector": {"matchLabels": labels}}},
    }
    assert await cluster.round(metric=metric) == (replicas, "")


async def test_prometheus_keeps_its_value(cluster):
    cluster.report("a", counts(20))
    cluster.connect_prometheus(10_000)
    assert await cluster.round() == (2, "")


async def test_counts_do_not_replace_a_prometheus_that_is_down(cluster):
    cluster.connect_prometheus(0)
    cluster.prometheus.of_objects.side_effect = steps.StepError(steps.Step.UNREACHABLE, "refused")
    assert await cluster.round() == (1, "PrometheusUnreachable")


async def test_adapter_keeps_its_value(cluster):
    item = '{"describedObject": {"name": "shop"}, "value": "10", "timestamp": "2027-01-01T00:00:00Z"}'
    cluster.adapter.return_value = 200, f'{{"items": [{item}]}}'.encode()
    assert await cluster.round() == (2, "")


async def test_other_metrics_still_need_prometheus(cluster):
    assert await cluster.round(metric=QUEUE) == (1, "PrometheusNotConnected")


async def test_ingress_that_is_not_served_has_no_rate(cluster):
    cluster.serve()
    assert await cluster.round() == (1, "RouteNotServed")


async def test_recreated_ingress_does_not_inherit_a_zero(cluster):
    cluster.serve(route(uid="2"))
    assert await cluster.round() == (1, "NoRequestCountsYet")


async def test_new_leader_waits_for_the_routes_and_for_every_node(idle):
    idle.cache.clear()
    assert await idle.round() == (1, "NoRequestCountsYet")
    idle.serve(route())
    idle.report("a", counts())
    assert await idle.round() == (1, "NoRequestCountsYet")
    idle.report("b", counts())
    assert await idle.round() == (0, "")


async def test_outdated_or_unreadable_counts_are_unknown(idle):
    idle.report("b", node_pb2.RequestCounts(unreadable=True))
    assert await idle.round() == (1, "NoRequestCountsYet")
    idle.report("b", counts())
    idle.clock.advance(46)
    idle.report("a", counts())
    assert await idle.round() == (1, "NoRequestCountsYet")


async def test_silent_node_is_not_idle_for_an_hour(idle):
    idle.add_node("b", ready="Unknown")
    assert await idle.round() == (1, "NodeSilent")
    idle.clock.advance(MAX_SILENCE.total_seconds())
    idle.report("a", counts())
    assert await idle.round() == (0, "")


async def test_nodes_without_a_proxy_are_no_sources(idle):
    idle.add_node("excluded", ready="Unknown")
    idle.add_node("virtual", version="v1.30.0-vk")
    idle.serve(route(), excluded=["excluded"])
    assert await idle.round() == (0, "")


async def test_open_request_keeps_one_pod_and_starts_none(idle):
    idle.report("b", counts(web=1))
    assert await idle.round(replicas=3) == (1, "OpenRequests")
    assert await idle.round(replicas=0) == (0, "")
    assert not idle.asked


async def test_open_request_to_another_application_keeps_no_pod(idle):
    idle.report("b", counts(other=1))
    assert await idle.round() == (0, "")


@pytest.mark.parametrize("report", [counts(web=1), counts(0.1)], ids=["open", "finished"])
async def test_request_since_the_last_sample_keeps_the_last_pod(idle, report):
    idle.current["b"] = report
    assert await idle.round() == (1, "OpenRequests")


async def test_agent_that_does_not_answer_keeps_the_last_pod(idle, monkeypatch):
    monkeypatch.setattr(proxies, "QUERY_TIMEOUT_S", 0.01)
    del idle.current["b"]
    assert await idle.round() == (1, "NoRequestCountsYet")


async def test_nodes_are_not_asked_during_the_stabilization_window(idle):
    assert await idle.round(window_s=300) == (1, "")
    assert not idle.asked


async def test_concurrent_callers_share_the_next_query(cluster):
    await asyncio.gather(*(cluster.cache.proxies.current() for _ in range(10)))
    assert sorted(cluster.asked) == ["a", "a", "b", "b"]


@pytest.mark.parametrize(("selected", "outcome"), [("web", (1, "OpenRequests")), ("other", (0, ""))])
async def test_open_request_keeps_the_pod_of_its_service_with_any_metric(cluster, selected, outcome):
    metadata = {"name": "web", "namespace": "default"}
    cluster.objects.put(
        Service.from_dict({"metadata": metadata, "spec": {"selector": {"app": selected}}}),
        podautoscaler.Pod.from_dict({"metadata": metadata | {"labels": {"app": "web"}}}),
    )
    cluster.connect_prometheus(0)
    cluster.report("a", counts(web=1))
    assert await cluster.round(metric=QUEUE) == outcome


async def test_worker_behind_no_proxy_needs_no_counts(cluster):
    cluster.connect_prometheus(0)
    cluster.report("a", OLD_AGENT)
    assert await cluster.round(metric=QUEUE) == (0, "")
