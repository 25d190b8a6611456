"""Delivers the runtime's single stream of container exits to the workers that wait for them, by container ID."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import AsyncIterator, Callable

from steersman_node.runtime.interface import Container, Exit, ExitDelayed, Exited, Runtime, RuntimeEvent, RuntimeFailure

log = logging.getLogger(__name__)


class ExitWatch:
    """Stores each exit until its container is forgotten, so that a worker that starts waiting late still gets it."""

    def __init__(self, runtime: Runtime, on_connection: Callable[[bool], None]) -> None:
        self._runtime = runtime
        self._ended: dict[str, Exit] = {}
        self._waiting: dict[str, asyncio.Future[Exit]] = {}
        self._on_delay: dict[str, Callable[[], None]] = {}
        self.connected = True
        self._on_connection = on_connection

    async def start(self) -> AsyncIterator[RuntimeEvent]:
        """Subscribe, then record what has already ended; return the stream for `follow`."""
        stream = self._runtime.events()
        for container in await self._runtime.containers():
            if container.exit is not None:
                self._record_exit(container)
        return stream

    async def follow(self, stream: AsyncIterator[RuntimeEvent]) -> None:
        """Process the runtime's events until cancelled."""
        async for event in stream:
            if isinstance(event, Exited):
                self._record_exit(event.container)
            elif isinstance(event, ExitDelayed):
                if on_delay := self._on_delay.get(event.container_id):
                    on_delay()
            else:
                self.connected = event.connected
                log.log(
                    logging.INFO if event.connected else logging.WARNING,
                    "the container runtime %s",
                    "is responding again" if event.connected else "is not responding",
                )
                self._on_connection(event.connected)

    def _record_exit(self, container: Container) -> None:
        if container.exit is None or container.id in self._ended:
            return
        self._ended[container.id] = container.exit
        waiter = self._waiting.pop(container.id, None)
        if waiter is not None and not waiter.done():
            waiter.set_result(container.exit)

    async def wait(self, container_id: str, on_delay: Callable[[], None]) -> Exit:
        """Wait for a container to exit, and return its exit status. See `ExitDelayed` for `on_delay`."""
        ended = self._ended.get(container_id)
        if ended is not None:
            return ended
        waiter = self._waiting.get(container_id)
        if waiter is None:
            waiter = self._waiting[container_id] = asyncio.get_running_loop().create_future()
        self._on_delay[container_id] = on_delay
        try:
            return await asyncio.shield(waiter)
        finally:
            self._on_delay.pop(container_id, None)

    def forget(self, container_id: str) -> None:
        """Drop the exit of a removed container."""
        self._ended.pop(container_id, None)
        self._waiting.pop(container_id, None)

    async def remove(self, container_id: str) -> None:
        """Remove a container and forget its exit. A failure is logged and left to the periodic cleanup."""
        try:
            await self._runtime.remove(container_id)
        except RuntimeFailure as error:
            log.warning("container %s could not be removed: %s", container_id[:12], error)
            return
        self.forget(container_id)
