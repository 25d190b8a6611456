"""Requests that wait for a pod, through a real Envoy."""

from __future__ import annotations

import asyncio
import io
import os
from collections.abc import AsyncIterator

import grpc.aio
import pytest

from steersman_node.envoy.waiting import WAIT_SECONDS_METRIC, WAITING_METRIC
from tests.integration.envoy.conftest import Node, named, upgrade
from tests.integration.envoy.heldroutes import SITE, Site, digest, held, site_on
from tests.support.patience import until
from tests.support.ports import free_ports
from tests.unit.control.ingress.asking import ingress, rule
from tests.unit.control.ingress.gateway.world import HTTP, Translated, gateway

slow = pytest.mark.release


@pytest.fixture
async def site(node: Node) -> AsyncIterator[Site]:
    async with site_on(node) as site:
        yield site
    assert not node.events


async def serve_route(site: Site, rules: str, kind: str = "HTTPRoute") -> None:
    manifest = f"""
kind: {kind}
metadata: {{name: site, annotations: {{steersman.io/hold-requests: 300s}}}}
spec: {{parentRefs: [{{name: public}}], rules: {rules}}}
"""
    cluster = Translated(gateway(HTTP, name="public"), manifest)
    site.node.tell_hosts(cluster.tables, cluster.ports.values())
    await until(lambda: site.node.proxy.open_ports, "Envoy listens")
    await site.until_gate(is_on=True)


async def test_request_waits_for_the_first_pod(site: Site) -> None:
    await site.serve(held())
    request = site.send()
    await site.until_waiting(1)
    assert site.node.wakes == 1
    assert site.node.proxy.awaited_services() == {"default/web"}
    assert await site.metric(WAITING_METRIC) == 1
    await site.start_pod()
    assert await request == (200, digest(), None)
    assert site.received == ["/"]
    assert not site.node.proxy.awaited_services()
    assert await site.metric(WAITING_METRIC) == 0
    assert await site.metric(f"{WAIT_SECONDS_METRIC}_count") == 1


@slow
@pytest.mark.parametrize("size", [1000, 50 << 20])
async def test_upload_waits_for_a_pod_that_is_ready_before_it_listens(site: Site, size: int) -> None:
    body = os.urandom(size)
    await site.serve(held())
    request = site.send(body=io.BytesIO(body))
    await site.until_waiting(1)
    site.node.service("web", site.port)
    await site.serve(held())
    assert site.node.proxy.waiting_requests() == {SITE: 1}
    await site.listen()
    assert await request == (200, digest(body), None)
    assert site.received == ["/"]


@slow
async def test_websocket_waits(site: Site) -> None:
    await site.serve(held())
    connecting = asyncio.ensure_future(site.session.ws_connect(site.node.url("/socket")))
    await site.until_waiting(1)
    await site.start_pod()
    async with await connecting as socket:
        await site.until_gate(is_on=False)
        await socket.send_str("hello")
        assert await socket.receive_str() == "hello"


@slow
async def test_grpc_stream_waits(site: Site) -> None:
    async def each(requests, _context):
        async for request in requests:
            yield request.upper()

    await serve_route(site, "[{backendRefs: [{name: web, port: 80}]}]", "GRPCRoute")
    server = grpc.aio.server()
    methods = {"Add": grpc.stream_stream_rpc_method_handler(each)}
    server.add_generic_rpc_handlers([grpc.method_handlers_generic_handler("shop.Cart", methods)])
    async with grpc.aio.insecure_channel(f"127.0.0.1:{site.node.ports[80]}") as channel:
        call = channel.stream_stream("/shop.Cart/Add")(iter([b"a", b"b"]))
        await site.until_waiting(1, "grpcroute/default/site")
        port = server.add_insecure_port("127.0.0.1:0")
        await server.start()
        site.node.service("web", port)
        assert [answer async for answer in call] == [b"A", b"B"]
    await server.stop(None)


@slow
async def test_route_with_a_pod_does_not_call_the_agent(site: Site) -> None:
    await site.serve(held())
    await site.start_pod()
    await site.until_gate(is_on=False)
    assert (await site.send()).status == 200
    assert await site.node.proxy.process.ask(r"/stats?filter=^cluster\.gate\.upstream_rq_total") == (
        b"cluster.gate.upstream_rq_total: 0\n"
    )


@slow
async def test_request_that_was_sent_before_a_crash_was_noticed_reaches_the_next_pod(site: Site) -> None:
    await site.start_pod()
    await site.serve(held())
    assert (await site.send("/first")).status == 200
    await site.crash()
    request = site.send(body=b"order")
    await site.until_retrying()
    site.node.service("web")
    await site.until_gate(is_on=True)
    await site.until_retrying()
    await site.start_pod()
    assert await request == (200, digest(b"order"), None)
    assert site.received == ["/first", "/"]


@slow
@pytest.mark.parametrize(("path", "status"), [("/hang-up", 502), ("/busy", 503)])
async def test_request_that_a_pod_received_is_not_repeated(site: Site, path: str, status: int) -> None:
    await site.serve(held())
    request = site.send(path, b"order")
    await site.until_waiting(1)
    await site.start_pod()
    assert (await request).status == status
    assert site.received == [path]


@slow
async def test_own_retry_settings_keep_their_number_of_attempts(site: Site) -> None:
    await site.serve(held(proxy_next_upstream="http_503", proxy_next_upstream_tries=2))
    request = site.send("/busy")
    await site.until_waiting(1)
    await site.start_pod()
    assert (await request).status == 503
    assert site.received == ["/busy", "/busy"]


@slow
async def test_request_of_a_client_that_left_is_dropped(site: Site) -> None:
    await site.serve(held())
    abandoned = site.send("/abandoned", b"order")
    await site.until_waiting(1)
    abandoned.cancel()
    await site.until_waiting(0)
    await site.start_pod()
    assert (await site.send("/later")).status == 200
    assert site.received == ["/later"]


@slow
async def test_retried_request_of_a_client_that_left_is_dropped(site: Site) -> None:
    await site.start_pod()
    await site.serve(held())
    await site.crash()
    abandoned = site.send("/abandoned", b"order")
    await site.until_retrying()
    abandoned.cancel()

    async def is_dropped() -> bool:
        page = await site.node.proxy.process.ask(r"/stats?filter=^http\.tcp.*downstream_rq_active$")
        return not any(int(line.split()[-1]) for line in page.splitlines())

    await until(is_dropped, "Envoy has no request")
    await site.listen()
    assert (await site.send("/later")).status == 200
    assert site.received == ["/later"]


@slow
async def test_waiting_upload_survives_a_restart_of_the_agent(site: Site) -> None:
    body = os.urandom(8 << 20)
    await site.serve(held())
    request = site.send(body=io.BytesIO(body))
    await site.until_waiting(1)
    await site.node.stop()
    meanwhile = site.send("/meanwhile")
    site.node.start()
    await site.until_waiting(2)
    assert site.node.wakes == 3
    await site.start_pod()
    assert await request == (200, digest(body), None)
    assert (await meanwhile).status == 200
    assert sorted(site.received) == ["/", "/meanwhile"]


@slow
async def test_waiting_upload_survives_the_replacement_of_envoy(site: Site, monkeypatch: pytest.MonkeyPatch) -> None:
    body = os.urandom(8 << 20)
    await site.serve(held())
    request = site.send(body=io.BytesIO(body))
    await site.until_waiting(1)
    old = site.node.proxy.process.pid
    await upgrade(site.node, monkeypatch)
    await until(lambda: site.node.proxy.process.pid not in (0, old), "another Envoy is the current one")
    await site.until_waiting(1)
    await site.start_pod()
    assert await request == (200, digest(body), None)
    assert site.received == ["/"]


@slow
async def test_other_ingress_of_the_same_service_fails_at_once(site: Site) -> None:
    await site.serve(held(host="held.example"), ingress(rule("/", host="plain.example"), "plain"))
    assert await site.send(headers={"host": "plain.example"}) == (503, "no healthy upstream", None)


@slow
async def test_only_the_share_of_the_backend_without_pods_waits(site: Site) -> None:
    site.node.service("other", await site.node.backend(named("other")))
    await serve_route(site, "[{backendRefs: [{name: web, port: 80}, {name: other, port: 80}]}]")
    requests = [site.send() for _ in range(40)]

    def answered() -> int:
        return sum(request.done() for request in requests)

    await until(lambda: answered() + site.node.wakes == len(requests), "each request is answered or waits")
    early = answered()
    assert 0 < early < len(requests)
    await site.start_pod()
    texts = [answer.text for answer in await asyncio.gather(*requests)]
    assert (texts.count("other"), texts.count(digest())) == (early, len(requests) - early)


@slow
async def test_mirror_gets_one_copy(site: Site) -> None:
    mirrored = Site(site.node, site.session)
    await mirrored.listen()
    site.node.service("other", mirrored.port)
    mirror = "{type: RequestMirror, requestMirror: {backendRef: {name: other, port: 80}}}"
    await serve_route(site, f"[{{backendRefs: [{{name: web, port: 80}}], filters: [{mirror}]}}]")
    request = site.send()
    await site.until_waiting(1, "httproute/default/site")
    assert mirrored.received == []
    await site.start_pod()
    assert (await request).status == 200
    await until(lambda: mirrored.received)
    await mirrored.crash()
    assert mirrored.received == ["/"]


@slow
async def test_request_timeout_of_the_route_limits_the_wait(site: Site) -> None:
    await serve_route(site, "[{backendRefs: [{name: web, port: 80}], timeouts: {request: 200ms}}]")
    assert await site.send() == (503, "no healthy upstream: no pod became ready in time", "5")


@slow
async def test_read_timeout_does_not_end_the_wait(site: Site) -> None:
    await site.serve(held("2s", proxy_read_timeout="100ms"), workload="asleep")
    assert await site.send() == (503, "no healthy upstream: no pod became ready in time", "5")


@slow
@pytest.mark.parametrize("mode", ["balanced", "persistent"])
async def test_session_moves_to_the_next_pod(site: Site, mode: str) -> None:
    await site.start_pod()
    await site.serve(held(affinity="cookie", affinity_mode=mode))
    async with site.session.get(site.node.url()) as response:
        cookie = response.headers["set-cookie"].partition(";")[0]
    await site.crash()
    retried = site.send(headers={"cookie": cookie})
    await site.until_retrying()
    site.node.service("web")
    await site.until_gate(is_on=True)
    gated = site.send(headers={"cookie": cookie})
    await site.until_waiting(1)
    [site.port] = free_ports(1)
    await site.start_pod()
    assert [(await retried).status, (await gated).status] == [200, 200]
