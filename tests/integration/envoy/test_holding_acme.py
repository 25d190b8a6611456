"""The leader asks for an ACME challenge before the proxies have its route, so the request takes the application's."""

from __future__ import annotations

from urllib.parse import urlsplit

import pytest

from steersman.types.proxy import ASLEEP
from steersman_control.ingress.acme import orders
from steersman_node.envoy.waiting import WAIT_SECONDS_METRIC
from tests.integration.envoy.conftest import Node
from tests.integration.envoy.heldroutes import held, site_on


@pytest.mark.release
async def test_probe_for_a_challenge_does_not_wait_for_a_pod(node: Node, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(orders, "PROBE_TIMEOUT_S", 1.0)
    challenge = orders.Challenge("site.example", "/.well-known/acme-challenge/token", "proof")
    async with site_on(node) as site:
        await site.serve(held(), workload=ASLEEP)
        await site.until_gate(is_on=True)
        port = urlsplit(node.url("/")).port
        assert port is not None
        await orders.wait_for_proxies(challenge, port, ["127.0.0.1"])
        await site.until_waiting(0)
        assert await site.metric(f"{WAIT_SECONDS_METRIC}_count") == 0
