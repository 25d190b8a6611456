"""A simulation inside a test's process, for `steersman.testing`.

The user's controllers run in the simulation's event loop. They share its clock, and see the test's mocks.
"""

from __future__ import annotations

import asyncio
import threading
from collections.abc import Callable, Coroutine
from typing import Any, TypeVar

import msgspec

from steersman import AsyncClient
from steersman.clock import Clock, ManualClock
from steersman.controller._calling import in_daemon_thread
from steersman.v1 import simulation_pb2 as pb
from steersman_control.api.local import LocalTransport
from steersman_control.api.simulations import Start
from steersman_control.ca import identity
from steersman_control.simulation.fresh import FreshSimulation
from steersman_control.simulation.loop import SimulatedLoop

T = TypeVar("T")


class EmbeddedSimulation:
    """A `steersman.transport.Duplex` to a new simulated cluster. Its methods are called from another event loop.

    Args:
        start: A `Start` as JSON.
    """

    def __init__(self, start: bytes) -> None:
        self._start = msgspec.json.decode(start, type=Start)
        self._clock = ManualClock(self._start.now)
        self._runner = asyncio.Runner(loop_factory=lambda: SimulatedLoop(self._clock))
        self._lock = threading.Lock()  # a cancelled caller leaves its thread running
        self._request = pb.SimulationRequest()

    async def open(self) -> None:
        async def begin() -> FreshSimulation:
            simulation = FreshSimulation(self._start, self._clock)
            await simulation.begin(iter(()))
            return simulation

        self._simulation = await self._run(begin())

    async def spawn(
        self, namespace: str, account: str, program: Callable[[AsyncClient, Clock], Coroutine[Any, Any, None]]
    ) -> None:
        """Start a program with a service account's permissions. If it fails, the next pause raises its error."""
        cluster = self._simulation.cluster
        client = AsyncClient(LocalTransport(cluster.handlers, identity.service_account(namespace, account)))

        async def start() -> None:
            cluster.spawn(program(client, self._clock), account)

        await self._run(start())

    async def pause(self, seconds: float) -> None:
        await self._run(self._simulation.cluster.pause(seconds))

    async def send(self, frame: Any) -> None:
        self._request = frame

    async def receive(self) -> pb.SimulationResponse:
        return await self._run(self._simulation.answer(self._request))

    def cancel(self) -> None:
        """Do nothing: `close` stops the simulation."""

    async def close(self) -> None:
        if self._lock.locked():
            return  # the test was interrupted, and its controller may never return
        await self._run(self._simulation.cluster.stop())
        await asyncio.to_thread(self._runner.close)

    async def _run(self, coroutine: Coroutine[Any, Any, T]) -> T:
        def run() -> T:
            with self._lock:
                return self._runner.run(coroutine)

        return await in_daemon_thread(run)
