"""Session affinity, which the comparison with nginx leaves out. The expectations are ingress-nginx's end-to-end tests'."""

from __future__ import annotations

from http.cookies import SimpleCookie

import aiohttp

from tests.integration.envoy.conftest import Node, named
from tests.unit.control.ingress.asking import ingress, rule

SESSIONS = 24


class Browser:
    def __init__(self, node: Node, session: aiohttp.ClientSession) -> None:
        self.cookies = SimpleCookie()
        self._node, self._session = node, session

    async def get(self, host: str, port: int = 80) -> str:
        cookie = "; ".join(f"{name}={morsel.coded_value}" for name, morsel in self.cookies.items())
        async with self._session.get(
            self._node.url("/shop", port), headers={"host": host, "cookie": cookie}
        ) as response:
            for header in response.headers.getall("set-cookie", ()):
                self.cookies.load(header)
            return await response.text()


async def test_sessions_stay_with_their_pod_and_their_canary(node: Node, session: aiohttp.ClientSession) -> None:
    old, new, canary = [await node.backend(named(name)) for name in ("old", "new", "canary")]
    node.service("web", old)
    node.service("canary", canary)
    node.serve(
        ingress(
            rule("/shop", host="a.test"), "a", affinity="cookie", affinity_mode="persistent", session_cookie_max_age=600
        ),
        ingress(rule("/shop", host="b.test"), "b", affinity="cookie", session_cookie_samesite="Lax"),
        ingress(rule("/shop", host="b.test", service="canary"), "c", canary="true", canary_weight=50),
    )
    await node.until(session, lambda status, _: status == 200, "/shop", headers={"host": "a.test"})

    browsers = [Browser(node, session) for _ in range(SESSIONS)]
    first = [await browser.get("b.test") for browser in browsers]
    assert set(first) == {"old", "canary"}
    assert [await browser.get("b.test") for browser in browsers] == first
    cookie = browsers[0].cookies["INGRESSCOOKIE"]
    assert [cookie[name] for name in ("path", "samesite", "httponly", "secure")] == ["/shop", "Lax", True, ""]

    browsers = [Browser(node, session) for _ in range(SESSIONS)]
    assert {await browser.get("a.test", 443) for browser in browsers} == {"old"}
    cookie = browsers[0].cookies["INGRESSCOOKIE"]
    assert [cookie[name] for name in ("path", "max-age", "httponly", "secure")] == ["/shop", "600", True, True]
    node.service("web", old, new)
    await node.until(session, lambda _, text: text == "new", "/shop", headers={"host": "a.test"})
    assert {await browser.get("a.test") for browser in browsers} == {"old"}
    node.service("web", new)
    cookie_header = {"host": "a.test", "cookie": f"INGRESSCOOKIE={cookie.coded_value}"}
    await node.until(session, lambda _, text: text == "new", "/shop", headers=cookie_header)
