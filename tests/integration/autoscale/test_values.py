"""Metrics without a rule have the values that the applications export, and stay in their namespace."""

from __future__ import annotations

from urllib.parse import quote

import pytest

from tests.integration.autoscale.applications import CUSTOM, EXTERNAL, publish, total

pytestmark = pytest.mark.release
SHOP = f"{CUSTOM}/namespaces/shop"


@pytest.mark.parametrize(
    ("path", "value"),
    [
        ("pods/web-1/queue_length", 7),  # without its NaN
        ("pods/web-1/queue_length?metricLabelSelector=queue%3Dmail", 3),
        ("pods/web-1/http_requests_per_second", 7),
        ("pods/web-1/http_requests", 7),
        ("pods/web-1/http_requests?metricLabelSelector=code!%3D500", 5),
        ("pods/web-1/jobs", 5),  # the gauge, beside jobs_total
        ("pods/web-1/jobs_per_second", 9),
        ("pods/web-2/jobs", 6),  # two ports
        ("pods/web-1/busy", 1),
        ("pods/web-1/GPU_UTIL", 11),
        ("pods/web-1/job:busy:ratio", 0.25),
        ("pods/web-1/latency_count_per_second", 4),
        ("pods/web-1/session_count", 8),
        ("pods/web-1/workers_total", 2),
        ("pods/web-1/calls", 3),  # its own label `service` is no second scrape
        ("pods/web-1/container_memory_bytes", 30),
        ("ingresses.networking.k8s.io/front/backlog", 12),
        ("metrics/http_requests", 14),
    ],
)
async def test_custom_metric_has_the_exported_value(connected, path, value):
    assert total(await connected.rest().get(f"{SHOP}/{path}")) == value


async def test_external_metric_lists_its_series(connected):
    answer = await connected.rest().get(f"{EXTERNAL}/namespaces/shop/queue_length?labelSelector=queue%3Dmail")
    values = {item["metricLabels"]["pod"]: item["value"] for item in answer.json["items"]}
    assert values == {"web-1": "3", "web-2": "3"}


@pytest.mark.parametrize(("metric", "value"), [("http_requests_per_second", 7), ("calls", 3)])
@pytest.mark.parametrize(
    "path",
    [f"{CUSTOM}/namespaces/twice/{owner}" for owner in ("pods/web-1", "services/web", "metrics")]
    + [f"{EXTERNAL}/namespaces/twice"],
)
async def test_pod_that_is_scraped_several_times_counts_once(connected, path, metric, value):
    assert total(await connected.rest().get(f"{path}/{metric}")) == value


async def test_service_that_no_series_names_adds_up_its_pods(connected):
    rest = connected.rest()
    await publish(rest, "shop", "front", pods=["web-1", "web-2"])
    assert total(await rest.get(f"{SHOP}/services/front/http_requests")) == 14
    assert total(await rest.get(f"{SHOP}/services/*/http_requests")) == 14


async def test_service_with_very_many_pods_counts_only_its_own(connected):
    rest = connected.rest()
    await publish(rest, "crowd", "large", pods=["web-1", *(f"web-with-a-long-name-{number}" for number in range(900))])
    assert total(await rest.get(f"{CUSTOM}/namespaces/crowd/services/large/http_requests")) == 7


async def test_rate_of_a_vanished_pod_ends_with_it(connected, vanished):
    rest, path = connected.rest(), f"{EXTERNAL}/namespaces/rollout/hits"
    assert len((await rest.get(path)).json["items"]) == 2
    vanished.add("leaves")
    assert total(await rest.until(path, lambda answer: len(answer.json["items"]) == 1)) == 1000


@pytest.mark.parametrize(
    ("path", "value"),
    [
        ("idle/pods/web-1/http_requests_per_second", 0),
        ("idle/pods/web-1/http_requests?metricLabelSelector=code%3D200", 0),
        ("idle/pods/web-1/visits_per_second", 0),
        ("idle/pods/web-1/latency_count_per_second", 0),
        ("idle/metrics/http_requests", 0),
        ("mixed/pods/web-1/http_requests?metricLabelSelector=code%3D404", 0),
        ("mixed/pods/web-2/http_requests", 0),
        ("mixed/metrics/http_requests", 7),
        ("idle/pods/web-1/queue_length", None),  # a gauge
        ("idle/pods/web-1/http_request_per_second", None),
        ("idle/pods/web-1/http_requests_total", None),
        ("idle/pods/misnamed/clicks_per_second", None),  # its series lacks _total
        ("idle/pods/filtered/dropped_per_second", None),
        ("idle/ingresses.networking.k8s.io/front/http_requests", None),
        ("mixed/pods/web-1/http_requests?metricLabelSelector=cde%3D200", None),
        ("mixed/pods/web-1/visits_per_second", None),  # only another pod declares it
        ("mixed/pods/web-3/http_requests", None),  # its scrape fails
        ("bank/metrics/visits_per_second", None),
    ],
)
async def test_only_a_declared_counter_is_zero_without_series(connected, path, value):
    answer = await connected.rest().get(f"{CUSTOM}/namespaces/{path}")
    assert (None if answer.status == 404 else total(answer)) == value


@pytest.mark.parametrize(
    ("path", "message"),
    [
        ("web-1/queue_lenght", "the nearest names are queue_length"),
        ("web-1/http_requests_total", "only ever grows, so use its rate; the nearest names are http_requests_per_second"),
        ("web-1/latency_count", "latency_count_per_second"),
        ("web-1/latency_bucket", "only ever grows"),
        ("web-1/zzz", "the nearest names are"),
        ("web-1/ratio", "NaN"),
        ("web-1/lag", "infinite"),
        ("web-1/jobs?metricLabelSelector=queue%3Dnone", "matches the selector queue=none"),
        ("broken/jobs", "fails to scrape pod broken at broken.shop.test:80"),
        ("unknown/jobs", "prometheus.io/scrape"),
    ],
)  # fmt: skip
async def test_missing_metric_is_explained(connected, path, message):
    answer = await connected.rest().get(f"{SHOP}/pods/{path}")
    assert (answer.status, message in answer.message) == (404, True), answer.message


@pytest.mark.parametrize(
    "metric",
    [
        "balance",
        "balanse",
        "queue_lengths",
        "bal.*",
        "jobs?labelSelector=namespace%3Dbank",
        "jobs?labelSelector=namespace!%3Dshop",
        "jobs?labelSelector=exported_namespace",
        quote('x"} or {namespace="bank'),
        quote('balance{namespace="bank"} or x'),
        quote("x\\\n\ufffd\U0001f600"),
    ],
)
async def test_other_namespaces_values_and_names_stay_hidden(connected, metric):
    answer = await connected.rest().get(f"{EXTERNAL}/namespaces/shop/{metric}")
    assert answer.status == 404 or answer.json.get("items") == [], answer.body
    suggested = answer.json.get("message", "").partition("nearest names")[2]
    assert "balance" not in suggested
    assert "queue_lengths" not in suggested


async def test_discovery_lists_the_metrics_of_the_callers_namespaces(connected):
    async def listed(user, path):
        return {resource["name"] for resource in (await connected.rest(user=user).get(path)).json["resources"]}

    assert await listed("admin", CUSTOM) >= {"pods/balance", "pods/http_requests", "services/jobs_per_second"}
    assert await listed("alice", EXTERNAL) == {"up"}
    group = "rbac.authorization.k8s.io"
    binding = {
        "metadata": {"name": "measure"},
        "subjects": [{"kind": "User", "name": "alice", "apiGroup": group}],
        "roleRef": {"kind": "ClusterRole", "name": "custom-metrics-server-resources", "apiGroup": group},
    }
    await connected.rest().made(f"/apis/{group}/v1/namespaces/shop/rolebindings", binding)
    names = await listed("alice", EXTERNAL)
    assert names >= {"queue_length", "http_requests_per_second"}
    assert not names & {"balance", "http_requests_total"}
