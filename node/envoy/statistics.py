"""Reads Envoy's Prometheus metrics, without unused series and those of deleted routes.

Envoy deletes a route's `upstream_rq_total` with the route, but keeps its series for status codes and durations until
it exits. That counter therefore shows which routes exist.
"""

from __future__ import annotations

import asyncio
from typing import Final

from node.envoy.process import EnvoyProcess

ROUTE_SERIES: Final = b"envoy_vhost_route_"
ROUTE_LABELS: Final = (b'envoy_virtual_host="', b'envoy_route="')


async def read(process: EnvoyProcess) -> bytes:
    """Return the page for a scrape. Raises OSError."""
    page = await process.ask("/stats/prometheus?usedonly")
    totals = await process.ask("/stats/prometheus?filter=vhost.*upstream_rq_total$")
    return await asyncio.to_thread(_without_deleted_routes, page, totals)


def _without_deleted_routes(page: bytes, totals: bytes) -> bytes:
    routes = set(map(_route_of, totals.splitlines()))
    lines = page.splitlines(keepends=True)
    return b"".join(line for line in lines if not line.startswith(ROUTE_SERIES) or _route_of(line) in routes)


def _route_of(line: bytes) -> tuple[bytes, ...]:
    return tuple(line.partition(label)[2].partition(b'"')[0] for label in ROUTE_LABELS)
