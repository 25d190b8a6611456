"""The agent's count of each Ingress' and route's requests equals the requests that were sent to a real Envoy."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator

import aiohttp
import pytest
from aiohttp import web
from msgspec.structs import replace

from steersman_common.nodes.inspections import Url
from steersman_node.inspection import requests
from tests.integration.envoy.conftest import Node, echo
from tests.integration.envoy.counting import READY, SHOP, counts, send, send_own, until_ready
from tests.support.patience import until
from tests.unit.control.ingress.asking import ingress, rule
from tests.unit.control.ingress.gateway.world import HTTP, TO_WEB, Translated, gateway, route


@pytest.fixture
async def hanging(node: Node) -> AsyncIterator[tuple[list[web.Request], asyncio.Event]]:
    """The requests that the Service web has received, and the event that lets it answer them."""
    received = []
    release = asyncio.Event()

    async def hang(request: web.Request) -> web.Response:
        if request.host != "ready.example":
            received.append(request)
            await release.wait()
        return web.Response()

    node.service("web", await node.backend(hang))
    node.serve(READY, SHOP)
    yield received, release
    release.set()


async def test_each_ingress_has_the_requests_of_all_its_hosts_and_paths(node, session) -> None:
    node.service("web", await node.backend(echo))
    rules = [*ingress(rule("/a", host="a.example")).spec.rules, *ingress(rule("/b", host="*.b.example")).spec.rules]
    dotted = ingress("{}", "shop.example.com")
    dotted = replace(dotted, spec=replace(dotted.spec, rules=tuple(rules)))
    namesake = replace(SHOP, metadata=replace(SHOP.metadata, namespace="bank"), spec=ingress(rule("/bank")).spec)
    node.serve(READY, SHOP, dotted, namesake, ingress(rule("/idle"), "idle"))
    await until_ready(node, session)

    await send(session, node, "a.example", 1, "/a")
    await send(session, node, "x.b.example", 2, "/b")
    await send(session, node, "shop.example", 5)
    await send(session, node, "any.example", 7, "/bank")

    assert await counts(node) == {
        "default/ingress/shop.example.com": 3,
        "default/ingress/shop": 5,
        "bank/ingress/shop": 7,
        "default/ingress/idle": 0,
    }


async def test_route_counts_the_requests_that_find_no_pod(node, session) -> None:
    node.service("web")
    ready = route(f"hostnames: [ready.example]\n{TO_WEB}", name="ready")
    cluster = Translated(gateway(HTTP), ready, route(f"hostnames: [shop.example]\n{TO_WEB}"))
    node.tell_hosts(cluster.tables, cluster.ports.values())
    await until_ready(node, session)
    assert (await counts(node))["default/httproute/web"] == 0
    assert await send(session, node, "shop.example", 3) == {503}
    assert (await counts(node))["default/httproute/web"] == 3


async def test_slow_request_counts_once_when_it_begins(node, session, hanging) -> None:
    received, release = hanging
    await until_ready(node, session)
    request = asyncio.create_task(send(session, node, "shop.example", 1))
    await until(lambda: received)
    assert await counts(node) == {"default/ingress/shop": 1}
    release.set()
    await request
    assert await counts(node) == {"default/ingress/shop": 1}


async def test_abandoned_requests_count_and_hide_no_later_ones(node, session, hanging) -> None:
    received, _ = hanging
    await until_ready(node, session)
    visits = [asyncio.create_task(send(session, node, "shop.example", 1)) for _ in range(4)]
    await until(lambda: len(received) == 4)
    for visit in visits:
        visit.cancel()
    assert await counts(node) == {"default/ingress/shop": 4}

    node.service("web")
    await node.until(session, lambda status, _: status == 503, headers={"host": "ready.example"})
    assert await counts(node) == {"default/ingress/shop": 4}
    assert await send(session, node, "shop.example", 1) == {503}
    assert await counts(node) == {"default/ingress/shop": 5}


async def test_retried_request_counts_once(node, session) -> None:
    attempts = []

    async def fail(request: web.Request) -> web.Response:
        attempts.append(request.host)
        return web.Response(status=503)

    node.service("web", await node.backend(fail))
    node.serve(READY, ingress(rule("/", host="shop.example"), "shop", proxy_next_upstream="http_503"))
    await until_ready(node, session)
    await send(session, node, "shop.example", 2)
    assert attempts.count("shop.example") > 2
    assert await counts(node) == {"default/ingress/shop": 2}


async def test_count_continues_when_a_host_is_removed_and_returns(node, session) -> None:
    async def move_to(host: str, served: int) -> None:
        node.serve(READY, ingress(rule("/", host=host), "shop"))
        await node.until(session, lambda status, _: status == 200, headers={"host": host})
        await send(session, node, host, served - 1)

    node.service("web", await node.backend(echo))
    node.serve(READY)
    await node.until(session, lambda status, _: status == 200, headers={"host": "ready.example"})
    for host, served, total in (("a.example", 9, 9), ("b.example", 2, 11), ("a.example", 1, 12)):
        await move_to(host, served)
        assert await counts(node) == {"default/ingress/shop": total}

    node.serve(READY)
    assert await counts(node) == {}


@pytest.mark.parametrize("status", [200, 503])
async def test_own_requests_do_not_count_but_their_imitations_do(node, session, status) -> None:
    node.service("web", *([await node.backend(echo)] if status == 200 else []))
    node.serve(READY, SHOP)
    await until_ready(node, session)
    assert await asyncio.gather(*(send_own(node) for _ in range(3))) == 3 * [status]
    assert await counts(node) == {"default/ingress/shop": 0}

    await asyncio.gather(send_own(node), requests.send(Url.parse("http://shop.example/"), node.ports[80]))
    assert await counts(node) == {"default/ingress/shop": 1}
    await send(session, node, "shop.example", 1)
    assert await counts(node) == {"default/ingress/shop": 2}
    assert (
        b'\nsteersman_envoy_route_requests_total{envoy_route="ingress/default/shop"} 2\n' in await node.proxy.metrics()
    )


async def test_own_request_does_not_count_while_it_waits(node, session, hanging) -> None:
    received, release = hanging
    await until_ready(node, session)
    request = asyncio.create_task(send_own(node))
    await until(lambda: received)
    for _ in range(2):
        assert await counts(node) == {"default/ingress/shop": 0}
    release.set()
    assert await request == 200
    assert await counts(node) == {"default/ingress/shop": 0}


async def test_own_request_that_the_proxy_refuses_hides_no_visitor(node, session) -> None:
    node.service("web", await node.backend(echo))
    node.serve(READY, ingress(rule("/", host="shop.example"), "shop", whitelist_source_range="127.0.0.2/32"))
    await until_ready(node, session)
    async with aiohttp.ClientSession(connector=aiohttp.TCPConnector(local_addr=("127.0.0.2", 0))) as visitor:
        assert await send(visitor, node, "shop.example", 1) == {200}
        assert await send_own(node) == 403
        assert await send(visitor, node, "shop.example", 1) == {200}
    assert await counts(node) == {"default/ingress/shop": 2}


@pytest.mark.release
async def test_restarts_add_no_requests_and_lose_no_new_ones(node, session) -> None:
    node.service("web", await node.backend(echo))
    node.serve(READY, SHOP)
    await until_ready(node, session)
    await send(session, node, "shop.example", 2)
    assert await counts(node) == {"default/ingress/shop": 2}

    await node.proxy.process.stop()
    assert await counts(node) == {}
    await until_ready(node, session)
    await send(session, node, "shop.example", 3)
    assert await counts(node) == {"default/ingress/shop": 5}

    await node.stop()
    node.start()
    node.serve(READY, SHOP, ingress(rule("/new"), "new"))
    await node.until(session, lambda status, _: status == 200, "/new")
    await send(session, node, "shop.example", 1)
    assert (await counts(node))["default/ingress/shop"] == 1
