"""Waits until services meet the conditions of `depends_on`, and reports what delays them."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Callable, Collection
from contextlib import asynccontextmanager, suppress
from dataclasses import replace
from typing import Final

from steersman.errors import ApiError
from steersman_cli.compose.releases import _states
from steersman_cli.compose.releases._removal import Remover
from steersman_cli.compose.releases._states import POLL_S
from steersman_common.text import shell

STARTED: Final = "service_started"
HEALTHY: Final = "service_healthy"
COMPLETED: Final = "service_completed_successfully"
REMOVAL_S: Final = 10  # for a pod to disappear after its grace period


class StartError(Exception):
    """A service doesn't start; the message says which and why.

    `service` is its name, if one service is to blame. `advice` is the end of the message that is about its container.
    """

    def __init__(self, *args: object, service: str = "", advice: str = "") -> None:
        super().__init__(*args)
        self.service = service
        self.advice = advice


class Waiter:
    """Waits for the services of one project. The pods with a UID in `outdated` do not count, whatever their hash."""

    def __init__(self, remover: Remover, namespace: str, say: Callable[[str], None]) -> None:
        self.outdated: set[str] = set()
        self._remover = remover
        self._namespace = namespace
        self._say = say
        self._delays: dict[str, str] = {}  # for each awaited service, why it has not started

    async def lingering(
        self, existing: dict[str, _states.Service], names: Collection[str], timeout_s: float
    ) -> list[str]:
        """Wait until the deleted containers of some services have stopped. Return the services where one has not."""

        def stopping() -> dict[str, int]:
            pods = [(name, each.pod) for name in names if name in existing for each in existing[name].containers]
            return {name: pod.metadata.deletion_grace_period_seconds or 0 for name, pod in pods if pod.deleting}

        with suppress(TimeoutError, ApiError):
            async with asyncio.timeout(min(timeout_s, max(stopping().values(), default=0)) + REMOVAL_S):
                while stopping():
                    await asyncio.sleep(POLL_S)
                    existing = await self._remover.services()
        return sorted(stopping())

    def meets(self, existing: dict[str, _states.Service], name: str, condition: str) -> bool:
        """Whether a service meets a condition. Reports new reasons for a delay. Raises StartError."""
        service = existing.get(name)
        has_outdated = False
        if service is not None and self.outdated:
            has_outdated = any(each.pod.uid in self.outdated for each in service.current)
            service = replace(
                service, containers=tuple(each for each in service.containers if each.pod.uid not in self.outdated)
            )
        try:
            is_done = service is not None and service.has_condition("Complete")
            met = is_done or (service is not None and _states.meets(service, condition) and not has_outdated)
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
