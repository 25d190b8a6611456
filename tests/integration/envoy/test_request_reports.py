"""What an agent tells the leader about a real Envoy's requests: their rates, and those that are open."""

from __future__ import annotations

import asyncio
import os
import signal
from collections.abc import AsyncIterator
from pathlib import Path

import grpc.aio
import pytest
from aiohttp import web
from msgspec.structs import replace

from steersman.clock import ManualClock
from steersman.types.ingress import Ingress
from steersman.types.proxy import ProxyHost
from steersman.v1 import node_pb2
from steersman_common.network.holding import HOLD_REQUESTS, MONITOR_PATHS
from steersman_common.network.proxymetrics import counted_objects
from steersman_node.metrics import requests
from steersman_node.metrics.requests import RequestReporter
from tests.integration.envoy.conftest import Node, upgrade
from tests.integration.envoy.counting import READY, SHOP, counts, send, send_own, until_ready
from tests.support.patience import PATIENCE_S, until
from tests.unit.control.ingress.asking import ingress, rule

INTERVAL_S = 10
NAME = "ingress/default/shop"
HOST = {"host": "shop.example"}


def annotated(original: Ingress, annotations: dict[str, str]) -> Ingress:
    return replace(original, metadata=replace(original.metadata, annotations=annotations))


class Agent:
    """A node's reporter, whose samples are one interval apart."""

    def __init__(self, node: Node) -> None:
        self.node = node
        self.clock = ManualClock()
        self.sent: list[node_pb2.AgentMessage] = []
        self.paths: list[str] = []  # that the application has received
        self.release = asyncio.Event()
        self.reporter = RequestReporter(node.proxy, node.assignments, self.clock, self.sent.append, INTERVAL_S)

    async def sample(self, after_s: float = INTERVAL_S) -> node_pb2.RequestCounts:
        self.clock.advance(after_s)
        return await self.reporter.sample()

    def rate_in(self, report: node_pb2.RequestCounts) -> float | None:
        hosts = self.node.assignments.objects[ProxyHost.KIND].values()
        return report.rates.get(counted_objects(route for host in hosts for route in host.routes)[NAME].key)

    async def rate(self, after_s: float = INTERVAL_S) -> float | None:
        return self.rate_in(await self.sample(after_s))

    async def until_open(self, expected: dict[str, int]) -> None:
        async with asyncio.timeout(PATIENCE_S):
            while (report := await self.sample()).unreadable or dict(report.open) != expected:
                await asyncio.sleep(0.02)

    async def application(self, request: web.Request) -> web.StreamResponse:
        self.paths.append(request.path)
        if request.path == "/socket":
            socket = web.WebSocketResponse()
            await socket.prepare(request)
            await socket.receive()
            return socket
        response = web.StreamResponse()
        if request.path == "/stream":
            await response.prepare(request)
        if request.path in ("/slow", "/stream"):
            await self.release.wait()
        return response


@pytest.fixture
async def agent(node, session) -> AsyncIterator[Agent]:
    agent = Agent(node)
    node.service("web", await node.backend(agent.application))
    node.serve(READY, SHOP)
    await until_ready(node, session)
    yield agent
    agent.release.set()


async def test_rate_is_unknown_at_first_and_then_covers_two_intervals(agent, node, session) -> None:
    assert await agent.rate() is None
    assert await agent.rate() == 0
    await send(session, node, "shop.example", 4)
    assert [await agent.rate() for _ in range(3)] == [0.2, 0.2, 0]


async def test_short_first_interval_gives_no_rate(agent) -> None:
    await agent.sample()
    assert await agent.rate(after_s=1) is None


async def test_own_request_has_no_rate(agent, node) -> None:
    await agent.sample()
    assert await send_own(node) == 200
    assert await agent.rate() == 0
    assert await counts(node) == {"default/ingress/shop": 0}


async def test_samples_do_not_make_a_scrape_count_a_slow_request_twice(agent, node, session) -> None:
    request = asyncio.create_task(send(session, node, "shop.example", 1, "/slow"))
    await agent.until_open({"default/web": 1})
    assert await counts(node) == {"default/ingress/shop": 1}
    for _ in range(3):
        await agent.sample()
    agent.release.set()
    await request
    assert await counts(node) == {"default/ingress/shop": 1}


async def test_recreated_ingress_has_no_rate_from_before(agent, node, session) -> None:
    await agent.sample()
    await send(session, node, "shop.example", 1)
    node.serve(READY, replace(SHOP, metadata=replace(SHOP.metadata, uid="another")))
    assert [await agent.rate() for _ in range(2)] == [None, 0]


@pytest.mark.release
async def test_restarted_envoy_gives_no_rate_for_one_interval(agent, node, session) -> None:
    await agent.sample()
    await send(session, node, "shop.example", 1)
    await node.proxy.process.stop()
    assert await agent.rate() is None
    await until_ready(node, session)
    assert [await agent.rate() for _ in range(2)] == [None, 0]


async def test_new_agent_sees_open_requests_at_once_and_rates_later(agent, node, session) -> None:
    async with session.ws_connect(node.url("/socket"), headers=HOST):
        await node.stop()
        node.start()
        restarted = Agent(node)
        report = await restarted.sample()
        assert (dict(report.open), restarted.rate_in(report)) == ({"default/web": 1}, None)
        assert await restarted.rate() == 0


async def test_envoy_that_hangs_is_unreadable(agent, node, monkeypatch) -> None:
    monkeypatch.setattr(requests, "READ_TIMEOUT_S", 0.1)
    pid = node.proxy.process.pid
    os.kill(pid, signal.SIGSTOP)
    try:
        assert await agent.sample() == node_pb2.RequestCounts(unreadable=True)
    finally:
        os.kill(pid, signal.SIGCONT)


async def test_node_without_envoy_sends_an_empty_report(node) -> None:
    assert await Agent(node).sample() == node_pb2.RequestCounts()


async def test_node_that_cannot_start_envoy_has_no_requests(node) -> None:
    await node.stop()
    node.start(Path("/missing/envoy"))
    node.serve(SHOP)
    await until(lambda: node.proxy.start_error)
    assert await Agent(node).rate() == 0


@pytest.mark.parametrize("path", ["/slow", "/stream"])
async def test_request_is_open_until_its_response_ends_although_the_connection_stays(agent, node, session, path):
    async def download() -> None:
        async with session.get(node.url(path), headers=HOST) as response:
            await response.read()

    request = asyncio.create_task(download())
    await agent.until_open({"default/web": 1})
    agent.release.set()
    await request
    await agent.until_open({})
    assert b"cx_active: 1" in await node.proxy.process.ask("/stats?filter=web_80.upstream_cx_active")


async def test_abandoned_request_is_not_open(agent, node, session) -> None:
    request = asyncio.create_task(send(session, node, "shop.example", 1, "/slow"))
    await agent.until_open({"default/web": 1})
    request.cancel()
    await agent.until_open({})


async def test_websocket_stays_open_when_its_backend_gets_other_settings(agent, node, session) -> None:
    async with session.ws_connect(node.url("/socket"), headers=HOST):
        node.serve(ingress(rule("/", host="new.example"), "shop", proxy_connect_timeout="9"))
        await node.until(session, lambda status, _: status == 404, headers=HOST)
        async with session.ws_connect(node.url("/socket"), headers={"host": "new.example"}):
            await agent.until_open({"default/web": 2})
    await agent.until_open({})


@pytest.mark.release
async def test_websocket_of_a_replaced_envoy_is_open(agent, node, session, monkeypatch) -> None:
    old = node.proxy.process.pid
    async with session.ws_connect(node.url("/socket"), headers=HOST):
        await upgrade(node, monkeypatch)
        await until(lambda: node.proxy.process.pid not in (0, old))
        upgraded = Agent(node)
        await upgraded.until_open({"default/web": 1})
    await upgraded.until_open({})


async def test_grpc_stream_is_open_and_its_idle_channel_is_not(agent, node, session) -> None:
    async def echo(messages: AsyncIterator[bytes], _context: object) -> AsyncIterator[bytes]:
        async for message in messages:
            yield message

    handler = grpc.method_handlers_generic_handler("test", {"Echo": grpc.stream_stream_rpc_method_handler(echo)})
    server = grpc.aio.server(handlers=[handler])
    node.service("rpc", server.add_insecure_port("127.0.0.1:0"), protocol="kubernetes.io/h2c")
    await server.start()
    try:
        node.serve(ingress(rule("/", service="rpc"), "rpc"))
        await node.until(session, lambda status, _: status not in (404, 503))
        async with grpc.aio.insecure_channel(f"127.0.0.1:{node.ports[80]}") as channel:
            call = channel.stream_stream("/test/Echo")()
            await call.write(b"hello")
            assert await call.read() == b"hello"
            await agent.until_open({"default/rpc": 1})
            await call.done_writing()
            await agent.until_open({})
    finally:
        await server.stop(None)


async def test_held_request_is_open_in_the_gate_and_at_its_pod(agent, node, session) -> None:
    node.service("web")
    node.serve(annotated(SHOP, {HOLD_REQUESTS: "30s"}))
    # The endpoints change before the routes do, so wait for a change of the routes.
    await node.until(session, lambda status, _: status == 404, headers={"host": "ready.example"})
    await agent.sample()
    request = asyncio.create_task(send(session, node, "shop.example", 1, "/slow"))
    await until(node.proxy.waiting_requests)
    assert dict((await agent.sample()).open) == {"default/web": 1}

    node.service("web", await node.backend(agent.application))
    await until(lambda: agent.paths[-1] == "/slow")
    report = await agent.sample()
    assert (dict(report.open), agent.rate_in(report)) == ({"default/web": 1}, 0.05)
    agent.release.set()
    assert await request == {200}
    await agent.until_open({})


async def test_uptime_monitor_has_no_rate(agent, node, session) -> None:
    node.serve(annotated(SHOP, {MONITOR_PATHS: "/healthz"}))
    await node.until(session, lambda status, _: status == 404, headers={"host": "ready.example"})
    await node.until(session, lambda status, _: status == 200, "/healthz", headers=HOST)
    await agent.sample()
    assert await send(session, node, "shop.example", 3, "/healthz") == {200}
    assert await agent.rate() == 0


async def test_query_is_answered_with_the_requests_since_the_last_sample(agent, node, session) -> None:
    await agent.sample()
    assert await agent.rate() == 0
    answering = asyncio.create_task(agent.reporter.run())
    async with session.ws_connect(node.url("/socket"), headers=HOST):
        agent.reporter.ask(7)
        await until(lambda: agent.sent)
    answering.cancel()
    answer = agent.sent[0].request_counts
    assert (answer.query_id, dict(answer.open), agent.rate_in(answer)) == (7, {"default/web": 1}, 0.1)
