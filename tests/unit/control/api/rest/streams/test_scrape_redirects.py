"""Prometheus follows a pod's redirect with its own credentials, so the proxy keeps it within that pod."""

from __future__ import annotations

import aiohttp
import pytest
from aiohttp import web
from aiohttp.test_utils import TestServer

from steersman.errors import ApiError
from steersman_control.api.rest.streams.pod_proxy_subresource import _relay_response

PROXY = "/api/v1/namespaces/shop/pods/http:web:80/proxy/"
SCRAPER = {"X-Prometheus-Scrape-Timeout-Seconds": "10"}


async def follow(location: str, headers: dict[str, str]) -> str:
    """Return the page that a client ends at, if the pod redirects /metrics. HOST is the proxy's address."""

    async def pod(request: web.Request) -> web.Response:
        if request.path != "/metrics":
            return web.Response(text=f"pod {request.path_qs}")
        target = location.replace("HOST", request.host).replace("OTHER", f"127.0.0.1:{behind.port}")
        return web.Response(status=302, headers={"Location": target})

    async def member(request: web.Request) -> web.StreamResponse:
        if not request.path.startswith(PROXY):
            return web.Response(text=f"member {request.path}")
        path = request.path.removeprefix(PROXY)
        url = behind.make_url(f"/{path}").with_query(request.query)
        async with session.get(url, headers={"Host": request.host}, allow_redirects=False) as upstream:
            try:
                return await _relay_response(request, upstream, path)
            except ApiError:
                return web.Response(text="refused")

    pod_app, member_app = web.Application(), web.Application()
    pod_app.router.add_get("/{path:.*}", pod)
    member_app.router.add_get("/{path:.*}", member)
    async with (
        TestServer(pod_app) as behind,
        TestServer(member_app) as front,
        aiohttp.ClientSession() as session,
        session.get(front.make_url(f"{PROXY}metrics"), headers=headers) as response,
    ):
        return await response.text()


@pytest.mark.parametrize(
    ("location", "page"),
    [
        ("/metrics/?a=b", "pod /metrics/?a=b"),
        ("stats", "pod /stats"),
        ("http://HOST/metrics/", "pod /metrics/"),
        ("//HOST/metrics/state", "pod /metrics/state"),
        ("/" + "../" * 7 + "metrics/state", "pod /metrics/state"),
        ("../" * 7 + "metrics/state", "pod /metrics/state"),
        ("http://HOST/" + "../" * 7 + "metrics/state", "refused"),
        ("/" + "%2e%2e/" * 7 + "metrics/state", "refused"),
        ("http://OTHER/federate", "refused"),
        ("http://[", "refused"),
    ],
)
async def test_a_scrape_stays_within_its_pod(location: str, page: str) -> None:
    assert await follow(location, SCRAPER) == page


async def test_other_clients_are_redirected_as_the_pod_says() -> None:
    assert await follow("http://OTHER/login", {}) == "pod /login"
