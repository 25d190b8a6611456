"""Watches one kind in the member's own store by name only, for kinds with many objects of which nodes need few."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from typing import Any

from steersman.cache import GATHER_S
from steersman_control.sessions.documents import RawObject
from steersman_control.store.interface import Store, StoreError

RESUME_S = 1.0  # delay before a failed watch is restarted

Sleep = Callable[[float], Awaitable[None]]
Changed = Callable[[str, str | None], None]  # kind and key; None means that any object may have changed


def key_prefix(kind: type[RawObject]) -> str:
    """Return the store's key prefix for a kind in the core API group."""
    return f"/core/{kind.PLURAL}/"


class Follower:
    """Reports the keys of changed objects of one kind, without decoding the objects."""

    def __init__(self, store: Store, kind: type[RawObject], changed: Changed, sleep: Sleep) -> None:
        self.following = asyncio.Event()  # set once the watch has started; all later changes are reported
        self._store = store
        self._kind = kind
        self._changed = changed
        self._sleep = sleep

    async def run(self) -> None:
        """Follow until cancelled."""
        prefix = key_prefix(self._kind)
        while True:
            changes: Any = self._store.watch(prefix, self._store.revision)
            self._changed(self._kind.KIND, None)
            self.following.set()
            try:
                async for batch in changes:
                    for event in batch.events:
                        self._changed(self._kind.KIND, event.key.removeprefix(prefix))
                    await self._sleep(GATHER_S)  # batch the changes: there may be many, and pods reference few
            except StoreError:  # events were missed, or cannot be decrypted
                await self._sleep(RESUME_S)
            finally:
                await changes.aclose()
