"""The components that serve agents, on both the leader and the followers."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager

from steersman.client import AsyncClient
from steersman.errors import unavailable
from steersman_control.sessions.feed import Feeds
from steersman_control.sessions.sessions import NOT_LEADING, Sessions
from steersman_control.store.interface import Store


class Gateway:
    """The caches, and the sessions that they feed."""

    def __init__(self, client: AsyncClient, store: Store) -> None:
        self.feeds = Feeds(client, store)
        self.sessions = Sessions(self.feeds)
        self.users = 0
        self.running = asyncio.create_task(self.feeds.run())

    async def watch(self) -> None:
        """Wait until the caches stop, and raise their error if they failed."""
        await asyncio.shield(self.running)

    async def close(self) -> None:
        self.sessions.end_all(unavailable(NOT_LEADING))
        self.running.cancel()
        await asyncio.gather(self.running, return_exceptions=True)


class SharedGateway:
    """Keeps one gateway for as long as this member needs it in either role, so that sessions outlive a change of role."""

    def __init__(self, client: AsyncClient, store: Store) -> None:
        self.current: Gateway | None = None
        self._client = client
        self._store = store

    @asynccontextmanager
    async def use(self) -> AsyncIterator[Gateway]:
        """Yield the shared gateway, and create it if necessary. The caller must run `Gateway.watch`."""
        if self.current is None or self.current.running.done():
            self.current = Gateway(self._client, self._store)
        gateway = self.current
        gateway.users += 1
        try:
            yield gateway
        finally:
            gateway.users -= 1
            if not gateway.users:
                if self.current is gateway:
                    self.current = None
                await gateway.close()
