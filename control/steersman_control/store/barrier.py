"""Linearizable reads: concurrent readers share one round trip between the members.

A reader must not share a barrier that started before the reader arrived, because it could miss a write that was
acknowledged in between. Readers that arrive during a barrier therefore share the next barrier.
"""

from __future__ import annotations

import asyncio

from steersman_control.store.interface import Store


class Barrier:
    """Coalesces concurrent calls of `Store.barrier`. Skips the call if this member is the only writer."""

    def __init__(self, store: Store) -> None:
        self._store = store
        self._running: asyncio.Task[int] | None = None
        self._next: asyncio.Task[int] | None = None

    async def wait(self) -> int:
        """Wait until this member has applied every write acknowledged before the call; return its revision.

        Raises NoLeaderError as the store does. A cancelled reader does not disturb the others.
        """
        store = self._store
        if store.is_alone:
            return store.revision
        if self._running is None or self._running.done():
            self._running = _quiet(asyncio.ensure_future(store.barrier()))
            return await asyncio.shield(self._running)
        if self._next is None or self._next is self._running or self._next.done():
            self._next = _quiet(asyncio.ensure_future(self._after(self._running)))
        return await asyncio.shield(self._next)

    async def _after(self, previous: asyncio.Task[int]) -> int:
        """Start the next barrier when `previous` has finished."""
        await asyncio.wait((previous,))
        self._running = self._next
        return await self._store.barrier()


def _quiet(task: asyncio.Task[int]) -> asyncio.Task[int]:
    """Mark a barrier's exception as retrieved, because the barrier may fail after all its readers have left."""
    task.add_done_callback(lambda done: done.cancelled() or done.exception())
    return task
