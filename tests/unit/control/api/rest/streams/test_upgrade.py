"""A WebSocket through a proxy: what is said on one side arrives on the other."""

from __future__ import annotations

import aiohttp
from aiohttp import web
from aiohttp.test_utils import TestServer

from steersman_control.api.rest.streams.links import with_prefix, with_prefix_encoded
from steersman_control.api.rest.streams.pod_proxy_subresource import ForwardedResponse, forwarded_headers
from steersman_control.api.rest.streams.upgrade import join, upgrade_headers


async def echo(request: web.Request) -> web.StreamResponse:
    websocket = web.WebSocketResponse(protocols=("chat",))
    await websocket.prepare(request)
    await websocket.send_str("hello")
    async for message in websocket:
        await websocket.send_str(message.data.upper())
    return websocket


async def test_a_websocket_is_carried_both_ways() -> None:
    behind = web.Application()
    behind.router.add_get("/talk", echo)
    async with TestServer(behind) as server, aiohttp.ClientSession() as session:

        async def proxy(request: web.Request) -> web.StreamResponse:
            headers = forwarded_headers(request.headers) + upgrade_headers(request.headers)
            async with session.get(server.make_url("/talk"), headers=headers) as answer:
                return await join(request, answer)

        front = web.Application()
        front.router.add_get("/proxy/talk", proxy)
        async with TestServer(front) as outer:
            async with session.ws_connect(outer.make_url("/proxy/talk"), protocols=("chat",)) as client:
                assert client.protocol == "chat"
                assert await client.receive_str() == "hello"
                await client.send_str("a" * 200_000)
                assert await client.receive_str() == "A" * 200_000
            assert client.close_code == 1000


async def test_a_content_type_that_a_server_does_not_send_is_not_made_up() -> None:
    async def forward(request: web.Request) -> web.StreamResponse:
        response = ForwardedResponse()
        await response.prepare(request)
        await response.write(b"x")
        return response

    app = web.Application()
    app.router.add_get("/", forward)
    async with TestServer(app) as server, aiohttp.ClientSession() as session, session.get(server.make_url("/")) as got:
        assert (await got.read(), "Content-Type" in got.headers) == (b"x", False)


def test_links_from_the_root_lead_below_the_proxy() -> None:
    page = b"<SCRIPT src='/a.js'>let x = \"<a href='/b'>\"</SCRIPT><!-- <a href=/c> --><form action=/d data-href='/e'>"
    rewritten = with_prefix(page, "/p")
    assert rewritten == page.replace(b"'/a.js'", b"'/p/a.js'").replace(b"action=/d", b"action=/p/d")
    assert with_prefix_encoded(b"no gzip", "gzip", "/p") == b"no gzip"
