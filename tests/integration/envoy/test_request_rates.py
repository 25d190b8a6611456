"""Autoscalers read an Ingress' or route's request rate: two real Envoys, a real Prometheus and a member."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator
from contextlib import AsyncExitStack, asynccontextmanager
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

import aiohttp
import pytest
import yaml
from aiohttp import web

from steersman.clock import SystemClock, rfc3339
from steersman_common import prometheusconnection
from steersman_control.insight.targets import Objects, groups
from tests.integration.autoscale.applications import CUSTOM, EXTERNAL, SECRETS, total
from tests.integration.envoy.conftest import Node
from tests.integration.monitoring.scraped import local_configuration
from tests.integration.served import InProcessCluster
from tests.support.ports import free_ports
from tests.unit.control.ingress.asking import ingress, rule
from tests.unit.control.ingress.gateway.world import HTTP, TO_WEB, Translated, gateway, route

pytestmark = pytest.mark.release
METRIC = "steersman_ingress_requests_per_second"
EXTERNAL_RATE = f"{EXTERNAL}/namespaces/default/{METRIC}?labelSelector=ingress%3Dshop.v2"
INGRESS_RATE = f"{CUSTOM}/namespaces/default/ingresses.networking.k8s.io/shop.v2/{METRIC}"
ROUTE_RATE = f"{CUSTOM}/namespaces/default/httproutes.gateway.networking.k8s.io/web/{METRIC}"
DEPLOYMENTS = "/apis/apps/v1/namespaces/default/deployments"
AUTOSCALERS = "/apis/autoscaling/v2/namespaces/default/horizontalpodautoscalers"
QUERY = 'sum(rate(steersman_ingress_requests_total{ingress="shop.v2"}[4s]))'
SHOP = {"apiVersion": "networking.k8s.io/v1", "kind": "Ingress", "name": "shop.v2"}
SOURCES = {  # by the name of a Deployment
    "object": ("Object", {"metric": {"name": METRIC}, "describedObject": SHOP}),
    "external": ("External", {"metric": {"name": METRIC, "selector": {"matchLabels": {"ingress": "shop.v2"}}}}),
    "query": ("External", {"metric": {"name": "requests"}}),
}


def reasons(autoscaler: Any) -> dict[str, str]:
    return {entry["type"]: entry["reason"] for entry in autoscaler["status"].get("conditions", ())}


@dataclass
class Cluster:
    """Two nodes, whose Service web has no pod. Scrapes of the `unreachable` fail."""

    nodes: dict[str, Node]
    rest: Any = None
    unreachable: set[str] = field(default_factory=set)

    async def serve_prometheus(self, request: web.Request) -> web.Response:
        """Answer Prometheus in the place of the control plane."""
        if request.path.startswith("/metrics/targets/"):
            status = {"addresses": [{"type": "InternalIP", "address": "127.0.0.1"}]}
            nodes = [{"metadata": {"name": name}, "status": status} for name in self.nodes]
            return web.json_response(groups("node", Objects({"Node": nodes})))
        name = request.path.split("/")[4]
        if name in self.unreachable:
            return web.Response(status=503)
        return web.Response(body=await self.nodes[name].proxy.metrics(), content_type="text/plain")

    async def until_zero(self, path: str) -> None:
        await self.rest.until(path, lambda answer: answer.status == 200 and total(answer) == 0)

    async def until_rate(self, path: str) -> None:
        await self.rest.until(path, lambda answer: answer.status == 200 and total(answer) > 0)

    async def until_error(self, path: str, text: str) -> None:
        await self.rest.until(path, lambda answer: answer.status != 200 and text in answer.json["message"])

    async def autoscale(self, name: str) -> None:
        """Create a Deployment, and an autoscaler that may scale it to zero."""
        labels = {"app": name}
        template = {"metadata": {"labels": labels}, "spec": {"containers": [{"name": "app", "image": "app:v1"}]}}
        deployment = {"selector": {"matchLabels": labels}, "template": template}
        await self.rest.made(DEPLOYMENTS, {"metadata": {"name": name}, "spec": deployment})
        kind, source = SOURCES[name]
        target = {"type": "AverageValue", "averageValue": "1"}
        spec = {
            "scaleTargetRef": {"apiVersion": "apps/v1", "kind": "Deployment", "name": name},
            "minReplicas": 0,
            "maxReplicas": 3,
            "metrics": [{"type": kind, kind.lower(): {**source, "target": target}}],
            "behavior": {"scaleDown": {"stabilizationWindowSeconds": 0}},
        }
        metadata = {"name": name, "annotations": {"query.steersman.io/requests": QUERY} if name == "query" else {}}
        await self.rest.made(AUTOSCALERS, {"metadata": metadata, "spec": spec})

    async def until_replicas(self, replicas: int) -> None:
        for name in SOURCES:
            await self.rest.until(f"{DEPLOYMENTS}/{name}", lambda answer: answer.json["spec"]["replicas"] == replicas)

    async def until_condition(self, kind: str, reason: str) -> None:
        for name in SOURCES:
            await self.rest.until(f"{AUTOSCALERS}/{name}", lambda answer: reasons(answer.json).get(kind) == reason)

    async def silence(self, name: str) -> None:
        """Make a node silent, while its proxy goes on serving."""
        ready = {"type": "Ready", "status": "Unknown", "lastTransitionTime": rfc3339(SystemClock().now())}
        await self.rest.made("/api/v1/nodes", {"metadata": {"name": name}, "status": {"conditions": [ready]}})
        self.unreachable.add(name)

    @asynccontextmanager
    async def load(self, session: aiohttp.ClientSession, name: str) -> AsyncIterator[None]:
        async def send() -> None:
            while True:
                await self.nodes[name].until(session, lambda status, _: status == 503)
                await asyncio.sleep(0.1)

        task = asyncio.create_task(send())
        try:
            yield
        finally:
            task.cancel()


@pytest.fixture
async def cluster(tmp_path: Path) -> AsyncIterator[Cluster]:
    async with AsyncExitStack() as stack:
        cluster = Cluster({name: Node(tmp_path / name) for name in ("a", "b")})
        for node in cluster.nodes.values():
            stack.push_async_callback(node.close)
            node.service("web")
            node.serve(ingress(rule("/"), "shop.v2"))
        control_plane = f"127.0.0.1:{await node.backend(cluster.serve_prometheus)}"
        address = f"127.0.0.1:{free_ports(1)[0]}"
        config = yaml.safe_load(local_configuration(2, control_plane, address))
        config["scrape_configs"] = [job for job in config["scrape_configs"] if job["job_name"] == "envoy"]
        (tmp_path / "prometheus.yml").write_text(yaml.safe_dump(config))
        prometheus = await asyncio.create_subprocess_exec(
            "prometheus",
            f"--config.file={tmp_path}/prometheus.yml",
            f"--storage.tsdb.path={tmp_path}/data",
            f"--web.listen-address={address}",
            "--log.level=error",
        )
        stack.push_async_callback(prometheus.wait)
        stack.callback(prometheus.kill)
        (tmp_path / "member").mkdir()
        member = await stack.enter_async_context(InProcessCluster(tmp_path / "member", 1, autoscaler_sync_s=1.0))
        cluster.rest = member.rest()
        await cluster.rest.made(SECRETS, prometheusconnection.secret(f"http://{address}"))
        yield cluster


async def test_rate_is_zero_until_any_node_gets_requests(cluster: Cluster, session: aiohttp.ClientSession) -> None:
    await cluster.rest.until(EXTERNAL_RATE, lambda answer: len(answer.json.get("items", ())) == 2)
    for path, name in ((EXTERNAL_RATE, "a"), (INGRESS_RATE, "b")):
        await cluster.until_zero(path)
        async with cluster.load(session, name):
            await cluster.until_rate(path)

    routes = Translated(gateway(HTTP), route(TO_WEB))
    for node in cluster.nodes.values():
        node.tell_hosts(routes.tables, routes.ports.values())
    await cluster.until_error(INGRESS_RATE, "no request count for ingress shop.v2")
    await cluster.until_zero(ROUTE_RATE)
    async with cluster.load(session, "a"):
        await cluster.until_rate(ROUTE_RATE)


async def test_failed_requests_wake_applications_from_zero(cluster: Cluster, session: aiohttp.ClientSession) -> None:
    for name in SOURCES:
        await cluster.autoscale(name)
    await cluster.until_replicas(0)
    async with cluster.load(session, "a"):
        await cluster.until_replicas(3)
    await cluster.until_replicas(0)


async def test_failed_scrape_is_no_zero(cluster: Cluster, session: aiohttp.ClientSession) -> None:
    await cluster.until_zero(INGRESS_RATE)
    cluster.unreachable = {"a"}
    for path in (INGRESS_RATE, EXTERNAL_RATE):
        await cluster.until_error(path, "fails to scrape the proxy of a node")
    async with cluster.load(session, "b"):
        await cluster.until_rate(INGRESS_RATE)

    cluster.unreachable = {"a", "b"}
    for path in (INGRESS_RATE, EXTERNAL_RATE):
        await cluster.until_error(path, "none is scraped")


async def test_silent_proxy_blocks_only_scaling_down(cluster: Cluster, session: aiohttp.ClientSession) -> None:
    """As in Knative's issue 8610 and KEDA's issue 3065, where lost scrapes counted as no load."""
    for name in SOURCES:
        await cluster.autoscale(name)
    await cluster.until_replicas(0)
    await cluster.silence("a")
    await cluster.until_condition("ScalingLimited", "NodeSilent")
    async with cluster.load(session, "b"):
        await cluster.until_replicas(3)
        await cluster.until_condition("ScalingLimited", "TooManyReplicas")
    await cluster.until_condition("ScalingLimited", "NodeSilent")
    await cluster.until_condition("ScalingActive", "ValidMetricFound")
    await cluster.until_replicas(3)

    assert (await cluster.rest.ask("DELETE", "/api/v1/nodes/a")).status == 200
    await cluster.nodes.pop("a").stop()
    await cluster.until_replicas(0)
