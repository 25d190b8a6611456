"""What the routes of the Gateway API beside HTTPRoute ask for, as a client of a real Envoy sees it."""

from __future__ import annotations

import asyncio
import datetime as dt
import socket
import ssl
from collections.abc import Awaitable, Callable
from contextlib import AsyncExitStack, suppress
from pathlib import Path

import grpc.aio
import pytest

from node.envoy.secrets import self_signed
from tests.integration.envoy.conftest import Node
from tests.patience import PATIENCE_S
from tests.ports import free_ports
from tests.unit.control.ingress.gateway.world import HTTP, TO_WEB, Cluster, gateway, route

CARTS = """
rules:
- matches: [{method: {service: shop.Cart, method: Add}, headers: [{name: version, value: two}]}]
  backendRefs: [{name: other, port: 80}]
- matches: [{method: {service: shop.Cart}}]
  filters: [{type: RequestHeaderModifier, requestHeaderModifier: {set: [{name: version, value: usual}]}}]
  backendRefs: [{name: web, port: 80}]
"""


def serve(node: Node, *manifests: str) -> None:
    cluster = Cluster(*manifests)
    node.tell(cluster.outcome.tables, cluster.ports.values())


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


async def test_datagrams_are_passed_on_and_answered(node: Node) -> None:
    class Shouter(asyncio.DatagramProtocol):
        def datagram_received(self, data: bytes, addr) -> None:
            server.sendto(data.upper(), addr)

    async def ask() -> bytes:
        with socket.socket(type=socket.SOCK_DGRAM) as client:
            client.setblocking(False)
            client.connect(("127.0.0.1", node.ports[80]))
            client.send(b"hello")
            return await asyncio.wait_for(loop.sock_recv(client, 100), 1)  # a datagram may be lost

    loop = asyncio.get_running_loop()
    server, _ = await loop.create_datagram_endpoint(Shouter, ("127.0.0.1", 0))
    try:
        node.service("web", server.get_extra_info("sockname")[1])
        serve(node, gateway("name: it, port: 80, protocol: UDP"), route(TO_WEB, kind="UDPRoute"))
        assert await answered(ask) == b"HELLO"
    finally:
        server.close()
