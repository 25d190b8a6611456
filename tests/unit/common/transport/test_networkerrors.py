"""Real connections to servers on loopback, with each HTTP library that the project uses."""

import asyncio
import socket
import urllib.request

import aiohttp
import pytest

from steersman_common.transport.networkerrors import describe


async def with_asyncio(port):
    await asyncio.open_connection("127.0.0.1", port, ssl=True)


async def with_aiohttp(port):
    async with aiohttp.ClientSession() as session:
        await session.get(f"https://127.0.0.1:{port}/")


async def with_urllib(port):
    opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
    await asyncio.to_thread(opener.open, f"https://127.0.0.1:{port}/")


clients = pytest.mark.parametrize("connect", [with_asyncio, with_aiohttp, with_urllib])


@clients
async def test_a_plain_http_server_is_named_as_such(connect):
    async def answer(reader, writer):
        await reader.read(4096)
        writer.write(b"HTTP/1.1 400 Bad Request\r\n\r\n")
        writer.close()

    async with await asyncio.start_server(answer, "127.0.0.1", 0) as server:
        with pytest.raises(OSError, match="SSL") as raised:
            await connect(server.sockets[0].getsockname()[1])
    assert describe(raised.value).endswith("tls: the server answered with plain HTTP or another protocol, not with TLS")


@clients
async def test_a_closed_port_has_gos_wording(connect):
    with socket.socket() as closed:
        closed.bind(("127.0.0.1", 0))
        with pytest.raises(OSError, match="onnect") as raised:
            await connect(closed.getsockname()[1])
    assert describe(raised.value).endswith("connection refused")


def test_other_errors_keep_their_text():
    assert describe(ValueError("not JSON")) == "not JSON"
