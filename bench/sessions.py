"""Measures the leader's CPU time and bytes sent when many nodes open sessions, without a network."""

from __future__ import annotations

import asyncio
import time
from typing import Any, Final
from unittest.mock import Mock

import msgspec

from bench.harness import CLOCK, Figure, at_most
from bench.inprocess import ENTROPY, STATUS, control_plane
from steersman.errors import ApiError
from steersman.v1 import node_pb2
from steersman_control.sessions.heartbeats import Heartbeats
from steersman_control.sessions.service import SessionService
from steersman_control.sessions.settings import SessionSettings

SIZES: Final = 100, 1_000
LIMIT_MS: Final = 5.0  # CPU time per node
QUIET_S: Final = 0.5


class _Agent:
    """A fake agent that sends a Hello, and then counts the bytes that it receives."""

    def __init__(self, name: str) -> None:
        self.received = 0
        self._name = name
        self._hello = node_pb2.Hello(
            node_name=name,
            node_json=msgspec.json.encode({"metadata": {"labels": {}}, "status": STATUS}),
        )

    async def read(self) -> Any:
        await asyncio.Event().wait()

    async def write(self, message: node_pb2.GatewayMessage) -> None:
        self.received += message.ByteSize()

    async def run(self, service: SessionService) -> None:
        while True:
            try:
                await service.gateway().sessions.serve(self._name, self._hello, self)
            except ApiError as refused:
                await asyncio.sleep(refused.retry_after * ENTROPY.jitter())


async def _measure_connects(count: int) -> tuple[float, float]:
    """Return the CPU seconds and bytes per node when `count` nodes connect at once."""
    async with control_plane() as plane:
        cluster = Mock(leader_channel=lambda: None, member_addresses=lambda: ["control-1:7443"])
        heartbeats = Heartbeats(CLOCK)
        service = SessionService(
            plane.client,
            plane.store,
            heartbeats,
            Mock(),
            Mock(),
            cluster,
            CLOCK,
            ENTROPY,
            SessionSettings(),
            pki=Mock(),
            issue_token=Mock(),
            take_samples=None,
            count_requests=int,
        )
        agents = [_Agent(f"node-{number}") for number in range(count)]
        tasks = [asyncio.create_task(service.lead())]
        while not service.leading:
            await asyncio.sleep(0.01)
        begin = time.process_time()
        tasks += [asyncio.create_task(agent.run(service)) for agent in agents]
        revision = -1
        while len(service.nodes) < count or revision != plane.store.revision:
            revision = plane.store.revision
            await asyncio.sleep(QUIET_S)
        spent = time.process_time() - begin
        for task in tasks:
            task.cancel()
        await asyncio.gather(*tasks, return_exceptions=True)
    return spent / count, sum(agent.received for agent in agents) / count


async def _measure() -> list[Figure]:
    figures = []
    for count in SIZES:
        spent, received = await _measure_connects(count)
        figures.append(
            at_most(f"{count:,} nodes begin sessions at once, without wires: CPU each", 1e3 * spent, "ms", LIMIT_MS)
        )
        figures.append(Figure("sent to each", received / 1e3, "kB"))
    return figures


def run() -> list[Figure]:
    return asyncio.run(_measure())
