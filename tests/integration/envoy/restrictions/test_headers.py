"""A client cannot forge a header that the proxy sets or checks by spelling it differently."""

from __future__ import annotations

import re
from itertools import product

import aiohttp
from aiohttp import web

from tests.integration.envoy.conftest import Node, echo
from tests.unit.control.ingress.asking import ingress, rule
from tests.unit.control.ingress.gateway.world import HTTP, Translated, gateway, route

FORGED = "forged"
RULES = """
rules:
- matches: [{headers: [{name: x-role-name, value: admin}]}]
- filters: [{type: RequestHeaderModifier, requestHeaderModifier: {set: [{name: x_team_id, value: a}], remove: [x-user]}}]
  backendRefs:
  - name: web
    port: 80
    filters: [{type: RequestHeaderModifier, requestHeaderModifier: {add: [{name: x-tier, value: b}]}}]
"""


def other_spellings(name: str) -> set[str]:
    first, *words = re.split("[-_]", name)
    spellings = (
        "".join((first, *map("".join, zip(marks, words, strict=True)))) for marks in product("-_.", repeat=len(words))
    )
    return set(spellings) - {name}


async def forgeries(node: Node, session: aiohttp.ClientSession, names: set[str]) -> list[str]:
    """Send every other spelling of these headers and an application's own, and return those that arrive."""
    headers = {spelling.title(): FORGED for name in names for spelling in other_spellings(name)}
    async with session.get(node.url(), headers=headers | {"X_Api_Key": FORGED}) as response:
        return [name for name, value in (await response.json()).items() if value == FORGED]


async def test_only_spellings_of_the_headers_that_an_ingress_sets_are_dropped(node: Node, session) -> None:
    """The backend and the authentication server say which headers the proxy sets, so a new one is covered."""
    of_proxy: set[str] = set()

    async def login(request: web.Request) -> web.Response:
        of_proxy.update(name.lower() for name, value in request.headers.items() if value != FORGED)
        forged = [name for name, value in request.headers.items() if value == FORGED]
        return web.Response(status=200 if forged in ([], ["x_api_key"]) else 403, headers={"x-user-name": "anna"})

    node.service("web", await node.backend(echo))
    node.service("login", await node.backend(login))
    annotations = {"auth_response_headers": "X-User-Name", "x_forwarded_prefix": "/shop"}
    node.serve(ingress(rule("/"), auth_url="http://login.default.svc/", **annotations))
    await node.until(session, lambda status, _: status == 200)
    async with session.get(node.url(), headers={"x-forwarded-for": "192.0.2.1", "x-forwarded-host": "a"}) as response:
        of_proxy.update(await response.json())
    names = {name for name in of_proxy if name.startswith("x-") and not name.startswith("x-envoy-")}
    assert {"x-forwarded-for", "x-forwarded-prefix", "x-original-url", "x-user-name"} < names
    assert await forgeries(node, session, names) == ["x_api_key"]


async def test_spellings_of_the_headers_that_a_gateway_route_changes_or_matches_are_dropped(
    node: Node, session
) -> None:
    node.service("web", await node.backend(echo))
    cluster = Translated(gateway(HTTP), route(RULES))
    node.tell_hosts(cluster.tables, cluster.ports.values())
    await node.until(session, lambda status, _: status == 200)
    assert await forgeries(node, session, {"x-role-name", "x_team_id", "x-user", "x-tier"}) == ["x_api_key"]
