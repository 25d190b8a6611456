"""Reads the responses of other servers (webhooks, aggregated APIs, Prometheus), up to a size limit."""

from __future__ import annotations

import aiohttp


async def body_of(answer: aiohttp.ClientResponse, limit: int) -> bytes:
    """A response's body. Raises OSError when it has more than `limit` bytes, aiohttp.ClientError when it breaks off."""
    body = bytearray()
    async for piece in answer.content.iter_any():
        body += piece
        if len(body) > limit:
            raise OSError(f"the response is larger than {limit >> 20} MiB")
    return bytes(body)
