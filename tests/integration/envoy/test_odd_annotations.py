"""Every annotation with every odd value: it is translated, begins no header, and Envoy accepts the result."""

from __future__ import annotations

import aiohttp
import pytest

from steersman_control.ingress import ingresses
from steersman_control.ingress.nginx.annotations import settings_of
from tests.integration.envoy.annotations import ENABLING, supported
from tests.integration.envoy.conftest import Node, echo
from tests.unit.control.ingress.asking import ingress, rule

pytestmark = pytest.mark.release

LINE_BREAKS = ("a\r\nX-Extra: 1", "/a\nX-Extra: 1", "http://a.test/\r\nX-Extra: 1", "a,b\rX-Extra: 1", "a\x00X-Extra")
NUMBERS = (
    "0",
    "-1",
    "²",
    "1e9",
    "2147483647",
    "4294967296",
    "9" * 18,
    "9" * 18 + "g",
    "1ns",
    "0.9999999999",
    "2562047h",
)
TEXTS = ("x" * 300, "x" * 20_000, "%", "(", "\\", "$9", ":path", "ü", ",", "http://[", "http://a:0", "fe80::1%lo")


async def test_envoy_accepts_whatever_annotations_say(node: Node, session: aiohttp.ClientSession) -> None:
    names = [name.replace("-", "_") for name in supported()]
    assert {"session_cookie_path", "cors_allow_headers", "upstream_hash_by"} < set(names)
    distinct = {}
    for name in names:
        for value in (*LINE_BREAKS, *NUMBERS, *TEXTS):
            values = ENABLING | ({"affinity": ""} if name == "upstream_hash_by" else {})
            values |= {"canary": "true"} if name.startswith("canary") else {}
            values |= {name: value}
            settings = settings_of(ingress("{}", **values))
            effect = settings.route, settings.backend, settings.rewrite_target, settings.app_root, settings.canary
            assert "X-Extra" not in repr(effect), (name, value)
            distinct[effect] = values
    served = []
    for number, values in enumerate(distinct.values()):
        spec = rule("/", host=f"h{number}.test")
        served.append(ingress(spec, f"odd-{number}", **values))
        if "canary" in values:
            served.append(ingress(spec, f"main-{number}"))
        for route in ingresses.translate(served[-1]).routes:
            route.rule.route.encode()
    node.service("web", await node.backend(echo))
    node.serve(*served, ingress(rule("/", host="last.test")))
    await node.until(session, lambda status, _: status == 200, headers={"host": "last.test"})
    assert not node.events
