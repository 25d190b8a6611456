"""Ends the open watches of users who have lost their permission.

Kubernetes lets such watches run until they time out.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from contextlib import aclosing, suppress
from typing import NamedTuple

from steersman.errors import ApiError
from steersman_control.api.authorization import Access, denied, rbac
from steersman_control.api.context import ApiContext
from steersman_control.ca.identity import Caller
from steersman_control.store.interface import CompactedError, TooSlowError


class OpenWatch(NamedTuple):
    """The permission that a watch needs, and how to end the watch with an error."""

    caller: Caller
    access: Access
    end: Callable[[ApiError], Awaitable[None]]


class OpenWatches:
    """One member's watches that depend on a role. `follow` must be running in a background task."""

    def __init__(self, context: ApiContext) -> None:
        self._context = context
        self._watches: dict[object, OpenWatch] = {}

    def hold(self, key: object, watch: OpenWatch) -> None:
        """Authorize a watch again whenever roles change, until it is released."""
        self._watches[key] = watch

    def release(self, key: object) -> None:
        """Forget a watch that has ended."""
        self._watches.pop(key, None)

    async def follow(self) -> None:
        """Follow roles and bindings until cancelled. Raises StoreError."""
        store = self._context.store
        while True:
            with suppress(TooSlowError, CompactedError):
                async with aclosing(store.watch(rbac.PREFIX, store.revision)) as changes:
                    await self._end_forbidden()
                    async for batch in changes:
                        if batch.events:
                            await self._end_forbidden()
                return

    async def _end_forbidden(self) -> None:
        for key, (caller, access, end) in tuple(self._watches.items()):
            reason = self._context.authorizer.refusal(caller, access)
            if reason is not None:
                self.release(key)
                await end(denied(caller, access, reason))
