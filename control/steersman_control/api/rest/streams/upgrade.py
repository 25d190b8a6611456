"""Proxies a connection that another server upgrades to a WebSocket or SPDY, by copying bytes in both directions."""

from __future__ import annotations

import asyncio
from collections.abc import Mapping
from typing import Final

import aiohttp
from aiohttp import web

from steersman_common.process.cancellation import cancel_all
from steersman_control.api.rest.streams.connections import UpgradedConnection
from steersman_control.api.rest.streams.session import ByteStream

SWITCHING: Final = 101
_CONNECTION: Final = frozenset(("connection", "keep-alive", "transfer-encoding", "content-length"))


def upgrade_headers(headers: Mapping[str, str]) -> list[tuple[str, str]]:
    """Return the headers that another server needs to upgrade a request; empty if it asks for no upgrade.

    >>> upgrade_headers({"Connection": "keep-alive, Upgrade", "Upgrade": "websocket"})
    [('Connection', 'Upgrade'), ('Upgrade', 'websocket')]
    """
    protocol = headers.get("Upgrade", "")
    if not protocol or "upgrade" not in headers.get("Connection", "").lower():
        return []
    return [("Connection", "Upgrade"), ("Upgrade", protocol)]


async def join(request: web.Request, upstream: aiohttp.ClientResponse) -> web.StreamResponse:
    """Confirm the upgrade to the client, and relay in both directions until one side has ended."""
    headers = {name: value for name, value in upstream.headers.items() if name.lower() not in _CONNECTION}
    response, client = await UpgradedConnection.take_over(request, headers)
    server = UpgradedConnection.answered(upstream)
    tasks = [asyncio.create_task(_copy(client, server)), asyncio.create_task(_copy(server, client))]
    try:
        await asyncio.wait(tasks, return_when=asyncio.FIRST_COMPLETED)
    finally:
        await cancel_all(*tasks)
        await client.close()
    return response


async def _copy(source: ByteStream, destination: ByteStream) -> None:
    while data := await source.read():
        await destination.write(data)
