"""An adapter that others wrote, named by APIServices: the autoscaler asks it, over the wire, and says so when it fails."""

from __future__ import annotations

import ssl
from collections.abc import AsyncIterator
from typing import Any

import pytest
from aiohttp import web

from tests.integration.served import InProcessCluster

SERVICES = "/apis/apiregistration.k8s.io/v1/apiservices"
AUTOSCALER = "/apis/autoscaling/v2/namespaces/default/horizontalpodautoscalers"
DEPLOYMENTS = "/apis/apps/v1/namespaces/default/deployments"
AT = "2026-01-01T00:00:00Z"


@pytest.fixture(scope="module")
async def cluster(tmp_path_factory: pytest.TempPathFactory) -> AsyncIterator[InProcessCluster]:
    """A member that looks at its autoscalers every second."""
    async with InProcessCluster(tmp_path_factory.mktemp("member"), 1, autoscaler_sync_s=1.0) as one:
        yield one


class Adapter:
    """Knows how many jobs wait, until it is set to fail."""

    def __init__(self) -> None:
        self.fails = False
        self.requests: list[str] = []

    async def serve(self, request: web.Request) -> web.Response:
        group, version = request.path.split("/")[2:4]
        if request.path.count("/") == 3:
            kind = {"name": "jobs_waiting", "kind": "ExternalMetricValueList", "namespaced": True, "verbs": ["get"]}
            return web.json_response(
                {"kind": "APIResourceList", "groupVersion": f"{group}/{version}", "resources": [kind]}
            )
        self.requests.append(request.path_qs)
        if self.fails:
            return web.json_response({"kind": "Status", "message": "the queue is being repaired"}, status=500)
        if group == "external.metrics.k8s.io":
            items = [{"metricName": "jobs_waiting", "timestamp": AT, "value": value} for value in ("3", "2500m")]
            return web.json_response({"kind": "ExternalMetricValueList", "items": items})
        about = {"kind": "Service", "name": "web"}
        item = {"describedObject": about, "metricName": "hits", "timestamp": AT, "windowSeconds": 30, "value": "8k"}
        return web.json_response({"kind": "MetricValueList", "items": [item]})


async def test_the_autoscaler_decides_by_what_an_adapter_reports(
    cluster: InProcessCluster, api: Any, webhook: Any
) -> None:
    adapter = Adapter()
    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    tls.load_cert_chain(webhook.folder / "hook.crt", webhook.folder / "hook.key")
    app = web.Application()
    app.router.add_get("/{path:.*}", adapter.serve)
    runner = web.AppRunner(app)
    await runner.setup()
    await web.TCPSite(runner, "127.0.0.1", 0, ssl_context=tls).start()
    try:
        place = "/api/v1/namespaces/kube-system"
        await api.made(f"{place}/services", {"metadata": {"name": "hooks"}, "spec": {"ports": [{"port": 443}]}})
        piece = {
            "metadata": {"name": "hooks", "labels": {"kubernetes.io/service-name": "hooks"}},
            "addressType": "FQDN",
            "endpoints": [{"addresses": ["localhost"]}],
            "ports": [{"name": "", "port": runner.addresses[0][1]}],
        }
        await api.made("/apis/discovery.k8s.io/v1/namespaces/kube-system/endpointslices", piece)
        for group in ("external.metrics.k8s.io", "custom.metrics.k8s.io"):
            spec = {
                "group": group,
                "version": "v1beta1",
                "groupPriorityMinimum": 100,
                "versionPriority": 100,
                "caBundle": webhook.bundle,
                "service": {"name": "hooks", "namespace": "kube-system"},
            }
            await api.made(SERVICES, {"metadata": {"name": f"v1beta1.{group}"}, "spec": spec})
        await _scaled_by(api, adapter)
    finally:
        await runner.cleanup()


async def _scaled_by(api: Any, adapter: Adapter) -> None:
    labels = {"app": "web"}
    template = {"metadata": {"labels": labels}, "spec": {"containers": [{"name": "c", "image": "i"}]}}
    await api.made(
        DEPLOYMENTS, {"metadata": {"name": "web"}, "spec": {"selector": {"matchLabels": labels}, "template": template}}
    )
    queue = {"metric": {"name": "jobs_waiting", "selector": {"matchLabels": {"queue": "mail"}}}}
    service = {"kind": "Service", "name": "web", "apiVersion": "v1"}
    metrics = [
        {"type": "External", "external": {**queue, "target": {"type": "AverageValue", "averageValue": "1"}}},
        {
            "type": "Object",
            "object": {
                "describedObject": service,
                "metric": {"name": "hits"},
                "target": {"type": "AverageValue", "averageValue": "2k"},
            },
        },
    ]
    target = {"apiVersion": "apps/v1", "kind": "Deployment", "name": "web"}
    await api.made(
        AUTOSCALER,
        {"metadata": {"name": "web"}, "spec": {"scaleTargetRef": target, "maxReplicas": 9, "metrics": metrics}},
    )
    await api.until(f"{DEPLOYMENTS}/web", lambda answer: answer.json["spec"]["replicas"] == 6)
    assert (
        "/apis/external.metrics.k8s.io/v1beta1/namespaces/default/jobs_waiting?labelSelector=queue%3Dmail"
        in adapter.requests
    )
    assert "/apis/custom.metrics.k8s.io/v1beta1/namespaces/default/services/web/hits" in adapter.requests
    adapter.fails = True

    def has_status(answer: Any) -> bool:
        active = [one for one in answer.json["status"]["conditions"] if one["type"] == "ScalingActive"]
        return [(one["reason"], "the queue is being repaired" in one["message"]) for one in active] == [
            ("FailedGetExternalMetric", True)
        ]

    await api.until(f"{AUTOSCALER}/web", has_status)
    assert (await api.get(f"{DEPLOYMENTS}/web")).json["spec"]["replicas"] == 6
