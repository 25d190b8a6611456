"""The requests that do not wait for a pod, or stop waiting, through a real Envoy."""

from __future__ import annotations

import asyncio
import io
from base64 import b64encode
from collections.abc import AsyncIterator

import grpc.aio
import pytest

from steersman.types import Secret
from steersman.types.proxy import ASLEEP, STOPPED
from steersman_common.network.proxymetrics import REQUESTS_METRIC
from steersman_common.nodes.inspections import Url
from steersman_node.envoy import holding, waiting
from steersman_node.envoy.bodies import MEASURE_PERIOD_S
from steersman_node.envoy.waiting import MIB, Limit
from steersman_node.inspection import requests
from tests.integration.envoy.conftest import Node
from tests.integration.envoy.heldroutes import Site, digest, held, site_on
from tests.support.patience import until
from tests.unit.control.ingress.asking import ingress, rule

pytestmark = pytest.mark.release


@pytest.fixture
async def site(node: Node) -> AsyncIterator[Site]:
    async with site_on(node) as site:
        yield site
    assert not node.events


async def test_requests_fail_at_once_after_the_limit(site: Site) -> None:
    await site.serve(held(), workload=ASLEEP)
    request = site.send()
    await site.until_waiting(1)
    await site.serve(held("1s"))
    assert await request == (503, "no healthy upstream: no pod became ready in time", "5")
    await site.until_gate(is_on=False)
    assert await site.send() == (503, "no healthy upstream", "5")
    assert site.node.wakes == 1
    assert await site.refused("timeout") == 1


async def test_route_that_gave_up_serves_the_next_pod(site: Site) -> None:
    await site.serve(held("1s"))
    await site.until_gate(is_on=False)
    await site.start_pod()
    await site.node.until(site.session, lambda status, _: status == 200)
    assert await site.send() == (200, digest(), None)


async def test_stop_releases_waiting_and_retrying_requests(site: Site) -> None:
    await site.start_pod()
    await site.serve(held())
    await site.crash()
    retrying = site.send()
    await site.until_retrying()
    site.node.service("web")
    await site.until_gate(is_on=True)
    gated = site.send()
    await site.until_waiting(1)
    await site.serve(held(), workload=STOPPED)
    assert await gated == (503, "no healthy upstream: the application is stopped", "5")
    assert await retrying == (503, "no healthy upstream", "5")
    assert await site.send() == (503, "no healthy upstream", "5")
    assert await site.refused("stopped") == 1


async def test_wrong_port_fails_at_once_after_the_limit(site: Site) -> None:
    site.node.service("web", site.port)
    await site.serve(held(), workload=ASLEEP)
    await site.until_gate(is_on=True)
    await site.serve(held("1s"))
    await site.until_gate(is_on=False)
    assert (await site.send()).status == 502
    assert b"retry: 3\n" in await site.node.proxy.process.ask(r"/stats?filter=^cluster\.default.*upstream_rq_retry$")


async def test_route_that_gave_up_waits_for_a_new_pod_to_listen(site: Site) -> None:
    await site.serve(held(), workload=ASLEEP)
    await site.until_gate(is_on=True)
    await site.serve(held("3s"))
    await site.until_gate(is_on=False)
    site.node.service("web", site.port)
    await site.until_gate(is_on=True)
    await site.serve(held())
    request = site.send()
    await site.until_waiting(1)
    await site.listen()
    assert await request == (200, digest(), None)


async def test_timeout_names_a_ready_pod_that_does_not_listen(site: Site) -> None:
    site.node.service("web", site.port)
    await site.serve(held())
    await site.until_gate(is_on=True)
    request = site.send()
    await site.until_waiting(1)
    await site.serve(held("1s"))
    assert await request == (503, "no healthy upstream: no pod accepted the connection in time", "5")
    assert await site.refused("timeout") == 1


async def test_removing_the_annotation_releases_waiting_requests(site: Site) -> None:
    await site.serve(held())
    request = site.send()
    await site.until_waiting(1)
    await site.serve(ingress(rule("/")))
    assert await request == (503, "no healthy upstream: the route has changed", "5")


async def test_excess_requests_are_refused_and_another_route_still_waits(site: Site, monkeypatch) -> None:
    monkeypatch.setattr(waiting, "REQUESTS", Limit(route=3, node=100, assured=1))
    await site.serve(held(), held(name="other", host="other.example"))
    admitted = [site.send() for _ in range(3)]
    await site.until_waiting(3)
    assert await site.send() == (503, "no healthy upstream: too many requests are waiting", "5")
    admitted.append(site.send(headers={"host": "other.example"}))
    await site.until_waiting(1, "ingress/default/other")
    await site.start_pod()
    assert [answer.status for answer in await asyncio.gather(*admitted)] == [200] * 4
    assert await site.refused("requests") == 1


async def test_excess_uploads_are_refused_and_a_get_still_waits(site: Site, monkeypatch) -> None:
    monkeypatch.setattr(waiting, "MEMORY", Limit(route=4 * MIB, node=100 * MIB, assured=MIB))
    await site.serve(held())
    admitted = [site.send(body=io.BytesIO(bytes(4 * MIB))) for _ in range(2)]
    await site.until_waiting(2)
    assert await site.send(body=b"x") == (503, "no healthy upstream: too many uploads are waiting", "5")
    admitted.append(site.send())
    await site.until_waiting(3)
    await site.start_pod()
    assert [answer.status for answer in await asyncio.gather(*admitted)] == [200] * 3
    assert await site.refused("memory") == 1


async def test_streams_that_fill_the_memory_are_refused(site: Site, monkeypatch) -> None:
    monkeypatch.setattr(waiting, "MEMORY", Limit(route=8 * MIB, node=100 * MIB, assured=MIB))
    await site.serve(held(backend_protocol="GRPC"))
    visitor = site.send()
    async with grpc.aio.insecure_channel(f"127.0.0.1:{site.node.ports[80]}") as channel:
        upload = channel.unary_unary("/shop.Cart/Upload")
        calls = []
        while not await site.refused("memory"):
            assert len(calls) < 30
            calls.append(upload(bytes(4 * MIB)))
            await until(lambda: site.node.wakes == len(calls) + 1)
            await asyncio.wait([asyncio.ensure_future(calls[0].code())], timeout=MEASURE_PERIOD_S)
        assert await calls[0].code() == grpc.StatusCode.UNAVAILABLE
        assert await calls[0].details() == "no healthy upstream: too many uploads are waiting"
    await site.until_waiting(1)
    assert not visitor.done()
    visitor.cancel()


async def test_flood_is_refused_without_calling_the_agent(site: Site, monkeypatch) -> None:
    monkeypatch.setattr(holding, "GATE_BURST", 2)
    monkeypatch.setattr(holding, "GATE_CALLS_PER_S", 1)
    await site.serve(held(name="site.v2"))
    flood = [site.send() for _ in range(50)]
    await until(lambda: sum(request.done() for request in flood) + site.node.wakes == len(flood))
    refused = [request.result() for request in flood if request.done()]
    assert {(answer.status, answer.retry_after) for answer in refused} == {(503, "5")}
    assert await site.metric(waiting.HOLD_REFUSED_METRIC, ingress="site.v2", reason="rate") == len(refused)
    await site.start_pod()
    await asyncio.gather(*flood)


@pytest.mark.parametrize(
    ("annotations", "status"),
    [
        ({"auth_type": "basic", "auth_secret": "users"}, 401),
        ({"allowlist_source_range": "192.0.2.0/24"}, 403),
        ({"proxy_body_size": "1"}, 413),
    ],
)
async def test_refused_visitor_neither_waits_nor_wakes(site: Site, annotations: dict[str, str], status: int) -> None:
    site.node.assignments.objects["Secret"]["default/users"] = Secret(data={"auth": b64encode(b"ann:x").decode()})
    await site.serve(held(**annotations), workload=ASLEEP)
    answer = await site.send(body=b"order")
    assert (answer.status, answer.retry_after) == (status, None)
    assert site.node.wakes == 0


@pytest.mark.parametrize("limit", [{"limit_connections": 2}, {"limit_rpm": 1, "limit_burst_multiplier": 1}])
async def test_limits_of_a_client_apply_before_the_wait(site: Site, limit: dict[str, int]) -> None:
    await site.serve(held(**limit))
    admitted = [site.send(), site.send()]
    await site.until_waiting(2)
    assert (await site.send()).status == 503
    assert site.node.wakes == 2
    active = await site.node.proxy.process.ask(r"/stats?filter=^cluster\.agent\.upstream_rq_active$")
    assert active == b"cluster.agent.upstream_rq_active: 1\n", "only xDS uses the agent's cluster"
    await site.start_pod()
    assert [answer.status for answer in await asyncio.gather(*admitted)] == [200, 200]


async def test_request_of_steer_why_neither_waits_nor_wakes(site: Site) -> None:
    await site.serve(held(), workload=ASLEEP)
    response = await requests.send(Url(scheme="http", host="a.example", port=80), site.node.ports[80])
    assert (response.status, response.proxy_error) == (503, "no healthy upstream")
    assert site.node.wakes == 0


async def test_proxy_answers_monitors_while_the_application_sleeps(site: Site) -> None:
    await site.serve(held(monitors="/up, /health.txt"), workload=ASLEEP)
    for path in ("/up", "/up?from=monitor", "/health.txt"):
        assert await site.send(path) == (200, "asleep", None)
    assert site.node.wakes == 0
    visitors = [site.send("/up/more"), site.send("/health-txt"), site.send("/up", b"a write")]
    await site.until_waiting(3)
    await site.start_pod()
    assert [answer.status for answer in await asyncio.gather(*visitors)] == [200] * 3


async def test_monitor_needs_the_login_while_the_application_sleeps(site: Site) -> None:
    await site.serve(held(monitors="/up", allowlist_source_range="192.0.2.0/24"), workload=ASLEEP)
    assert (await site.send("/up")).status == 403


async def test_monitor_waits_during_a_start_but_neither_wakes_nor_counts(site: Site) -> None:
    await site.serve(held(monitors="/up"))
    monitor = site.send("/up")

    async def is_in_the_gate() -> bool:
        return b": 1" in await site.node.proxy.process.ask(r"/stats?filter=^cluster\.gate\.upstream_rq_active$")

    await until(is_in_the_gate)
    visitor = site.send()
    await site.until_waiting(1)
    await site.start_pod()
    assert await monitor == await visitor == (200, digest(), None)
    assert site.node.wakes == 1
    assert await site.metric(REQUESTS_METRIC) == 1
