"""What the routes of the Gateway API ask for, as a client of a real Envoy sees it."""

from __future__ import annotations

import asyncio
import datetime as dt
import json
import socket
import ssl
from collections import Counter
from collections.abc import Awaitable, Callable
from contextlib import AsyncExitStack, closing, suppress
from functools import partial
from pathlib import Path

import aiohttp
import grpc.aio
import pytest
from aiohttp import web

from steersman.types import ConfigMap
from steersman.types.proxy import LISTENER_HEADER
from steersman_common.nodes.inspections import FindRoute, Url
from steersman_node.envoy import process
from steersman_node.envoy.secrets import Pair, self_signed
from steersman_node.inspection import proxy
from tests.integration.envoy.conftest import Node
from tests.support.patience import PATIENCE_S, until
from tests.support.ports import free_ports
from tests.unit.control.ingress.gateway.world import HTTP, TO_WEB, Translated, gateway, route

CARTS = """
rules:
- matches: [{method: {service: shop.Cart, method: Add}, headers: [{name: version, value: two}]}]
  backendRefs: [{name: other, port: 80}]
- matches: [{method: {service: shop.Cart}}]
  filters: [{type: RequestHeaderModifier, requestHeaderModifier: {set: [{name: version, value: usual}]}}]
  backendRefs: [{name: web, port: 80}]
"""


def serve(node: Node, *manifests: str, pool: bool = False) -> None:
    cluster = Translated(*manifests, pool=pool)
    node.tell_hosts(cluster.tables, cluster.ports.values())


async def answered(ask: Callable[[], Awaitable[bytes]]) -> bytes:
    """The first answer that is one."""
    async with asyncio.timeout(PATIENCE_S):
        while True:
            with suppress(OSError):
                if answer := await ask():
                    return answer
            await asyncio.sleep(0.02)


class Shop(grpc.GenericRpcHandler):
    """Answers every message of every method with its own name and the header `version`."""

    def __init__(self, name: str) -> None:
        self._name = name

    def service(self, _details):
        async def each(requests, context):
            async for _ in requests:
                yield f"{self._name} {dict(context.invocation_metadata()).get('version')}".encode()

        return grpc.stream_stream_rpc_method_handler(each)


@pytest.mark.release
async def test_calls_of_grpc_go_by_service_method_and_header(node: Node) -> None:
    async with AsyncExitStack() as stack:
        for name in ("web", "other"):
            server = grpc.aio.server(handlers=[Shop(name)])
            node.service(name, server.add_insecure_port("127.0.0.1:0"))
            await server.start()
            stack.push_async_callback(server.stop, None)
        serve(node, gateway(HTTP), route(CARTS, kind="GRPCRoute"))
        channel = await stack.enter_async_context(grpc.aio.insecure_channel(f"127.0.0.1:{node.ports[80]}"))

        async def call(method: str, **headers: str) -> bytes:
            call = channel.unary_unary(method)
            return await call(b"", metadata=tuple(headers.items()), wait_for_ready=True, timeout=PATIENCE_S)

        assert await call("/shop.Cart/Add", version="two") == b"other two"
        assert await call("/shop.Cart/Add") == b"web usual"
        assert await call("/shop.Cart/Remove", version="two") == b"web usual"
        with pytest.raises(grpc.aio.AioRpcError) as refused:
            await call("/shop.Till/Pay")
        assert refused.value.code() == grpc.StatusCode.UNIMPLEMENTED
        stream = channel.stream_stream("/shop.Cart/Follow")(timeout=PATIENCE_S)
        for _ in range(3):  # each answer comes before the next message goes
            await stream.write(b"")
            assert await stream.read() == b"web usual"
        await stream.done_writing()
        assert await stream.code() == grpc.StatusCode.OK


@pytest.mark.parametrize("kind", ["TCPRoute", "TLSRoute"])
async def test_connections_are_passed_on_as_they_are(node: Node, tmp_path: Path, kind: str) -> None:
    ours = theirs = None
    listener, spec = "protocol: TCP", TO_WEB
    if kind == "TLSRoute":  # the client trusts the backend's certificate alone
        listener, spec = "protocol: TLS, tls: {mode: Passthrough}", f"{TO_WEB}\nhostnames: [ingress.local]"
        pair = self_signed(dt.datetime.now(dt.UTC))
        (tmp_path / "pair.pem").write_bytes(pair.chain + pair.key)
        theirs = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        theirs.load_cert_chain(tmp_path / "pair.pem")
        ours = ssl.create_default_context(cadata=pair.chain.decode())

    def greet(_reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        writer.write(b"hello\n")
        writer.close()

    async def ask() -> bytes:
        name = "ingress.local" if ours else None
        reader, writer = await asyncio.open_connection("127.0.0.1", node.ports[443], ssl=ours, server_hostname=name)
        try:
            return await reader.readline()
        finally:
            writer.close()

    [port] = free_ports(1)
    async with await asyncio.start_server(greet, "127.0.0.1", port, ssl=theirs):
        node.service("web", port)
        serve(node, gateway(f"name: it, port: 443, {listener}"), route(spec, kind=kind))
        assert await answered(ask) == b"hello\n"


class Signer(asyncio.DatagramProtocol):
    """Answers each datagram with its name."""

    def __init__(self, name: str) -> None:
        self._name = name

    def connection_made(self, transport) -> None:
        self._transport = transport

    def datagram_received(self, _data: bytes, addr) -> None:
        self._transport.sendto(self._name.encode(), addr)


async def test_udp_clients_are_divided_by_weight_and_stay_with_their_backend(node: Node) -> None:
    async def ask() -> bytes:
        with socket.socket(type=socket.SOCK_DGRAM) as client:
            client.setblocking(False)
            client.connect(("127.0.0.1", node.ports[80]))
            answers = set()
            for _ in range(2):
                client.send(b"hello")
                answers.add(await asyncio.wait_for(loop.sock_recv(client, 100), 1))  # a datagram may be lost
            return b" and ".join(answers)

    loop = asyncio.get_running_loop()
    async with AsyncExitStack() as stack:
        for name in ("web", "other"):
            server, _ = await loop.create_datagram_endpoint(partial(Signer, name), ("127.0.0.1", 0))
            stack.callback(server.close)
            node.service(name, server.get_extra_info("sockname")[1])
        weighted = "rules: [{backendRefs: [{name: web, port: 80, weight: 1}, {name: other, port: 80, weight: 4}]}]"
        serve(node, gateway("name: it, port: 80, protocol: UDP"), route(weighted, kind="UDPRoute"))
        counts = Counter([await answered(ask) for _ in range(300)])
    assert counts.keys() == {b"web", b"other"}
    assert 20 < counts[b"web"] < 105, "60 are expected, with a standard deviation of 7"


@pytest.mark.release
async def test_a_udp_client_is_answered_after_envoy_is_replaced(node: Node, monkeypatch: pytest.MonkeyPatch) -> None:
    async def ask() -> bytes:
        client.send(b"hello")
        return await asyncio.wait_for(loop.sock_recv(client, 100), 1)  # a datagram may be lost

    loop = asyncio.get_running_loop()
    server, _ = await loop.create_datagram_endpoint(lambda: Signer("web"), ("127.0.0.1", 0))
    with closing(server), socket.socket(type=socket.SOCK_DGRAM | socket.SOCK_NONBLOCK) as client:
        client.connect(("127.0.0.1", node.ports[80]))
        node.service("web", server.get_extra_info("sockname")[1])
        rules = "rules: [{backendRefs: [{name: web, port: 80}]}]"
        serve(node, gateway("name: it, port: 80, protocol: UDP"), route(rules, kind="UDPRoute"))
        await answered(ask)
        old = node.proxy.process.current
        await node.stop()
        monkeypatch.setitem(process.RUNTIME, "re2.max_program_size.warn_level", 99_000)
        node.start()
        await until(lambda: not old.is_running, "the old Envoy has stopped")
        assert await ask() == b"web"


async def echo(request: web.Request) -> web.Response:
    return web.json_response({"path": request.path, **{name.lower(): value for name, value in request.headers.items()}})


FILTERS = """
rules:
- matches: [{path: {value: /cors}}]
  filters: [{type: CORS, cors: {allowOrigins: ["https://a.example"]}}]
  backendRefs: [{name: web, port: 80}]
- matches: [{path: {value: /secure}}]
  filters: [{type: RequestRedirect, requestRedirect: {scheme: https}}]
- matches: [{path: {value: /other-port}}]
  filters: [{type: RequestRedirect, requestRedirect: {scheme: https, port: 8443}}]
- matches: [{path: {value: /old}}]
  filters: [{type: RequestRedirect, requestRedirect: {path: {type: ReplaceFullPath, replaceFullPath: /new}}}]
- matches: [{path: {value: /strip}}]
  filters:
  - {type: RequestHeaderModifier, requestHeaderModifier: {set: [{name: Host, value: inner.example}]}}
  - {type: URLRewrite, urlRewrite: {path: {type: ReplacePrefixMatch, replacePrefixMatch: /}}}
  backendRefs: [{name: web, port: 80}]
"""


async def test_filters_at_a_gateways_own_address(node: Node, session: aiohttp.ClientSession) -> None:
    node.ports[8080] = node.ports[80]
    node.service("web", await node.backend(echo))
    serve(node, gateway("name: it, port: 8080, protocol: HTTP"), route(FILTERS), pool=True)
    await node.until(session, lambda status, _: status == 200, "/cors")

    async with session.get(node.url("/strip/a")) as response:
        received = await response.json()
    assert (received["path"], received["host"], received["x-forwarded-port"]) == ("/a", "inner.example", "8080")

    preflight = {"Origin": "https://b.example", "Access-Control-Request-Method": "PUT"}
    async with session.options(node.url("/cors"), headers=preflight) as response:
        assert (await response.read(), response.headers.get("Access-Control-Allow-Origin")) == (b"", None)

    for host, path, location in (
        ("a.example:8080", "/secure", "https://a.example/secure"),
        ("a.example:8080", "/other-port", "https://a.example:8443/other-port"),
        ("a.example", "/old", "http://a.example:8080/new"),
    ):
        async with session.get(node.url(path), headers={"Host": host}, allow_redirects=False) as response:
            assert response.headers["Location"] == location

    async def route_at(address: str | None) -> str | None:
        question = FindRoute(Url.parse("http://a.example:8080/cors"), gateway=address)
        routing = await proxy.routing(question, node.assignments, node.proxy)
        return routing.route and routing.route.name

    assert await route_at(None) == await route_at("default/edge") == "httproute/default/web"
    assert await route_at("") is None


async def test_https_listeners_check_the_client_and_the_host(node: Node, tmp_path: Path) -> None:
    trusted, stranger = (self_signed(dt.datetime.now(dt.UTC)) for _ in range(2))
    authority = {"kind": "ConfigMap", "metadata": {"name": "ca"}, "data": {"ca.crt": trusted.chain.decode()}}
    node.assignments.objects["ConfigMap"]["default/ca"] = ConfigMap.from_dict(authority)
    node.service("web", await node.backend(echo))
    listeners = (
        f"name: {name}, port: 443, protocol: HTTPS, hostname: '{host}', tls: {{certificateRefs: [{{name: cert}}]}}"
        for name, host in (("shop", "shop.example"), ("rest", "*.example"))
    )
    frontend = {"default": {"validation": {"caCertificateRefs": [{"kind": "ConfigMap", "name": "ca"}]}}}
    serve(node, gateway(*listeners, tls={"frontend": frontend}), route(TO_WEB), json.dumps(authority), pool=True)

    async def ask(pair: Pair | None, server: str, host: str) -> bytes:
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
        if pair is not None:
            (tmp_path / "client.pem").write_bytes(pair.chain + pair.key)
            context.load_cert_chain(tmp_path / "client.pem")
        headers = {"Host": host, LISTENER_HEADER: "shop.example"}
        async with aiohttp.request(
            "GET", node.url(port=443), headers=headers, ssl=context, server_hostname=server
        ) as response:
            assert LISTENER_HEADER not in await response.text()
            return str(response.status).encode()

    assert await answered(lambda: ask(trusted, "shop.example", "shop.example")) == b"200"
    assert await ask(trusted, "a.example", "b.example") == b"200", "one listener serves both"
    assert await ask(trusted, "a.example", "shop.example") == b"421"
    assert await ask(trusted, "shop.example", "a.other") == b"404"
    for pair in (None, stranger):
        with pytest.raises(aiohttp.ClientError):
            await ask(pair, "shop.example", "shop.example")
