"""Waits until services meet the conditions of `depends_on`, and reports what delays them."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager, suppress
from typing import Final

from steersman.errors import ApiError
from steersman_cli.compose.releases import _states
from steersman_cli.compose.releases._removal import Remover
from steersman_cli.compose.releases._states import POLL_S
from steersman_common.text import shell

STARTED: Final = "service_started"
HEALTHY: Final = "service_healthy"
COMPLETED: Final = "service_completed_successfully"
STOPPING_S: Final = 15  # Compose's default grace period, and the pod's removal


class StartError(Exception):
    """A service doesn't start; the message says which and why.

    `service` is its name, if one service is to blame. `advice` is the end of the message that is about its container.
    """

    def __init__(self, *args: object, service: str = "", advice: str = "") -> None:
        super().__init__(*args)
        self.service = service
        self.advice = advice


class Waiter:
    """Waits for the services of one project."""

    def __init__(self, remover: Remover, namespace: str, say: Callable[[str], None]) -> None:
        self._remover = remover
        self._namespace = namespace
        self._say = say
        self._delays: dict[str, str] = {}  # for each awaited service, why it has not started

    async def wait(self, conditions: dict[str, str]) -> None:
        """Wait until each service meets its condition, or has completed. Raises StartError."""
        while True:
            existing = await self._remover.services()
            done = {name for name, service in existing.items() if service.has_condition("Complete")}
            conditions = {
                name: condition
                for name, condition in conditions.items()
                if name not in done and not self.meets(existing, name, condition)
            }
            if not conditions:
                return
            await asyncio.sleep(POLL_S)

    async def wait_for_old_containers(self, name: str) -> bool:
        """Give a service's deleted pods some time to stop, and return whether they are known to be gone."""
        with suppress(TimeoutError, ApiError):
            async with asyncio.timeout(STOPPING_S):
                while service := (await self._remover.services()).get(name):
                    if not any(container.pod.deleting for container in service.containers):
                        break
                    await asyncio.sleep(POLL_S)
                return True
        return False

    def meets(self, existing: dict[str, _states.Service], name: str, condition: str) -> bool:
        """Whether a service meets a condition. Reports new reasons for a delay. Raises StartError."""
        service = existing.get(name)
        try:
            met = service is not None and _states.meets(service, condition)
        except _states.UnmetError as error:
            raise StartError(f"service {name} {error}", service=name, advice=error.advice) from None
        if met:
            self._delays.pop(name, None)
            return True
        containers = service.containers if service is not None else ()
        stopping = any(container.pod.deleting for container in containers)  # new pods may be waiting for these
        delay = "" if stopping else next((container.delay for container in containers if container.delay), "")
        if delay and delay != self._delays.get(name):
            self._say(f"service/{name}: {delay}")
        self._delays[name] = delay or next((container.summary for container in containers), "no container exists yet")
        return False

    @asynccontextmanager
    async def deadline(self, timeout_s: float) -> AsyncIterator[None]:
        """Turn a wait that takes too long into a StartError with the reasons."""
        self._delays.clear()
        try:
            async with asyncio.timeout(timeout_s):
                yield
        except TimeoutError:
            reasons = "; ".join(f"{name}: {delay}" for name, delay in sorted(self._delays.items()))
            raise StartError(
                f"not running after {timeout_s:g} s: {reasons or 'old containers are still stopping'}. "
                f"See `{shell.shell_command('steer -n {} events', self._namespace)}`"
            ) from None
