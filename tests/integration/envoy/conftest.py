"""A real Envoy on this machine's loopback, configured from Ingresses by the agent's code; its backends are servers of
the test.
"""

from __future__ import annotations

import asyncio
import ssl
from base64 import b64encode
from collections.abc import AsyncIterator, Awaitable, Callable, Iterable, Mapping
from pathlib import Path

import aiohttp
import pytest
from aiohttp import web
from msgspec.structs import replace

from steersman.clock import SystemClock
from steersman.types import EndpointSlice, ObjectMeta, Secret, Service
from steersman.types.ingress import Ingress
from steersman.types.proxy import PORTS, Port, ProxyHost, ProxyPorts, Route
from steersman_control.ingress import ingresses, joining, rules
from steersman_control.ingress.nginx.globalsettings import DEFAULT_SETTINGS, GlobalSettings
from steersman_node.envoy import process
from steersman_node.envoy.manager import EnvoyManager
from steersman_node.envoy.secrets import Pair
from steersman_node.state.assignments import Assignments
from tests.support.patience import PATIENCE_S
from tests.support.ports import free_ports

Handler = Callable[[web.Request], Awaitable[web.StreamResponse]]


class Node:
    """An agent's knowledge and its proxy.

    Attributes:
        ports: where the ports 80 and 443 of an Ingress are reached here.
        events: reasons and messages of the node's events.
        warned: the other objects that got an event.
        wakes: how many requests have started to wait for a pod.
    """

    def __init__(self, folder: Path) -> None:
        self.ports = dict(zip((80, 443), free_ports(2), strict=True))
        self.events: list[tuple[str, str]] = []
        self.warned: list[Mapping[str, str]] = []
        self.wakes = 0
        self.assignments = Assignments()
        self.assignments.synced = True
        self._folder = folder
        self._runners: list[web.AppRunner] = []
        self.start()

    def start(self, program: Path | None = None) -> None:
        """Begin as a new agent does, which knows what the one before received."""
        tell = lambda reason, message: self.events.append((reason, message))  # noqa: E731
        self.proxy = EnvoyManager(
            self._folder,
            "node-1",
            self.assignments,
            SystemClock(),
            tell,
            warn_owner=lambda owner, *_: self.warned.append(owner),
            program=program,
            wake=self._count_wake,
        )
        self._task = asyncio.create_task(self.proxy.run())

    def _count_wake(self) -> None:
        self.wakes += 1

    async def stop(self) -> None:
        """End the agent, and leave Envoy alone."""
        self._task.cancel()
        await asyncio.gather(self._task, return_exceptions=True)

    async def close(self) -> None:
        await self.stop()
        await self.proxy.process.stop()
        for runner in self._runners:
            await runner.cleanup()

    def serve(self, *served: Ingress, settings: GlobalSettings = DEFAULT_SETTINGS) -> None:
        """These Ingresses and no others."""
        tables, ports = joining.join(ingresses.translate_all(served, settings))
        self.tell(tables, [replace(port, clients=settings.clients) for port in ports])

    def tell(self, tables: Mapping[str, Iterable[rules.Rule]], ports: Iterable[Port]) -> None:
        """These routes and ports, and no others."""
        self.tell_hosts({table: rules.table(members) for table, members in tables.items()}, ports)

    def tell_hosts(self, tables: Mapping[str, Mapping[str, tuple[Route, ...]]], ports: Iterable[Port]) -> None:
        """The routes are by table and domain."""
        hosts = self.assignments.objects[ProxyHost.KIND] = {}
        for table, domains in tables.items():
            for domain, routes in domains.items():
                metadata = ObjectMeta(name=domain, namespace=table)
                hosts[f"{table}/{domain}"] = ProxyHost(metadata=metadata, routes=routes)
        here = tuple(replace(port, number=self.ports[port.public_number]) for port in ports)
        self.assignments.objects[ProxyPorts.KIND][PORTS] = ProxyPorts(ports=here, hosts=tuple(hosts))
        self.proxy.outdated()

    async def backend(self, handler: Handler, tls: ssl.SSLContext | None = None, port: int = 0) -> int:
        """A server; its port."""
        app = web.Application()
        app.router.add_route("*", "/{path:.*}", handler)
        runner = web.AppRunner(app, access_log=None)
        await runner.setup()
        port = port or free_ports(1)[0]
        await web.TCPSite(runner, "127.0.0.1", port, ssl_context=tls).start()
        self._runners.append(runner)
        return port

    def service(self, name: str, *ports: int, protocol: str = "") -> None:
        """A Service with endpoints at these ports."""
        spec = {"ports": [{"name": "http", "port": 80, "appProtocol": protocol or None}]}
        metadata = {"name": name, "namespace": "default"}
        self.assignments.objects["Service"][f"default/{name}"] = Service.from_dict({"metadata": metadata, "spec": spec})
        for key in [key for key in self.assignments.objects["EndpointSlice"] if key.startswith(f"default/{name}-")]:
            del self.assignments.objects["EndpointSlice"][key]
        for port in ports:
            slice_name = f"{name}-{port}"
            document = {
                "metadata": {**metadata, "name": slice_name, "labels": {"kubernetes.io/service-name": name}},
                "ports": [{"name": "http", "port": port}],
                "endpoints": [{"addresses": ["127.0.0.1"]}],
            }
            self.assignments.objects["EndpointSlice"][f"default/{slice_name}"] = EndpointSlice.from_dict(document)
        self.proxy.outdated()

    def certificate(self, name: str, pair: Pair) -> None:
        data = {"tls.crt": b64encode(pair.chain).decode(), "tls.key": b64encode(pair.key).decode()}
        self.assignments.objects["Secret"][f"default/{name}"] = Secret(data=data)
        self.proxy.outdated()

    def url(self, path: str = "/", port: int = 80) -> str:
        return f"{'https' if port == 443 else 'http'}://127.0.0.1:{self.ports[port]}{path}"

    async def until(
        self, session: aiohttp.ClientSession, holds: Callable[[int, str], bool], path: str = "/", **asked: object
    ) -> None:
        """Ask until status and text are as they should be."""
        answer: object = None
        async with asyncio.timeout(PATIENCE_S):
            while True:
                try:
                    async with session.get(self.url(path), **asked) as response:
                        answer = response.status, await response.text()
                        if holds(*answer):
                            return
                except aiohttp.ClientError as error:
                    answer = error
                await asyncio.sleep(0.02)
        raise AssertionError(answer)


@pytest.fixture
async def node(tmp_path: Path) -> AsyncIterator[Node]:
    node = Node(tmp_path / "envoy")
    yield node
    await node.close()


@pytest.fixture
async def session() -> AsyncIterator[aiohttp.ClientSession]:
    async with aiohttp.ClientSession(connector=aiohttp.TCPConnector(ssl=False)) as session:
        yield session


async def echo(request: web.Request) -> web.Response:
    return web.json_response(
        {"path": request.path_qs, **{name.lower(): value for name, value in request.headers.items()}}
    )


def named(name: str):
    async def answer(_request: web.Request) -> web.Response:
        return web.Response(text=name)

    return answer


async def upgrade(node: Node, monkeypatch: pytest.MonkeyPatch) -> None:
    """Start an agent whose bootstrap configuration differs."""
    await node.stop()
    monkeypatch.setitem(process.RUNTIME, "re2.max_program_size.warn_level", 99_000)
    node.start()
