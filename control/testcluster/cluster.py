"""The parts of a test cluster, the order in which they start, and the calls that a test can make."""

from __future__ import annotations

import asyncio
import socket
from collections import Counter
from collections.abc import Awaitable, Callable
from pathlib import Path
from typing import Any, Final

from control.ingress.gateway.definitions import gateway_class
from control.member.member import Member
from control.member.substitutes import Substitutes
from control.testcluster import setup, states, streams
from control.testcluster.nodes import Nodes, SimulatedHeartbeats
from steersman._testing.protocol import Settings
from steersman.clock import SystemClock, SystemEntropy
from steersman.errors import ApiError

POLL_S: Final = 0.002
RESTART_TIMEOUT_S: Final = 60.0
MAX_WARNINGS: Final = 1000  # different warnings that are kept until a test takes them


class Cluster:
    """A member on a free loopback port, with simulated nodes.

    Attributes:
        calls: The functions that the parent can call, by name. Their arguments and results are JSON.
    """

    def __init__(self, settings: Settings) -> None:
        clock = SystemClock()
        self._socket = socket.create_server((setup.HOST, 0))
        config = setup.prepare(Path(settings.directory), self._socket.getsockname()[1], clock)
        substitutes = Substitutes(
            heartbeats=SimulatedHeartbeats,
            open_stream=lambda target: self._nodes.open_stream(target, self._record_warning),
            open_for_why=streams.open_for_why,
            address_problem=streams.address_problem,
            on_warning=self._record_warning,
        )
        self._member = Member(config, clock, SystemEntropy(), substitutes=substitutes)
        self._nodes: Nodes = Nodes(self._member, settings)
        self._warnings: Counter[tuple[str, str]] = Counter()
        self._saved: states.State = {}
        self._saved_nodes: object = None
        self._clean_revision = 0  # the store is known to have the saved state at this revision
        self.calls: dict[str, Callable[..., Awaitable[Any]]] = {
            "ping": lambda: asyncio.sleep(0),
            "save": self.save,
            "reset": self.reset,
            "take_warnings": self.take_warnings,
            **self._nodes.calls,
        }

    async def start(self) -> None:
        """Return when the cluster is ready, and save that state."""
        await self._member.start(self._socket)
        while not await self._member.is_ready():
            await asyncio.sleep(POLL_S)
        await self._nodes.start()
        await _wait_until(self._is_complete)
        await self.save()

    def _is_complete(self) -> bool:
        """Whether the leader has created the last built-in object. A reset to an earlier state would lose it for good."""
        store, registry = self._member.store, self._member.context.registry
        last = gateway_class()
        for resource in registry.resources:
            if resource.kind == last["kind"] and store.peek(resource.key("", last["metadata"]["name"])):
                return self._member.controllers_started
        return False

    async def save(self) -> None:
        async with self._nodes.paused():
            self._saved = states.take(self._member.store)
            self._saved_nodes = self._nodes.save()
            self._clean_revision = self._member.store.revision

    async def reset(self) -> None:
        """Return to the saved state.

        The controllers start anew. Otherwise they would act on what they remember of the last test, such as queued
        Events, back-offs and pods that they expect.
        """
        async with self._nodes.paused():
            store = self._member.store
            if store.revision == self._clean_revision:
                self._nodes.restore(self._saved_nodes)
                return
            async with self._member.controllers_paused():
                await states.restore(store, self._saved, lambda: self._nodes.restore(self._saved_nodes))
                self._clean_revision = store.revision
        try:
            async with asyncio.timeout(RESTART_TIMEOUT_S):
                await _wait_until(lambda: self._member.controllers_started)
        except TimeoutError:
            raise ApiError("Timeout", "the controllers did not start after the reset: see member.log") from None

    def _record_warning(self, request: str, text: str) -> None:
        if len(self._warnings) < MAX_WARNINGS:
            self._warnings[request, text] += 1

    async def take_warnings(self) -> list[str]:
        """Return the warnings that clients were sent since the last call."""
        warnings, self._warnings = self._warnings, Counter()
        lines = []
        for (request, text), count in warnings.items():
            lines.append(f"{request}: {text}" if count == 1 else f"{request}: {text} ({count} times)")
        return lines


async def _wait_until(condition: Callable[[], bool]) -> None:
    while not condition():
        await asyncio.sleep(POLL_S)
