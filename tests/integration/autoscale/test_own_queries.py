"""An autoscaler's own query has the value that the applications export, and is 0 only while they are idle."""

from __future__ import annotations

import datetime as dt

import aiohttp
import pytest

from steersman.clock import rfc3339
from steersman_common.nodes.recovery import RECOVERED_OUTAGE
from steersman_control.autoscale.prometheus import ownquery
from steersman_control.autoscale.prometheus.rules import Configuration
from steersman_control.autoscale.prometheus.source import Prometheus
from steersman_control.autoscale.steps import Step, StepError
from steersman_control.promql.annotations import PREFIX as ANNOTATION
from tests.integration.autoscale.applications import EXTERNAL, PREFIX, autoscale

pytestmark = pytest.mark.release
LATENCY = "histogram_quantile(0.95, sum by (le) (rate(latency_bucket[1m])))"
RATE_BY_POD = "sum by (pod) (irate(http_requests_total[1m]))"
AT_ONCE = {"policies": [{"type": "Pods", "value": 20, "periodSeconds": 1}]}
METRIC = {"metric": {"name": "longest"}, "target": {"type": "AverageValue", "averageValue": "1"}}


class Direct:
    """A cluster that reaches Prometheus at its URL."""

    def now(self):
        return dt.datetime.now(dt.UTC)

    def find(self, _kind, _namespace, _name):
        return None

    def secret(self):
        return None

    async def fetch(self, connection, route, parameters):
        async with aiohttp.request("GET", connection.url + route, params=parameters) as response:
            return response.status, await response.read()


@pytest.fixture
def prometheus(connected, prometheus_port):
    """`connected` waits for the first scrapes."""
    return Prometheus(Direct(), Configuration(f"http://127.0.0.1:{prometheus_port}{PREFIX}"))


@pytest.mark.parametrize(
    ("namespace", "query", "value"),
    [
        ("shop", 'max(queue_length{queue="print"})', 4),
        ("shop", 'sum(irate(http_requests_total{code="500"}[1m])) / sum(irate(http_requests_total[1m]))', 0.286),
        ("shop", "scalar(max(jobs)) + 1", 6),
        ("shop", 'sum(irate(http_requests_total{code="404"}[1m])) or vector(0)', 0),
        ("idle", f"{LATENCY} > 0 or vector(0)", 0),
        ("idle", LATENCY, 0),
        ("mixed", 'sum(rate(http_requests_total{pod="web-2"}[1m]))', 0),
        ("idle", "sum(rate(visits_total[1m]))", 0),
    ],
)
async def test_query_has_the_exported_value(prometheus, namespace, query, value):
    assert await prometheus.query_total(namespace, query) == value * 1000


@pytest.mark.parametrize(
    ("namespace", "query", "step", "message"),
    [
        ("shop", "jobs", Step.QUERY_FAILED, "aggregate them"),
        ("shop", "max(ratio)", Step.EMPTY_QUERY, "NaN"),
        ("shop", "max(lag)", Step.EMPTY_QUERY, "infinite"),
        ("shop", "max(jobs) * 1e300", Step.EMPTY_QUERY, "infinite"),
        ("shop", 'max(queue_length{queue="none"})', Step.EMPTY_QUERY, "no series"),
        ("shop", "max(balance) or vector(0)", Step.NO_SUCH_NAME, "no metric balance"),
        ("shop", "sum(rate(http_request_total[1m])) or vector(0)", Step.NO_SUCH_NAME, "are http_requests_total"),
        ("shop", "jobs + on () jobs", Step.QUERY_FAILED, "rejected the query"),
        ("shop", "jobs[", Step.QUERY_FAILED, "valid PromQL"),
        ("idle", "sum(queue_length)", Step.NO_SUCH_NAME, "no metric queue_length"),
        ("idle", "sum(rate(views[1m]))", Step.NO_SUCH_NAME, "are views_total"),
        ("mixed", 'sum(rate(http_requests_total{pod="web-3"}[1m])) or vector(0)', Step.SCRAPE_FAILS, "pod web-3"),
        ("mixed", 'sum(rate(http_requests_total{pod=~"web-[23]"}[1m]))', Step.SCRAPE_FAILS, "pod web-3"),
        ("mixed", 'sum(rate(http_requests_total{pod="api"}[1m])) or vector(0)', Step.NOT_SCRAPED, 'pod="api"'),
        ("mixed", 'sum(rate(visits_total{pod="web-1"}[1m])) or vector(0)', Step.NO_SUCH_NAME, 'pod="web-1"'),
        ("shop", "sum(rate(jobs_total[1ms])) or vector(0)", Step.NO_VALUE, "two scrapes within 1ms"),
        ("default", f"{LATENCY} > 0 or vector(0)", Step.NOT_SCRAPED, "does not scrape"),
        ("shop", "sum(rate(steersman_ingress_requests_total[1m])) or vector(0)", Step.PROXY_NOT_SCRAPED, "no proxy"),
    ],
)
async def test_query_without_a_value_is_explained(prometheus, namespace, query, step, message):
    with pytest.raises(StepError, match=message) as raised:
        await prometheus.query_total(namespace, query)
    assert raised.value.step is step


async def test_prometheus_abandons_a_slow_query(prometheus, monkeypatch):
    monkeypatch.setattr(ownquery, "TIMEOUT_S", 0)
    with pytest.raises(StepError, match="query timed out"):
        await prometheus.query_total("shop", "max(jobs)")


async def test_pods_are_busy_or_idle_or_unknown(prometheus):
    pods = ["web-1", "web-2", "web-3"]
    for samples in (
        await prometheus.query_by_pod("mixed", RATE_BY_POD, pods),
        await prometheus.query_by_pod("mixed", f"{RATE_BY_POD} or 0 * sum by (pod) (up)", pods),
        await prometheus.of_objects("pods", "mixed", pods, "http_requests"),
    ):
        assert {pod: sample.value for pod, sample in samples.items()} == {"web-1": 7000, "web-2": 0}


@pytest.mark.parametrize(("query", "message"), [("sum(jobs)", "keep the label pod"), ("calls", "several series")])
async def test_query_for_pods_needs_one_series_for_each(prometheus, query, message):
    with pytest.raises(StepError, match=message):
        await prometheus.query_by_pod("shop", query, ["web-1"])


async def test_failed_scrape_of_the_busy_source_is_not_zero(connected, prometheus, vanished):
    assert await prometheus.query_total("shards", "sum(waiting)") == 9000
    vanished.add("dies")
    answer = await connected.rest().until(f"{EXTERNAL}/namespaces/shards/waiting", lambda answer: answer.status != 200)
    assert "fails to scrape pod b" in answer.message
    with pytest.raises(StepError, match="fails to scrape pod b"):
        await prometheus.query_total("shards", "sum(waiting)")


async def test_total_that_lacks_a_source_keeps_the_pods_until_its_node_is_recovered(connected, vanished):
    """As in KEDA's issue 3065, Prometheus loses a busy target. As in Knative's issue 12484, that target never returns."""
    rest = connected.rest()
    metric = {"type": "External", "external": METRIC | {"metric": {"name": "waiting"}}}
    annotations = {f"{ANNOTATION}waiting": "sum(waiting)"}
    paths = [
        await autoscale(rest, "by-name", metric, "partial"),
        await autoscale(rest, "by-query", metric, "partial", annotations=annotations),
    ]

    async def merge(path, patch):
        assert (await rest.ask("PATCH", path, patch, Content_Type="application/merge-patch+json")).status == 200

    async def until(replicas, reason):
        for path in paths:
            await rest.until(path, lambda answer: reason in answer.body.decode())
            await rest.until(path, lambda answer: answer.json["status"]["desiredReplicas"] == replicas)

    for path in paths:
        await merge(path, {"spec": {"behavior": {"scaleDown": {"stabilizationWindowSeconds": 0}, "scaleUp": AT_ONCE}}})
    await until(10, "ValidMetricFound")
    vanished.add("lost")
    await until(10, "fails to scrape pod b")

    since = rfc3339(dt.datetime.now(dt.UTC))
    ready = {"type": "Ready", "status": "Unknown", "lastTransitionTime": since}
    await rest.made("/api/v1/nodes", {"metadata": {"name": "dead"}, "status": {"conditions": [ready]}})
    spec = {"nodeName": "dead", "containers": [{"name": "c", "image": "i"}]}
    await rest.made("/api/v1/namespaces/partial/pods", {"metadata": {"name": "b"}, "spec": spec})
    await until(10, "node dead is silent, so the load of pod b is unknown")
    assert "FailedGet" not in (await rest.get(paths[0])).body.decode()

    await merge("/api/v1/nodes/dead", {"metadata": {"annotations": {RECOVERED_OUTAGE: since}}})
    await until(1, "ValidMetricFound")


async def test_autoscaler_follows_its_annotation(connected):
    rest = connected.rest()
    annotations = {f"{ANNOTATION}longest": 'max(queue_length{queue="mail"})'}
    path = await autoscale(rest, "worker", {"type": "External", "external": METRIC}, annotations=annotations)
    await rest.until(path, lambda answer: answer.json["status"]["desiredReplicas"] == 3)
    annotations = {f"{ANNOTATION}longest": 'max(queue_length{queue="print"})'}
    patch = {"metadata": {"annotations": annotations}}
    assert (await rest.ask("PATCH", path, patch, Content_Type="application/merge-patch+json")).status == 200
    await rest.until(path, lambda answer: answer.json["status"]["desiredReplicas"] == 4)
    assert (await rest.get(f"{EXTERNAL}/namespaces/shop/longest")).status == 404
