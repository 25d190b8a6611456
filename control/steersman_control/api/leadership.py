"""Tracks the current leader for the API. Only the leader handles writes."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import AsyncIterator, Awaitable, Callable
from typing import Protocol

from steersman_common.process.cancellation import cancel_and_wait
from steersman_control.api.errors import no_leader

log = logging.getLogger("control.leadership")


class LeaderView(Protocol):
    """One observation of leadership (`steersman_control.raft`'s LeaderState has this form)."""

    @property
    def leader(self) -> str: ...
    @property
    def term(self) -> int: ...
    @property
    def is_self(self) -> bool: ...


class Leadership:
    """The current leader as this member knows it, with an event to wait for changes.

    Args:
        name: this member.
        alone: there are no other members, so this member leads from the start (a store without Raft).
    """

    def __init__(self, name: str, *, alone: bool = False) -> None:
        self.name = name
        self.leader = name if alone else ""
        self.term = 1 if alone else 0
        self.is_self = alone
        self._changed: asyncio.Event = asyncio.Event()

    def update(self, view: LeaderView) -> None:
        """Record an observation and wake all waiters."""
        self.leader, self.term, self.is_self = view.leader, view.term, view.is_self
        changed, self._changed = self._changed, asyncio.Event()
        changed.set()

    def require_self(self) -> None:
        """Raise ApiError unless this member leads."""
        if not self.is_self:
            raise no_leader(self.leader)

    async def while_leading(self, work: Callable[[], Awaitable[None]]) -> None:
        """Run `work` during each term that this member leads, cancelling it when the term ends. Runs until cancelled."""
        term, task = 0, None
        try:
            while True:
                changed = self.changed
                own_term = self.term if self.is_self else 0
                if own_term != term:
                    if task is not None:
                        log.info("member %s is no longer the leader", self.name)
                        await cancel_and_wait(task)
                        task = None
                    if own_term:
                        log.info("member %s is the leader in term %d", self.name, own_term)
                        task = asyncio.ensure_future(work())
                    term = own_term
                await changed.wait()
        finally:
            if task is not None:
                await cancel_and_wait(task)

    async def follow(self, views: AsyncIterator[LeaderView]) -> None:
        """Apply Raft's leadership updates until cancelled."""
        async for view in views:
            self.update(view)

    @property
    def changed(self) -> asyncio.Event:
        """An event that is set at the next observation. Get it, read the current state, then wait: no change is missed."""
        return self._changed
