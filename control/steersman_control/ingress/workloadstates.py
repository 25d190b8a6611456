"""Puts the state of their workloads into the routes that hold requests or have monitor paths."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Iterator, Mapping
from contextlib import suppress
from typing import Final

from msgspec.structs import replace

from steersman.types.proxy import Route
from steersman_common import scaledtozero
from steersman_control.autoscale.waking import NamespacedName, Waking

Hosts = Mapping[str, tuple[Route, ...]]

# How long routes wait for the states of new Services. A new leader would otherwise report sleeping workloads as awake.
FIRST_STATE_S: Final = 2.0


class WorkloadStates:
    """Follows the Services behind such routes.

    When a state changes, `publish` is called with the hosts that have such routes. Nothing is translated again.
    """

    def __init__(self, waking: Waking, publish: Callable[[Hosts], None]) -> None:
        self._waking = waking
        self._publish = publish
        self._hosts: Hosts = {}
        self._changed = asyncio.Event()
        waking.on_state = self._changed.set

    async def run(self) -> None:
        """Publish the changed states until cancelled."""
        while True:
            await self._changed.wait()
            self._changed.clear()
            self._publish(self._filled())

    async def fill(self, hosts: Hosts) -> dict[str, tuple[Route, ...]]:
        """Return all hosts with the current states, and follow their Services from now on."""
        followed: dict[NamespacedName, bool] = {}
        with_states = {key: routes for key, routes in hosts.items() if any(map(_needs_state, routes))}
        for routes in with_states.values():
            for route in filter(_needs_state, routes):
                for service in _services(route):
                    followed[service] = followed.get(service, False) or route.hold > 0
        self._hosts = {}  # until the caller publishes the new ones
        added = self._waking.follow(followed)
        with suppress(TimeoutError):
            async with asyncio.timeout(FIRST_STATE_S):
                while any(self._waking.workload_of(service) is None for service in added):
                    await self._changed.wait()
                    self._changed.clear()
        self._hosts = with_states
        return {**hosts, **self._filled()}

    def _filled(self) -> Hosts:
        return {key: tuple(map(self._with_state, routes)) for key, routes in self._hosts.items()}

    def _with_state(self, route: Route) -> Route:
        if not _needs_state(route):
            return route
        states = [self._waking.workload_of(service) or "" for service in _services(route)]
        if any(backend.address for backend in route.backends):
            states.append("")
        return replace(route, workload=scaledtozero.combined(states))


def _needs_state(route: Route) -> bool:
    return bool(route.hold or route.monitor_paths)


def _services(route: Route) -> Iterator[NamespacedName]:
    for backend in route.backends:
        if backend.service and backend.weight:
            namespace, _, name = backend.service.partition("/")
            yield namespace, name
