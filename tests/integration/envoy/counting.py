"""Send requests to a real Envoy, and read the agent's counts of them."""

from __future__ import annotations

import aiohttp
from prometheus_client.parser import text_string_to_metric_families

from steersman_common.network.proxymetrics import REQUESTS_METRIC
from steersman_common.nodes.inspections import Url
from steersman_node.inspection import requests
from tests.integration.envoy.conftest import Node
from tests.unit.control.ingress.asking import ingress, rule

READY = ingress(rule("/", host="ready.example"), "ready")
SHOP = ingress(rule("/", host="shop.example"), "shop")


async def counts(node: Node) -> dict[str, float]:
    """Return the counts by NAMESPACE/KIND/NAME."""
    by_object = {}
    for family in text_string_to_metric_families((await node.proxy.metrics()).decode()):
        for sample in family.samples:
            if sample.name == REQUESTS_METRIC:
                namespace = sample.labels.pop("namespace")
                [(kind, name)] = sample.labels.items()
                by_object[f"{namespace}/{kind}/{name}"] = sample.value
    by_object.pop("default/ingress/ready", None)
    return by_object


async def send(session: aiohttp.ClientSession, node: Node, host: str, times: int, path: str = "/") -> set[int]:
    """Send requests, and return their statuses."""
    statuses = set()
    for _ in range(times):
        async with session.get(node.url(path), headers={"host": host}) as response:
            statuses.add(response.status)
    return statuses


async def until_ready(node: Node, session: aiohttp.ClientSession) -> None:
    await node.until(session, lambda status, _: status in (200, 503), headers={"host": "ready.example"})


async def send_own(node: Node, host: str = "shop.example") -> int:
    """Send a request as the agent does for `steer why`, and return its status."""
    async with node.proxy.statistics.uncounted("ingress/default/shop"):
        return (await requests.send(Url.parse(f"http://{host}/"), node.ports[80])).status
