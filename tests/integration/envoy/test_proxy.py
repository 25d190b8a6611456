"""Ingresses and their annotations, tested with requests through a real Envoy."""

from __future__ import annotations

import asyncio
import datetime as dt
import json
import re
import socket
import ssl
from base64 import b64encode
from collections.abc import Iterator
from pathlib import Path

import aiohttp
import grpc.aio
import pytest
from aiohttp import web
from msgspec.structs import replace

from steersman.types import Ingress, Secret
from steersman.types.proxy import Backend, BackendTLS, HeaderChanges, Route
from steersman_net.view import OpenPort
from steersman_node.envoy.clusters import cluster_name
from steersman_node.envoy.secrets import self_signed
from tests.integration.envoy.conftest import Node, echo, named
from tests.support.patience import PATIENCE_S, until
from tests.unit.control.ingress.asking import ingress, rule

TLS = "tls: [{hosts: [a.example], secretName: cert}]\n" + rule("/", host="a.example")


@pytest.fixture
def _no_events(node: Node) -> Iterator[None]:
    yield
    assert not node.events


without_events = pytest.mark.usefixtures("_no_events")


async def serve_echo(node: Node, session: aiohttp.ClientSession, *ingresses: Ingress) -> None:
    """Serve Ingresses whose backend echoes each request, and wait until Envoy has them."""
    node.service("web", await node.backend(echo))
    node.serve(*ingresses, ingress(rule("/", host="ready.example"), "ready"))
    await node.until(session, lambda status, _: status == 200, headers={"host": "ready.example"})


async def status_of(node: Node, session: aiohttp.ClientSession, host: str) -> int:
    async with session.get(node.url(), headers={"host": host}) as answer:
        return answer.status


@without_events
async def test_rewrite_target_changes_the_path_and_keeps_the_query(node: Node, session: aiohttp.ClientSession) -> None:
    await serve_echo(node, session, ingress(rule("/shop(/|$)(.*)", host="a.example"), rewrite_target="/$2"))
    async with session.get(node.url("/shop/cart?a=1"), headers={"host": "a.example"}) as answer:
        received = json.loads(await answer.text())
    assert (answer.status, received["path"]) == (200, "/cart?a=1")


@without_events
async def test_the_backend_gets_the_host_and_the_client_address(node: Node, session: aiohttp.ClientSession) -> None:
    await serve_echo(node, session, ingress(rule("/", host="a.example")))
    async with session.get(node.url(), headers={"host": "a.example"}) as answer:
        received = json.loads(await answer.text())
    assert (received["host"], received["x-real-ip"]) == ("a.example", "127.0.0.1")


@without_events
async def test_whitelist_source_range_admits_only_its_addresses(node: Node, session: aiohttp.ClientSession) -> None:
    allowed = ingress(rule("/", host="allowed.example"), "allowed", whitelist_source_range="127.0.0.0/8")
    denied = ingress(rule("/", host="denied.example"), "denied", whitelist_source_range="192.0.2.0/24")
    await serve_echo(node, session, allowed, denied)
    assert await status_of(node, session, "allowed.example") == 200
    assert await status_of(node, session, "denied.example") == 403


@without_events
async def test_limit_rpm_returns_503_after_the_burst(node: Node, session: aiohttp.ClientSession) -> None:
    await serve_echo(node, session, ingress(rule("/", host="a.example"), limit_rpm="1", limit_burst_multiplier="1"))
    assert [await status_of(node, session, "a.example") for _ in range(3)] == [200, 200, 503]


@without_events
async def test_enable_cors_allows_every_origin(node: Node, session: aiohttp.ClientSession) -> None:
    await serve_echo(node, session, ingress(rule("/"), enable_cors="true"))
    async with session.get(node.url(), headers={"origin": "http://other.example"}) as answer:
        assert answer.headers["Access-Control-Allow-Origin"] == "*"


@without_events
async def test_cookie_affinity_sets_a_cookie(node: Node, session: aiohttp.ClientSession) -> None:
    await serve_echo(node, session, ingress(rule("/"), affinity="cookie"))
    async with session.get(node.url()) as answer:
        assert "INGRESSCOOKIE" in answer.headers["Set-Cookie"]


@without_events
async def test_proxy_body_size_refuses_a_larger_body(node: Node, session: aiohttp.ClientSession) -> None:
    await serve_echo(node, session, ingress(rule("/"), proxy_body_size="1k"))
    async with session.post(node.url(), data=b"x" * 2000) as answer:
        assert answer.status == 413


@without_events
async def test_metrics_count_requests_by_host_and_status(node: Node, session: aiohttp.ClientSession) -> None:
    await serve_echo(node, session, ingress(rule("/", host="a.example")))
    await status_of(node, session, "a.example")
    metrics = (await node.proxy.process.ask("/stats/prometheus?usedonly")).decode()
    assert 'envoy_vhost_route_upstream_rq{envoy_response_code="200",envoy_virtual_host="a_example",' in metrics


async def test_the_series_of_a_deleted_ingress_disappear(node: Node, session: aiohttp.ClientSession) -> None:
    node.service("web", await node.backend(echo))
    staying = ingress(rule("/"), "staying")
    node.serve(staying, ingress(rule("/preview"), "preview"), ingress(rule("/", host="preview.example"), "other"))
    await node.until(session, lambda status, _: status == 200)
    for host, path in (("any.example", "/preview"), ("preview.example", "/")):
        async with session.get(node.url(path), headers={"host": host}) as answer:
            assert answer.status == 200

    async def counted() -> set[bytes]:
        lines = re.findall(rb"envoy_vhost_route_upstream_rq\{.*", await node.proxy.metrics())
        return {name for name in (b"staying", b"/preview", b"other") for line in lines if name in line}

    assert await counted() == {b"staying", b"/preview", b"other"}
    node.serve(staying)

    async def is_gone() -> bool:
        return b"preview" not in await node.proxy.metrics()

    await until(is_gone)
    assert await counted() == {b"staying"}


async def test_limit_connections_returns_503_while_a_request_is_in_flight(
    node: Node, session: aiohttp.ClientSession
) -> None:
    arrived, may_finish = asyncio.Event(), asyncio.Event()

    async def slow(request: web.Request) -> web.Response:
        if request.path == "/slow":
            arrived.set()
            await may_finish.wait()
        return web.Response(text="done")

    node.service("web", await node.backend(slow))
    node.serve(ingress(rule("/"), limit_connections="1"))
    await node.until(session, lambda status, _: status == 200)
    first = asyncio.create_task(session.get(node.url("/slow")))
    await asyncio.wait_for(arrived.wait(), PATIENCE_S)
    async with session.get(node.url()) as refused:
        assert refused.status == 503
    may_finish.set()
    async with await first as answer:
        assert (answer.status, await answer.text()) == (200, "done")
    await node.until(session, lambda status, _: status == 200)


async def test_auth_url_passes_on_the_user_and_redirects_a_401_to_auth_signin(
    node: Node, session: aiohttp.ClientSession
) -> None:
    async def guard(request: web.Request) -> web.Response:
        known = request.headers.get("cookie") == "who=ann"
        assert request.headers["x-original-url"].endswith("/secret")
        return web.Response(status=200 if known else 401, headers={"x-user": "ann"} if known else {})

    node.service("web", await node.backend(echo))
    node.service("guard", await node.backend(guard))
    url = "http://guard.default.svc/check"
    signin = "http://login.example/start"
    node.serve(ingress(rule("/"), auth_url=url, auth_signin=signin, auth_response_headers="x-user"))
    known = {"cookie": "who=ann", "x-user": "root"}
    await node.until(
        session, lambda status, text: status == 200 and '"x-user": "ann"' in text, "/secret", headers=known
    )
    async with session.get(node.url("/secret"), allow_redirects=False) as answer:
        assert answer.status == 302
        assert answer.headers["location"].startswith(f"{signin}?rd=http://127.0.0.1")


async def test_no_request_fails_during_reconfiguration_or_an_agent_restart(
    node: Node, session: aiohttp.ClientSession
) -> None:
    """Routes, endpoints and certificates change, the agent is replaced, and a WebSocket stays open through it all."""

    async def chat(request: web.Request) -> web.StreamResponse:
        if request.headers.get("upgrade") != "websocket":
            return web.Response(text="one")
        opened = web.WebSocketResponse()
        await opened.prepare(request)
        async for message in opened:
            await opened.send_str(message.data)
        return opened

    one, two = await node.backend(chat), await node.backend(named("two"))
    node.service("web", one)
    node.certificate("cert", self_signed(dt.datetime.now(dt.UTC)))
    ingresses = ingress(TLS, ssl_redirect="false"), ingress(rule("/"), "all")
    node.serve(*ingresses)
    await node.until(session, lambda status, _: status == 200)
    seen: list[tuple[int, str]] = []
    stop = asyncio.Event()

    async def keep_requesting(url: str) -> None:
        while not stop.is_set():
            async with session.get(url, headers={"host": "a.example"}, server_hostname="a.example") as answer:
                seen.append((answer.status, await answer.text()))

    async with session.ws_connect(node.url()) as websocket_client, asyncio.TaskGroup() as group:
        for url in (node.url(), node.url(port=443)):
            group.create_task(keep_requesting(url))
        for number in range(10):
            node.serve(*ingresses, ingress(rule("/", host=f"h{number}.example"), f"more-{number}"))
            node.service("web", *((one, two), (two,))[number % 2])
            node.certificate("cert", self_signed(dt.datetime.now(dt.UTC)))
            if number == 5:
                await node.stop()
                node.start()
            await node.until(
                session, lambda status, _: status == 200, headers={"host": f"h{number}.example"} if number != 5 else {}
            )
        await websocket_client.send_str("still here")
        assert (await websocket_client.receive_str()) == "still here"
        stop.set()
    assert {status for status, _ in seen} == {200}
    assert {text for _, text in seen} == {"one", "two"}
    assert not node.events


async def test_sni_selects_the_certificate(node: Node, session: aiohttp.ClientSession) -> None:
    node.service("web", await node.backend(echo))
    pair = self_signed(dt.datetime.now(dt.UTC))
    node.certificate("cert", pair)
    node.serve(ingress(TLS), ingress(rule("/"), "all"))
    await node.until(session, lambda status, _: status == 200)

    def certificate_for(name: str) -> bytes:
        context = ssl.create_default_context()
        context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
        address = "127.0.0.1", node.ports[443]
        with socket.create_connection(address) as plain, context.wrap_socket(plain, server_hostname=name) as secure:
            return ssl.DER_cert_to_PEM_cert(secure.getpeercert(binary_form=True)).encode()

    assert (await asyncio.to_thread(certificate_for, "a.example")).split() == pair.chain.split()
    assert (await asyncio.to_thread(certificate_for, "b.example")).split() != pair.chain.split()


async def test_a_host_with_tls_redirects_http_to_https(node: Node, session: aiohttp.ClientSession) -> None:
    node.certificate("cert", self_signed(dt.datetime.now(dt.UTC)))
    await serve_echo(node, session, ingress(TLS))
    async with session.get(node.url("/x"), headers={"host": "a.example"}, allow_redirects=False) as answer:
        assert (answer.status, answer.headers["location"]) == (308, "https://a.example/x")


async def test_backend_protocol_grpc_proxies_a_unary_call(node: Node, session: aiohttp.ClientSession) -> None:
    async def greet(request: bytes, _context: object) -> bytes:
        return b"hello " + request

    server = grpc.aio.server()
    handler = grpc.method_handlers_generic_handler(
        "shop.Greeter", {"Greet": grpc.unary_unary_rpc_method_handler(greet)}
    )
    server.add_generic_rpc_handlers((handler,))
    port = server.add_insecure_port("127.0.0.1:0")
    await server.start()
    node.service("web", port)
    node.serve(ingress(rule("/"), backend_protocol="GRPC"))
    async with grpc.aio.insecure_channel(f"127.0.0.1:{node.ports[80]}") as channel:
        call = channel.unary_unary("/shop.Greeter/Greet")
        assert await call(b"ann", wait_for_ready=True, timeout=60) == b"hello ann"
    await server.stop(None)


async def test_the_firewall_is_opened_only_for_ports_that_envoy_has(node: Node, monkeypatch) -> None:
    monkeypatch.setattr("steersman_node.envoy.serving.REJECTED_RETRY_S", 0.2)
    http, https = (OpenPort("TCP", node.ports[number]) for number in (80, 443))
    node.certificate("cert", self_signed(dt.datetime.now(dt.UTC)))
    node.service("web", await node.backend(echo))
    with socket.create_server(("0.0.0.0", https.number)):  # another server of the host
        node.serve(ingress(TLS))
        await until(lambda: http in node.proxy.open_ports and node.events, "Envoy has one port and refuses the other")
        assert https not in node.proxy.open_ports
    await until(lambda: node.proxy.open_ports == {http, https}, "Envoy has both ports")
    await node.stop()
    node.start()
    assert node.proxy.open_ports == {http, https}, "an agent's restart closes nothing"
    node.serve()
    await until(lambda: not node.proxy.open_ports, "the ports are closed")


async def test_envoy_stops_when_the_last_ingress_is_deleted(node: Node, session: aiohttp.ClientSession) -> None:
    node.service("web", await node.backend(echo))
    node.serve(ingress(rule("/")))
    await node.until(session, lambda status, _: status == 200)
    node.serve()
    await until(lambda: not node.proxy.process.pid, "Envoy has exited")


async def test_basic_auth_accepts_only_the_right_password(node: Node, session: aiohttp.ClientSession) -> None:
    node.service("web", await node.backend(echo))
    users = b"ann:$apr1$saltsalt$LrttParrLPdxvgutaSXWJ0"  # "secret", as htpasswd writes it
    node.assignments.objects["Secret"]["default/users"] = Secret(data={"auth": b64encode(users).decode()})
    node.serve(ingress(rule("/"), auth_type="basic", auth_secret="users", auth_realm="Shop"))
    await node.until(session, lambda status, _: status == 401)
    async with session.get(node.url()) as answer:
        assert answer.headers["WWW-Authenticate"] == 'Basic realm="Shop"'
    for password, expected in (("secret", 200), ("guess", 401)):
        headers = {"authorization": "Basic " + b64encode(f"ann:{password}".encode()).decode()}
        async with session.get(node.url(), headers=headers) as answer:
            assert answer.status == expected


async def test_a_rejected_virtual_host_does_not_block_other_hosts(node: Node, session: aiohttp.ClientSession) -> None:
    node.service("web", await node.backend(echo))
    ingresses = [ingress(rule("/", host=f"h{number}.example"), f"i{number}") for number in range(5)]
    node.serve(*ingresses)
    await node.until(session, lambda status, _: status == 200, headers={"host": "h1.example"})
    node.serve(*ingresses, ingress(rule("/", host="more.example"), "more"))
    host = node.assignments.objects["ProxyHost"]["http-80/h3.example"]
    bad = replace(host.routes[0], request_headers=HeaderChanges(set=((":path", "/other"),)))
    node.assignments.objects["ProxyHost"]["http-80/h3.example"] = replace(host, routes=(bad,))
    node.proxy.outdated()
    await node.until(session, lambda status, _: status == 200, headers={"host": "more.example"})
    await node.until(session, lambda status, _: status == 200, headers={"host": "h3.example"})
    assert any("http-80/h3.example" in message for _, message in node.events)


async def test_a_rejected_route_or_cluster_does_not_block_other_namespaces(
    node: Node, session: aiohttp.ClientSession
) -> None:
    """A bad route on a shared host and a bad cluster arrive together with good ones."""
    node.service("web", await node.backend(echo))
    node.serve(ingress(rule("/good", host="shared.example"), proxy_connect_timeout="7"))
    hosts = node.assignments.objects["ProxyHost"]
    [good] = hosts["http-80/shared.example"].routes
    bad_route = replace(good, name="ingress/b/b", request_headers=HeaderChanges(set=((":path", "/other"),)))
    bad_backend = replace(good.backends[0], tls=BackendTLS(hostname="x" * 300))
    bad_cluster = Route(name="ingress/c/c", backends=(bad_backend,))
    hosts["http-80/shared.example"] = replace(hosts["http-80/shared.example"], routes=(bad_route, good, bad_cluster))
    await node.until(session, lambda status, _: status == 200, "/good", headers={"host": "shared.example"})
    rejected = [message.partition(" and keeps")[0].removeprefix("Envoy rejected ") for _, message in node.events]
    assert set(rejected) == {cluster_name(bad_backend), "path /good of ingress/b/b on http-80/shared.example"}


async def test_a_rejected_rule_affects_only_itself_and_is_reported_on_its_ingress(
    node: Node, session: aiohttp.ClientSession
) -> None:
    """If the rejected rule restricts access, its requests must not fall through to a wider rule."""
    node.service("web", await node.backend(echo))
    node.serve(
        ingress(rule("/"), "all"),
        ingress(rule("/open"), "open"),
        ingress(rule("/admin"), "admin", denylist_source_range="10.0.0.1"),
    )
    hosts, invalid = node.assignments.objects["ProxyHost"], HeaderChanges(set=((":path", "/other"),))
    *narrow, wide = hosts["http-80/*"].routes
    hosts["http-80/*"] = replace(
        hosts["http-80/*"], routes=(*(replace(route, request_headers=invalid) for route in narrow), wide)
    )
    await until(lambda: len(node.warned) == 2, "both Ingresses have an event")
    assert {(owner["kind"], owner["uid"]) for owner in node.warned} == {("Ingress", "open"), ("Ingress", "admin")}
    for path, expected in (("/", 200), ("/open", 200), ("/admin", 503)):
        await node.until(session, lambda status, _, expected=expected: status == expected, path)


async def test_a_rejected_rule_does_not_keep_an_earlier_version_that_lacks_its_restriction(
    node: Node, session: aiohttp.ClientSession
) -> None:
    node.service("web", await node.backend(echo))
    node.serve(ingress(rule("/")))
    await node.until(session, lambda status, _: status == 200)
    hosts, invalid = node.assignments.objects["ProxyHost"], HeaderChanges(set=((":path", "/other"),))
    restricted = replace(hosts["http-80/*"].routes[0], allowed=("192.0.2.0/24",), request_headers=invalid)
    hosts["http-80/*"] = replace(hosts["http-80/*"], routes=(restricted,))
    node.proxy.outdated()
    await node.until(session, lambda status, _: status == 503)


@pytest.mark.parametrize(
    "fields",
    [{"status": 500}, {"backends": (Backend(),)}, {"backends": (Backend(weight=0),)}],
    ids=["refused-rule", "invalid-backend", "no-weight"],
)
async def test_metrics_count_the_errors_that_the_proxy_answers_itself(
    node: Node, session: aiohttp.ClientSession, fields: dict[str, object]
) -> None:
    node.service("web", await node.backend(echo))
    node.serve(ingress(rule("/", host="broken.example")), ingress(rule("/", host="ready.example"), "ready"))
    hosts = node.assignments.objects["ProxyHost"]
    broken = Route(name="httproute/shop/web.v2", **fields)
    hosts["http-80/broken.example"] = replace(hosts["http-80/broken.example"], routes=(broken,))
    await node.until(session, lambda status, _: status == 200, headers={"host": "ready.example"})
    assert [await status_of(node, session, "broken.example") for _ in range(3)] == [500] * 3
    metrics = (await node.proxy.metrics()).decode()
    counted = re.findall(r"^steersman_envoy_route_errors_total.*", metrics, re.MULTILINE)
    assert counted == ['steersman_envoy_route_errors_total{envoy_route="httproute/shop/web_v2"} 3']
    assert "steersman_envoy_up 1\n" in metrics


async def test_metrics_show_an_envoy_that_cannot_start(node: Node, tmp_path: Path) -> None:
    await node.stop()
    node.start(tmp_path / "missing")
    node.serve(ingress(rule("/")))
    await until(lambda: node.proxy.start_error)
    assert b"steersman_envoy_up 0\n" in await node.proxy.metrics()
