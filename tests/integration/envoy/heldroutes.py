"""An application behind a route that holds requests, and its visitors."""

from __future__ import annotations

import asyncio
import hashlib
from collections.abc import AsyncIterator, Mapping
from contextlib import asynccontextmanager
from typing import Any, NamedTuple

import aiohttp
from aiohttp import web
from msgspec.structs import replace
from prometheus_client.parser import text_string_to_metric_families

from steersman.types import Ingress
from steersman_common.network.holding import HOLD_REQUESTS, MONITOR_PATHS
from steersman_control.ingress import ingresses, joining, rules
from steersman_node.envoy.waiting import HOLD_REFUSED_METRIC
from tests.integration.envoy.conftest import Node
from tests.support.patience import until
from tests.support.ports import free_ports
from tests.unit.control.ingress.asking import ingress, rule

SITE = "ingress/default/site"


class Answer(NamedTuple):
    status: int
    text: str
    retry_after: str | None


def held(limit: str = "300s", name: str = "site", host: str = "", monitors: str = "", **nginx: Any) -> Ingress:
    """Return an Ingress for the Service web that holds requests."""
    plain = ingress(rule("/", host=host), name, **nginx)
    annotations = {**plain.metadata.annotations, HOLD_REQUESTS: limit, MONITOR_PATHS: monitors}
    return replace(plain, metadata=replace(plain.metadata, annotations=annotations))


class Site:
    """The Service web, whose pod answers with the hash of the body.

    Attributes:
        received: the path of each request whose headers reached the pod.
    """

    def __init__(self, node: Node, session: aiohttp.ClientSession) -> None:
        self.node = node
        self.session = session
        self.received: list[str] = []
        [self.port] = free_ports(1)
        self._runner: web.ServerRunner | None = None
        self._markers = 0
        node.service("web")

    async def serve(self, *served: Ingress, workload: str = "") -> None:
        """Serve these Ingresses, and wait until Envoy has them."""
        self._markers += 1
        host = f"marker-{self._markers}.example"
        marker = ingress(rule("/", host=host), "marker", permanent_redirect="http://marker.example")
        tables, ports = joining.join(ingresses.translate_all((*served, marker)))
        hosts = {
            table: {
                domain: tuple(replace(route, workload=workload) for route in routes)
                for domain, routes in rules.table(members).items()
            }
            for table, members in tables.items()
        }
        self.node.tell_hosts(hosts, ports)
        await until(lambda: self._has_marker(host), "Envoy has the routes")

    async def _has_marker(self, host: str) -> bool:
        try:
            return host.encode() in await self.node.proxy.process.ask(
                "/config_dump?resource=dynamic_route_configs"
            ) and (len(self.node.proxy.open_ports) == len(self.node.ports))
        except OSError:
            return False

    async def until_gate(self, *, is_on: bool) -> None:
        async def is_so() -> bool:
            routes = await self.node.proxy.process.ask("/config_dump?resource=dynamic_route_configs")
            return (b"steersman.gate" in routes) == is_on

        await until(is_so, f"the gate is {'on' if is_on else 'off'}")

    async def listen(self) -> None:
        self._runner = web.ServerRunner(web.Server(self._answer, access_log=None))
        await self._runner.setup()
        await web.TCPSite(self._runner, "127.0.0.1", self.port, backlog=2048).start()

    async def start_pod(self) -> None:
        await self.listen()
        self.node.service("web", self.port)

    async def crash(self) -> None:
        """Stop listening, without telling the agent."""
        if self._runner is not None:
            await self._runner.cleanup()
            self._runner = None

    async def _answer(self, request: web.BaseRequest) -> web.StreamResponse:
        self.received.append(request.path)
        if request.path == "/socket":
            socket = web.WebSocketResponse()
            await socket.prepare(request)
            async for message in socket:
                await socket.send_str(message.data)
            return socket
        digest = hashlib.sha256()
        try:
            async for chunk in request.content.iter_any():
                digest.update(chunk)
        except ConnectionError:
            return web.Response(status=400)
        if request.path == "/hang-up" and request.transport is not None:
            request.transport.abort()
        return web.Response(status=503 if request.path == "/busy" else 200, text=digest.hexdigest())

    def send(self, path: str = "/", body: Any = None, headers: Mapping[str, str] | None = None) -> asyncio.Task[Answer]:
        """Start a GET, or a POST if there is a body."""

        async def ask() -> Answer:
            method = "GET" if body is None else "POST"
            async with self.session.request(method, self.node.url(path), data=body, headers=headers) as response:
                return Answer(response.status, await response.text(), response.headers.get("retry-after"))

        return asyncio.create_task(ask())

    async def until_waiting(self, count: int, route: str = SITE) -> None:
        await until(lambda: self.node.proxy.waiting_requests().get(route, 0) == count, f"{count} requests wait")

    async def until_retrying(self) -> None:
        """Wait for more retries than a route without the annotation makes."""

        async def retries() -> int:
            page = await self.node.proxy.process.ask(r"/stats?filter=^cluster\.default.*upstream_rq_retry$")
            return sum(int(line.split()[-1]) for line in page.splitlines())

        before = await retries()

        async def has_retried() -> bool:
            return await retries() > before + 4

        await until(has_retried, "Envoy retries")

    async def metric(self, name: str, **labels: str) -> float:
        families = text_string_to_metric_families((await self.node.proxy.metrics()).decode())
        wanted = {"namespace": "default", "ingress": "site", **labels}
        if name == HOLD_REFUSED_METRIC:
            wanted["envoy_route"] = "ingress/default/" + wanted["ingress"].replace(".", "_")
        [value] = [s.value for family in families for s in family.samples if (s.name, s.labels) == (name, wanted)]
        return value

    async def refused(self, reason: str) -> float:
        return await self.metric(HOLD_REFUSED_METRIC, reason=reason)


@asynccontextmanager
async def site_on(node: Node) -> AsyncIterator[Site]:
    async with aiohttp.ClientSession(connector=aiohttp.TCPConnector(limit=0)) as session:
        site = Site(node, session)
        try:
            yield site
        finally:
            await site.crash()


def digest(body: bytes = b"") -> str:
    return hashlib.sha256(body).hexdigest()
