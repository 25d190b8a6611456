"""The parts of a test cluster, the order in which they start, and the calls that a test can make."""

from __future__ import annotations

import asyncio
import copy
import itertools
import socket
from collections import Counter
from collections.abc import Awaitable, Callable
from pathlib import Path
from typing import Any, Final

from steersman._testing.protocol import Settings
from steersman.clock import SystemClock, SystemEntropy
from steersman.errors import ApiError
from steersman_common.volumes import standardclass
from steersman_control.ingress.gateway.definitions import gateway_class
from steersman_control.member import bootstrap
from steersman_control.member.member import Member
from steersman_control.member.substitutes import Substitutes
from steersman_control.testcluster import setup, states, streams
from steersman_control.testcluster.nodes import Nodes, SimulatedHeartbeats
from steersman_control.testcluster.overrides import Forward, Overrides, controller_name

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
        self._overrides = Overrides()
        self._saved_overrides = Overrides()
        self._override_numbers = itertools.count(1)
        substitutes = Substitutes(
            heartbeats=SimulatedHeartbeats,
            open_stream=lambda target: self._nodes.open_stream(target, self._record_warning),
            open_for_why=streams.open_for_why,
            address_problem=streams.address_problem,
            on_warning=self._record_warning,
            paused_controllers=lambda: set(self._overrides.paused.values()),
            local_port=lambda namespace, service, port: self._overrides.local_port(namespace, service, port),  # noqa: PLW0108 - a reset replaces it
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
            "pause_controller": self.pause_controller,
            "forward_service": self.forward_service,
            "remove_override": self.remove_override,
            **self._nodes.calls,
        }

    async def start(self) -> None:
        """Return when the cluster is ready, and save that state."""
        await self._member.start(self._socket)
        while not await self._member.is_ready():
            await asyncio.sleep(POLL_S)
        await self._member.client.acting_as(bootstrap.ACTOR).create(standardclass.placeholder())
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
            self._saved_overrides = copy.deepcopy(self._overrides)
            self._clean_revision = self._member.store.revision

    async def reset(self) -> None:
        """Return to the saved state.

        The controllers start anew. Otherwise they would act on what they remember of the last test, such as queued
        Events, back-offs and pods that they expect.
        """
        async with self._nodes.paused():
            store = self._member.store
            has_same_controllers = self._overrides.paused == self._saved_overrides.paused
            self._overrides = copy.deepcopy(self._saved_overrides)
            if store.revision == self._clean_revision and has_same_controllers:
                self._nodes.restore(self._saved_nodes)
                return
            async with self._member.controllers_paused():
                await states.restore(store, self._saved, lambda: self._nodes.restore(self._saved_nodes))
                self._clean_revision = store.revision
        await self._wait_for_controllers()

    async def pause_controller(self, name: str) -> int:
        """Return the pause's number, once the controller has stopped and its last writes are in the store."""
        paused = controller_name(name)
        number = next(self._override_numbers)
        self._overrides.paused[number] = paused
        await self._restart_controllers()
        return number

    async def forward_service(self, namespace: str, name: str, service_port: int, local_port: int) -> int:
        number = next(self._override_numbers)
        self._overrides.forwards[number] = Forward(namespace, name, service_port, local_port)
        return number

    async def remove_override(self, number: int) -> None:
        """Resume a controller, or end a forward. A reset may have done so."""
        self._overrides.forwards.pop(number, None)
        if self._overrides.paused.pop(number, None) is not None:
            await self._restart_controllers()

    async def _restart_controllers(self) -> None:
        """Start the controllers anew, as a new leader would."""
        async with self._member.controllers_paused():
            await self._member.store.commit([states.FLUSH])
        await self._wait_for_controllers()

    async def _wait_for_controllers(self) -> None:
        try:
            async with asyncio.timeout(RESTART_TIMEOUT_S):
                await _wait_until(lambda: self._member.controllers_started)
        except TimeoutError:
            raise ApiError("Timeout", "the controllers did not start again: see member.log") from None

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
