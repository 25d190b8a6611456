"""When the agent reports waiting requests."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator

import pytest

from steersman.v1 import node_pb2
from steersman_node.controlplane.waking import WakeReporter


class Agent:
    """A reporter whose time passes only in `tick`."""

    def __init__(self) -> None:
        self.awaited: set[str] = set()
        self.reports: list[list[str]] = []
        self.is_connected = True
        self._ticks: asyncio.Queue[None] = asyncio.Queue()
        self.reporter = WakeReporter(lambda: self.awaited, self._send, lambda _seconds: self._ticks.get())

    def _send(self, message: node_pb2.AgentMessage) -> bool:
        if self.is_connected:
            self.reports.append(list(message.waiting_requests.services))
        return self.is_connected

    def request(self, service: str) -> None:
        self.awaited.add(service)
        self.reporter.request_waits()

    async def tick(self) -> None:
        self._ticks.put_nowait(None)
        while not self._ticks.empty():
            await asyncio.sleep(0)


@pytest.fixture
async def agent() -> AsyncIterator[Agent]:
    agent = Agent()
    running = asyncio.create_task(agent.reporter.run())
    yield agent
    running.cancel()


async def test_only_the_first_request_for_a_service_is_reported_at_once(agent: Agent) -> None:
    for service in ("a/web", "a/web", "b/web", "a/web"):
        agent.request(service)
    assert agent.reports == [["a/web"], ["a/web", "b/web"]]


async def test_report_that_found_no_leader_is_repeated(agent: Agent) -> None:
    agent.is_connected = False
    agent.request("a/web")
    agent.is_connected = True
    await agent.tick()
    assert agent.reports == [["a/web"]]


async def test_reports_end_with_the_last_request_and_resume_with_the_next(agent: Agent) -> None:
    agent.request("a/web")
    agent.awaited.clear()
    await agent.tick()
    assert len(agent.reports) == 1
    agent.request("a/web")
    await agent.tick()
    assert len(agent.reports) == 3
