"""Serves generated routes with the API's handlers, the Ingress controller and a real Envoy, and sends them requests."""

from __future__ import annotations

import asyncio
import base64
import datetime as dt
import hashlib
import posixpath
import re
import ssl
from collections.abc import AsyncIterator, Iterator, Mapping, Sequence
from contextlib import asynccontextmanager, closing
from pathlib import Path
from typing import Any
from urllib.parse import unquote

from aiohttp import web

from steersman import ApiError
from steersman_control.api.customresources.controller import DefinitionController
from steersman_control.api.customresources.serving import CustomResources
from steersman_control.ca.identity import member
from steersman_control.ingress.controller import IngressController
from steersman_control.ingress.gateway.definitions import CONTROLLER, GROUP, definitions
from steersman_node.envoy.secrets import self_signed
from tests.integration.envoy.conftest import Node, named
from tests.integration.envoy.restrictions.cases import (
    FRIEND,
    NAMESPACE,
    STRANGER,
    UNRESTRICTED,
    Form,
    Restriction,
    manifests,
)
from tests.integration.envoy.teams import Teams, feed
from tests.support.patience import until
from tests.unit.control.sessions.plane import running_plane

PROTECTED, OPEN = "the protected page", "an open page"
CREDENTIALS = {"authorization": "Basic " + base64.b64encode(b"friend:secret").decode(), "cookie": "session=friend"}
HTPASSWD = "friend:{SHA}" + base64.b64encode(hashlib.sha1(b"secret").digest()).decode()
CLIENTS_AT_ONCE = 8

Case = tuple[Form, Restriction]


async def application(request: web.Request) -> web.Response:
    """Read the path as leniently as any server does. Tomcat and Jetty drop the parameters of a segment."""
    path = re.sub(";[^/]*", "", request.raw_path.partition("?")[0])
    path = posixpath.normpath(re.sub("/+", "/", unquote(path)))
    return web.Response(text=PROTECTED if path.startswith("/admin") else OPEN)


async def login(request: web.Request) -> web.Response:
    return web.Response(status=200 if request.cookies.get("session") == "friend" else 401)


def spellings(page: str) -> Iterator[str]:
    """Yield other paths that the application takes for a page."""
    yield f"/{page}"
    yield page.replace("/admin/", "/%61dmin%2F")
    yield f"/open/..{page}"
    yield f"/open/..%2F{page[1:]}"
    yield f"/open/..;{page}"
    yield page.replace("/admin/", "/;a/admin;b/") + ";c"
    yield f"{page}?/open"


class Judge:
    """A control plane and a node. Its controller starts when all objects exist, so that it translates each once."""

    def __init__(self, teams: Teams) -> None:
        self.teams = teams
        self._tls = ssl.create_default_context()
        self._tls.check_hostname, self._tls.verify_mode = False, ssl.CERT_NONE
        self._turns = asyncio.Semaphore(CLIENTS_AT_ONCE)

    async def create(self, documents: Sequence[dict[str, Any]]) -> bool:
        """Create objects. Return False if the API refuses the first, which tells its author."""
        try:
            await self.teams.client.create(documents[0])
        except ApiError:
            return False
        for document in documents[1:]:
            await self.teams.client.create(document)
        return True

    async def serve(self) -> None:
        """Start the controller, and wait until Envoy has its configuration."""
        plane = self.teams.plane
        await self.create(manifests("last", Form(service="other"), UNRESTRICTED))
        await plane.caught_up()
        controller = IngressController(plane.client, plane.feeds, plane.clock)
        plane.tasks += [asyncio.create_task(controller.run()), asyncio.create_task(feed(plane, self.teams.node))]
        for port in (80, 443):

            async def is_served(port: int = port) -> bool:
                return OPEN in await self.get("last", port, "/", FRIEND, CREDENTIALS)

            await until(is_served, "Envoy serves the last host")

    async def get(self, name: str, port: int, path: str, client: str, headers: Mapping[str, str] = {}) -> str:
        """Return the whole response, or "". The path is sent as it is."""
        host = f"{name}.test"
        lines = [f"GET {path} HTTP/1.1", f"host: {host}", "connection: close", "x-canary: always"]
        lines += map(": ".join, headers.items())
        tls: dict[str, Any] = {"ssl": self._tls, "server_hostname": host} if port == 443 else {}
        async with self._turns:
            try:
                reader, writer = await asyncio.open_connection(
                    "127.0.0.1", self.teams.node.ports[port], local_addr=(client, 0), **tls
                )
                with closing(writer):
                    writer.write("\r\n".join([*lines, "", ""]).encode())
                    head = await reader.readuntil(b"\r\n\r\n")  # Envoy takes a second to close the connection
                    length = re.search(rb"(?i)content-length: (\d+)", head)
                    return (head + await reader.readexactly(int(length[1]) if length else 0)).decode()
            except (OSError, EOFError):
                return ""

    async def faults(self, cases: Sequence[Case]) -> list[str]:
        """Serve the cases, and describe each wrong response.

        Each form is also served alone and without a restriction. If that twin has the page, the route is usable.
        """
        twins: dict[str, str] = {}
        served = {}
        for number, (form, restriction) in enumerate(cases):
            if str(form) not in twins:
                twin = twins[str(form)] = f"twin-{number}"
                await self.create(manifests(twin, form, UNRESTRICTED)[: 2 if form.is_canary else 1])
            if await self.create(manifests(f"case-{number}", form, restriction)):
                served[f"case-{number}"] = form, restriction
        assert served
        await self.serve()
        found = await asyncio.gather(*(self._judge(name, twins[str(case[0])], *case) for name, case in served.items()))
        return [fault for faults in found for fault in faults]

    async def _judge(self, name: str, twin: str, form: Form, restriction: Restriction) -> list[str]:
        ports = (80, 443) if form.kind == "Ingress" else (80,)
        requests = [(port, form.page) for port in ports] + [(80, path) for path in spellings(form.page)]
        faults = []
        for port, path in requests:
            if PROTECTED in await self.get(name, port, path, STRANGER):
                faults.append(f"a stranger gets {path} on port {port}")
        is_usable = PROTECTED in await self.get(twin, ports[-1], form.page, FRIEND, CREDENTIALS)
        if form.must_work and not is_usable:
            faults.append("the route does not work even without its restriction")
        if is_usable and restriction.enforceable and not form.is_canary:  # a canary cannot have its own restriction
            response = await self.get(name, ports[-1], form.page, FRIEND, CREDENTIALS)
            if PROTECTED not in response:
                faults.append(f"the friend gets {response[:30]!r}")
        has_open_neighbour = not (form.is_canary or form.has_passthrough)
        if (
            form.is_bounded
            and has_open_neighbour
            and OPEN not in await self.get(name, 80, "/open", FRIEND, CREDENTIALS)
        ):
            faults.append("the host's other pages are closed")
        return [f"{restriction.name} with {form}: {'; '.join(faults)}"] if faults else []


@asynccontextmanager
async def running_judge(node: Node, folder: Path) -> AsyncIterator[Judge]:
    async with running_plane() as plane:
        teams = Teams(plane, node)
        await plane.create("Namespace", "kube-system")
        await plane.create("Namespace", NAMESPACE)
        await plane.create("Node", "node-1", spec={"podCIDR": "10.244.1.0/24"})
        await teams.service(NAMESPACE, "web", await node.backend(application))
        await teams.service(NAMESPACE, "secure", await node.backend(application, _server_context(folder)))
        await teams.service(NAMESPACE, "other", await node.backend(named("another application")))
        await teams.service(NAMESPACE, "login", await node.backend(login))
        await teams.apply(NAMESPACE, "v1/Secret", "users", stringData={"auth": HTPASSWD})
        yield Judge(teams)


async def add_gateway(teams: Teams) -> None:
    plane = teams.plane
    parts = (
        CustomResources(plane.context, lambda _: None).follow,
        DefinitionController(plane.context, plane.handlers, member("control-1")).run,
    )
    plane.tasks += [asyncio.create_task(part()) for part in parts]
    for definition in definitions():
        await teams.client.create(definition)

    async def are_served() -> bool:
        return sum(GROUP in kind.api_version for kind in await teams.client.kinds()) >= len(definitions())

    await until(are_served, "the Gateway API is served")
    await teams.apply("", f"{GROUP}/v1/GatewayClass", "steersman", spec={"controllerName": CONTROLLER})
    spec = {"gatewayClassName": "steersman", "listeners": [{"name": "http", "port": 80, "protocol": "HTTP"}]}
    await teams.apply(NAMESPACE, f"{GROUP}/v1/Gateway", "edge", spec=spec)


def _server_context(folder: Path) -> ssl.SSLContext:
    pair = self_signed(dt.datetime.now(dt.UTC))
    (folder / "server.pem").write_bytes(pair.chain + pair.key)
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(folder / "server.pem")
    return context
