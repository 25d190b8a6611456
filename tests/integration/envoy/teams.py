"""Two teams that share a real Envoy, through the API's handlers, the Ingress controller and a node's feed."""

from __future__ import annotations

import asyncio
import datetime as dt
import ssl
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, suppress
from itertools import count
from typing import Any

import aiohttp
import yaml
from aiohttp import web
from msgspec.structs import replace

from steersman.types import EndpointSlice
from steersman.types.proxy import PORTS, ProxyPorts
from steersman_control.ingress.controller import IngressController
from steersman_node.envoy.secrets import Pair, self_signed
from tests.integration.envoy.conftest import Node
from tests.support.patience import PATIENCE_S
from tests.unit.control.ingress.asking import rule
from tests.unit.control.sessions.plane import Plane, running_plane, unpacked

A, B = "team-a", "team-b"


class Teams:
    """Each team has a Service `web`, which answers with the team's name, and a certificate in the Secret `cert`.

    Attributes:
        ports: the port of each team's server.
    """

    def __init__(self, plane: Plane, node: Node) -> None:
        self.plane, self.client, self.node = plane, plane.client, node
        self.ports: dict[str, int] = {}
        self.certificates: dict[str, Pair] = {}
        self._markers = count()

    async def add(self, team: str) -> None:
        async def answer(_request: web.Request) -> web.Response:
            return web.Response(text=team)

        port = self.ports[team] = await self.node.backend(answer)
        pair = self.certificates[team] = self_signed(dt.datetime.now(dt.UTC))
        await self.plane.create("Namespace", team)
        await self.secret(team, "cert", pair)
        await self.service(team, "web", port)

    async def service(self, team: str, name: str, port: int, labels: Any = None) -> None:
        """A Service for a server on the loopback."""
        endpoints = {  # the API refuses loopback addresses, so only the node is told
            "metadata": {"name": name, "namespace": team, "labels": {"kubernetes.io/service-name": name}},
            "ports": [{"name": "http", "port": port}],
            "endpoints": [{"addresses": ["127.0.0.1"]}],
        }
        self.node.assignments.objects["EndpointSlice"][f"{team}/{name}"] = EndpointSlice.from_dict(endpoints)
        await self.apply(
            team, "v1/Service", name, {"labels": labels or {}}, spec={"ports": [{"name": "http", "port": 80}]}
        )

    async def apply(self, team: str, kind: str, name: str, metadata: Any = None, **fields: Any) -> None:
        api_version, _, kind = kind.rpartition("/")
        metadata = {"name": name, "namespace": team, **(metadata or {})}
        [result] = await self.client.apply([{"apiVersion": api_version, "kind": kind, "metadata": metadata, **fields}])
        assert result.error is None, result.error

    async def secret(self, team: str, name: str, pair: Pair) -> None:
        strings = {"tls.crt": pair.chain.decode(), "tls.key": pair.key.decode()}
        await self.apply(team, "v1/Secret", name, stringData=strings)

    async def ingress(
        self,
        team: str,
        name: str,
        url: str,
        *,
        service: str = "web",
        port: int = 80,
        secret: str = "",
        **annotations: str,
    ) -> None:
        """An Ingress for "host/path". Annotations are ingress-nginx's, with _ for -."""
        host, _, path = url.partition("/")
        spec = yaml.safe_load(rule(f"/{path}", service=service, host=host)) | {"ingressClassName": "steersman"}
        spec["rules"][0]["http"]["paths"][0]["backend"]["service"]["port"]["number"] = port
        if secret:
            spec["tls"] = [{"hosts": [host], "secretName": secret}]
        named = {f"nginx.ingress.kubernetes.io/{key.replace('_', '-')}": value for key, value in annotations.items()}
        await self.apply(team, "networking.k8s.io/v1/Ingress", name, {"annotations": named}, spec=spec)

    async def settle(self) -> None:
        """Wait until Envoy has everything that was written: a new host of team B is served with its certificate."""
        name = f"marker-{next(self._markers)}"
        await self.ingress(B, name, f"{name}.test/", secret="cert", ssl_redirect="false")
        for scheme in ("http", "https"):
            await self.until(f"{scheme}://{name}.test/", B)
        await self.until_certificate(f"{name}.test", B)

    async def get(self, url: str) -> str | int:
        """The text of a successful response, or else the status. 0: there is no response."""
        scheme, _, rest = url.partition("://")
        host, _, path = rest.partition("/")
        local = self.node.url(f"/{path}", 443 if scheme == "https" else 80)
        options: dict[str, Any] = {"server_hostname": host} if scheme == "https" else {}
        async with aiohttp.ClientSession(connector=aiohttp.TCPConnector(ssl=False)) as session:
            with suppress(aiohttp.ClientError):
                async with session.get(local, headers={"host": host}, allow_redirects=False, **options) as response:
                    return await response.text() if response.status == 200 else response.status
        return 0

    async def until(self, url: str, expected: str | int) -> None:
        async with asyncio.timeout(PATIENCE_S):
            while await self.get(url) != expected:
                await asyncio.sleep(0.02)

    async def certificate_owner(self, host: str) -> str:
        """The team whose certificate is presented for a host; "": neither's."""
        context = ssl.create_default_context()
        context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
        _, writer = await asyncio.open_connection("127.0.0.1", self.node.ports[443], ssl=context, server_hostname=host)
        shown = writer.get_extra_info("ssl_object").getpeercert(binary_form=True)
        writer.close()
        owners = {ssl.PEM_cert_to_DER_cert(pair.chain.decode()): team for team, pair in self.certificates.items()}
        return owners.get(shown, "")

    async def until_certificate(self, host: str, team: str) -> None:
        async with asyncio.timeout(PATIENCE_S):
            while await self.certificate_owner(host) != team:
                await asyncio.sleep(0.02)

    async def warning(self, team: str, name: str, reason: str) -> str:
        """Wait for an event about an object, and return its message."""
        async with asyncio.timeout(PATIENCE_S):
            while True:
                for event in await self.client.list("v1/Event", team):
                    if (event["involvedObject"]["name"], event["reason"]) == (name, reason):
                        return event["message"]
                await asyncio.sleep(0.02)


async def feed(plane: Plane, node: Node) -> None:
    """Pass the leader's messages to the node, with free ports in the place of 80 and 443."""
    messages = plane.feeds.open("node-1")
    while True:
        while (message := messages.take()) is not None:
            node.assignments.apply(unpacked(message).changes)
        documents = node.assignments.objects[ProxyPorts.KIND]
        if (sent := documents.get(PORTS)) is not None:
            ports = tuple(replace(port, number=node.ports.get(port.number, port.number)) for port in sent.ports)
            documents[PORTS] = replace(sent, ports=ports)
        node.proxy.outdated()
        await messages.pending.wait()


@asynccontextmanager
async def two_teams(node: Node) -> AsyncIterator[Teams]:
    async with running_plane() as plane:
        teams = Teams(plane, node)
        await plane.create("Namespace", "kube-system")
        await plane.create("Node", "node-1", spec={"podCIDR": "10.244.1.0/24"})
        for team in (A, B):
            await teams.add(team)
        controller = IngressController(plane.client, plane.feeds, plane.clock)
        plane.tasks += [asyncio.create_task(controller.run()), asyncio.create_task(feed(plane, node))]
        await teams.settle()
        yield teams
