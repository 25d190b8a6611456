"""Sends one GET request to the node's own proxy. The URL's host is never resolved, and redirects are not followed."""

from __future__ import annotations

import asyncio
from typing import Final

import aiohttp
from yarl import URL

from steersman_common.nodes.inspections import RESPONSE_TIMEOUT_S, USER_AGENT, Response, Url
from steersman_common.transport import networkerrors

PROXY_ADDRESS: Final = "127.0.0.1"
MAX_TEXT: Final = 400  # characters of a Location header or an error
# The prefixes of Envoy's own error bodies. Any other body is the application's, and is never returned.
PROXY_ERRORS: Final = (b"upstream connect error", b"no healthy upstream", b"upstream request timeout", b"RBAC: access")


async def send(url: Url, port: int) -> Response:
    """Send the request to the proxy's `port`, which differs from the URL's port if a Gateway has its own address."""
    address = URL(f"{url.scheme}://{PROXY_ADDRESS}:{port}{url.target}", encoded=True)
    try:
        async with (
            asyncio.timeout(RESPONSE_TIMEOUT_S),
            aiohttp.ClientSession(auto_decompress=False) as session,
            session.get(
                address,
                headers={"Host": url.authority, "User-Agent": USER_AGENT},
                allow_redirects=False,
                ssl=False,  # the certificate is judged from its Secret: only clients know which CAs they trust
                server_hostname=url.host if url.scheme == "https" else None,
            ) as response,
        ):
            body = await response.content.read(MAX_TEXT) if response.status >= 400 else b""
            return Response(
                status=response.status,
                location=response.headers.get("Location", "").encode(errors="replace").decode()[:MAX_TEXT],
                proxy_error=body.decode(errors="replace").strip() if body.startswith(PROXY_ERRORS) else "",
            )
    except TimeoutError:
        return Response(error=f"no response within {RESPONSE_TIMEOUT_S:g} seconds", timed_out=True)
    except aiohttp.ClientError as error:
        return Response(error=networkerrors.describe(error)[:MAX_TEXT])
